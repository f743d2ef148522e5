"""A cluster, and what a scene can do to it.

One process after another fills each slot. A seed keeps its name and its host. Any other successor has a new name and
the other of the slot's two hosts, as a new pod would.
"""

import asyncio
import signal
from collections.abc import Sequence
from dataclasses import dataclass
from random import Random
from time import time as now

from figures import Figures
from process import Absence, Process
from rig import firewall, networks
from rig.agent import new_key
from rig.hosts import Host

SEEDS = 3
VOTERS = 5
ZONES = 3
MODES = {
    "key": [f"-encrypt={new_key()}"],
    "tls": ["-tls-ca=tls/ca.pem", "-tls-cert=tls/member.pem", "-tls-key=tls/member-key.pem"],
}


@dataclass(frozen=True)
class Setup:
    program: str
    mode: str
    members: int
    has_zones: bool
    throttled: int
    seed: int

    def flags(self, slot: int, name: str) -> list[str]:
        line = ["-log-format=json", *MODES[self.mode]]
        line += [f"-retry-join={networks.routed_address(host)}" for host in range(SEEDS)]
        if self.has_zones:
            line.append(f"-zone=zone-{slot % ZONES}")
        if slot < VOTERS:
            line += [f"-election=leader:{VOTERS}", f"-snapshot={name}.snapshot"]
        return line


class Stage:
    def __init__(self, setup: Setup, hosts: list[Host]) -> None:
        self.setup = setup
        self.hosts = hosts
        self.random = Random(setup.seed)
        self.figures = Figures()
        self.processes: list[Process] = []
        self.slots: dict[int, Process] = {}

    async def start(self, slots: Sequence[int]) -> None:
        for slot in slots:
            name, host = self.successor(slot)
            is_throttled = slot >= self.setup.members - self.setup.throttled
            flags = self.setup.flags(slot, name)
            self.slots[slot] = Process(len(self.processes), name, host, is_throttled, self.setup.program, flags)
            self.processes.append(self.slots[slot])
            # Starting a process blocks, and the load must go on.
            await asyncio.sleep(0)
        for slot in slots:
            await self.slots[slot].subscribe()

    async def stop(self, slots: Sequence[int], how: signal.Signals) -> None:
        for slot in slots:
            process = self.slots[slot]
            process.ended = now()
            process.child.send_signal(how)
            process.child.send_signal(signal.SIGCONT)  # It may be throttled.
        for slot in slots:
            await self.slots[slot].wait_for_exit()

    async def redeploy(self, slots: Sequence[int]) -> None:
        began = now()
        await self.stop(slots, signal.SIGINT)
        self.figures.note(began, "leave", now() - began)
        await self.start(slots)

    async def crash(self, slots: Sequence[int], seconds: float) -> None:
        await self.stop(slots, signal.SIGKILL)
        await asyncio.sleep(seconds)
        await self.start(slots)

    async def power_off(self, slots: Sequence[int], seconds: float) -> None:
        async with firewall.isolating([self.slots[slot].host.name for slot in slots]):
            await self.stop(slots, signal.SIGKILL)
            await asyncio.sleep(seconds)
        await self.start(slots)

    async def cut(self, slots: Sequence[int], seconds: float) -> None:
        began = now()
        async with firewall.isolating([self.slots[slot].host.name for slot in slots]):
            await asyncio.sleep(seconds)
            absence = Absence(began, now())
        for slot in slots:
            self.slots[slot].absences.add(absence)

    async def pause(self, slot: int, seconds: float) -> None:
        process, began = self.slots[slot], now()
        process.is_paused = True
        process.child.send_signal(signal.SIGSTOP)
        await asyncio.sleep(seconds)
        process.absences.add(Absence(began, now()))
        process.child.send_signal(signal.SIGCONT)
        process.is_paused = False

    def check_alive(self) -> None:
        for process in self.slots.values():
            if not process.child.is_running():
                raise process.agent.failure("has exited by itself")

    async def leader(self) -> int:
        """The slot of the leader, or the first while there is none."""
        reply = await self.slots[0].connection.rpc.call("leader", Name="leader")
        return next((slot for slot, process in self.slots.items() if process.name == reply.get("Leader")), 0)

    async def follower(self) -> int:
        leader = await self.leader()
        return self.random.choice([slot for slot in self.slots if slot != leader])

    def zone(self) -> range:
        return range(1, self.setup.members, ZONES)

    def successor(self, slot: int) -> tuple[str, Host]:
        """The name and the host of the slot's next process."""
        name = f"web-{self.random.getrandbits(40):010x}"
        if slot not in self.slots:
            return name, self.hosts[slot]
        old = self.slots[slot]
        if slot < SEEDS:
            return old.name, old.host
        return name, self.hosts[slot + self.setup.members if old.host is self.hosts[slot] else slot]
