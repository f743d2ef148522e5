"""A host with an agent that is set up as the manual says, with its handlers and RPC clients."""

import asyncio
import json
import os
import signal
import socket
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from random import Random
from time import time as now

import rig.agent
import rig.process
from host import PORT, VERSION_LEN, Host, Stage
from record import Member, Process
from rig import networks
from rig.agent import Cli, packaged_settings
from rig.history import duration
from rig.rpc import Record, Rpc
from scenario import TOLERANCE

SECURITY = {"key": ["-keyring-file=keyring"], "tls": ["-tls-ca=ca.pem", "-tls-cert=cert.pem", "-tls-key=key.pem"]}
ORIGIN = "$SWIM_USER_MEMBER $SWIM_USER_GENERATION $SWIM_USER_NUMBER"
HANDLERS = {
    "quick-handler": f"user=echo user $SERF_USER_EVENT {ORIGIN} >> $PROCESS.quick-handler",
    "slow-handler": f"user=echo user $SERF_USER_EVENT {ORIGIN} >> $PROCESS.slow-handler; exec sleep 0.04",
    "missed-handler": f"missed=echo missed $SWIM_MISSED_COUNT {ORIGIN} >> $PROCESS.missed-handler",
}
# The events of the log: those about another member with its new status, and those about the agent itself.
MEMBER_NEWS = {
    "member_join": ("Join", "Alive"),
    "member_update": ("Update", "Alive"),
    "member_restart": ("Restarted", "Alive"),
    "member_leave": ("Leave", "Left"),
    "member_failed": ("Failed", "Failed"),
}
OWN_NEWS = {
    "isolated": "Isolated",
    "isolation_over": "IsolationOver",
    "conflict": "Conflict",
    "name_conflict": "Conflict",
}
QUERY_SECONDS = 3


class Agent(Host):
    """Its first consumer is an RPC client, and the others are its handlers."""

    keeps_values = True
    is_mute = False

    def __init__(self, stage: Stage, node: int, handlers: Sequence[str] = (), label: str = "chaos") -> None:
        super().__init__(stage, node, ["Stream", *["Handler"] * len(handlers)])
        self.handlers, self.random = handlers, Random(f"{stage.scenario.seed} {node}")
        self.flags = SECURITY[stage.options.security]
        # As `swim event -coalesce` does. The names differ, so no event may be merged with another.
        self.coalesces = node % 3 == 0
        self.failures: dict[str, float] = {}  # When its process has last logged the failure of each member.
        self.cli = Cli(stage.options.agent, f"unix:{Path(self.name, 'rpc').resolve()}")
        self.settings = packaged_settings() | {
            "node_name": self.name,
            "label": label,
            "retry_join": stage.seeds(),
            "rpc_addr": self.cli.address,
            "values_file": "values",
            "stall_tolerance": f"{TOLERANCE}s",
            "allowed_networks": [networks.OVERLAY_SUBNET],
            "log_format": "json",
            "event_handlers": [HANDLERS[name] for name in (*handlers, "missed-handler")],
            "handlers_at_once": max(1, len(handlers)),
        }

    def program(self) -> str:
        return str(self.stage.options.old if self.is_old else self.stage.options.agent)

    async def launch(self, prefix: list[str]) -> None:
        process, tasks = self.process, self.stage.tasks
        address = [f"-advertise={self.address}"] if self.is_old else []
        election = [f"-election=job:{self.voters}"] if self.voters else []
        agent = self.configured(prefix, process.file("log"))
        self.child = agent.launch(self.program(), *self.flags, *address, *election)

        self.failures = {}
        tasks.create_task(process.follow("log", partial(note_log, process, self.failures)))
        consumers = range(1, len(self.consumers))
        for consumer, handler in zip(consumers, self.handlers):
            tasks.create_task(process.follow(handler, partial(process.got, [consumer])))
        tasks.create_task(process.follow("missed-handler", partial(process.got, consumers)))

        subscriber, self.rpc, self.writer = [await agent.connect() for _ in range(3)]
        if self.voters:
            tasks.create_task(note_leads(process, await agent.connect()))
        await self.sample()
        await asyncio.sleep(self.random.random())
        await subscriber.call("stream", partial(note_event, process), Type="user,missed", Origins=True)
        await self.rpc.call("stream", partial(note_value, process), Type="value")
        await self.rpc.call("stream", partial(respond, self.rpc), Type="query")

    def start_on_serfs_wire(self) -> rig.process.Process:
        """Starts a process that only leaves a snapshot behind. A program with this name guesses Serf's wire."""
        Path(self.name, "serf").symlink_to(self.stage.options.agent)
        agent = self.configured([*self.machine.prefix(), "env", "PROCESS=before"], None)
        return agent.launch("./serf", f"-advertise={self.address}")

    def configured(self, prefix: list[str], log: Path | None) -> rig.agent.Agent:
        """The process will leave at one of the two signals, and stop without a leave at the other."""
        self.leave_signal, self.shutdown_signal = self.random.sample((signal.SIGINT, signal.SIGTERM), 2)
        signals = dict.fromkeys(("leave_on_terminate", "skip_leave_on_interrupt"), self.leave_signal == signal.SIGTERM)
        Path(self.name, "swim.json").write_text(json.dumps(self.settings | signals))
        flags = ["-config-file=swim.json"]
        return rig.agent.Agent(self.name, None, self.cli.address, flags, folder=Path(self.name), log=log, prefix=prefix)

    @contextmanager
    def stranger(self, host: Host) -> Iterator[rig.process.Process]:
        """Runs this program at the address of a stopped member, as a member of another cluster."""
        process = Process(self.record, "stranger", host.name, is_stranger=True, is_mute=True)
        flags, prefix = ["-label=other", *self.flags], host.machine.prefix()
        agent = rig.agent.Agent(
            process.member, f"0.0.0.0:{PORT}", "127.0.0.1:7373", flags, folder=Path(host.name), prefix=prefix
        )
        yield agent.launch(self.program())
        process.how, process.end = "Crash", now()
        agent.process.signal(signal.SIGKILL)

    async def ask_to_stop(self, leave: bool) -> None:
        self.child.signal(self.leave_signal if leave else self.shutdown_signal)

    async def offer_event(self, name: str, size: int) -> bool | None:
        error = (await self.writer.call("event", Name=name, Payload=os.urandom(size), Coalesce=self.coalesces))["Error"]
        return None if error == "closed" else not error

    async def offer_value(self, key: str, value: str) -> bool:
        return not (await self.writer.call("set-value", Key=key, Value=value.encode()))["Error"]

    async def members(self) -> dict[str, Member]:
        listed = (await self.rpc.call("members")).get("Members", [])
        replies = await asyncio.gather(*(self.rpc.call("get-values", Name=it["Name"]) for it in listed))
        members = {}
        for it, reply in zip(listed, replies):
            address = f"{socket.inet_ntoa(it['Addr'])}:{it['Port']}"
            versions = tuple((key, int(value[:VERSION_LEN])) for key, value in (reply.get("Values") or {}).items())
            members[it["Name"]] = Member(it["Status"], address, it.get("Generation", 0), versions)
        return members

    async def command(self, name: str, *arguments: str) -> Record:
        """The output of a command, which is empty if that has failed."""
        done = await self.cli.run(name, "-format=json", *arguments)
        sys.stderr.write(done.stderr)
        return dict(json.loads(done.stdout or "{}"))

    async def explain(self, member: str, fault: str, since: float, is_still_down: bool) -> None:
        """Asks why a member has failed. An answer about an earlier failure counts as none."""
        began = now()
        said = await self.command("why", f"-save=why-{began - self.record.start:.0f}", member)
        explained = {
            "fault": fault,
            "is_still_down": is_still_down,
            "cause": said["cause"] if said and time_of(said) >= since else "none",
            "took": duration(now() - began),
            "text": f"{self.process} says {said}",
        }
        self.record.add({"Explained": explained})

    async def query(self, agents: Sequence["Agent"]) -> None:
        """Asks all members. Only agents answer."""
        process, since, answered = self.process, now(), []
        receivers = {agent.name: agent.process.id for agent in agents if agent.is_up}

        def note(record: Record) -> None:
            if record["Type"] == "response" and record["From"] in receivers:
                answered.append(receivers[record["From"]])
            elif record["Type"] == "done":
                asked = {
                    "process": process.id,
                    "since": self.record.moment(since),
                    "of": [*receivers.values()],
                    "answers": answered,
                    "is_complete": True,
                    "within": duration(QUERY_SECONDS + 1),  # It lasts until its timeout.
                }
                process.note({"Asked": asked})

        await self.rpc.call("query", note, Name="q", Timeout=QUERY_SECONDS * 10**9)


def time_of(record: Record) -> float:
    return datetime.fromisoformat(record["time"]).timestamp()


def respond(rpc: Rpc, query: Record) -> None:
    rpc.call("respond", ID=query["ID"], Payload=b"here")


def note_log(process: Process, failures: dict[str, float], line: str) -> None:
    if process.is_old or not line.startswith("{"):
        return
    record = json.loads(line)
    if (event := record.get("event")) in OWN_NEWS:
        process.told(OWN_NEWS[event], time_of(record))
    elif event in MEMBER_NEWS:
        (news, status), member = MEMBER_NEWS[event], record["fields"]["member"]
        process.told({news: {"name": member, "status": status}}, time_of(record))
        if news == "Failed":
            failures[member] = time_of(record)


def note_event(process: Process, record: Record) -> None:
    what = record["Name"] if record["Event"] == "user" else record["Count"]
    origin = (record.get(key, "") for key in ("Member", "Generation", "Number"))
    process.got([0], " ".join(map(str, (record["Event"], what, *origin))))


def note_value(process: Process, record: Record) -> None:
    process.saw_value(record["Member"], record["Key"], int(record["Value"][:VERSION_LEN]) if record["Value"] else None)


async def note_leads(process: Process, rpc: Rpc) -> None:
    while True:
        since, reply = now(), await rpc.call("leader", Name="job")
        if "Token" not in reply:
            return
        if reply["Token"] is not None:
            process.leads(reply["Token"], since, now())
        await asyncio.sleep(0.05)
