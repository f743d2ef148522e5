"""An agent that a script starts, asks and stops, and its settings."""

import asyncio
import base64
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .process import Process
from .rpc import Rpc
from .waiting import PATIENCE, Stuck, block_until

PACKAGED_SETTINGS = Path(__file__).resolve().parents[2] / "swim-agent/dist/swim.json"


def packaged_settings(state: str = "") -> dict[str, Any]:
    """The settings that the packages install. The agent's files begin with `state` in place of /var/lib/swim/."""
    return dict(json.loads(PACKAGED_SETTINGS.read_text().replace("/var/lib/swim/", state)))


def new_key(size: int = 32) -> str:
    return base64.b64encode(os.urandom(size)).decode()


@dataclass(frozen=True)
class Cli:
    """Commands such as `swim members`, for the agent at one RPC address."""

    program: str | Path
    address: str

    def line(self, name: str, *arguments: str) -> list[str]:
        return [str(self.program), name, f"-rpc-addr={self.address}", *arguments]

    async def run(self, name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail."""
        line, pipe = self.line(name, *arguments), subprocess.PIPE
        child = await asyncio.create_subprocess_exec(*line, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe)
        output, errors = await child.communicate()
        return subprocess.CompletedProcess(line, await child.wait(), output.decode(), errors.decode())

    async def ask(self, name: str, *arguments: str) -> str:
        """The output of a command that must succeed."""
        return output_of(await self.run(name, *arguments))

    def run_blocking(
        self, name: str, *arguments: str, seconds: float | None = None
    ) -> subprocess.CompletedProcess[str]:
        line = self.line(name, *arguments)
        return subprocess.run(
            line, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds, check=False
        )

    def ask_blocking(self, name: str, *arguments: str, check: bool = True) -> str:
        """The output of a command, which may fail only without `check`."""
        done = self.run_blocking(name, *arguments)
        if check:
            return output_of(done)
        sys.stderr.write(done.stderr)
        return done.stdout


class Agent:
    """An agent of ours or of Serf. After it has ended, it can be started again, even with another program.

    With `bind`, the name and both addresses are passed as flags. With `None`, the script's own settings must name them.
    To run the agent on a host, pass `Host.prefix`. Without a log, only its standard error is shown.
    """

    process: Process  # The latest one.

    def __init__(
        self,
        name: str,
        bind: str | None,
        rpc_address: str,
        flags: Sequence[str] = (),
        *,
        folder: Path | None = None,
        log: Path | None = None,
        prefix: Sequence[str] = (),
        start_new_session: bool = False,
    ) -> None:
        self.name, self.bind, self.rpc_address, self.flags = name, bind, rpc_address, list(flags)
        self.folder, self.log, self.prefix, self.start_new_session = folder, log, prefix, start_new_session
        self.program: str | Path = ""

    def __str__(self) -> str:
        return f"{self.name} ({self.program})"

    def launch(self, program: str | Path, *flags: str) -> Process:
        """Starts the agent without waiting for it. These flags apply only to this process."""
        own = [f"-node={self.name}", f"-bind={self.bind}", f"-rpc-addr={self.rpc_address}"] if self.bind else []
        self.process = self.spawn([str(program), "agent", *own, *self.flags, *flags])
        self.program = program
        return self.process

    def spawn(self, line: list[str]) -> Process:
        stdout, session = None if self.log else subprocess.DEVNULL, self.start_new_session
        return Process([*self.prefix, *line], cwd=self.folder, log=self.log, stdout=stdout, start_new_session=session)

    def start(self, program: str | Path, *flags: str) -> None:
        """Starts the agent, and blocks until it is up."""
        self.launch(program, *flags)
        block_until(f"the start of {self}", lambda: not self.is_running() or self.is_up(), PATIENCE)
        if not self.is_running():
            raise self.failure("does not start")

    def is_up(self) -> bool:
        return self.run("info").returncode == 0

    def is_running(self) -> bool:
        return bool(self.program) and self.process.is_running()

    def stop(self, how: int = signal.SIGTERM) -> int:
        """Sends a signal, and blocks until it can return the exit code."""
        self.process.signal(how)
        return self.process.wait(PATIENCE)

    def kill(self) -> None:
        """Kills the agent if it is running."""
        if self.is_running():
            self.process.kill()
            self.process.wait()

    async def connect(self) -> Rpc:
        """Opens an RPC connection as soon as the agent listens. The address must be a Unix socket."""
        deadline = time.monotonic() + PATIENCE
        while self.is_running() and time.monotonic() < deadline:
            with suppress(OSError):
                return await Rpc.connect(self.rpc_address.removeprefix("unix:"))
            await asyncio.sleep(0.02)
        raise self.failure("does not listen")

    def run(self, name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail, with the agent's own program. Scripts that must not block use `Cli`."""
        return Cli(self.program, self.rpc_address).run_blocking(name, *arguments, seconds=PATIENCE)

    def ask(self, name: str, *arguments: str) -> str:
        """The output of a command that must succeed."""
        return output_of(self.run(name, *arguments))

    def json(self, name: str, *arguments: str) -> Any:
        return json.loads(self.ask(name, "-format=json", *arguments))

    def failure(self, what: str) -> Stuck:
        return Stuck(f"{self} {what}; its log ends with {self.process.logged().splitlines()[-3:]}")


def output_of(done: subprocess.CompletedProcess[str]) -> str:
    if done.returncode:
        raise Stuck(f"`{' '.join(done.args)}` fails: {(done.stdout + done.stderr).strip()}")
    return done.stdout
