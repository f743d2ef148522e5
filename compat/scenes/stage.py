"""One run of a scene with one version of the agent, and what its users can observe."""

import asyncio
import signal
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from differences import Amount, Observations
from member import Member
from rig.hosts import Host, Site
from rig.waiting import Stuck, until

# Times to exit that differ by less count as the same, in seconds.
EXIT_TOLERANCE = 3
# These warnings tell how busy the machine is, or which member a timer has drawn.
BY_CHANCE = {
    "exchange_failed",
    "isolated",
    "lines_held_back",
    "member_paused",
    "refuted",
    "seeds_unreachable",
    "Script slow execution exceeding",
    "this member has stood still",
}


class Stage:
    def __init__(self, program: Path, folder: Path) -> None:
        folder.mkdir(parents=True)
        self.program = program
        self.folder = folder
        self.site = Site(folder / "hosts")
        self.members: list[Member] = []
        self.notes: Observations = {}
        self.without_history: set[str] = set()  # Members of which only the end state is compared.
        self.undo_steps: list[Callable[[], Awaitable[object]]] = []

    def install(self, host: Host, **settings: Any) -> Member:
        """Sets up the next member, without starting it. They are called m1, m2 and so on."""
        member = Member(self.program, host, self.folder / f"m{len(self.members) + 1}", settings)
        self.members.append(member)
        return member

    async def start(self, host: Host, **settings: Any) -> Member:
        member = self.install(host, **settings)
        await member.start()
        return member

    async def cluster(self, hosts: list[Host], seed: str, **settings: Any) -> list[Member]:
        members = [await self.start(host, retry_join=[seed], **settings) for host in hosts]
        await self.until_joined(members)
        return members

    async def until_joined(self, members: list[Member]) -> None:
        for member in members:
            await self.until_listed(members, member, "alive")
        # A member that has just joined still tries out its address.
        await asyncio.sleep(4)

    async def until_listed(self, observers: list[Member], member: Member, status: str) -> None:
        """Also waits for the handlers, because the agent merges changes that follow each other closely."""

        async def is_listed() -> bool:
            lists = [await it.members() for it in observers] + [it.members_by_handler() for it in observers]
            return all(views.get(member.name, "").startswith(status) for views in lists)

        await until(f"{member.name} is {status}", is_listed)

    async def stop(self, member: Member, how: signal.Signals) -> None:
        member.signal(how)
        await self.note_exit(member, f"after {how.name}")

    async def note_exit(self, member: Member, when: str) -> None:
        began = time.monotonic()
        self.notes[f"exit code of {member.name} {when}"] = str(await member.wait())
        self.notes[f"seconds to exit of {member.name} {when}"] = Amount(time.monotonic() - began, EXIT_TOLERANCE)

    def undo_by(self, step: Callable[[], Awaitable[object]]) -> None:
        """Notes how to take back what the scene has just done. The twin compares before and after that."""
        self.undo_steps.append(step)

    async def undo(self) -> None:
        self.notes = {}
        for step in reversed(self.undo_steps):
            await step()
        await self.recover()
        await self.members[0].send_event("undone")

    async def recover(self) -> None:
        """Gives the members the time to find each other again. Whether they do is observed, and not expected."""

        async def has_no_failures() -> bool:
            lists = [await member.members() for member in self.members]
            return not any(view.startswith("failed") for views in lists for view in views.values())

        await asyncio.sleep(10)
        with suppress(Stuck):
            await until("no member has failed", has_no_failures)

    async def observe(self) -> Observations:
        """The present state. `notes` has what the scene has observed on its way."""
        seen: Observations = {}
        running = [member for member in self.members if member.is_running()]
        lists = {member.name: await member.members() for member in running}
        seen |= {f"member {name}": view for name, view in merge(lists).items()}
        for member in running:
            for name, view in member.members_by_handler().items():
                if view != lists[member.name].get(name):
                    seen[f"{name} for the handler of {member.name}"] = view
        warners: dict[str, list[str]] = defaultdict(list)
        for member in self.members:
            seen[f"process {member.name}"] = "runs" if member.is_running() else f"ended with {await member.wait()}"
            seen[f"events for the handler of {member.name}"] = listing(member.lines("events"))
            for name, changes in member.history().items():
                if name not in self.without_history:
                    seen[f"history of {name} for the handler of {member.name}"] = changes
            seen |= {f"stream {kind} of {member.name}": listing(names) for kind, names in member.streams.items()}
            seen |= {f"file {path.relative_to(self.folder)}": "present" for path in member.folder.rglob("*")}
            for kind in member.warnings() - BY_CHANCE:
                warners[kind].append(member.name)
        seen |= {f"warning {kind}": f"at {listing(names)}" for kind, names in warners.items()}
        return seen

    async def clear(self) -> None:
        for member in self.members:
            if member.is_running():
                member.signal(signal.SIGKILL)
                await member.wait()
        await self.site.remove()


def merge(lists: dict[str, dict[str, str]]) -> dict[str, str]:
    """Turns the list of each observer into one text for each member, such as `alive at 10.0.0.3 for m1 m2`."""
    views: dict[str, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    for observer, members in lists.items():
        for name, view in members.items():
            views[name][view].append(observer)
    return {name: ", ".join(f"{view} for {' '.join(by)}" for view, by in its.items()) for name, its in views.items()}


def listing(names: list[str]) -> str:
    return " ".join(names) or "none"
