"""A host with an agent that is set up as the manual says, with its handlers and RPC clients."""

import asyncio
import json
import os
import signal
import sys
from datetime import datetime
from functools import partial
from pathlib import Path
from random import Random
from time import time as now

import rig.agent
import rig.process
from history import TOLERANCE, VOTERS, Fault, History, Process
from host import SEEDS, VERSION_LEN, Host
from rig import networks
from rig.agent import Cli, packaged_settings
from rig.rpc import Record, Rpc

SECURITY = {"key": ["-keyring-file=keyring"], "tls": ["-tls-ca=ca.pem", "-tls-cert=cert.pem", "-tls-key=key.pem"]}
ORIGIN = "$SWIM_USER_MEMBER $SWIM_USER_GENERATION $SWIM_USER_NUMBER"
HANDLERS = {
    "quick-handler": f"user=echo user $SERF_USER_EVENT {ORIGIN} >> $PROCESS.quick-handler",
    "slow-handler": f"user=echo user $SERF_USER_EVENT {ORIGIN} >> $PROCESS.slow-handler; exec sleep 0.04",
    "missed-handler": f"missed=echo missed $SWIM_MISSED_COUNT {ORIGIN} >> $PROCESS.missed-handler",
}


def note_event(process: Process, record: Record) -> None:
    what = record["Name"] if record["Event"] == "user" else record["Count"]
    process.write("rpc", record["Event"], what, *(record.get(key, "") for key in ("Member", "Generation", "Number")))


def note_value(process: Process, record: Record) -> None:
    process.write("values", now(), record["Member"], record["Key"], int((record["Value"] or "0")[:VERSION_LEN]))


async def report_leads(process: Process, rpc: Rpc) -> None:
    """Writes the same lines as an embedded member does while it leads."""
    while True:
        before, reply, after = now(), await rpc.call("leader", Name="job"), now()
        if "Token" not in reply:
            return
        if reply["Token"] is not None:
            process.write("leads", reply["Token"], before, after)
        await asyncio.sleep(0.05)


class Agent(Host):
    is_agent = True

    def __init__(
        self, history: History, number: int, programs: list[str], handlers: list[str], seed: int, label: str = "chaos"
    ) -> None:
        """`programs` has today's agent, and perhaps that of the last release."""
        super().__init__(history, number)
        self.programs, self.random = programs, Random(f"{seed} {number}")
        self.consumers, self.flags = ["rpc", *handlers], SECURITY[history.security]
        # As `swim event -coalesce` does. The names differ, so no event may be merged with another.
        self.coalesces = number % 3 == 2
        self.votes = False  # Whether it takes part in the election of the embedded members.
        self.cli = Cli(programs[0], f"unix:{Path(self.name, 'rpc').resolve()}")
        settings = packaged_settings() | {
            "node_name": self.name,
            "label": label,
            "retry_join": SEEDS,
            "rpc_addr": self.cli.address,
            "leave_on_terminate": True,
            "values_file": "values",
            "stall_tolerance": f"{TOLERANCE}s",
            "allowed_networks": [networks.OVERLAY_SUBNET],
            "log_format": "json",
            "event_handlers": [HANDLERS[name] for name in (*handlers, "missed-handler")],
            "handlers_at_once": max(1, len(handlers)),
        }
        Path(self.name, "swim.json").write_text(json.dumps(settings))

    async def start(self) -> None:
        address = [f"-advertise={self.address}", "-rejoin"] if self.old else []
        flags = [*self.flags, *address, *([f"-election=job:{VOTERS}"] if self.votes else [])]
        prefix = self.begin_process()
        agent = self.configured(prefix, self.process.file("log"))
        self.child = agent.launch(self.programs[self.old], *flags)
        subscriber = await agent.connect()
        if self.votes:
            self.reporting = asyncio.create_task(report_leads(self.process, await agent.connect()))
        await asyncio.sleep(self.random.random())
        await subscriber.call("stream", partial(note_event, self.process), Type="user,missed", Origins=True)
        rpc = self.rpc = await agent.connect()
        await rpc.call("stream", partial(note_value, self.process), Type="value")
        await rpc.call("stream", lambda query: rpc.call("respond", ID=query["ID"], Payload=b"here"), Type="query")
        self.writer, self.ready = await agent.connect(), True

    def start_on_serfs_wire(self) -> rig.process.Process:
        """Starts a process that only leaves a snapshot behind. A program with this name guesses Serf's wire."""
        Path(self.name, "serf").symlink_to(self.programs[0])
        agent = self.configured([*self.machine.prefix(), "env", "PROCESS=before"], None)
        return agent.launch("./serf", f"-advertise={self.address}")

    def configured(self, prefix: list[str], log: Path | None) -> rig.agent.Agent:
        flags = ["-config-file=swim.json"]
        return rig.agent.Agent(self.name, None, self.cli.address, flags, folder=Path(self.name), log=log, prefix=prefix)

    async def run_stranger(self, host: Host, seconds: float) -> None:
        """Runs this program at the address of a stopped member, as a member of another cluster."""
        flags, place = ["-label=other", *self.flags], {"folder": Path(host.name), "prefix": host.machine.prefix()}
        stranger = rig.agent.Agent("stranger", "0.0.0.0:7946", "127.0.0.1:7373", flags, **place).launch(self.programs[self.old])
        await asyncio.sleep(seconds)
        stranger.signal(signal.SIGKILL)
        await stranger.ended()

    def ask_to_leave(self) -> None:
        self.child.signal(self.random.choice((signal.SIGINT, signal.SIGTERM)))

    async def offer_event(self, name: str) -> bool:
        reply = await self.writer.call("event", Name=name, Payload=os.urandom(150), Coalesce=self.coalesces)
        return not reply["Error"]

    async def offer_value(self, key: str, value: str) -> bool:
        return not (await self.writer.call("set-value", Key=key, Value=value.encode()))["Error"]

    async def statuses(self) -> dict[str, str]:
        return {member["Name"]: member["Status"] for member in (await self.rpc.call("members")).get("Members", [])}

    async def command(self, name: str, *arguments: str) -> Record:
        """The output of a command, which is empty if that has failed."""
        done = await self.cli.run(name, "-format=json", *arguments)
        sys.stderr.write(done.stderr)
        return json.loads(done.stdout or "{}")

    async def addresses(self) -> dict[str, str]:
        return {it["name"]: it["addr"].partition(":")[0] for it in (await self.command("members"))["members"]}

    async def explain(self, fault: Fault) -> None:
        """Asks why the victim of a fault has failed, if any agent has logged that it has."""
        member, began = fault.hosts[0], now()

        def is_since_fault(record: Record) -> bool:
            return datetime.fromisoformat(record["time"]).timestamp() >= fault.start

        lines = [line for it in self.history.running(fault.start, began) if it.is_agent for line in it.lines("log")]
        if any(is_since_fault(json.loads(line)) for line in lines if f"EventMemberFailed: {member} " in line):
            said = await self.command("why", f"-save=why-{len(self.history.causes)}", member)
            cause = said["cause"] if said and is_since_fault(said) else "none"
            kind = fault.kind + ("" if fault.end < began else ", still down")
            self.history.causes.append((began, kind, cause, now() - began, f"{self.process} says {said}"))

    async def versions(self, member: str) -> dict[str, int]:
        values = (await self.rpc.call("get-values", Name=member)).get("Values") or {}
        return {key: int(value[:VERSION_LEN]) for key, value in values.items()}

    async def query(self) -> None:
        answered: list[str] = []

        def note(record: Record) -> None:
            if record["Type"] == "response":
                answered.append(record["From"])

        self.history.queries.append((now(), str(self.process), answered))
        await self.rpc.call("query", note, Name="q", Timeout=3 * 10**9)
