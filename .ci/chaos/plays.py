"""The course of a run."""

import asyncio
from argparse import Namespace
from random import Random
from time import time as now

from agent import SECURITY, Agent
from bare import Bare
from cluster import Cluster
from embedded import RUNTIMES, Embedded
from history import Fault, History
from judge_causes import TRUE_WHILE_DOWN
from nemesis import Inquisitor, Nemesis
from rig import firewall, networks

REST_SECONDS = 11
FAILURES_ASKED = 30
REPAIR_SECONDS = 40  # The bound of the rule `event-or-missed`.
KEY, TLS, LENIENT = SECURITY["key"], SECURITY["tls"], "-encrypt-verify-incoming=false"
# The flags of each round of restarts, as in docs/security.md.
MOVE_TO_TLS = [
    [*TLS, *KEY, "-tls-mode=accept"],
    [*TLS, *KEY, "-tls-mode=dial"],
    [*TLS, *KEY, LENIENT],
    [*TLS, *KEY, LENIENT, "-encrypt-verify-outgoing=false"],
    TLS,
]


async def faults(history: History, options: Namespace) -> None:
    """Six agents and three embedded members, under load and under the nemesis."""
    programs = [options.agent, options.old] if options.old else [options.agent]
    handlers = {2: ["quick-handler", "slow-handler"], 3: ["quick-handler"]}
    agents = [Agent(history, number, programs, handlers.get(number, []), options.seed) for number in range(6)]
    agents[1].old = agents[4].old = bool(options.old)
    agents[2].votes = agents[3].votes = True
    embedded = [Embedded(history, number, options.member, it) for number, it in enumerate(RUNTIMES, len(agents))]
    cluster = Cluster(history, [*agents, *embedded])
    await cluster.start(options.begin)
    await asyncio.sleep(5)
    idle = await cluster.bytes_per_second()

    nemesis, end = Nemesis(cluster, options.faults, Random(options.seed)), now() + 60 * options.minutes
    load = asyncio.create_task(cluster.load(Random(options.seed), end))
    if "suspend" in options.faults:
        await nemesis.opening()
    while now() + REST_SECONDS < end:
        await asyncio.sleep(REST_SECONDS)
        await nemesis.round(options.overlap)
    await load

    await asyncio.sleep(REPAIR_SECONDS)
    await cluster.settle()
    if (traffic := await cluster.bytes_per_second()) > 2 * idle:
        history.broken.append(("idle-again", now(), f"{traffic:.0f} bytes a second, and {idle:.0f} at the start"))
    await cluster.drain()
    cluster.freeze()


async def restarts(history: History, options: Namespace) -> None:
    """Five agents restart in turn under a stream of events: ten times with a key, and then to move to TLS."""
    agents = [Agent(history, number, [options.agent], ["quick-handler"], options.seed) for number in range(5)]
    cluster = Cluster(history, agents)

    async def restart(agent: Agent) -> None:
        async with cluster.trouble():
            history.faults.append(fault := Fault("restart", [agent.name], True, now()))
            await agent.stop()
            await asyncio.sleep(0.3)
            await agent.start()
            fault.end = now()

    await cluster.start()
    for flags in [KEY] * 10 + MOVE_TO_TLS:
        for agent, sender in zip(agents, agents[2:] + agents[:2]):
            agent.flags = flags
            restarting = asyncio.create_task(restart(agent))
            while not restarting.done():
                await sender.send_events(1)
                await asyncio.sleep(0.07)
            await restarting
    await cluster.drain()
    cluster.freeze()


async def bare(history: History, options: Namespace) -> None:
    """The example `bare` among three agents, without a key. The system would dial from an address that is not its own."""
    agents = [Agent(history, number, [options.agent], [], options.seed, label="") for number in range(3)]
    for agent in agents:
        agent.flags = []
    member = Bare(history, len(agents), options.member)
    cluster, other = Cluster(history, [*agents, member]), networks.overlay_address(99)
    await cluster.start()
    await member.machine.ip(f"address add {other}/24 dev eth0")
    await member.machine.ip(f"route replace {networks.OVERLAY_SUBNET} dev eth0 src {other}")
    nemesis = Nemesis(cluster, [], Random(options.seed))
    faults = [(kind, member) for kind in ("restart", "kill", "pause", "suspend", "cut")]
    async with firewall.dropping(f"ip saddr {other}"):
        for kind, victim in [*faults, *(("kill", agent) for agent in agents)]:
            await asyncio.sleep(REST_SECONDS)
            async with cluster.trouble():
                await nemesis.fault(kind, victim, True, nemesis.random)
    await cluster.drain()
    cluster.freeze()


async def why(history: History, options: Namespace) -> None:
    """Members of a cluster of six fail in turn, and `swim why` is asked about each while it is down."""
    cluster = Cluster(history, [Agent(history, number, [options.agent], [], options.seed) for number in range(6)])
    await cluster.start()
    nemesis = Inquisitor(cluster, list(TRUE_WHILE_DOWN), Random(options.seed))
    while len(history.causes) < FAILURES_ASKED:
        await asyncio.sleep(REST_SECONDS)
        async with cluster.trouble():
            await nemesis.fault(next(nemesis.first), nemesis.random.choice(cluster.hosts), True, nemesis.random)
    await cluster.drain()
    cluster.freeze()


PLAYS = {"bare": bare, "faults": faults, "restarts": restarts, "why": why}
