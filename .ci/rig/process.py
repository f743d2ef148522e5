"""A program that runs beside the script, such as an agent."""

import asyncio
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import ClassVar

from .waiting import Stuck


class Process(subprocess.Popen[bytes]):
    """Its output is appended to `log`, or else is the script's. `stdout` overrides that for the standard output.

    To run it on a host, begin the line with `Host.prefix`.
    """

    all: ClassVar[list["Process"]] = []

    def __init__(
        self,
        line: Sequence[str | Path],
        *,
        cwd: str | Path | None = None,
        env: Mapping[str, str] | None = None,
        log: Path | None = None,
        stdin: int = subprocess.DEVNULL,
        stdout: int | None = None,
        start_new_session: bool = False,
    ) -> None:
        self.log = log
        with log.open("a") if log else nullcontext() as file:
            self.started = time.perf_counter()
            output = file if stdout is None else stdout
            super().__init__(
                line, cwd=cwd, env=env, stdin=stdin, stdout=output, stderr=file, start_new_session=start_new_session
            )
        Process.all.append(self)

    @staticmethod
    def kill_all() -> None:
        for process in Process.all:
            process.kill()
        for process in Process.all:
            process.wait()

    def signal(self, number: int) -> None:
        """Unlike `send_signal`, this fails if the process has ended."""
        if not self.is_running():
            raise Stuck(f"{self!r} has ended by itself: {self.logged().splitlines()[-3:]}")
        self.send_signal(number)

    async def ended(self) -> int:
        """Waits for the exit code without blocking."""
        while self.is_running():
            await asyncio.sleep(0.01)
        return self.wait()

    async def pipes(self) -> tuple[asyncio.WriteTransport, asyncio.StreamReader]:
        """The standard input and output for asyncio. Both must be `subprocess.PIPE`."""
        loop, reader = asyncio.get_running_loop(), asyncio.StreamReader()
        await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), self.stdout)
        writer, _ = await loop.connect_write_pipe(asyncio.Protocol, self.stdin)
        return writer, reader

    def is_running(self) -> bool:
        return self.poll() is None

    def kibibytes(self, file: str, field: str) -> int:
        """A figure of memory from a file in /proc, such as `VmRSS` in `status`."""
        lines = Path(f"/proc/{self.pid}/{file}").read_text().splitlines()
        (line,) = [line for line in lines if line.startswith(f"{field}:")]
        return int(line.split()[1])

    def logged(self) -> str:
        return self.log.read_text(errors="replace") if self.log else ""
