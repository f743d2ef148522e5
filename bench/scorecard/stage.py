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

from process import Process
from rig import firewall, networks
from rig.agent import new_key
from rig.history import History, duration
from rig.hosts import Host

SEEDS = 3
VOTERS = 5
ZONES = 3
TERMS = dict.fromkeys(["aftermath", "leader_lag", "repeats"], duration(0))  # No figure depends on them.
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
        self.history = History({"seed": setup.seed, "nodes": setup.members}, TERMS)
        self.oversleeps = [0.0]  # The longest of the script in the warm-up, and in each scene.
        self.processes: list[Process] = []
        self.slots: dict[int, Process] = {}

    async def start(self, slots: Sequence[int]) -> None:
        for slot in slots:
            name, host = self.successor(slot)
            is_throttled = slot >= self.setup.members - self.setup.throttled
            flags = self.setup.flags(slot, name)
            self.slots[slot] = Process(self.history, name, host, is_throttled, self.setup.program, flags)
            self.processes.append(self.slots[slot])
            # Starting a process blocks, and the load must go on.
            await asyncio.sleep(0)
        for slot in slots:
            await self.slots[slot].subscribe()

    async def stop(self, slots: Sequence[int], how: str) -> None:
        """`how` is a variant of the history's `Stop`."""
        processes = [self.slots[slot] for slot in slots]
        for process in processes:
            process.ended = now()
            process.child.send_signal(signal.SIGINT if how == "Leave" else signal.SIGKILL)
            process.child.send_signal(signal.SIGCONT)  # It may be throttled.
            if how == "Leave":
                self.history.add({"Stopping": process.id}, process.ended)
        for process in processes:
            await process.wait_for_exit()
            at, code = (now(), process.child.returncode) if how == "Leave" else (process.ended, 0)
            self.history.add({"Ended": {"process": process.id, "how": how, "exit_code": code}}, at)

    async def redeploy(self, slots: Sequence[int]) -> None:
        await self.stop(slots, "Leave")
        await self.start(slots)

    async def crash(self, slots: Sequence[int], seconds: float) -> None:
        await self.stop(slots, "Crash")
        await asyncio.sleep(seconds)
        await self.start(slots)

    async def power_off(self, slots: Sequence[int], seconds: float) -> None:
        async with firewall.isolating([self.slots[slot].host.name for slot in slots]):
            await self.stop(slots, "PowerOff")
            await asyncio.sleep(seconds)
        await self.start(slots)

    async def cut(self, slots: Sequence[int], seconds: float) -> None:
        began = now()
        async with firewall.isolating([self.slots[slot].host.name for slot in slots]):
            await asyncio.sleep(seconds)
            self.note_fault("Cut", slots, began)

    async def pause(self, slot: int, seconds: float) -> None:
        process, began = self.slots[slot], now()
        process.is_paused = True
        process.child.send_signal(signal.SIGSTOP)
        await asyncio.sleep(seconds)
        self.note_fault("Pause", [slot], began)
        process.child.send_signal(signal.SIGCONT)
        process.is_paused = False

    def note_fault(self, cause: str, slots: Sequence[int], began: float) -> None:
        machines = [self.slots[slot].host.name for slot in slots]
        self.history.add({"Fault": {"cause": cause, "machines": machines, "lasts": duration(now() - began)}}, began)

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
