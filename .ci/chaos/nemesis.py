"""Draws faults from a seed, and inflicts them."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from time import time as now

from cluster import Cluster
from history import NETWORK_FAULTS, TOLERANCE, Fault
from host import SEEDS, Host
from judge_causes import TRUE
from rig import firewall
from rig.networks import overlay_address

ONLY_ALONE = ("rotate", "roll")
FAULTS = [*["restart"] * 5, *["kill", "suspend"] * 2, "power", "hiccup", "pause", "stranger"]
FAULTS += [*NETWORK_FAULTS, *ONLY_ALONE]
BACKLOG = 120  # More events than a slow consumer can take while its member leaves.


def deck(kinds: list[str], random: Random) -> Iterator[str]:
    """Deals all kinds before it repeats them, so that even a short run has many."""
    while kinds:
        yield from random.sample(kinds, len(kinds))


async def suspend(victim: Host, seconds: float) -> None:
    victim.freeze()
    async with firewall.dropping(*firewall.border([victim.name]), also_arp=True):
        await victim.hold_clock(seconds)
    victim.thaw()


class Nemesis:
    def __init__(self, cluster: Cluster, kinds: list[str], random: Random) -> None:
        self.cluster, self.history, self.random = cluster, cluster.history, random
        self.first = deck(kinds, random)
        self.further = deck([kind for kind in kinds if kind not in ONLY_ALONE], random)

    async def opening(self) -> None:
        """Suspends a member for longer than it has been one, before it knows the senders. No later round can."""
        victim = self.random.choice([host for host in self.cluster.hosts if not host.old])
        async with self.cluster.trouble():
            with self.recorded("suspend", [victim.name], alone=True):
                await suspend(victim, now() - victim.process.start + 15)

    async def round(self, overlap: float) -> None:
        kinds = [next(self.first)]
        if kinds[0] not in ONLY_ALONE and self.random.random() < overlap:
            kinds += [next(self.further) for _ in range(self.random.randint(1, 3))]
        spared = list(self.cluster.hosts)
        async with self.cluster.trouble(), asyncio.TaskGroup() as tasks:
            for kind in kinds:
                # A host with more consumers has more to lose.
                (victim,) = self.random.choices(spared, [len(host.consumers) for host in spared])
                spared.remove(victim)
                random = Random(self.random.random())
                alone = len(kinds) == 1
                tasks.create_task(self.roll(random) if kind == "roll" else self.fault(kind, victim, alone, random))
        if len(kinds) == 1 and kinds[0] in TRUE:
            await random.choice([it for it in self.cluster.agents if not it.old]).explain(self.history.faults[-1])

    async def roll(self, random: Random) -> None:
        """Restarts some agents in turn. Beside the last release, each is upgraded or rolled back."""
        for agent in random.sample(self.cluster.agents, 3):
            # The last release cannot vote, and would excuse all that happens to the only slow handler, whose agent does.
            agent.old ^= len(agent.programs) > 1 and not agent.votes
            await self.fault("restart", agent, True, random)
            await self.cluster.settle()

    async def fault(self, kind: str, victim: Host, alone: bool, random: Random) -> None:
        await asyncio.sleep(0 if alone else random.uniform(0, 8))
        hosts = [] if kind in ("loss", "rotate") else [victim.name]
        if kind == "partition":
            hosts = sorted(random.sample(self.cluster.names, random.randint(2, len(self.cluster.names) // 2)))
        with self.recorded(kind, hosts, alone) as fault:
            await self.inflict(fault, victim, random)

    @contextmanager
    def recorded(self, kind: str, hosts: list[str], alone: bool) -> Iterator[Fault]:
        fault = Fault(kind, hosts, alone, now())
        self.history.faults.append(fault)
        print(f"{fault.start - self.history.start:6.1f} s {kind}", *hosts, "" if alone else "(overlaps)", flush=True)
        yield fault
        fault.end = now()

    async def inflict(self, fault: Fault, victim: Host, random: Random) -> None:
        seconds = TOLERANCE + random.choice((4, 6, 15, 30))
        outgoing, incoming = firewall.border(fault.hosts)
        match fault.kind:
            case "restart" | "kill" | "stranger":
                await self.restart(fault, victim, random)
            case "power":
                async with firewall.dropping(outgoing, incoming, also_arp=True):
                    await victim.stop(kill=True)
                    await victim.machine.forget_connections()
                    await self.hold(fault, seconds)
                await victim.start()
            case "pause" | "hiccup":
                victim.freeze()
                await self.hold(fault, seconds if fault.kind == "pause" else TOLERANCE / 2)
                victim.thaw()
            case "suspend":
                await suspend(victim, seconds)
            case "lease":
                # Seeds are known by their addresses, and the last release is told its own.
                if victim.address not in SEEDS and not victim.old:
                    free = sorted({*map(overlay_address, range(20, 250))} - {it.address for it in self.cluster.hosts})
                    victim.address = random.choice(free)
                await victim.machine.renew_lease(victim.address, random.choice((0, 2.5, seconds)))
            case "loss":
                async with firewall.dropping(f"numgen random mod 100 < {random.choice((5, 10, 25))}"):
                    await asyncio.sleep(15)
            case "rotate" if self.history.security == "key":
                await self.cluster.credentials.rotate_key(random.choice(self.cluster.agents))
            case "rotate":
                await self.cluster.credentials.rotate_authority(random.choice(self.cluster.agents))
            case "cut" | "partition" | "deaf" | "mute":
                matches = {"deaf": [incoming], "mute": [outgoing]}.get(fault.kind, [outgoing, incoming])
                async with firewall.dropping(*matches):
                    await self.hold(fault, seconds)

    async def hold(self, fault: Fault, seconds: float) -> None:
        """Lets a fault last."""
        await asyncio.sleep(seconds)

    async def restart(self, fault: Fault, victim: Host, random: Random) -> None:
        sender = random.choice(self.cluster.hosts)
        if sender.ready and victim.consumers != ["rpc"]:
            await sender.send_events(BACKLOG)
        await victim.send_events(random.choice((1, 50)))
        await victim.stop(kill=fault.kind == "kill")
        seconds = random.choice((0, 2, 5, 10))
        if fault.kind == "stranger":
            await self.cluster.agents[0].run_stranger(victim, seconds)
        else:
            await self.hold(fault, seconds)
        await victim.start()


class Inquisitor(Nemesis):
    """Lets each fault last until an agent has reported its victim as failed, and has been asked why."""

    async def hold(self, fault: Fault, seconds: float) -> None:
        asker = self.random.choice([it for it in self.cluster.agents if it.name not in fault.hosts])
        while (await asker.statuses())[fault.hosts[0]] != "failed":
            await asyncio.sleep(0.2)
        await asyncio.sleep(1)
        await asker.explain(fault)
