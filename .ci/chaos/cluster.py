"""All hosts together: their start and end, their load, and the wait until they agree."""

import asyncio
import itertools
import re
import signal
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random
from time import time as now

from agent import Agent
from credentials import Credentials
from history import History
from host import Host
from rig import networks
from rig.hosts import shell

CLOCK = Path(__file__).resolve().with_name("clock.c")
OPERATIONS_PER_SECOND = 6


class Cluster:
    def __init__(self, history: History, hosts: Sequence[Host]) -> None:
        self.history, self.hosts, self.names = history, hosts, [host.name for host in hosts]
        self.agents = [host for host in hosts if isinstance(host, Agent)]
        self.credentials = Credentials(self.names)

    async def start(self, wire: str = "native") -> None:
        await shell(f"cc -O2 -shared -fPIC -o clock.so '{CLOCK}' -ldl")
        for host, machine in zip(self.hosts, await networks.overlay(self.names)):
            host.machine = machine
        await self.credentials.install(self.agents[0])
        if wire == "serf":
            await self.come_from_serf()
        async with self.trouble():
            await asyncio.gather(*(host.start() for host in self.hosts))

    async def come_from_serf(self) -> None:
        """Lets the agents have an event on Serf's wire, change to the native one, and stop."""
        children = [agent.start_on_serfs_wire() for agent in self.agents]
        await asyncio.sleep(2)
        for agent in self.agents:
            await agent.command("ready", f"-members={len(self.agents)}", "-timeout=2m")
        await self.agents[0].command("event", "long-ago")
        await asyncio.sleep(5)
        for arguments, wire in ((), "serf"), (("native",), "native"):
            if (said := await self.agents[0].command("wire", *arguments)).get("wire") != wire:
                raise RuntimeError(f"the wire is not {wire}: {said}")
        for child in children:
            child.signal(signal.SIGTERM)
            await child.ended()

    def freeze(self) -> None:
        """Ends the run without another fault. The processes are killed with their namespace."""
        for host in self.hosts:
            host.freeze()

    async def load(self, random: Random, until: float) -> None:
        async with asyncio.TaskGroup() as tasks:
            for version in itertools.takewhile(lambda _: now() < until, itertools.count(1)):
                await asyncio.sleep(1 / OPERATIONS_PER_SECOND)
                host, dice = random.choice(self.hosts), random.random()
                key, size = f"k{random.randrange(3)}", random.choice((10, 10, 500, 5000))
                if not host.ready:
                    continue
                if dice < 0.08 and isinstance(host, Agent):
                    tasks.create_task(host.query())
                elif dice < 0.25:
                    tasks.create_task(host.publish(key, version, size))
                else:
                    tasks.create_task(host.send_events(400 if dice > 0.999 else 1))

    @asynccontextmanager
    async def trouble(self) -> AsyncIterator[None]:
        """Surrounds faults, and lets the cluster settle after them."""
        start = now()
        yield
        await self.settle()
        self.history.troubles.append((start, now()))

    async def settle(self) -> None:
        """Waits until all list each other as alive, and have the values that were published before."""
        wanted = {host.name: dict(host.published) for host in self.hosts}

        async def wrong_statuses(host: Host) -> list[str]:
            seen = await host.statuses()
            if not host.child.is_running():
                raise RuntimeError(f"{host.process} has ended by itself: {host.process.lines('log')[-3:]}")
            wrong = [name for name in {*wanted, *seen} if seen.get(name) != "alive" or name not in wanted]
            return [f"{host.process} lists {name} as {seen.get(name)}" for name in wrong]

        async def lacking_values(host: Host) -> list[str]:
            lacking = []
            for name, versions in wanted.items():
                seen = await host.versions(name)
                lacking += [f"{host.process} lacks {name}/{it}" for it in versions if seen.get(it, 0) < versions[it]]
            return lacking

        async def wrong_addresses(host: Host) -> list[str]:
            seen = await host.addresses() if isinstance(host, Agent) else {}
            wrong = [it.name for it in self.hosts if seen.get(it.name, it.address) != it.address]
            return [f"{host.process} lists {name} at {seen[name]}" for name in wrong]

        for rule, look, seconds in (
            ("true-address", wrong_addresses, 150),
            ("one-cluster", wrong_statuses, 150),
            ("newest-value", lacking_values, 60),
        ):
            since = now()
            while wrong := [text for host in self.hosts for text in await look(host)]:
                if now() > since + seconds:
                    self.history.broken.append((rule, since, f"after {seconds} s: {wrong[:4]}"))
                    break
                await asyncio.sleep(0.3)

    async def bytes_per_second(self) -> float:
        """Measures what all hosts send together."""

        def total() -> int:
            return sum(map(int, re.findall(r" m\d+: *(\d+)", Path("/proc/net/dev").read_text())))

        before, seconds = total(), 15
        await asyncio.sleep(seconds)
        return (total() - before) / seconds

    async def drain(self) -> None:
        """Waits until no consumer has got anything for some seconds."""
        before, got = -1, 0
        while got != before:
            await asyncio.sleep(3)
            before, got = got, sum(len(host.process.lines(it)) for host in self.hosts for it in host.consumers)
