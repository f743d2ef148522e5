"""An agent on a host, with the packaged settings, a key and two handlers."""

import asyncio
import json
import re
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from rig.agent import Agent, Cli, packaged_settings
from rig.hosts import Host
from rig.process import Process
from rig.rpc import Rpc
from rig.waiting import PATIENCE, Stuck, until

KEY = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE="
# What a handler knows about a member after each event.
STATUS_AFTER = {"member-join": "alive", "member-update": "alive", "member-failed": "failed", "member-leave": "left"}
# A member on a busy host may be declared failed before it has noticed its new address. Both forms count as one move.
MOVE = re.compile(r"(?:leave|failed) ([\d.]+), join (?!\1\b)([\d.]+)(?:, update \2\b)?")


class Member:
    """The agent's own files are in `folder`. Those of the test are next to it."""

    def __init__(self, program: Path, host: Host, folder: Path, settings: dict[str, Any]) -> None:
        self.program = program
        self.host = host
        self.folder = folder
        self.name = folder.name
        self.cli = Cli(program, f"unix:{self.file('rpc')}")
        self.child: Process | None = None
        self.rpc: Rpc | None = None
        self.streams: dict[str, list[str]] = {}
        self.settings = packaged_settings()
        folder.mkdir()
        self.configure(
            node_name=self.name,
            encrypt_key=KEY,
            rpc_addr=f"unix:../{self.name}.rpc",
            log_format="json",
            tags_file="tags",
            event_handlers=[
                f"user=echo $SERF_USER_EVENT >> ../{self.name}.events",
                f'{",".join(STATUS_AFTER)}=sed "s/^/$SERF_EVENT /" >> ../{self.name}.changes',
            ],
            **settings,
        )

    def configure(self, **settings: Any) -> None:
        self.settings |= settings
        self.file("json").write_text(json.dumps(self.settings))

    def launch(self) -> None:
        log, prefix = self.file("log"), self.host.prefix()
        agent = Agent(self.name, None, self.cli.address, folder=self.folder, log=log, prefix=prefix)
        self.child = agent.launch(self.program, f"-config-file={self.file('json')}")

    async def start(self) -> None:
        """Starts the agent, and waits until it answers or has ended."""

        async def is_decided() -> bool:
            with suppress(OSError):
                self.rpc = await Rpc.connect(self.file("rpc"))
            return not self.is_running() or bool(await self.members())

        self.launch()
        await until(f"{self.name} answers", is_decided)

    def is_running(self) -> bool:
        return self.child is not None and self.child.is_running()

    def signal(self, number: int) -> None:
        if self.child:
            self.child.send_signal(number)

    async def wait(self) -> int:
        """Waits for the end of the agent, and returns its exit code."""
        if not self.child:
            raise Stuck(f"{self.name} was never started")
        try:
            return await asyncio.wait_for(self.child.ended(), PATIENCE)
        except TimeoutError:
            raise Stuck(f"{self.name} does not end") from None

    async def until_written(self, kind: str, text: str) -> None:
        async def is_written() -> bool:
            return any(text in line for line in self.lines(kind))

        await until(f"{self.file(kind).name} has `{text}`", is_written)

    async def send_event(self, name: str) -> None:
        """Sends an event as `swim event` does, on a new connection."""
        rpc = await Rpc.connect(self.file("rpc"))
        reply = await rpc.call("event", Name=name, Payload=b"", Coalesce=False)
        rpc.transport.close()
        if reply["Error"]:
            raise Stuck(f"{self.name} refuses an event: {reply['Error']}")

    async def subscribe(self, events: str) -> None:
        names = self.streams[events] = []
        rpc = await Rpc.connect(self.file("rpc"))
        await rpc.call("stream", lambda record: names.append(record.get("Name") or record["Event"]), Type=events)

    async def members(self) -> dict[str, str]:
        """The status and the address of each member. Empty if the agent does not run."""
        reply = await self.rpc.call("members") if self.rpc else {}
        return {it["Name"]: f"{it['Status']} at {ip_address(it['Addr'][-4:])}" for it in reply.get("Members", [])}

    def members_by_handler(self) -> dict[str, str]:
        """The same, from what the handler has got."""
        events = [line.split() for line in self.lines("changes")]
        return {name: f"{STATUS_AFTER[event]} at {address}" for event, name, address, *_ in events}

    def history(self) -> dict[str, str]:
        """All that the handler has got about each member, in order."""
        changes: dict[str, list[str]] = {}
        for event, name, address, *_ in map(str.split, self.lines("changes")):
            changes.setdefault(name, []).append(f"{event.removeprefix('member-')} {address}")
        return {name: MOVE.sub(r"move from \1 to \2", ", ".join(its)) for name, its in changes.items()}

    def warnings(self) -> set[str]:
        """The kinds of warnings and errors: the name of the log event, or else the first words."""
        records = [json.loads(line) for line in self.lines("log") if line.startswith("{")]
        return {it.get("event") or first_words(it["message"]) for it in records if it["level"] in ("WARN", "ERR")}

    def lines(self, kind: str) -> list[str]:
        """The complete lines of a file that is still being written."""
        path = self.file(kind)
        return path.read_text().split("\n")[:-1] if path.exists() else []

    def file(self, kind: str) -> Path:
        return self.folder.with_suffix(f".{kind}")


def first_words(message: str) -> str:
    """Leaves out the details after a colon, and what may vary: quoted text, names, paths and numbers."""
    head, _, _ = re.sub(r" '.*'", "", message).partition(": ")
    words = [word for word in re.split(r"[\s;,]+", head) if word.isalpha()]
    return " ".join(words[:5])
