"""A host with swim-core/examples/bare.rs, which drives the core as the documentation of `Node` says."""

import signal

from host import PORT, VERSION_LEN, Host, Stage
from record import Member, Process
from rig import networks

STATUSES = {"member-join": "alive", "member-failed": "failed", "member-leave": "left"}


class Bare(Host):
    """It keeps a snapshot, and gets user events and values. It sends none."""

    can_shut_down = False

    def __init__(self, stage: Stage, node: int) -> None:
        super().__init__(stage, node, ["Reader"])

    async def launch(self, prefix: list[str]) -> None:
        addresses = (f"{address}:{PORT}" for address in (self.address, *self.stage.seeds()))
        settings = ["STATE=.", f"ALLOW={networks.OVERLAY_SUBNET}"]
        await self.launch_with_pipes(*prefix, *settings, self.stage.options.member, self.name, *addresses)
        self.listed: dict[str, Member] = {}
        self.listening = self.stage.tasks.create_task(self.listen(self.process, self.listed))

    async def ended(self) -> None:
        await super().ended()
        await self.listening

    async def listen(self, process: Process, listed: dict[str, Member]) -> None:
        async for line in self.stdout:
            _, kind, rest = line.decode().strip().split(" ", 2)
            if kind in STATUSES:
                listed[rest] = listed.get(rest, Member(""))._replace(status=STATUSES[kind])
            elif kind == "value":
                name, key, *value = rest.split()
                member = listed.get(name, Member("alive"))
                others = tuple(it for it in member.versions if it[0] != key)
                listed[name] = member._replace(versions=(*others, *((key, int(it[:VERSION_LEN])) for it in value)))
            elif kind in ("user", "missed"):
                process.got([0], f"{kind} {rest}")

    async def ask_to_stop(self, leave: bool) -> None:
        self.child.signal(signal.SIGTERM)

    async def members(self) -> dict[str, Member]:
        return dict(self.listed)
