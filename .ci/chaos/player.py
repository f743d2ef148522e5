"""Plays the steps of a scenario with real members, under a load of events, values and queries."""

import asyncio
import itertools
from collections import defaultdict
from collections.abc import Coroutine, Sequence
from contextlib import AsyncExitStack, suppress
from random import Random
from time import time as now
from typing import NamedTuple

from agent import Agent
from cluster import Cluster
from embedded import RUNTIMES, Embedded
from host import Host, Stage
from rig import firewall
from rig.networks import overlay_address
from scenario import NODES, STOPS, Step

REPAIR_SECONDS = 40  # The bound of the rule `event-or-missed`.
VALUE_SECONDS, QUERY_SECONDS = 0.85, 2  # The time between two values, and between two turns to ask a query.
BURST, BURST_CHANCE = 400, 0.001
# The faults of which `swim why` can tell, with their causes in the history.
CAUSES = {
    "Crash": "Crash",
    "PowerOff": "PowerOff",
    "Freeze": "Pause",
    "Suspend": "Pause",
    "Partition": "Partition",
    "Deaf": "Deaf",
    "Mute": "Mute",
}


class Trouble(NamedTuple):
    """A step that disturbs the cluster, as it was played."""

    kind: str
    hosts: Sequence[Host]
    start: float

    def cause(self) -> str:
        return "Cut" if self.kind == "Partition" and len(self.hosts) == 1 else CAUSES[self.kind]


class Player:
    """The plays in plays.py override some of its methods."""

    def __init__(self, stage: Stage) -> None:
        self.stage, self.scenario, self.record = stage, stage.scenario, stage.record
        self.random = Random(self.scenario.seed)
        self.cluster = Cluster(stage, self.cast())
        self.origin = now()  # From when the times of the steps count. Whatever they wait for postpones it.
        self.waiting_since: float | None = None
        self.troubles: list[Trouble] = []  # Those since the cluster has settled.
        self.lasting: list[asyncio.Task[None]] = []
        self.busy: dict[Host, list[asyncio.Task[None]]] = defaultdict(list)  # What a restart must wait for.
        self.until_restart: dict[Host, AsyncExitStack] = defaultdict(AsyncExitStack)

    def cast(self) -> list[Host]:
        """Agents, of which two have handlers and two are of the last release, and then one program for each runtime."""
        stage, nodes = self.stage, range(1, self.scenario.nodes + 1)
        runtimes = dict(zip(nodes[-3:], RUNTIMES)) if stage.options.member and len(nodes) >= 9 else {}
        handlers = {3: ["quick-handler", "slow-handler"], 4: ["quick-handler"]}
        hosts = {
            node: Embedded(stage, node, runtimes[node])
            if node in runtimes
            else Agent(stage, node, handlers.get(node, ()))
            for node in nodes
        }
        voters = [*handlers, *(runtimes or [1])] if self.scenario.has_election else []
        for node, host in hosts.items():
            host.is_old = bool(stage.options.old) and node in (2, 5)
            host.voters = len(hosts.keys() & voters) if node in voters else None
        return [*hosts.values()]

    async def play(self) -> None:
        await self.cluster.start()
        await self.before_steps()
        self.origin = now()
        load = self.stage.tasks.create_task(self.load())
        for number, step in enumerate(self.scenario.steps):
            await asyncio.sleep(step.at - self.clock())
            if step.kind == "Settle" and any(it.at + it.lasts > step.at for it in self.scenario.steps[:number]):
                continue
            print(f"{now() - self.record.start:6.1f} s {step.kind}", *step.fields.values(), flush=True)
            self.waiting_since = now()
            await self.take(step)
            self.origin += now() - self.waiting_since
            self.waiting_since = None
        await asyncio.gather(*self.lasting)
        for host in self.cluster.hosts:
            await self.restart(host)
        await self.settle()
        await load
        await self.after_steps()
        await self.cluster.drain()
        self.record.due({"CaughtUp": {"all_consumers": True}}, 0)
        if self.scenario.has_election:
            self.record.due({"HasLeader": {"away": []}}, 0)
        await self.cluster.look()

    async def before_steps(self) -> None:
        await asyncio.sleep(5)
        await self.cluster.measure_traffic()

    async def after_steps(self) -> None:
        await asyncio.sleep(REPAIR_SECONDS)
        await self.cluster.settle()
        await self.cluster.measure_traffic()
        self.record.due("IdleAgain", 0)

    def clock(self) -> float:
        """The time of the scenario, which stands still while the steps wait."""
        return (self.waiting_since or now()) - self.origin

    async def load(self) -> None:
        """Lasts as long as the scenario's events would, and goes on while the steps wait."""
        random, gap = Random(self.scenario.seed), self.scenario.event_gap
        versions = itertools.count(1)

        async def send(host: Host) -> None:
            await host.send_events(BURST if random.random() < BURST_CHANCE else 1)

        async def publish(host: Host) -> None:
            await host.publish(f"k{random.randrange(3)}", next(versions), random.choice((10, 10, 500, 5000)))

        async def ask(host: Host) -> None:
            if isinstance(host, Agent):
                await host.query(self.cluster.agents)

        async with asyncio.TaskGroup() as tasks:
            while self.clock() < gap * self.scenario.event_count:
                await asyncio.sleep(gap)
                for act, seconds in (send, gap), (publish, VALUE_SECONDS), (ask, QUERY_SECONDS):
                    if random.random() * seconds < gap and (host := self.sender(random)).is_ready():
                        tasks.create_task(act(host))

    def sender(self, random: Random) -> Host:
        return random.choice(self.cluster.hosts)

    async def take(self, step: Step) -> None:
        """Begins a step, unless its node cannot take it. The later steps wait until this has returned."""
        hosts = [self.cluster.hosts[node - 1] for node in step.nodes()]
        trouble = Trouble(step.kind, hosts, now())
        match step.kind, hosts:
            case "Settle", _:
                await self.settle()
            case "Restart", [host]:
                await self.restart(host)
            case "Tenant", [host] if not host.is_up:
                await self.let(host, step.lasts)
            # The last release cannot vote, and would excuse all that happens to handlers.
            case "SwapRelease", [Agent() as agent] if self.stage.options.old and not (agent.voters or agent.handlers):
                agent.is_old = not agent.process.is_old
            case "UserEvent", [host] if host.is_ready():
                await host.send_events(1, step.fields["bytes"])
            case "UserEvents", [host] if host.is_ready():
                await host.send_events(step.fields["count"])
            case (("Crash" | "PowerOff"), [host]) if host.child.is_running():
                await self.kill(host, step.kind)
                self.begin(trouble, host.ended(), host)
            case kind, [host] if kind in STOPS and host.is_ready() and (kind == "Leave" or host.can_shut_down):
                await host.begin_to_stop(kind)
                self.begin(trouble, host.ended(), host)
            case (("Freeze" | "Suspend"), [host]) if host.is_ready():
                host.freeze()
                self.begin(trouble, self.pause(trouble, step.lasts), host)
            case "Lease", [host] if all(task.done() for task in self.busy[host]):
                self.begin(trouble, self.lease(host, step.lasts), host)
            case (("Deaf" | "Mute" | "Partition"), [_, *_]):
                self.begin(trouble, self.cut(trouble, step.lasts))
            case "Loss", _:
                self.begin(trouble, self.lose(step.fields["rate"], step.lasts))
            case "Rotate", [host] if host.is_ready():
                await self.rotate(host if isinstance(host, Agent) else self.cluster.agents[0])
                self.troubles.append(trouble)

    def begin(self, trouble: Trouble, rest: Coroutine[None, None, None], occupied: Host | None = None) -> None:
        """Lets the rest of a step go on beside the later ones."""
        self.troubles.append(trouble)
        self.lasting.append(task := self.stage.tasks.create_task(rest))
        if occupied:
            self.busy[occupied].append(task)

    async def settle(self) -> None:
        await asyncio.gather(*self.lasting)
        await self.cluster.settle()
        troubles, self.troubles, self.lasting = self.troubles, [], []
        match troubles:
            case [Trouble("Leave", [host], _)] if host.is_up:
                # In a roll, the next stop follows at once, and would void the judge's own claim.
                self.record.due({"RestartSeen": self.record.lives(host.name)[-2].id}, 0)
                await self.cluster.look()
            case [trouble] if trouble.kind in CAUSES:
                await self.ask_why(trouble)

    async def ask_why(self, trouble: Trouble) -> None:
        """Asks a random agent about the victim of a single fault, if any agent has logged its failure."""
        victim = min(trouble.hosts, key=self.cluster.hosts.index)
        agents = [it for it in self.cluster.agents if it.is_up and not it.process.is_old]
        if victim.is_up and any(it.failures.get(victim.name, 0) >= trouble.start for it in agents):
            asker = self.random.choice(agents)
            await asker.explain(victim.name, trouble.cause(), trouble.start, is_still_down=False)

    async def restart(self, host: Host) -> None:
        if not host.is_up:
            await asyncio.gather(*self.busy.pop(host, []))
            await self.until_restart[host].aclose()
            await host.start()

    async def kill(self, host: Host, how: str) -> None:
        if how == "PowerOff":
            silence = firewall.dropping(*firewall.border([host.name]), also_arp=True)
            await self.until_restart[host].enter_async_context(silence)
        host.kill(how)
        if how == "PowerOff":
            await host.child.ended()
            await host.machine.forget_connections()

    async def let(self, host: Host, seconds: float) -> None:
        """Gives the address of a stopped member to a stranger, for this time or until the member restarts."""
        await asyncio.gather(*self.busy.pop(host, []))
        is_back = asyncio.Event()

        async def live_there() -> None:
            with self.cluster.agents[0].stranger(host) as stranger, suppress(TimeoutError):
                await asyncio.wait_for(is_back.wait(), seconds)
            await stranger.ended()

        self.begin(Trouble("Tenant", [host], now()), live_there())
        self.until_restart[host].push_async_callback(asyncio.wait, self.lasting[-1:])
        self.until_restart[host].callback(is_back.set)

    async def hold(self, trouble: Trouble, seconds: float) -> None:
        """Lets a fault last."""
        await asyncio.sleep(seconds)

    async def pause(self, trouble: Trouble, seconds: float) -> None:
        (host,) = trouble.hosts
        with self.record.fault("Pause", [host.name]):
            if trouble.kind == "Suspend":
                async with firewall.dropping(*firewall.border([host.name]), also_arp=True):
                    await host.hold_clock(seconds)
            else:
                await self.hold(trouble, seconds)
            host.thaw()

    async def cut(self, trouble: Trouble, seconds: float) -> None:
        names = [host.name for host in trouble.hosts]
        outgoing, incoming = firewall.border(names)
        matches = {"Deaf": [incoming], "Mute": [outgoing]}.get(trouble.kind, [outgoing, incoming])
        with self.record.fault(trouble.cause(), names):
            async with firewall.dropping(*matches):
                await self.hold(trouble, seconds)

    async def lose(self, rate: float, seconds: float) -> None:
        with self.record.fault({"Loss": round(rate * 100)}, []):
            async with firewall.dropping(f"numgen random mod 1000 <= {max(0, round(rate * 1000) - 1)}"):
                await asyncio.sleep(seconds)

    async def lease(self, host: Host, seconds: float) -> None:
        # Seeds are known by their addresses, and the last release is told its own.
        if host.address not in self.stage.seeds() and not host.process.is_old:
            free = {*map(overlay_address, range(NODES.stop, 250))} - {it.address for it in self.cluster.hosts}
            host.address = self.random.choice(sorted(free))
        with self.record.fault("Other", [host.name]):
            await host.machine.renew_lease(host.address, seconds)

    async def rotate(self, agent: Agent) -> None:
        if self.stage.options.security == "tls":
            await self.cluster.credentials.rotate_authority(agent)
        elif not self.troubles and all(host.is_up for host in self.cluster.hosts):  # A new key must reach all.
            await self.cluster.credentials.rotate_key(agent)
