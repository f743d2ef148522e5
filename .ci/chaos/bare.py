"""A host with swim-core/examples/bare.rs, which drives the core as the documentation of `Node` says."""

from host import PORT, Host, Stage
from record import Member

STATUSES = {"member-join": "alive", "member-failed": "failed", "member-leave": "left"}


class Bare(Host):
    """It has no user events and no values, so only the rules about members apply to it."""

    can_shut_down = False

    def __init__(self, stage: Stage, node: int) -> None:
        super().__init__(stage, node, [])

    async def launch(self, prefix: list[str]) -> None:
        addresses = (f"{address}:{PORT}" for address in (self.address, *self.stage.seeds()))
        await self.launch_with_pipes(*prefix, self.stage.options.member, self.name, *addresses)
        self.listed: dict[str, Member] = {}
        self.stage.tasks.create_task(self.listen(self.listed))

    async def listen(self, listed: dict[str, Member]) -> None:
        async for line in self.stdout:
            _, kind, member = line.decode().split()
            if kind in STATUSES:
                listed[member] = Member(STATUSES[kind])

    async def ask_to_stop(self, leave: bool) -> None:
        self.stdin.close()

    async def members(self) -> dict[str, Member]:
        return dict(self.listed)
