"""One process of an agent, with all that it has sent, received and logged."""

import asyncio
import base64
import json
import math
import os
from datetime import datetime
from pathlib import Path
from time import time as now
from typing import NamedTuple

from connection import RPC_ADDRESS, Connection
from rig.agent import Agent
from rig.hosts import Host
from rig.rpc import Record

PATIENCE = 60  # Seconds for a start or a leave.
EVENT_LEN = 100
VALUE_LEN = 32


class Absence(NamedTuple):
    """A pause or a cut. Processes on the same side of a cut share it."""

    start: float
    end: float


class Message(NamedTuple):
    kind: str  # `ev` or `val`, as in the names of the columns.
    sender: int
    number: int


class LogLine(NamedTuple):
    at: float
    event: str
    member: str


class Process:
    def __init__(self, number: int, name: str, host: Host, is_throttled: bool, program: str, flags: list[str]) -> None:
        self.number = number
        self.name = name
        self.host = host
        self.is_throttled = is_throttled
        self.is_paused = False
        self.ready = math.inf
        self.ended = math.inf  # When a scene killed it, or told it to leave.
        self.absences: set[Absence] = set()
        self.sent: dict[str, list[float]] = {"ev": [], "val": []}
        self.replies: list[tuple[float, asyncio.Future[Record]]] = []
        self.arrivals: dict[Message, float] = {}
        self.missed: list[tuple[float, int]] = []
        log, rpc_address = Path(f"{number}-{name}.log").resolve(), ":".join(map(str, RPC_ADDRESS))
        self.agent = Agent(name, "0.0.0.0:7946", rpc_address, flags, log=log, prefix=host.prefix())
        self.child = self.agent.launch(program)

    async def subscribe(self) -> None:
        """Waits until the agent is ready, and opens its stream."""
        deadline = now() + PATIENCE
        while not self.try_to_connect():
            await self.wait_for_start(deadline)
        # `Rpc` gives the body of this reply to the listener.
        answers: list[Record] = []
        while not any(answer["Ready"] for answer in answers):
            self.connection.rpc.call("ready", answers.append, Members=0)
            await self.wait_for_start(deadline)
        reply = await self.connection.rpc.call("stream", self.receive, Type="user,value,missed")
        if reply["Error"]:
            raise self.agent.failure(f"gives no stream ({reply['Error']})")
        self.ready = now()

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
        content = f"{self.number} {len(self.sent[kind])} ".encode() + base64.b85encode(os.urandom(EVENT_LEN))
        at = now()
        if kind == "ev":
            reply = self.connection.rpc.call("event", Name="evict", Payload=content[:EVENT_LEN])
        else:
            reply = self.connection.rpc.call("set-value", Key="load", Value=content[:VALUE_LEN])
        self.sent[kind].append(at)
        self.replies.append((at, reply))

    def receive(self, record: Record) -> None:
        at = self.connection.arrived
        if "Count" in record:
            self.missed.append((at, record["Count"]))
        elif record.get("Payload"):
            sender, number, _ = record["Payload"].split()
            self.arrivals.setdefault(Message("ev", int(sender), int(number)), at)
        elif record.get("Value"):
            sender, number, _ = record["Value"].split()
            # A value also stands for those that it has replaced.
            for covered in range(int(number) + 1):
                self.arrivals.setdefault(Message("val", int(sender), covered), at)

    def is_running(self) -> bool:
        return self.ready < now() < self.ended and not self.is_paused

    def reunion(self, other: "Process", since: float, until: float, length_min: float = 0) -> float | None:
        """The end of the last pause or cut that has separated the two in this time."""
        apart = self.absences ^ other.absences
        ends = [end for start, end in apart if start <= until and since <= end and end - start >= length_min]
        return max(ends, default=None)

    def lines_about_members(self) -> list[LogLine]:
        # A kill may cut the last line short.
        *lines, _ = self.child.logged().split("\n")
        records = [json.loads(line) for line in lines if line.startswith("{")]
        return [
            LogLine(datetime.fromisoformat(record["time"]).timestamp(), record["event"], record["fields"]["member"])
            for record in records
            if "member" in record.get("fields", {})
        ]
