"""All hosts together: their start and end, the samples of their lists, and the wait until they agree."""

import asyncio
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from time import time as now

from agent import Agent
from credentials import Credentials
from host import PORT, Host, Stage
from rig import networks
from rig.history import Entry
from rig.hosts import shell
from rig.waiting import PATIENCE, Stuck

CLOCK = Path(__file__).resolve().with_name("clock.c")
SAMPLE_SECONDS = 0.25
ANSWER_SECONDS = 1
MEMBERS_SECONDS, VALUES_SECONDS = 150, 60  # The bounds of a `Settle`.
TRAFFIC_SECONDS = 15


class Cluster:
    def __init__(self, stage: Stage, hosts: Sequence[Host]) -> None:
        self.stage, self.record, self.hosts = stage, stage.record, hosts
        self.agents = [host for host in hosts if isinstance(host, Agent)]
        self.credentials = Credentials([host.name for host in hosts])
        self.looked = asyncio.Condition()

    async def start(self) -> None:
        await shell(f"cc -O2 -shared -fPIC -o clock.so '{CLOCK}' -ldl")
        for host, machine in zip(self.hosts, await networks.overlay([host.name for host in self.hosts])):
            host.machine = machine
        await self.credentials.install(self.agents[0])
        if self.stage.options.begin == "serf":
            await self.come_from_serf()
        await asyncio.gather(*(host.start() for host in self.hosts))
        self.stage.tasks.create_task(self.watch())
        await self.settle()

    async def come_from_serf(self) -> None:
        """Lets the agents have an event on Serf's wire, change to the native one, and stop."""
        children = [agent.start_on_serfs_wire() for agent in self.agents]
        await asyncio.sleep(2)
        for agent in self.agents:
            await agent.command("ready", f"-members={len(self.agents)}", "-timeout=2m")
        await self.agents[0].command("event", "0")  # No event of the history has this name.
        await asyncio.sleep(5)
        for arguments, wire in ((), "serf"), (("native",), "native"):
            if (said := await self.agents[0].command("wire", *arguments)).get("wire") != wire:
                raise Stuck(f"the wire is not {wire}: {said}")
        for agent, child in zip(self.agents, children):
            child.signal(agent.leave_signal)
            await child.ended()

    def running(self) -> list[Host]:
        return [host for host in self.hosts if host.is_up]

    async def watch(self) -> None:
        """Samples the lists. The judge may look at them whenever all members that it takes to run have answered."""
        while True:
            began, asked = now(), [host for host in self.hosts if host.is_ready()]
            try:
                await asyncio.wait_for(asyncio.gather(*(host.sample() for host in asked)), ANSWER_SECONDS)
            except TimeoutError:
                continue
            if all(host in asked for host in self.hosts if host.is_ready()):
                self.record.add("Look")
                async with self.looked:
                    self.looked.notify_all()
            await asyncio.sleep(began + SAMPLE_SECONDS - now())

    async def look(self) -> None:
        try:
            async with asyncio.timeout(PATIENCE), self.looked:
                await self.looked.wait()
        except TimeoutError:
            raise Stuck(f"a member has not answered for {PATIENCE} s") from None

    async def demand(self, claims: Sequence[Entry], seconds: float, is_true: Callable[[Host], bool]) -> None:
        """Waits until a look has shown that the claims are true for each host, or until it is too late."""
        for claim in claims:
            self.record.due(claim, seconds)
        deadline, is_late = now() + seconds, False
        while not is_late:
            is_late = now() > deadline
            await self.look()
            if all(map(is_true, self.running())):
                return

    async def settle(self) -> None:
        """Waits until all list exactly those who run, and have the values that those have published."""
        addresses = {host.name: f"{host.address}:{PORT}" for host in self.running()}

        def has_members(host: Host) -> bool:
            live = {name: it for name, it in host.process.members.items() if it.status in ("alive", "leaving")}
            return live.keys() == addresses.keys() and all(
                it.status == "alive" and it.address in ("", addresses[name]) for name, it in live.items()
            )

        await self.demand(["OneCluster", {"TrueList": {"silent": None}}], MEMBERS_SECONDS, has_members)
        wanted = [(host.name, key, version) for host in self.running() for key, version in host.published.items()]

        def has_values(host: Host) -> bool:
            return all((host.process.seen.get((name, key)) or 0) >= version for name, key, version in wanted)

        await self.demand(["Values"], VALUES_SECONDS, has_values)
        self.record.add("Round")

    async def measure_traffic(self) -> None:
        """Records the bytes that all hosts together send in a second."""

        def total() -> int:
            return sum(map(int, re.findall(r" m\d+: *(\d+)", Path("/proc/net/dev").read_text())))

        before = total()
        await asyncio.sleep(TRAFFIC_SECONDS)
        self.record.add({"Traffic": (total() - before) / TRAFFIC_SECONDS})

    async def drain(self) -> None:
        """Waits until no consumer has got anything for some seconds."""
        before = -1
        while self.record.receipts != before:
            before = self.record.receipts
            await asyncio.sleep(3)
