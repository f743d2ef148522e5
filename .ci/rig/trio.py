"""Three hosts, each with an agent and a wrapper that runs a daemon while it leads. The daemons log their heartbeats."""

import asyncio
import os
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from . import firewall
from .hosts import Host, Site
from .process import Process

# It needs half a second to stop, and ignores SIGTERM if the file `deaf` exists.
DAEMON = """
import os, signal, sys, time
end = float("inf")
def stop(*_):
    global end
    end = end if os.path.exists("deaf") else min(end, time.monotonic() + 0.5)
signal.signal(signal.SIGTERM, stop)
beats = os.open("beats", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
while (now := time.monotonic()) < end:
    os.write(beats, f"{sys.argv[1]} {os.getpid()} {os.environ.get('SWIM_TOKEN', 0)} {now}\\n".encode())
    time.sleep(0.01)
"""
KEY = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="
NUMBERS = (1, 2, 3)

# From a host's number to its agent, and to its wrapper without the daemon.
Tool = Callable[[int], tuple[list[str], list[str]]]


def swim(program: str) -> Tool:
    flags = [f"-encrypt={KEY}", "-retry-join=10.0.0.1"]
    return lambda n: (
        [program, "agent", f"-node=m{n}", f"-snapshot=m{n}.snapshot", *flags],
        [program, "lead", "job:3", "--"],
    )


@dataclass
class Life:
    """A daemon, from its first heartbeat to its last."""

    host: int
    pid: int
    token: int
    first: float
    last: float

    def is_running(self) -> bool:
        return self.last > time.monotonic() - 1

    def kill(self) -> None:
        with suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)


class Trio:
    def __init__(self, tool: Tool, folder: Path) -> None:
        self.tool, self.folder = tool, folder
        self.hosts: dict[int, Host] = {}
        self.agents: dict[int, Process] = {}
        self.wrappers: dict[int, Process] = {}
        self.seen: dict[int, Life] = {}
        folder.mkdir()
        (folder / "beats").touch()
        self.beats = (folder / "beats").open()

    async def start(self) -> None:
        site = Site()
        for number in NUMBERS:
            self.hosts[number] = await site.host(f"10.0.0.{number}")
            self.start_agent(number)
        await asyncio.sleep(4)
        for number in NUMBERS:
            self.start_wrapper(number)

    def start_agent(self, number: int) -> None:
        self.agents[number] = self.spawn(number, self.tool(number)[0])

    def start_wrapper(self, number: int) -> None:
        daemon = [sys.executable, "-IS", "-c", DAEMON, str(number)]
        self.wrappers[number] = self.spawn(number, [*self.tool(number)[1], *daemon])

    def spawn(self, number: int, line: list[str]) -> Process:
        return Process([*self.hosts[number].prefix(), *line], cwd=self.folder, log=self.folder / f"{number}.log")

    def supervise(self, spared: int | None = None) -> None:
        """Starts the wrappers again that have exited, as systemd would."""
        for number in NUMBERS:
            if number != spared and not self.wrappers[number].is_running():
                self.start_wrapper(number)

    async def cut_off(self, number: int, is_cut: bool = True) -> None:
        for hook, rule in ("input", 'iifname "eth0" drop'), ("output", 'oifname "eth0" drop'):
            await firewall.set_on_host(self.hosts[number], hook, *[rule] * is_cut)

    def lives(self) -> list[Life]:
        """All daemons so far, the earliest first."""
        for line in self.beats:
            host, pid, token, at = line.split()
            self.seen.setdefault(int(pid), Life(int(host), int(pid), int(token), float(at), 0)).last = float(at)
        return sorted(self.seen.values(), key=lambda life: life.first)

    async def await_daemon(self, count: int, seconds: float, spared: int | None = None) -> bool:
        """Waits until at least so many daemons have started, and the last one runs."""
        deadline = time.monotonic() + seconds
        while len(lives := self.lives()) < count or not lives[-1].is_running():
            if time.monotonic() > deadline:
                return False
            self.supervise(spared)
            await asyncio.sleep(0.5)
        return True

    def end(self) -> None:
        for process in *self.wrappers.values(), *self.agents.values():
            process.kill()
        for life in filter(Life.is_running, self.lives()):
            life.kill()
