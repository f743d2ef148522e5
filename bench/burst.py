#!/usr/bin/env python3
"""Measures the resident memory of agents before, during and after a burst of user events that fills their retention.

    bench/burst.py SWIM ...

Each program runs as a cluster of two agents on loopback, and all clusters run at the same time. Needs Linux.
Only anonymous memory counts, because the kernel loads and drops the pages of the program's file as it likes.
"""

import asyncio
import json
import re
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / ".ci"))

from rig.rpc import Rpc

EVENTS = 70_000
PAYLOAD = b"x" * 400
AT_ONCE = 100
RETENTION_SECONDS = 90


@dataclass
class Agent:
    pid: int
    rpc: Rpc
    address: str
    peak: float = 0

    def mebibytes(self) -> float:
        (kibibytes,) = re.findall(r"^RssAnon:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text(), re.MULTILINE)
        return int(kibibytes) / 1024

    async def watch_peak(self) -> None:
        while True:
            self.peak = max(self.peak, self.mebibytes())
            await asyncio.sleep(0.1)


@asynccontextmanager
async def agent(program: str, name: str, *flags: str) -> AsyncIterator[Agent]:
    with tempfile.TemporaryDirectory() as folder:
        config, socket = Path(folder, "config.json"), Path(folder, "rpc")
        config.write_text(json.dumps({"event_retention": f"{RETENTION_SECONDS}s", "log_level": "warn"}))
        flags += (f"-node={name}", "-bind=127.0.0.1:0", f"-rpc-addr=unix://{socket}", f"-config-file={config}")
        process = await asyncio.create_subprocess_exec(program, "agent", *flags, stdout=asyncio.subprocess.DEVNULL)
        try:
            async with asyncio.timeout(30):
                while not socket.exists():
                    await asyncio.sleep(0.1)
            rpc = await Rpc.connect(socket)
            members = (await rpc.call("members"))["Members"]
            port = next(it["Port"] for it in members if it["Name"] == name)
            yield Agent(process.pid, rpc, f"127.0.0.1:{port}")
        finally:
            process.kill()
            await process.wait()


async def send_burst(sender: Agent) -> None:
    sent = 0
    async with asyncio.timeout(RETENTION_SECONDS):
        while sent < EVENTS:
            calls = [sender.rpc.call("event", Name="burst", Payload=PAYLOAD, Coalesce=False) for _ in range(AT_ONCE)]
            sent += sum(not reply["Error"] for reply in await asyncio.gather(*calls))


async def measure(program: str) -> list[str]:
    async with agent(program, "sender") as sender, agent(program, "receiver", f"-join={sender.address}") as receiver:
        agents = {"sender": sender, "receiver": receiver}
        await asyncio.sleep(5)
        idle = {name: it.mebibytes() for name, it in agents.items()}
        watchers = [asyncio.create_task(it.watch_peak()) for it in agents.values()]
        await send_burst(sender)
        await asyncio.sleep(RETENTION_SECONDS + 5)
        for watcher in watchers:
            watcher.cancel()
        return [
            f"{idle[name]:6.1f} {it.peak:6.1f} {it.mebibytes():8.1f}  {name:8}  {program}"
            for name, it in agents.items()
        ]


async def main(programs: list[str]) -> None:
    print("  idle   peak  expired  (MiB)")
    for rows in await asyncio.gather(*map(measure, programs)):
        print(*rows, sep="\n")


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    asyncio.run(main(sys.argv[1:]))
