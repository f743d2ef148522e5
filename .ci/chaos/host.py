"""A machine with one member, whose processes come and go."""

import asyncio
import os
import signal
import struct
import subprocess
import time
from abc import ABC, abstractmethod
from pathlib import Path
from time import time as now

import rig.hosts
import rig.process
from history import History, Process
from rig import networks

SEEDS = [networks.overlay_address(number) for number in range(3)]
VERSION_LEN = 9  # Each value begins with its version, which has this many digits.


class Host(ABC):
    """Each consumer of user events has a file for each process, with a line for what it got:

    user NAME MEMBER GENERATION NUMBER
    missed COUNT [MEMBER GENERATION NUMBER]
    """

    is_agent: bool
    consumers: list[str]
    machine: rig.hosts.Host

    def __init__(self, history: History, number: int) -> None:
        self.history, self.name, self.address = history, f"m{number}", networks.overlay_address(number)
        self.old = False  # Whether the next process is of the last release.
        self.ready = False  # Whether it takes commands.
        self.published: dict[str, int] = {}  # The last version of each value.
        Path(self.name).mkdir()

    @abstractmethod
    async def start(self) -> None: ...

    @abstractmethod
    def ask_to_leave(self) -> None: ...

    @abstractmethod
    async def offer_event(self, name: str) -> bool: ...

    @abstractmethod
    async def offer_value(self, key: str, value: str) -> bool: ...

    @abstractmethod
    async def statuses(self) -> dict[str, str]: ...

    @abstractmethod
    async def versions(self, member: str) -> dict[str, int]: ...

    def begin_process(self) -> list[str]:
        """Adds a process to the history. Returns the words with which its command must begin."""
        name = f"{self.name}.{len(self.history.lives(self.name))}"
        self.process = Process(self.name, name, self.is_agent, self.old, self.consumers, now())
        self.history.processes.append(self.process)
        slept = self.process.file("slept").resolve()
        slept.write_bytes(struct.pack("q", 0))
        environment = [f"PROCESS={name}", f"CHAOS_SLEPT={slept}", "LD_PRELOAD=../clock.so"]
        return [*self.machine.prefix(), "env", *environment]

    async def launch(self, *command: str) -> None:
        """Starts a program that embeds the library, and is controlled through pipes."""
        line, pipe = [*self.begin_process(), *command], subprocess.PIPE
        self.child = rig.process.Process(line, cwd=self.name, log=self.process.file("log"), stdin=pipe, stdout=pipe)
        self.stdin, self.stdout = await self.child.pipes()

    async def stop(self, kill: bool = False) -> None:
        self.ready, self.process.stop, self.process.killed = False, now(), kill
        if kill:
            self.child.signal(signal.SIGKILL)
        else:
            self.ask_to_leave()
        self.process.exit_code = await asyncio.wait_for(self.child.ended(), 60)
        self.process.end = now()

    def freeze(self) -> None:
        self.ready = False
        self.child.signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self.child.signal(signal.SIGCONT)
        self.ready = True

    async def hold_clock(self, seconds: float) -> None:
        """Waits, and hides that time from the monotonic clock of the frozen process. See clock.c."""
        began = time.monotonic_ns()
        await asyncio.sleep(seconds)
        with self.process.file("slept").open("r+b") as file:
            (before,) = struct.unpack("q", file.read())
            file.seek(0)
            file.write(struct.pack("q", before + time.monotonic_ns() - began))

    async def send_events(self, count: int) -> None:
        """Sends events named PROCESS-NUMBER."""
        process = self.process

        async def send() -> None:
            name = f"{process.name}-{len(process.sent) + 1}"
            process.sent[name] = now()
            if await self.offer_event(name):
                process.accepted.append(name)

        await asyncio.gather(*(send() for _ in range(count)))

    async def publish(self, key: str, version: int, size: int) -> None:
        if await self.offer_value(key, f"{version:0{VERSION_LEN}}{os.urandom(size // 2).hex()}"):
            self.published[key] = version
