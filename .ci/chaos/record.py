"""Puts what the processes do and see into the history."""

import asyncio
import itertools
import math
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from time import time as now
from typing import NamedTuple

from rig.history import Entry, History, Pid, duration
from scenario import TERMS, Json, Scenario

Versions = dict[tuple[str, str], int | None]  # By member and key.

FOLLOW_SECONDS = 0.05
ORPHAN_SECONDS = 2  # A handler may write for this long after its agent has been killed.


class Member(NamedTuple):
    """An entry of a sampled member list. What a kind of member cannot tell is empty."""

    status: str
    address: str = ""
    generation: int = 0
    versions: tuple[tuple[str, int], ...] = ()  # Those of its values, by key.


class Record(History):
    def __init__(self, scenario: Scenario) -> None:
        super().__init__(scenario.played, TERMS)
        self.processes: list[Process] = []
        self.generations: dict[tuple[str, int], Pid] = {}
        self.messages = itertools.count(1)  # The number of a user event is also its name.
        self.receipts = 0

    def lives(self, member: str) -> list["Process"]:
        return [process for process in self.processes if process.member == member]

    def process_of(self, member: str, generation: int) -> Pid | None:
        return self.generations.get(identity(member, generation))

    @contextmanager
    def fault(self, cause: Entry, machines: Sequence[str]) -> Iterator[None]:
        start = now()
        try:
            yield
        finally:
            self.add({"Fault": {"cause": cause, "machines": machines, "lasts": duration(now() - start)}}, start)

    def due(self, claim: Entry, seconds: float) -> None:
        self.add({"Due": {"claim": claim, "bound": duration(seconds), "limit": duration(seconds)}})

    def save(self, path: Path) -> None:
        """Adds the ends last, so that each follows all that its process has got."""
        for process in self.processes:
            if process.end < math.inf:
                ended = {"process": process.id, "how": process.how, "exit_code": process.exit_code}
                self.add({"Ended": ended}, process.end)
        self.write(path)


class Process:
    """One life of a member. Its files are in the folder of its machine."""

    def __init__(self, record: Record, member: str, machine: str, **start: object) -> None:
        self.record, self.member, self.machine = record, member, machine
        self.name = f"{member}.{len(record.lives(member))}"
        self.start = now()
        self.id = record.started(self.start, name=member, machine=machine, **start)
        self.is_old = bool(start.get("is_old"))
        self.how = ""  # The way in which it was told to end.
        self.end, self.exit_code = math.inf, 0
        self.members: dict[str, Member] = {}  # The last sample.
        self.listed: list[Json] = []  # The same, as in the history.
        self.seen: Versions = {}  # What it has last told about each value.
        self.newest_events: dict[int, int] = defaultdict(int)  # By consumer.
        record.processes.append(self)

    def __str__(self) -> str:
        return self.name + ("(old)" if self.is_old else "")

    def file(self, kind: str) -> Path:
        return Path(self.machine, f"{self.name}.{kind}")

    async def follow(self, kind: str, read: Callable[[str], None]) -> None:
        """Passes on each line of one of its files, soon after it has been written."""
        self.file(kind).touch()
        with self.file(kind).open(errors="replace") as file:
            rest, is_over = "", False
            while not is_over:
                await asyncio.sleep(FOLLOW_SECONDS)
                is_over = now() > self.end + ORPHAN_SECONDS
                *lines, rest = (rest + file.read()).split("\n")
                for line in lines:
                    read(line)

    def note(self, entry: Entry, at: float | None = None) -> None:
        """What is noticed only after the end of the process has happened before it."""
        self.record.add(entry, min(at or now(), self.end))

    def told(self, news: Entry, at: float | None = None) -> None:
        self.note({"Told": [self.id, news]}, at)
        self.listed = []  # The judge applies news to the list, so the next sample must be noted even if it is the same.

    def saw_value(self, member: str, key: str, version: int | None) -> None:
        self.seen[member, key] = version
        self.note({"Told": [self.id, {"Value": {"member": member, "key": key, "version": version}}]})

    def leads(self, token: int, since: float, until: float) -> None:
        self.note({"Leads": {"process": self.id, "token": token, "since": self.record.moment(since)}}, until)

    def got(self, consumers: Sequence[int], line: str) -> None:
        """The line is `user NAME` or `missed COUNT`, and then perhaps `MEMBER GENERATION NUMBER`."""
        kind, what, *words = line.split()
        sender = self.record.process_of(words[0], int(words[1])) if words else None
        origin = [sender, int(words[2])] if sender else None
        variant, field = ("Event", "event") if kind == "user" else ("Missed", "count")
        receipt = {variant: {field: int(what), "origin": origin}}
        for consumer in consumers:
            self.note({"Got": {"process": self.id, "consumer": consumer, "receipt": receipt}})
            if kind == "user":
                self.newest_events[consumer] = max(int(what), self.newest_events[consumer])
        self.record.receipts += 1

    def has_values(self, members: dict[str, Member], seen_before: Versions) -> None:
        """Tells what a sample adds to the stream of values.

        Either may overtake the other. So a version counts only if two samples show it, and the stream is silent.
        """
        earlier, later = (
            {(name, key): version for name, member in sample.items() for key, version in member.versions}
            for sample in (self.members, members)
        )
        for place in self.seen | later:
            if earlier.get(place) == later.get(place) != self.seen.get(place) == seen_before.get(place):
                self.saw_value(*place, later.get(place))

    def lists(self, members: dict[str, Member]) -> None:
        if (own := members.get(self.member)) and own.generation:
            self.record.generations[identity(self.member, own.generation)] = self.id
        listed: list[Json] = [
            {
                "name": name,
                "status": member.status.title(),
                "process": self.record.process_of(name, member.generation),
                "address": member.address or None,
            }
            for name, member in sorted(members.items())
        ]
        if listed != self.listed:
            self.note({"Lists": [self.id, listed]})
        self.members, self.listed = members, listed


def identity(member: str, generation: int) -> tuple[str, int]:
    """A process may raise the upper half of its generation."""
    return member, generation % 2**32
