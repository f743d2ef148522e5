"""Upgrades five members that embed the library (member.rs), one after the other, and rolls them back.

After each step, every member publishes a value and sends an event, which all must get, and one must be elected with
the votes of all five, whatever their versions. No member may be reported as failed, and no two may lead at once.
"""

import subprocess
import tempfile
import threading
from itertools import groupby
from pathlib import Path

from agents import PATIENCE, Broken, address, until

NAMES = ["a", "b", "c", "d", "e"]
CLUSTER = 10
# With this size, a majority is all five members.
ELECTION_SIZE = 9
# Seconds from the last moment at which one member leads to the first of the next. A handover takes longer, because the
# restarted member abstains for a lease. Two leaders at once would report within 50 ms of each other.
HANDOVER_MIN = 0.1


class Member:
    """One member, and what all of its runs have reported."""

    def __init__(self, directory: Path, name: str, ip: str) -> None:
        self.directory, self.name, self.ip = directory, name, ip
        self.directory.mkdir()
        self.process: subprocess.Popen[str] | None = None
        self.reports: dict[str, list[str]] = {"event": [], "failed": [], "leads": [], "missed": [], "state": ["-"]}

    def start(self, program: Path, seed: str) -> None:
        line = [program, self.name, f"{self.ip}:7946", str(ELECTION_SIZE), seed]
        self.reports["state"].append("-")
        self.process = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=self.directory)
        self.reader = threading.Thread(target=self.read, args=[self.process])
        self.reader.start()

    def read(self, process: subprocess.Popen[str]) -> None:
        for line in process.stdout:
            kind, _, rest = line.strip().partition(" ")
            self.reports[kind].append(rest)

    def publish(self, text: str) -> None:
        print(text, file=self.process.stdin, flush=True)

    def stop(self) -> None:
        """Ends the member without a leave, as a restart does."""
        if process := self.process:
            self.process = None
            process.stdin.close()
            try:
                process.wait(PATIENCE)
            except subprocess.TimeoutExpired:
                process.kill()
                raise Broken(f"{self.name} does not stop") from None
            finally:
                self.reader.join()

    def leader(self) -> str:
        return self.reports["state"][-1].split()[0]

    def values(self) -> dict[str, str]:
        return dict(pair.split("=") for pair in self.reports["state"][-1].split()[1:])


def agree(members: list[Member], step: int) -> None:
    """Lets every member publish, and waits until all have everything and support one leader."""
    for member in members:
        until(lambda: f"step {step}: {member.name} sees {member.values()}", lambda: sorted(member.values()) == NAMES)
    expected = {name: f"{name}{step}" for name in NAMES}
    for member in members:
        member.publish(expected[member.name])
    for member in members:
        until(lambda: f"step {step}: {member.name} has the values {member.values()}", lambda: member.values() == expected)
        events = member.reports["event"]
        until(lambda: f"step {step}: {member.name} has the events {events}", lambda: {*expected.values()} <= {*events})

    def leaders() -> set[str]:
        return {member.leader() for member in members}

    def reports_of_leaders() -> int:
        return sum(len(member.reports["leads"]) for member in members)

    until(lambda: f"step {step}: the members support {sorted(leaders())}", lambda: leaders() in [{name} for name in NAMES])
    before = reports_of_leaders()
    until(f"step {step}: nobody leads", lambda: reports_of_leaders() > before)


def handovers(members: list[Member]) -> int:
    """Checks that the members have led one at a time. Returns how often the leader has changed."""
    moments = sorted((int(time) / 1e9, member.name) for member in members for time in member.reports["leads"])
    terms = [list(term) for _, term in groupby(moments, key=lambda moment: moment[1])]
    for before, after in zip(terms, terms[1:]):
        if after[0][0] - before[-1][0] < HANDOVER_MIN:
            raise Broken(f"{before[-1][1]} and {after[0][1]} lead at the same time")
    return len(terms) - 1


def upgrade(released: Path, today: Path) -> str:
    with tempfile.TemporaryDirectory() as scratch:
        members = [Member(Path(scratch) / name, name, address(CLUSTER, n)) for n, name in enumerate(NAMES, 1)]
        steps = [(member, program) for program in (today, released) for member in members]
        try:
            for member in members:
                member.start(released, members[0].ip)
            agree(members, 0)
            for step, (member, program) in enumerate(steps, 1):
                member.stop()
                member.start(program, members[0].ip)
                agree(members, step)
            for member in members:
                if failed := member.reports["failed"]:
                    raise Broken(f"{member.name} was told that {failed[0]} has failed")
                if len(events := member.reports["event"]) > len(NAMES) * (len(steps) + 1):
                    raise Broken(f"{member.name} has got some events twice: {events}")
            changes = handovers(members)
        except Broken as broken:
            raise Broken(f"embedded: {broken}") from None
        finally:
            for member in members:
                member.stop()
    return f"embedded: 5 members upgraded and rolled back with values, events and an election (handovers: {changes})"
