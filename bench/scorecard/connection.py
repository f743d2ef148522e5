"""A transport for `Rpc` with the kernel's times of arrival, because a busy machine makes this program read late."""

import asyncio
import socket
import struct
from contextlib import suppress
from time import time as now

from rig.hosts import Host
from rig.rpc import Rpc

RPC_ADDRESS = ("127.0.0.1", 7373)
SO_TIMESTAMPNS = 35
TIMESPEC = struct.Struct("ll")


class Connection:
    def __init__(self, host: Host) -> None:
        self.arrived = 0.0  # The time of the records that the listeners are getting.
        self.socket = host.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            self.socket.connect(RPC_ADDRESS)
        except OSError:
            self.socket.close()
            raise
        self.rpc = Rpc()
        self.rpc.connection_made(self)
        asyncio.get_running_loop().add_reader(self.socket, self.read)

    def write(self, data: bytes) -> None:
        # `read` reports the end of the connection.
        with suppress(ConnectionError):
            self.socket.sendall(data)

    def read(self) -> None:
        try:
            data, stamps, _, _ = self.socket.recvmsg(1 << 16, socket.CMSG_SPACE(TIMESPEC.size))
        except ConnectionError:
            data = b""
        if not data:
            self.close()
            return
        self.arrived = now()
        for _, _, stamp in stamps:
            seconds, nanoseconds = TIMESPEC.unpack(stamp)
            self.arrived = seconds + nanoseconds / 1e9
        self.rpc.data_received(data)

    def close(self) -> None:
        asyncio.get_running_loop().remove_reader(self.socket)
        self.socket.close()
        self.rpc.connection_lost(None)

    def is_closing(self) -> bool:
        return self.socket.fileno() < 0
