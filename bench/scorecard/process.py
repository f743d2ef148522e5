"""One process of an agent, which adds all that it sends, receives and logs to the history."""

import asyncio
import base64
import itertools
import json
import math
import os
from datetime import datetime
from pathlib import Path
from time import time as now

from connection import RPC_ADDRESS, Connection
from rig.agent import Agent
from rig.history import Entry, History
from rig.hosts import Host
from rig.rpc import Record

PATIENCE = 60  # Seconds for a start or a leave.
EVENT_LEN = 100
VALUE_LEN = 32
KEY = "load"
PROCESSES = itertools.count()
IDS = itertools.count(1)  # Of events and values.
# The events of the log, as the history's news and as the status of the member.
NEWS = {"member_join": ("Join", "Alive"), "member_leave": ("Leave", "Left"), "member_failed": ("Failed", "Failed")}


class Process:
    def __init__(
        self, history: History, name: str, host: Host, is_throttled: bool, program: str, flags: list[str]
    ) -> None:
        self.history = history
        self.name = name
        self.host = host
        self.is_throttled = is_throttled
        self.is_paused = False
        self.ready = math.inf
        self.ended = math.inf  # When a scene killed it, or told it to leave.
        self.offers: list[tuple[float, Entry, asyncio.Future[Record]]] = []
        log, rpc_address = Path(f"{next(PROCESSES)}-{name}.log").resolve(), ":".join(map(str, RPC_ADDRESS))
        self.agent = Agent(name, "0.0.0.0:7946", rpc_address, flags, log=log, prefix=host.prefix())
        self.child = self.agent.launch(program)

    async def subscribe(self) -> None:
        """Waits until the agent is ready, and opens its stream."""
        deadline = now() + PATIENCE
        while not self.try_to_connect():
            await self.wait_for_start(deadline)
        # `Rpc` gives the body of this reply to the listener.
        answers: list[Record] = []
        while not any(answer["Ready"] for answer in answers) or not self.lines_about_members():
            self.connection.rpc.call("ready", answers.append, Members=0)
            await self.wait_for_start(deadline)
        # An agent first logs its own join, so the time to load the program does not count.
        started, _, _ = self.lines_about_members()[0]
        self.id = self.history.started(started, name=self.name, machine=self.host.name, consumers=["Stream"])
        if self.is_throttled:
            self.measured("Throttled", started)
        reply = await self.connection.rpc.call("stream", self.receive, Type="user,value,missed")
        if reply["Error"]:
            raise self.agent.failure(f"gives no stream ({reply['Error']})")
        self.ready = now()
        self.measured("Synced", self.ready)

    def try_to_connect(self) -> bool:
        try:
            self.connection = Connection(self.host)
        except ConnectionRefusedError:
            return False
        return True

    async def wait_for_start(self, deadline: float) -> None:
        if not self.child.is_running() or now() > deadline:
            raise self.agent.failure("did not become ready")
        await asyncio.sleep(0.02)

    async def wait_for_exit(self) -> None:
        while self.child.is_running():
            if now() > self.ended + PATIENCE:
                raise self.agent.failure("did not exit")
            await asyncio.sleep(0.01)

    def send(self, kind: str) -> None:
        number = next(IDS)
        content = f"{number} ".encode() + base64.b85encode(os.urandom(EVENT_LEN))
        at = now()
        if kind == "ev":
            reply = self.connection.rpc.call("event", Name="evict", Payload=content[:EVENT_LEN])
            self.offers.append((at, {"Sent": {"process": self.id, "event": number}}, reply))
        else:
            reply = self.connection.rpc.call("set-value", Key=KEY, Value=content[:VALUE_LEN])
            self.offers.append((at, {"Published": {"process": self.id, "key": KEY, "version": number}}, reply))

    def receive(self, record: Record) -> None:
        at = self.connection.arrived
        if "Count" in record:
            self.got({"Missed": {"count": record["Count"]}}, at)
        elif record.get("Payload"):
            self.got({"Event": {"event": int(record["Payload"].split()[0])}}, at)
        elif record.get("Value"):
            self.told(
                {"Value": {"member": record["Member"], "key": KEY, "version": int(record["Value"].split()[0])}}, at
            )

    def finish(self) -> None:
        """Adds the messages, whose replies are known by now, and the log."""
        for at, entry, reply in self.offers:
            is_refused = reply.done() and reply.result()["Error"] not in ("", "closed")
            self.history.add({"Refused": self.id} if is_refused else entry, at)
        for at, event, member in self.lines_about_members():
            if event in NEWS:
                news, status = NEWS[event]
                self.told({news: {"name": member, "status": status}}, at)
            elif event in ("leader_elected", "leader_lost") and at < self.ended:
                self.measured({"Leading": event == "leader_elected" and member == self.name}, at)
        if self.ended < math.inf:
            self.measured({"Leading": False}, self.ended)

    def got(self, receipt: Entry, at: float) -> None:
        self.history.add({"Got": {"process": self.id, "consumer": 0, "receipt": receipt}}, at)

    def told(self, news: Entry, at: float) -> None:
        self.history.add({"Told": [self.id, news]}, at)

    def measured(self, measurement: Entry, at: float) -> None:
        self.history.add({"Measured": [self.id, measurement]}, at)

    def is_running(self) -> bool:
        return self.ready < now() < self.ended and not self.is_paused

    def lines_about_members(self) -> list[tuple[float, str, str]]:
        """The time, the event and the member of each."""
        # A kill may cut the last line short.
        *lines, _ = self.child.logged().split("\n")
        records = [json.loads(line) for line in lines if line.startswith("{")]
        return [
            (datetime.fromisoformat(record["time"]).timestamp(), record["event"], record["fields"]["member"])
            for record in records
            if "member" in record.get("fields", {})
        ]
