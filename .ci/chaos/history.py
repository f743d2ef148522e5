"""What a run did and saw. With the files of its processes, this is all that the judges need."""

import json
import math
from dataclasses import asdict, dataclass, field
from pathlib import Path
from time import time as now

VOTERS = 5  # In the play `faults`: the embedded members, and two agents.
TOLERANCE = 5  # The stall tolerance of all members, in seconds.
NETWORK_FAULTS = ("cut", "deaf", "mute", "partition", "loss", "lease")


@dataclass(eq=False)
class Process:
    """One life of a member. All times are seconds of the system's clock."""

    host: str
    name: str
    is_agent: bool
    old: bool
    consumers: list[str]
    start: float
    stop: float = math.inf  # When it was told to end.
    end: float = math.inf
    killed: bool = False
    exit_code: int | None = None
    sent: dict[str, float] = field(default_factory=dict)  # Its user events, accepted or not.
    accepted: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        return self.name + ("(old)" if self.old else "")

    def file(self, kind: str) -> Path:
        return Path(self.host, f"{self.name}.{kind}")

    def write(self, kind: str, *words: object) -> None:
        with self.file(kind).open("a") as file:
            print(*words, file=file)

    def lines(self, kind: str) -> list[str]:
        """The complete lines of one of its files."""
        return self.file(kind).read_text().split("\n")[:-1] if self.file(kind).exists() else []


@dataclass
class Fault:
    kind: str
    hosts: list[str]
    alone: bool
    start: float
    end: float = math.inf


@dataclass
class History:
    play: str
    security: str
    start: float = field(default_factory=now)
    processes: list[Process] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    troubles: list[tuple[float, float]] = field(default_factory=list)  # From a round of faults until all has settled.
    queries: list[tuple[float, str, list[str]]] = field(default_factory=list)  # Time, asker, and who has answered.
    # The end and the kind of a fault, the cause that was given, the seconds that this took, and the whole answer.
    causes: list[tuple[float, str, str, float, str]] = field(default_factory=list)
    broken: list[tuple[str, float, str]] = field(default_factory=list)  # Rule, time and text, found while running.

    def save(self) -> None:
        Path("history.json").write_text(json.dumps(asdict(self)))

    @staticmethod
    def load() -> "History":
        saved = json.loads(Path("history.json").read_text())
        saved["processes"] = [Process(**it) for it in saved["processes"]]
        saved["faults"] = [Fault(**it) for it in saved["faults"]]
        return History(**saved)

    def hosts(self) -> list[str]:
        return sorted({process.host for process in self.processes})

    def lives(self, host: str) -> list[Process]:
        return [process for process in self.processes if process.host == host]

    def running(self, start: float, end: float) -> list[Process]:
        return [process for process in self.processes if process.start < start and end < process.stop]

    def faults_near(self, time: float) -> list[Fault]:
        return [fault for fault in self.faults if fault.start <= time < fault.end + 10]

    def trouble_around(self, time: float) -> tuple[float, float]:
        """The start and the end of the trouble at this time. In a calm cluster, both are the time itself."""
        return next(((start, end) for start, end in self.troubles if start <= time <= end), (time, time))

    def is_calm(self, start: float, end: float) -> bool:
        return all(end < began or over < start for began, over in self.troubles)
