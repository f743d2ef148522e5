"""The agent's settings and commands, and an agent on the loopback interface."""

import asyncio
import base64
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .process import Process
from .waiting import Stuck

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

    def ask_blocking(self, name: str, *arguments: str, check: bool = True) -> str:
        """The output of a command, which may fail only without `check`."""
        line = self.line(name, *arguments)
        done = subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if check:
            return output_of(done)
        sys.stderr.write(done.stderr)
        return done.stdout


class LoopbackAgent(Process):
    """An agent of ours or of Serf in the script's own network. Without a log, only its standard error is shown."""

    def __init__(
        self,
        program: str,
        name: str,
        bind: str,
        rpc_address: str,
        flags: Sequence[str],
        *,
        cwd: Path | None = None,
        log: Path | None = None,
        start_new_session: bool = False,
    ) -> None:
        self.program = program
        line = [program, "agent", f"-node={name}", f"-bind={bind}", f"-rpc-addr={rpc_address}", *flags]
        stdout = None if log else subprocess.DEVNULL
        super().__init__(line, cwd=cwd, log=log, stdout=stdout, start_new_session=start_new_session)


def output_of(done: subprocess.CompletedProcess[str]) -> str:
    if done.returncode:
        raise Stuck(f"`{' '.join(done.args)}` fails: {(done.stdout + done.stderr).strip()}")
    return done.stdout
