"""A client of the agent's RPC."""

import asyncio
import itertools
from collections.abc import Callable
from typing import Any

import msgpack

Record = dict[str, Any]
Listener = Callable[[Record], object]
REPLIES_WITH_BODY = ("members", "get-values", "leader", "install-key", "use-key", "remove-key")


class Rpc(asyncio.Protocol):
    def __init__(self) -> None:
        # Earlier releases send binary values as text.
        self.unpacker = msgpack.Unpacker(unicode_errors="replace")
        self.numbers = itertools.count()
        self.waiting: dict[int, tuple[asyncio.Future[Record], bool]] = {}
        self.listeners: dict[int, Listener] = {}
        self.header: Record = {}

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
        header = msgpack.packb({"Command": command, "Seq": number})
        self.transport.write(header + (msgpack.packb(body) if body else b""))
        return reply
