#!/usr/bin/env python3
"""Measures the resident memory of agents before, during and after a burst of user events that fills their retention.

    bench/burst.py SWIM ...

Each program runs as a cluster of two agents on loopback, and all clusters run at the same time. Needs Linux.
Only anonymous memory counts, because the kernel loads and drops the pages of the program's file as it likes.
"""

import asyncio
import json
import sys
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / ".ci"))

from rig.agent import Agent
from rig.cleanup import scratch
from rig.rpc import Rpc

EVENTS = 70_000
PAYLOAD = b"x" * 400
AT_ONCE = 100
RETENTION_SECONDS = 90


def mebibytes(agent: Agent) -> float:
    return agent.process.kibibytes("status", "RssAnon") / 1024


async def watch_peaks(peaks: dict[Agent, float]) -> None:
    while True:
        for agent, peak in peaks.items():
            peaks[agent] = max(peak, mebibytes(agent))
        await asyncio.sleep(0.1)


async def send_burst(sender: Rpc) -> None:
    sent = 0
    async with asyncio.timeout(RETENTION_SECONDS):
        while sent < EVENTS:
            calls = [sender.call("event", Name="burst", Payload=PAYLOAD, Coalesce=False) for _ in range(AT_ONCE)]
            sent += sum(not reply["Error"] for reply in await asyncio.gather(*calls))


async def measure(program: str, folder: Path) -> list[str]:
    folder.mkdir()
    config = folder / "config.json"
    config.write_text(json.dumps({"event_retention": f"{RETENTION_SECONDS}s", "log_level": "warn"}))
    agents = [
        Agent(name, "127.0.0.1:0", f"unix:{folder / name}", [f"-config-file={config}"])
        for name in ("sender", "receiver")
    ]
    sender, receiver = agents
    sender.launch(program)
    rpc = await sender.connect()
    (member,) = (await rpc.call("members"))["Members"]
    receiver.launch(program, f"-join=127.0.0.1:{member['Port']}")
    await receiver.connect()
    await asyncio.sleep(5)

    idle = {agent: mebibytes(agent) for agent in agents}
    peaks = dict(idle)
    watcher = asyncio.create_task(watch_peaks(peaks))
    await send_burst(rpc)
    await asyncio.sleep(RETENTION_SECONDS + 5)
    watcher.cancel()
    return [f"{idle[it]:6.1f} {peaks[it]:6.1f} {mebibytes(it):8.1f}  {it.name:8}  {program}" for it in agents]


async def main(programs: list[str], folder: Path) -> None:
    print("  idle   peak  expired  (MiB)")
    for rows in await asyncio.gather(*(measure(it, folder / str(number)) for number, it in enumerate(programs))):
        print(*rows, sep="\n")


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    with scratch("swim-burst-") as place:
        asyncio.run(main(sys.argv[1:], place))
