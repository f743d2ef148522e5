"""Clients of the agent's RPC. Each message is a header and usually a body, both in MessagePack."""

import asyncio
import itertools
import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from .process import Process
from .pypi import require
from .waiting import Stuck

msgpack = require("msgpack", "1.2.4")

Record = dict[str, Any]
Listener = Callable[[Record], object]
REPLIES_WITH_BODY = ("members", "get-values", "leader", "install-key", "use-key", "remove-key")


def request(command: str, number: int, body: Record | None) -> bytes:
    header = {"Command": command, "Seq": number}
    return b"".join(map(msgpack.packb, [header, body] if body else [header]))


def new_unpacker() -> Any:
    # Serf and earlier releases send binary values as text.
    return msgpack.Unpacker(unicode_errors="replace")


class Rpc(asyncio.Protocol):
    """A connection with any number of requests and streams at once."""

    def __init__(self) -> None:
        self.unpacker = new_unpacker()
        self.numbers = itertools.count()
        self.waiting: dict[int, tuple[asyncio.Future[Record], bool]] = {}
        self.listeners: dict[int, Listener] = {}
        self.header: Record = {}

    @staticmethod
    async def connect(path: str | Path) -> "Rpc":
        _, rpc = await asyncio.get_running_loop().create_unix_connection(Rpc, str(path))
        return rpc

    def connection_made(self, transport: Any) -> None:
        self.transport = transport
        self.call("handshake", Version=1)

    def connection_lost(self, _: Exception | None) -> None:
        for reply, _has_body in self.waiting.values():
            if not reply.done():
                reply.set_result({"Error": "closed"})

    def data_received(self, data: bytes) -> None:
        self.unpacker.feed(data)
        for record in self.unpacker:
            if is_header := "Seq" in record:
                self.header = record
            number = self.header["Seq"]
            if number in self.waiting:
                reply, has_body = self.waiting[number]
                if not (is_header and has_body):
                    del self.waiting[number]
                    if not reply.done():
                        reply.set_result(self.header | record)
            elif not is_header:
                self.listeners[number](record)

    def call(self, command: str, listener: Listener | None = None, **body: Any) -> asyncio.Future[Record]:
        """Sends a request at once. The listener gets the records that follow the reply."""
        number, reply = next(self.numbers), asyncio.get_running_loop().create_future()
        if self.transport.is_closing():
            reply.set_result({"Error": "closed"})
            return reply
        self.waiting[number] = reply, command in REPLIES_WITH_BODY
        if listener:
            self.listeners[number] = listener
        self.transport.write(request(command, number, body))
        return reply


class BlockingRpc:
    """A connection with one request at a time. No event loop lies between a reply and the clock of a benchmark."""

    def __init__(self, address: tuple[str, int], seconds: float) -> None:
        self.socket = socket.create_connection(address, timeout=seconds)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.unpacker = new_unpacker()
        self.numbers = itertools.count(1)
        self.call("handshake", {"Version": 1})

    @staticmethod
    def when_up(agent: Process, address: tuple[str, int], seconds: float) -> "BlockingRpc":
        """Connects as soon as the agent listens."""
        while True:
            try:
                return BlockingRpc(address, seconds)
            except ConnectionRefusedError:
                if not agent.is_running() or time.perf_counter() > agent.started + seconds:
                    raise Stuck(f"the agent at {address[0]} did not come up:\n{agent.logged()[-2000:]}") from None
                time.sleep(0.0001)

    def call(self, command: str, body: Record | None = None, replies: int = 1) -> Record:
        """Sends a request. Returns the header of the response or, with `replies=2`, the body that follows it."""
        self.socket.sendall(request(command, next(self.numbers), body))
        found: list[Record] = []
        while len(found) < replies:
            found += self.receive()
        if found[0]["Error"]:
            raise Stuck(f"an agent refused {command}: {found[0]['Error']}")
        return found[-1]

    def receive(self) -> list[Record]:
        """Waits for data, and returns the headers and bodies that it completes."""
        data = self.socket.recv(65536)
        if not data:
            raise Stuck("an agent closed its RPC connection")
        self.unpacker.feed(data)
        return list(self.unpacker)

    def serf(self, name: str) -> int:
        """One of the numbers in the group `serf` of the command `stats`."""
        return int(self.call("stats", replies=2)["serf"][name])

    def alive(self) -> int:
        return sum(member["Status"] == "alive" for member in self.call("members", replies=2)["Members"])

    def close(self) -> None:
        self.socket.close()
