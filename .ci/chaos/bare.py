"""A host with swim-core/examples/bare.rs, which drives the core as the documentation of `Node` says."""

import asyncio

from history import History
from host import SEEDS, Host

STATUSES = {"member-join": "alive", "member-failed": "failed", "member-leave": "left"}


class Bare(Host):
    """It has no user events and no values, so only the rules about members apply to it."""

    is_agent = False

    def __init__(self, history: History, number: int, program: str) -> None:
        super().__init__(history, number)
        self.program, self.consumers = program, []

    async def start(self) -> None:
        await self.launch(self.program, self.name, *(f"{address}:7946" for address in (self.address, *SEEDS)))
        self.listed: dict[str, str] = {}
        self.listening = asyncio.create_task(self.listen())

    async def listen(self) -> None:
        async for line in self.stdout:
            _, kind, member = line.decode().split()
            if kind in STATUSES:
                self.listed[member] = STATUSES[kind]

    def ask_to_leave(self) -> None:
        self.stdin.close()

    async def offer_event(self, name: str) -> bool:
        return False

    async def offer_value(self, key: str, value: str) -> bool:
        return False

    async def statuses(self) -> dict[str, str]:
        return self.listed

    async def versions(self, member: str) -> dict[str, int]:
        return {}
