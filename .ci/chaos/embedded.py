"""A host with a program that embeds the library: swim-asyncstd/examples/chaos_member.rs."""

import asyncio
from collections import deque

from host import PORT, Host, Stage
from record import Member, Process
from scenario import TOLERANCE

RUNTIMES = ("tokio", "smol", "async-std")


class Embedded(Host):
    def __init__(self, stage: Stage, node: int, runtime: str) -> None:
        super().__init__(stage, node, ["Reader"])
        self.runtime = runtime
        self.replies: deque[asyncio.Future[str | None]] = deque()

    async def launch(self, prefix: list[str]) -> None:
        options = self.stage.options
        settings = [options.security, str(TOLERANCE), str(self.voters or 0), *self.stage.seeds()]
        await self.launch_with_pipes(*prefix, options.member, self.runtime, self.name, f"0.0.0.0:{PORT}", *settings)
        self.listening = self.stage.tasks.create_task(self.listen(self.process))

    async def ended(self) -> None:
        await super().ended()
        await self.listening

    async def listen(self, process: Process) -> None:
        async for line in self.stdout:
            kind, _, text = line.decode().strip().partition(" ")
            if kind == "reply":
                self.resolve(text)
            elif kind == "leads":
                token, since, until = text.split()
                process.leads(int(token), float(since), float(until))
            else:
                process.got([0], line.decode())
        while self.replies:
            self.resolve(None)

    def resolve(self, text: str | None) -> None:
        if not (reply := self.replies.popleft()).done():
            reply.set_result(text)

    async def ask(self, command: str) -> str | None:
        """There is no reply if the process has ended."""
        if self.stdin.is_closing() or self.listening.done():
            return None
        reply = asyncio.Future[str | None]()
        self.replies.append(reply)
        self.stdin.write(f"{command}\n".encode())
        return await reply

    async def ask_to_stop(self, leave: bool) -> None:
        if leave:
            self.stdin.close()
        else:
            await self.ask("shutdown")

    async def offer_event(self, name: str, size: int) -> bool | None:
        reply = await self.ask(f"event {name}")
        return None if reply is None else reply == "true"

    async def offer_value(self, key: str, value: str) -> bool:
        return await self.ask(f"set {key} {value}") == "true"

    async def members(self) -> dict[str, Member]:
        members = {}
        for entry in (await self.ask("members") or "").split():
            name, status, address, generation, *values = entry.split(",")
            versions = tuple((key, int(version)) for key, version in (value.split("=") for value in values))
            members[name] = Member(status, address, int(generation), versions)
        return members
