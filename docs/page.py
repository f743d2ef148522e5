#!/usr/bin/env python3
"""Writes docs/page.png: the agent's web UI after a deploy, a flapping host and the loss of a zone.

    docs/page.py SWIM

Runs nine agents on loopback addresses for about two minutes. Needs Linux and chromium.
"""

import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(1, str(Path(__file__).resolve().parents[1] / ".ci"))

from rig.agent import Agent, new_key

ZONES = {"lb-1": "a", "web-1": "a", "web-2": "a", "web-3": "a", "web-4": "a", "cache-1": "b"}
ZONES |= {"db-1": "c", "db-2": "c", "db-3": "c"}
VOTERS = ["lb-1", "cache-1", "db-1"]
SEED = "127.0.7.1"
KEY = new_key()


class Cluster:
    def __init__(self, swim: str, snapshots: str) -> None:
        self.swim, self.snapshots = swim, snapshots
        self.agents: dict[str, Agent] = {}

    def start(self, name: str) -> None:
        ip = f"127.0.7.{list(ZONES).index(name) + 1}"
        line = [f"-metrics-addr={ip}:7980"]
        line += [f"-retry-join={SEED}", f"-encrypt={KEY}", f"-zone=eu-west-1{ZONES[name]}", f"-tag=role={name[:-2]}"]
        if name in VOTERS:
            line += ["-election=cron:3", f"-snapshot={self.snapshots}/{name}"]
        agent = self.agents[name] = Agent(name, ip, f"{ip}:7373", line)
        agent.launch(self.swim)
        agent.ask("ready", "-timeout=1m")


def play(cluster: Cluster) -> None:
    for name in ZONES:
        cluster.start(name)
    time.sleep(10)
    for name in "web-1", "web-2", "web-3", "web-4":
        cluster.agents[name].stop(signal.SIGINT)
        time.sleep(6)
        cluster.start(name)
        time.sleep(1)
    for _ in range(4):
        cluster.agents["cache-1"].process.signal(signal.SIGSTOP)
        time.sleep(8)
        cluster.agents["cache-1"].process.signal(signal.SIGCONT)
        time.sleep(3)
    for name in "db-1", "db-2", "db-3":
        cluster.agents[name].kill()
    time.sleep(20)


def photograph(path: Path) -> None:
    line = ["chromium", "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--hide-scrollbars"]
    line += ["--disable-background-networking", "--disable-component-update", "--disable-sync"]
    line += ["--window-size=1200,1200", "--virtual-time-budget=1000", f"--screenshot={path}"]
    if os.geteuid() == 0:
        line.append("--no-sandbox")
    with tempfile.TemporaryDirectory() as profile:
        subprocess.run([*line, f"--user-data-dir={profile}", f"http://{SEED}:7980/"], check=True, timeout=120)


def main(swim: str) -> None:
    snapshots = tempfile.TemporaryDirectory()
    cluster = Cluster(swim, snapshots.name)
    try:
        play(cluster)
        photograph(Path(__file__).resolve().with_suffix(".png"))
    finally:
        for agent in cluster.agents.values():
            agent.kill()
        snapshots.cleanup()


if len(sys.argv) != 2:
    sys.exit(__doc__)
main(sys.argv[1])
