"""A machine with one member, whose processes come and go."""

import asyncio
import os
import signal
import struct
import subprocess
import time
from abc import ABC, abstractmethod
from argparse import Namespace
from dataclasses import dataclass
from pathlib import Path
from time import time as now

import rig.hosts
import rig.process
from record import Member, Process, Record
from rig import networks
from rig.waiting import Stuck
from scenario import Scenario

PORT = 7946
VERSION_LEN = 9  # Each value begins with its version, which has this many digits.


@dataclass
class Stage:
    """What all parts of a run share."""

    options: Namespace
    scenario: Scenario
    record: Record
    tasks: asyncio.TaskGroup  # If one of them fails, the run ends.

    def seeds(self) -> list[str]:
        return [networks.overlay_address(index) for index in range(self.scenario.seed_count)]


class Host(ABC):
    keeps_values = False
    is_mute = True  # Whether the history lacks its news about members.
    can_shut_down = True
    machine: rig.hosts.Host
    process: Process  # The latest one.
    child: rig.process.Process

    def __init__(self, stage: Stage, node: int, consumers: list[str]) -> None:
        self.stage, self.record, self.consumers = stage, stage.record, consumers
        self.name, self.address = f"m{node}", networks.overlay_address(node - 1)
        self.voters: int | None = None  # The size of the election, if it takes part.
        self.is_old = False  # Whether the next process is of the last release.
        self.is_up = False  # Whether the process has started, and has not been told to end.
        self.is_frozen = False
        self.published: dict[str, int] = {}  # The last version of each value.
        Path(self.name).mkdir()

    @abstractmethod
    async def launch(self, prefix: list[str]) -> None:
        """Starts the program with these words before its command, and waits until it answers."""

    @abstractmethod
    async def ask_to_stop(self, leave: bool) -> None: ...

    @abstractmethod
    async def members(self) -> dict[str, Member]:
        """The list is empty if the process has ended."""

    async def offer_event(self, name: str, size: int) -> bool | None:
        """Whether the event was accepted, or `None` if the process has ended without an answer."""
        return False

    async def offer_value(self, key: str, value: str) -> bool:
        return False

    def is_ready(self) -> bool:
        return self.is_up and not self.is_frozen

    async def start(self) -> None:
        earlier = self.record.lives(self.name)
        self.process = Process(
            self.record,
            self.name,
            self.name,
            is_seed=self.address in self.stage.seeds(),
            resumes=earlier[-1].id if earlier else None,
            consumers=self.consumers,
            votes=self.voters,
            keeps_values=self.keeps_values,
            is_mute=self.is_mute or self.is_old,
            is_old=self.is_old,
        )
        if not self.keeps_values:
            self.published = {}
        slept = self.process.file("slept").resolve()
        slept.write_bytes(struct.pack("q", 0))
        environment = [f"PROCESS={self.process.name}", f"CHAOS_SLEPT={slept}", "LD_PRELOAD=../clock.so"]
        await self.launch([*self.machine.prefix(), "env", *environment])
        await self.sample()
        self.is_up, self.is_frozen = True, False

    async def launch_with_pipes(self, *line: str) -> None:
        pipe = subprocess.PIPE
        self.child = rig.process.Process(line, cwd=self.name, log=self.process.file("log"), stdin=pipe, stdout=pipe)
        self.stdin, self.stdout = await self.child.pipes()

    def kill(self, how: str) -> None:
        self.is_up, self.process.how, self.process.end = False, how, now()
        self.child.signal(signal.SIGKILL)

    async def begin_to_stop(self, how: str) -> None:
        self.is_up, self.process.how = False, how
        self.process.note({"Stopping": self.process.id})
        await self.ask_to_stop(leave=how == "Leave")

    async def ended(self) -> None:
        code = await asyncio.wait_for(self.child.ended(), 60)
        if self.process.how in ("Leave", "Shutdown"):
            # Without a leave, 1 is the code of success: see docs/agent.md.
            is_clean = (self.process.how, code) == ("Shutdown", 1)
            self.process.end, self.process.exit_code = now(), 0 if is_clean else code

    def freeze(self) -> None:
        self.is_frozen = True
        self.child.signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self.child.send_signal(signal.SIGCONT)
        self.is_frozen = False

    async def hold_clock(self, seconds: float) -> None:
        """Waits, and hides that time from the monotonic clock of the frozen process. See clock.c."""
        began = time.monotonic_ns()
        await asyncio.sleep(seconds)
        with self.process.file("slept").open("r+b") as file:
            (before,) = struct.unpack("q", file.read())
            file.seek(0)
            file.write(struct.pack("q", before + time.monotonic_ns() - began))

    async def sample(self) -> None:
        process, child, seen_before = self.process, self.child, dict(self.process.seen)
        members = await self.members()
        if process.how:
            return
        if not child.is_running():
            raise Stuck(f"{process} has ended by itself: {child.logged().splitlines()[-3:]}")
        if own := members.get(self.name):
            # The judge takes a member's address from its own entry, so that must be the true one.
            members[self.name] = own._replace(address=f"{self.address}:{PORT}")
        process.has_values(members, seen_before)
        process.lists(members)

    async def send_events(self, count: int, size: int = 150) -> None:
        process = self.process

        async def send() -> None:
            event, offered = next(self.record.messages), now()
            is_refused = await self.offer_event(str(event), size) is False
            sent = {"process": process.id, "event": event}
            process.note({"Refused": process.id} if is_refused else {"Sent": sent}, offered)

        await asyncio.gather(*(send() for _ in range(count)))

    async def publish(self, key: str, version: int, size: int) -> None:
        process, published, offered = self.process, self.published, now()
        if await self.offer_value(key, f"{version:0{VERSION_LEN}}{os.urandom(size // 2).hex()}"):
            published[key] = version
            process.note({"Published": {"process": process.id, "key": key, "version": version}}, offered)
