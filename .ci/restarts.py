#!/usr/bin/env python3
"""Restarts agents that are set up as docs/operating.md says, under a stream of events. The handler of each agent must
run once for each event, in order. Needs Linux.

    .ci/restarts.py SWIM
"""

import json
import signal
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
sys.dont_write_bytecode = True
sys.path.insert(0, str(ROOT / "compat"))

import authority
from agents import KEYS, Agent, Broken, address, until

NAMES = ["a", "b", "c", "d", "e"]
KEY = f"-encrypt={KEYS[0]}"
TLS = authority.flags("../tls", "{name}")
LENIENT = "-encrypt-verify-incoming=false"
# The flags of each round of restarts. The move is that of docs/security.md.
PLAYS = {
    "restarts": [[KEY]] * 10,
    "move to TLS": [
        [*TLS, KEY, "-tls-mode=accept"],
        [*TLS, KEY, "-tls-mode=dial"],
        [*TLS, KEY, LENIENT],
        [*TLS, KEY, LENIENT, "-encrypt-verify-outgoing=false"],
        TLS,
    ],
}


def configure(place: Path, cluster: int, number: int) -> Agent:
    agent = Agent(place / NAMES[number], NAMES[number], address(cluster, number + 1), ["-config-file=swim.json"])
    settings = json.loads((ROOT / "swim-agent/dist/swim.json").read_text().replace("/var/lib/swim", str(agent.directory)))
    settings["retry_join"] = [address(cluster, seed) for seed in (1, 2, 3)]
    settings |= {"label": "restarts", "event_handlers": ["user=echo $SERF_USER_EVENT >> handled"]}
    (agent.directory / "swim.json").write_text(json.dumps(settings))
    (agent.directory / "handled").touch()
    return agent


class Stream(threading.Thread):
    """Sends events named TURN-NUMBER. Order is promised for each sender, and a turn has one sender."""

    def __init__(self, sender: Agent, turn: int, sent: list[str]) -> None:
        super().__init__(daemon=True)
        self.sender, self.turn, self.sent, self.over = sender, turn, sent, threading.Event()

    def run(self) -> None:
        while not self.over.wait(0.05):
            self.sent.append(f"{self.turn}-{len(self.sent)}")
            self.sender.must("event", "-coalesce=false", self.sent[-1])


def handled(agent: Agent) -> list[str]:
    return sorted((agent.directory / "handled").read_text().split(), key=lambda name: int(name.split("-")[0]))


def unite(agents: list[Agent]) -> None:
    for agent in agents:
        until(f"{agent} lacks a member", lambda: [it[0] for it in agent.members().values()] == ["alive"] * len(agents))


def play(cluster: int, title: str) -> str:
    program, sent = Path(sys.argv[1]).resolve(), []
    with tempfile.TemporaryDirectory() as scratch:
        authority.tls(program, Path(scratch), *NAMES)
        agents = [configure(Path(scratch), cluster, number) for number in range(len(NAMES))]
        turns = [(agent, flags) for flags in PLAYS[title] for agent in agents]
        try:
            for agent in agents:
                agent.start(program, KEY)
            unite(agents)
            for turn, (agent, flags) in enumerate(turns):
                stream = Stream(agents[(turn + 2) % len(agents)], turn, sent)
                stream.start()
                agent.stop(signal.SIGINT)
                time.sleep(0.3)
                agent.start(program, *(flag.format(name=agent.name) for flag in flags))
                unite(agents)
                stream.over.set()
                stream.join()
            for agent in agents:
                until(lambda: f"{title}: {agent} handled {handled(agent)} of {len(sent)}", lambda: handled(agent) == sent)
        finally:
            for agent in agents:
                agent.end()
    return f"{title}: through {len(turns)} restarts, each handler ran once for each of {len(sent)} events, in order"


if len(sys.argv) != 2:
    sys.exit(__doc__)
try:
    with ThreadPoolExecutor() as pool:
        for result in pool.map(play, (21, 22), PLAYS):
            print(result)
except Broken as broken:
    sys.exit(str(broken))
