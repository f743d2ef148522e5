"""Particular runs: each has a scenario of its own, and a cast or a hook that no scenario describes."""

import asyncio
import itertools
from collections.abc import Iterable
from random import Random

from agent import SECURITY, Agent
from bare import Bare
from host import Host, Stage
from player import CAUSES, Player, Trouble
from rig import firewall, networks
from rig.history import duration
from rig.waiting import until
from scenario import STOPS, TOLERANCE, Json

REST_SECONDS = 11  # Longer than the aftermath of a fault.
FAILURES_ASKED = 30
KEY, TLS, LENIENT = SECURITY["key"], SECURITY["tls"], "-encrypt-verify-incoming=false"
# The flags of each round of restarts: ten with a key, and then those of the move to TLS in docs/security.md.
RESTART_FLAGS = [
    *[KEY] * 10,
    [*TLS, *KEY, "-tls-mode=accept"],
    [*TLS, *KEY, "-tls-mode=dial"],
    [*TLS, *KEY, LENIENT],
    [*TLS, *KEY, LENIENT, "-encrypt-verify-outgoing=false"],
    TLS,
]


def in_turn(faults: Iterable[tuple[str, list[int], float]], rest: float) -> list[Json]:
    """The steps for single faults, each with its nodes and its seconds. The cluster settles and rests between them."""
    steps: list[Json] = []
    at = 0
    for kind, nodes, seconds in faults:
        at, lasts = at + round(rest * 1000), round(seconds * 1000)
        fields: Json = {"group": nodes} if kind == "Partition" else {"node": nodes[0]}
        if kind in STOPS:
            restart = {"Restart": fields | {"memory": "Snapshot", "moved": False}}
            steps += [{"at": at, "what": {kind: fields}}, {"at": at + lasts, "what": restart}]
        else:
            first = {"first": "Arrivals"} if kind == "Freeze" else {}
            steps.append({"at": at, "lasts": lasts, "what": {kind: fields | first}})
        at += lasts
        steps.append({"at": at, "what": "Settle"})
    return steps


class Play(Player):
    """It does not measure the traffic, and leaves no time for repair."""

    @staticmethod
    def scenario_for(random: Random) -> Json:
        """All but the seed."""
        raise NotImplementedError

    async def before_steps(self) -> None:
        pass

    async def after_steps(self) -> None:
        pass

    async def ask_why(self, trouble: Trouble) -> None:
        pass


class Restarts(Play):
    """Five agents restart in turn under a stream of events, whose sender outlives each restart."""

    @staticmethod
    def scenario_for(random: Random) -> Json:
        steps = in_turn((("Leave", [node], 0.3) for _ in RESTART_FLAGS for node in range(1, 6)), rest=0.1)
        traffic = {"every": duration(0.07), "count": steps[-1]["at"] // 70 + 1, "is_forgetful": False}
        return {"nodes": 5, "setting": {"traffic": traffic}, "steps": steps}

    def __init__(self, stage: Stage) -> None:
        super().__init__(stage)
        self.turn = 0

    def cast(self) -> list[Host]:
        return [Agent(self.stage, node, ["quick-handler"]) for node in range(1, 6)]

    def sender(self, random: Random) -> Host:
        return self.cluster.hosts[(self.turn + 2) % 5]

    async def restart(self, host: Host) -> None:
        if isinstance(host, Agent) and not host.is_up:
            host.flags = RESTART_FLAGS[self.turn // 5]
        await super().restart(host)

    async def settle(self) -> None:
        """Also keeps the sender running until all have its events, so that nothing excuses a missed one."""
        await super().settle()
        sender, earlier = self.sender(self.random), next(self.record.messages)
        self.turn += 1
        await sender.send_events(1)

        async def have_all() -> bool:
            consumers = [(host, index) for host in self.cluster.hosts for index in range(len(host.consumers))]
            return all(host.process.newest_events[index] > earlier for host, index in consumers)

        await until(f"all have the events of {sender.process}", have_all)


class BareMember(Play):
    """The example `bare` among three agents, without a key. Its system would dial from another address."""

    @staticmethod
    def scenario_for(random: Random) -> Json:
        def seconds(kind: str) -> float:
            return random.choice((0, 2, 5, 10)) if kind in STOPS else TOLERANCE + random.choice((4, 6, 15, 30))

        faults = [(kind, 4) for kind in ("Leave", "Crash", "Freeze", "Suspend", "Partition", "Leave", "Crash")]
        faults += [("Crash", node) for node in (1, 2, 3)]
        steps = in_turn(((kind, [node], seconds(kind)) for kind, node in faults), REST_SECONDS)
        traffic = {"every": duration(0.2), "count": steps[-1]["at"] // 200 + 1, "is_forgetful": False}
        return {"nodes": 4, "setting": {"traffic": traffic}, "steps": steps}

    def sender(self, random: Random) -> Host:
        return random.choice(self.cluster.agents)

    def cast(self) -> list[Host]:
        agents = [Agent(self.stage, node, label="") for node in (1, 2, 3)]
        for agent in agents:
            agent.flags = []
        return [*agents, Bare(self.stage, 4)]

    async def before_steps(self) -> None:
        machine, other = self.cluster.hosts[-1].machine, networks.overlay_address(99)
        await machine.ip(f"address add {other}/24 dev eth0")
        await machine.ip(f"route replace {networks.OVERLAY_SUBNET} dev eth0 src {other}")
        for agent in self.cluster.agents:
            await firewall.set_on_host(agent.machine, "input", f"ip saddr {other} drop")


class Why(Play):
    """Six agents fail in turn. Each fault lasts until an agent has reported its victim, and has been asked why."""

    @staticmethod
    def scenario_for(random: Random) -> Json:
        kinds = [(kind, [1]) for kind in CAUSES if kind != "Suspend"] + [("Partition", [2, 3])]
        deck = itertools.chain.from_iterable(random.sample(kinds, len(kinds)) for _ in itertools.count())
        faults = [
            (kind, sorted(random.sample(range(1, 7), random.choice(victims))), 1 if kind == "Crash" else TOLERANCE + 2)
            for kind, victims in itertools.islice(deck, FAILURES_ASKED)
        ]
        return {"nodes": 6, "steps": in_turn(faults, REST_SECONDS)}

    def cast(self) -> list[Host]:
        return [Agent(self.stage, node) for node in range(1, 7)]

    async def restart(self, host: Host) -> None:
        if not host.is_up:
            await self.hold(self.troubles[-1], 0)
        await super().restart(host)

    async def hold(self, trouble: Trouble, seconds: float) -> None:
        victim = trouble.hosts[0].name
        asker = self.random.choice([it for it in self.cluster.agents if it not in trouble.hosts])

        async def has_failed() -> bool:
            return asker.process.members[victim].status == "failed"

        await until(f"{asker.process} lists {victim} as failed", has_failed)
        await asyncio.sleep(1)
        await asker.explain(victim, trouble.cause(), trouble.start, is_still_down=True)


PLAYS: dict[str, type[Play]] = {"bare": BareMember, "restarts": Restarts, "why": Why}
