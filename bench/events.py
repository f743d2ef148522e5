#!/usr/bin/env python3
"""Compares the processor time that two builds of the agent spend on a user event, with a snapshot. Needs Linux.

    bench/events.py OLD NEW [ROUNDS]

Each build runs as a sender and a receiver on loopback, and the builds take turns. Only the receiver's time counts,
including that of its handlers. The table shows the medians of the rounds, of which there are 9 by default.
Linux reports the handlers' time in steps of 10 ms, so loads with handlers need several hundred events.
"""

import asyncio
import os
import statistics
import sys
import time
from dataclasses import dataclass
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / ".ci"))

from rig.agent import Agent
from rig.cleanup import scratch
from rig.rpc import Rpc
from rig.waiting import PATIENCE


@dataclass(frozen=True)
class Load:
    name: str
    handlers: int
    events: int
    at_once: int


LOADS = [
    Load("100 a second, no handler", handlers=0, events=100, at_once=1),
    Load("100 a second, one handler", handlers=1, events=300, at_once=1),
    Load("100 a second, two handlers", handlers=2, events=300, at_once=1),
    Load("a burst, no handler", handlers=0, events=2000, at_once=100),
    Load("a burst, one handler", handlers=1, events=300, at_once=100),
]


@dataclass(frozen=True)
class Pair:
    sender: Agent
    receiver: Agent
    rpc: Rpc
    runs: Path  # Grows by one byte with each run of a handler.

    def seconds(self) -> float:
        """The receiver's processor time, from the clock of clock_getcpuclockid, plus that of its ended children."""
        pid = self.receiver.process.pid
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        children = (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")  # cutime and cstime
        return time.clock_gettime((~pid << 3) | 2) + children


async def start(program: str, load: Load, folder: Path) -> Pair:
    folder.mkdir()
    runs = folder / "runs"
    runs.touch()
    sender, receiver = (
        Agent(name, "127.0.0.1:0", f"unix:{folder / name}", log=folder / f"{name}.log") for name in ("a", "b")
    )
    sender.launch(program)
    rpc = await sender.connect()
    (member,) = (await rpc.call("members"))["Members"]
    handlers = [f"-event-handler=user=printf {number} >> {runs}" for number in range(load.handlers)]
    receiver.launch(program, f"-join=127.0.0.1:{member['Port']}", f"-snapshot={folder / 'snapshot'}", *handlers)
    await receiver.connect()
    await asyncio.sleep(2)
    return Pair(sender, receiver, rpc, runs)


async def microseconds_per_event(pair: Pair, load: Load) -> float:
    before, runs_before, sent = pair.seconds(), pair.runs.stat().st_size, 0
    async with asyncio.timeout(PATIENCE):
        while sent < load.events:
            calls = [pair.rpc.call("event", Name="e", Payload=b"x" * 100, Coalesce=False) for _ in range(load.at_once)]
            sent += sum(not reply["Error"] for reply in await asyncio.gather(*calls))
            await asyncio.sleep(0.01)
        while pair.runs.stat().st_size < runs_before + sent * load.handlers:
            await asyncio.sleep(0.01)
    await asyncio.sleep(0.2)
    return (pair.seconds() - before) / sent * 1e6


async def main(programs: list[str], rounds: int, folder: Path) -> None:
    print(f"{'µs per event':28} {'old':>7} {'new':>7}  change")
    for number, load in enumerate(LOADS):
        pairs = [await start(program, load, folder / f"{number}-{at}") for at, program in enumerate(programs)]
        samples = [[await microseconds_per_event(pair, load) for pair in pairs] for _ in range(rounds)]
        old, new = map(statistics.median, zip(*samples, strict=True))
        change = statistics.median(after / before - 1 for before, after in samples)
        print(f"{load.name:28} {old:7.1f} {new:7.1f}  {change * 100:+4.0f} %", flush=True)
        for pair in pairs:
            pair.receiver.kill()
            pair.sender.kill()


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    with scratch("swim-events-") as place:
        asyncio.run(main(sys.argv[1:3], int(sys.argv[3]) if sys.argv[3:] else 9, place))
