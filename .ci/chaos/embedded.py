"""A host with a program that embeds the library: swim-asyncstd/examples/chaos_member.rs."""

import asyncio
from collections import deque

from history import TOLERANCE, VOTERS, History
from host import SEEDS, Host

RUNTIMES = ("tokio", "smol", "async-std")


class Embedded(Host):
    is_agent = False

    def __init__(self, history: History, number: int, program: str, runtime: str) -> None:
        super().__init__(history, number)
        self.program, self.runtime, self.consumers = program, runtime, [f"{runtime}-reader"]
        self.replies: deque[asyncio.Future[str]] = deque()

    async def start(self) -> None:
        self.published = {}  # Values end with their process.
        settings = [self.history.security, str(TOLERANCE), str(VOTERS), *SEEDS]
        await self.launch(self.program, self.runtime, self.name, "0.0.0.0:7946", *settings)
        self.listening = asyncio.create_task(self.listen())
        if not await self.statuses():
            raise RuntimeError(f"{self.process} did not start: {self.process.lines('log')[-1:]}")
        self.ready = True

    async def stop(self, kill: bool = False) -> None:
        await super().stop(kill)
        await self.listening

    async def listen(self) -> None:
        async for line in self.stdout:
            kind, _, text = line.decode().strip().partition(" ")
            if kind == "reply":
                self.resolve(text)
            elif kind == "leads":
                self.process.write("leads", text)
            else:
                self.process.write(self.consumers[0], kind, text)
        while self.replies:
            self.resolve("")

    def resolve(self, text: str) -> None:
        if not (reply := self.replies.popleft()).done():
            reply.set_result(text)

    async def ask(self, command: str) -> str:
        """The reply is empty if the process has ended."""
        if self.stdin.is_closing() or self.listening.done():
            return ""
        self.replies.append(reply := asyncio.get_running_loop().create_future())
        self.stdin.write(f"{command}\n".encode())
        return str(await reply)

    async def ask_for_pairs(self, command: str) -> dict[str, str]:
        return dict(pair.split("=") for pair in (await self.ask(command)).split())

    def ask_to_leave(self) -> None:
        self.stdin.close()

    async def offer_event(self, name: str) -> bool:
        return await self.ask(f"event {name}") == "true"

    async def offer_value(self, key: str, value: str) -> bool:
        return await self.ask(f"set {key} {value}") == "true"

    async def statuses(self) -> dict[str, str]:
        return await self.ask_for_pairs("members")

    async def versions(self, member: str) -> dict[str, int]:
        return {key: int(version) for key, version in (await self.ask_for_pairs(f"values {member}")).items()}
