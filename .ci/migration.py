#!/usr/bin/env python3
"""Follows docs/migrating.md with real agents, under a stream of events: ten of Serf become a native cluster, which
then gets a label.

    .ci/migration.py SWIM [--bare]

With `--bare`, the agents have no snapshots, Serf has its key in a flag, and the only seed is replaced last.

Needs `serf`, `ip`, and root or user namespaces.
"""

import json
import os
import signal
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Event, Thread

sys.dont_write_bytecode = True

from rig.agent import Agent, Cli, new_key
from rig.cleanup import isolate, scratch
from rig.waiting import block_until

SWIM, MEMBERS = os.path.abspath(sys.argv[1]), range(1, 11)
BARE = "--bare" in sys.argv[2:]
ORDER = [*MEMBERS[1:], 1] if BARE else [*MEMBERS]
SHORT, LONG = new_key(16), new_key(32)
HANDLER = "echo $SERF_EVENT ${SERF_USER_EVENT:--} $(date +%s.%N) >>$SERF_SELF_NAME.events"
agents: dict[int, Agent] = {}
sent: list[str] = []
sent_at: dict[str, float] = {}
# Serf gossips an event for about a second. The rest allows for a busy machine.
GOSSIP_SECONDS = 5


def swim(member: int, command: str, *arguments: str, check: bool = True) -> str:
    return Cli(SWIM, f"127.0.0.{member}:7373").ask_blocking(command, *arguments, check=check)


def wait(what: str, holds: Callable[[], bool]) -> None:
    block_until(what, holds, seconds=120)


def start(member: int, program: str, *flags: str) -> None:
    if member in agents:
        agents[member].stop(signal.SIGTERM if agents[member].program == "serf" else signal.SIGINT)
    line = [*flags, f"-encrypt={SHORT}" if BARE and program == "serf" else f"-keyring-file=m{member}.keys"]
    line += [f"-event-handler=*={HANDLER}", *([] if BARE else [f"-snapshot=m{member}.snapshot", "-rejoin"])]
    ip = f"127.0.0.{member}"
    agents[member] = Agent(f"m{member}", ip, f"{ip}:7373", [*line, "-retry-join=127.0.0.1"])
    agents[member].launch(program)
    wait("one cluster", lambda: all(swim(it, "members", check=False).count("alive") == len(agents) for it in agents))


def handled(member: int) -> list[list[str]]:
    return [line.split() for line in Path(f"m{member}.events").read_text().splitlines()]


def arrivals(name: str) -> list[float]:
    return [float(at) for member in MEMBERS for _, event, at in handled(member) if event == name]


def send(member: int) -> str:
    sent.append(name := f"e{len(sent)}")
    sent_at[name] = time.monotonic()
    swim(member, "event", "-coalesce=false", name)
    return name


@contextmanager
def stream(sender: int, arrives: bool = True) -> Iterator[None]:
    """Sends events meanwhile. Each handler must run once for each, if the wire promises that it `arrives`."""
    first, done = len(sent), Event()

    def talk() -> None:
        while not done.wait(0.2):
            send(sender)

    (thread := Thread(target=talk, daemon=True)).start()
    yield
    assert thread.is_alive(), "an event was refused"
    done.set()
    thread.join()
    wait("all events", lambda: not arrives or all(len(arrivals(name)) == len(MEMBERS) for name in sent[first:]))


def delay() -> str:
    """The median time from the first handler of an event to the last."""
    names = []
    for member in [*MEMBERS] * 2:
        names.append(send(member))
        time.sleep(0.5)
    wait("the events", lambda: all(len(arrivals(name)) == len(MEMBERS) for name in names))
    return f"{statistics.median(max(it) - min(it) for it in map(arrivals, names)) * 1000:.0f} ms"


def main() -> None:
    for member in MEMBERS:
        Path(f"m{member}.keys").write_text(json.dumps([SHORT]))
        start(member, "serf")
    print("Serf:", delay())
    may_repeat: dict[int, set[str]] = {}
    for member in ORDER:
        if member == ORDER[-1]:
            assert f"m{member}: it is a Serf agent" in swim(2, "wire", "native", check=False)
        since = time.monotonic() - GOSSIP_SECONDS
        with stream(member % 10 + 1, arrives=False):
            start(member, SWIM)
        # As in Serf, a member that restarts without a snapshot may get the events again that are still gossiped. The
        # only seed gets all recent ones.
        may_repeat[member] = {name for name in sent if BARE and (member == 1 or sent_at[name] >= since)}
    print("swim on Serf's wire:", delay())
    assert swim(1, "wire", "native", check=False).count("16 or 24 bytes") == len(MEMBERS)

    before = [sum(kind != "user" for kind, *_ in handled(it)) for it in MEMBERS]
    with stream(2):
        for step in f"-install={LONG}", f"-use={LONG}", f"-remove={SHORT}":
            swim(1, "keys", step)
        time.sleep(1)
        swim(1, "wire", "native")
        time.sleep(5)
    assert before == [sum(kind != "user" for kind, *_ in handled(it)) for it in MEMBERS], "a handler saw the change"
    print("native:", delay())

    os.symlink(SWIM, "serf")
    for mode in "accept", "send", "only":
        for member in MEMBERS:
            # Without a snapshot, a member does not get the events from its restart.
            with stream(member % 10 + 1, arrives=not BARE):
                start(member, "./serf", "-label=blue", f"-label-mode={mode}", *(["-wire=native"] * (mode == "only")))
        assert all(f"label_mode = {mode}" in swim(member, "info") for member in MEMBERS), mode
    for member in MEMBERS:
        names = [name for kind, name, _ in handled(member) if kind == "user"]
        names = [name for name in names if name not in may_repeat[member]]
        assert len(names) == len(set(names)), f"m{member} has repeated {[it for it in names if names.count(it) > 1]}"
        assert "native" in swim(member, "wire").splitlines()[0], member
        assert not any(kind == "query" for kind, *_ in handled(member)), member
    print(f"passed, with {len(sent)} events")


isolate()
with scratch("migration-") as folder:
    os.chdir(folder)
    main()
