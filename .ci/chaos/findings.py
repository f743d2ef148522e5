"""Collects what the judges find, and prints it."""

from collections import Counter, defaultdict
from pathlib import Path

from history import History

KNOWN_FAILURES = Path(__file__).resolve().with_name("known-failures")


class Findings:
    def __init__(self, history: History) -> None:
        self.history = history
        self.found: dict[str, list[tuple[float, str]]] = defaultdict(list)
        self.checked = Counter[str]()  # Shows that the judges had something to judge.
        lines = KNOWN_FAILURES.read_text().splitlines()
        self.known = {tuple(line.partition(":")[0].split()) for line in lines if not line.startswith("#")}

    def add(self, rule: str, time: float, text: str, excuse: str = "", circumstance: str = "") -> None:
        """An excuse is a condition of the rule that was not met. Only a finding with a circumstance can be known."""
        grade = "excused" if excuse else "known" if (rule, circumstance) in self.known else "BROKEN"
        reason = excuse or circumstance
        self.found[f"{grade} {rule}" + (f" ({reason})" if reason else "")].append((time, text))

    def report(self, shown: int) -> bool:
        """Returns whether the run has passed."""
        for title, counts in ("faults", Counter(it.kind for it in self.history.faults)), ("checked", self.checked):
            print(f"{title}:", ", ".join(f"{count} {name}" for name, count in counts.items()))
        for heading, examples in sorted(self.found.items()):
            print(f"{heading}: {len(examples)}")
            for time, text in sorted(examples)[:shown]:
                near = ", ".join(" ".join([fault.kind, *fault.hosts]) for fault in self.history.faults_near(time))
                print(f"  {time - self.history.start:6.1f} s {text} [{near}]")
        passed = not any(heading.startswith("BROKEN") for heading in self.found)
        print("passed" if passed else "FAILED")
        return passed
