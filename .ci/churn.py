#!/usr/bin/env python3
"""Rotates keys, restarts agents with slow handlers, or sends requests, while hosts come and go at random.

    .ci/churn.py rotations SWIM [--count 100] [--seed 1]
    .ci/churn.py departures SWIM --simulator SWIM_LAB [--count 100] [--seed 1]
    .ci/churn.py requests SWIM --simulator SWIM_LAB [--count 10000] [--seed 1]

`rotations` fails if a host cannot return. The others let `swim-lab judge` apply `kept-list` and `request-once`.
Needs root or user namespaces, and nft. The seed fixes the steps, but not their exact timing.
"""

import argparse
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path
from random import Random
from threading import Event

sys.dont_write_bytecode = True

from rig import firewall
from rig.agent import Agent, new_key
from rig.cleanup import isolate, scratch
from rig.history import History, Pid, duration
from rig.rpc import BlockingRpc, request
from rig.waiting import PATIENCE, Stuck, block_until

SEEDS = 3
HOSTS_MAX = 7
STOPS = (signal.SIGTERM, signal.SIGKILL)
# It logs each change when it has applied it.
HANDLER = 'names=$(cut -f1); sleep 0.7; for name in $names; do echo "$(date +%s.%N) $SERF_EVENT $name"; done >>applied'
# If its agent is killed just as it starts, it gets no input.
WORKER = 'read -r number || exit; echo "$(date +%s.%N) $number" >>runs; echo done'
REQUEST_TIMEOUT = 2
STATUSES = {"member-join": "Alive", "member-failed": "Failed", "member-leave": "Left"}


class Fleet:
    """The first hosts are the seeds."""

    def __init__(self, program: str, folder: Path) -> None:
        self.program, self.folder, self.numbers = program, folder, count(1)
        self.hosts: list[Agent] = []

    def new_host(self, *flags: str, has_snapshot: bool = True) -> Agent:
        number = next(self.numbers)
        folder, ip = self.folder / f"m{number}", f"127.0.{number // 250}.{number % 250 + 1}"
        folder.mkdir()
        seeds = [f"-retry-join=127.0.0.{seed + 2}" for seed in range(SEEDS)]
        all_flags = [*(["-snapshot=snapshot"] if has_snapshot else []), *seeds, *flags]
        return Agent(folder.name, ip, f"{ip}:7373", all_flags, folder=folder, log=folder / "log")

    def alive(self, host: Agent) -> set[str]:
        return {member["name"] for member in host.json("members", "-status=alive")["members"]}

    def settle(self, what: str) -> None:
        names = {host.name for host in self.hosts}
        block_until(what, lambda: all(self.alive(host) == names for host in self.hosts), PATIENCE)


def add_with_keys(fleet: Fleet) -> None:
    """A new host copies a member's keyring. No rotation can know it before its join, so it may need a newer copy."""
    host, lender = fleet.new_host("-keyring-file=keyring"), fleet.hosts[0]
    for _ in range(10):
        shutil.copy(fleet.folder / lender.name / "keyring", fleet.folder / host.name)
        host.start(fleet.program)
        time.sleep(2)
        if host.name in fleet.alive(lender):
            fleet.hosts.append(host)
            return
        host.kill()
    raise host.failure("cannot join")


def disturb(fleet: Fleet, random: Random, is_over: Event, tally: Counter[str]) -> None:
    while not is_over.wait(random.uniform(0, 6)):
        if len(fleet.hosts) < HOSTS_MAX and random.random() < 0.2:
            add_with_keys(fleet)
            tally["hosts added"] += 1
            fleet.settle("the join of a new host")
        else:
            host, how = random.choice(fleet.hosts), random.choice(STOPS)
            host.stop(how)
            time.sleep(random.uniform(0, 4))
            host.start(fleet.program)
            tally[f"restarts by {how.name}"] += 1
            fleet.settle(f"the return of {host.name}, which may be locked out")


def rotations(fleet: Fleet, options: argparse.Namespace) -> None:
    keyring, random, is_over = json.dumps([new_key()]), Random(options.seed), Event()
    tally: Counter[str] = Counter()
    for _ in range(SEEDS + 1):
        fleet.hosts.append(host := fleet.new_host("-keyring-file=keyring"))
        (fleet.folder / host.name / "keyring").write_text(keyring)
        host.start(fleet.program)
    fleet.settle("the cluster")
    with ThreadPoolExecutor() as pool:
        churn = pool.submit(disturb, fleet, Random(random.random()), is_over, tally)
        try:
            while tally["rotations"] < options.count and not churn.done():
                done = random.choice(fleet.hosts).run("keys", "-rotate")
                reason = re.sub(r"(m\d+(, )?)+|\d+", "_", done.stderr.strip().rpartition("\n")[2])[:100]
                tally[f"refused: {reason}" if done.returncode else "rotations"] += 1
                time.sleep(random.uniform(0, 1))
        finally:
            is_over.set()
            print(*(f"{number:5} {what}" for what, number in tally.most_common()), sep="\n")
        churn.result()
    for host in fleet.hosts:
        host.kill()
        host.start(fleet.program)
        fleet.settle(f"the last return of {host.name}, which may be locked out")
    print("nobody is locked out")


class Chronicle:
    """Starts and stops hosts, and writes that into a history, with what their handlers have applied."""

    def __init__(self, fleet: Fleet, seed: int) -> None:
        terms = {"aftermath": duration(10), "leader_lag": duration(0), "repeats": duration(0)}
        self.fleet, self.history = fleet, History({"seed": seed, "nodes": SEEDS}, terms)
        self.processes: dict[str, list[Pid]] = {}

    def start(self, host: Agent) -> None:
        earlier = self.processes.setdefault(host.name, [])
        resumes = earlier[-1] if earlier else None
        earlier.append(self.history.started(name=host.name, machine=host.name, resumes=resumes, is_mute=True))
        host.start(self.fleet.program)

    def stop(self, host: Agent, how: signal.Signals) -> None:
        process = self.processes[host.name][-1]
        self.history.add({"Stopping": process})
        code = max(0, host.stop(how))
        end = "Crash" if how == signal.SIGKILL else "Leave"
        self.history.add({"Ended": {"process": process, "how": end, "exit_code": code}})

    def applied(self, host: Agent) -> list[tuple[float, str, str]]:
        path = self.fleet.folder / host.name / "applied"
        lines = map(str.split, path.read_text().splitlines() if path.exists() else [])
        return [(float(at), name, STATUSES[kind]) for at, kind, name in lines]

    def kept(self, host: Agent) -> set[str]:
        statuses = {name: status for _, name, status in self.applied(host)}
        return {name for name, status in statuses.items() if status == "Alive"}

    def claim_true_lists(self) -> None:
        names, deadline = {host.name for host in self.fleet.hosts}, time.monotonic() + 60
        while True:
            now = time.time()
            if all(self.kept(host) == names for host in self.fleet.hosts[:SEEDS]) or time.monotonic() > deadline:
                break
            time.sleep(0.2)
        self.history.add({"Due": {"claim": "KeptLists", "bound": duration(0), "limit": duration(1)}}, now)
        self.history.add("Look")

    def process_at(self, host: Agent, at: float) -> Pid:
        return [it for it in self.processes[host.name] if self.history.starts[it] <= at][-1]

    def judge(self, simulator: str) -> None:
        self.history.write(path := self.fleet.folder / "history.jsonl")
        if subprocess.run([simulator, "judge", path], check=False).returncode:
            raise Stuck("a rule is broken")


def departures(fleet: Fleet, options: argparse.Namespace) -> None:
    chronicle, random = Chronicle(fleet, options.seed), Random(options.seed)

    def add(*flags: str) -> None:
        fleet.hosts.append(fleet.new_host(*flags))
        chronicle.start(fleet.hosts[-1])

    for _ in range(SEEDS):
        add(f"-event-handler={','.join(STATUSES)}={HANDLER}")
    for number in range(options.count):
        while len(fleet.hosts) < SEEDS + 2:
            add()
        fleet.settle("the cluster")
        time.sleep(random.uniform(0, 1.5))
        chronicle.stop(fleet.hosts.pop(random.randrange(SEEDS, len(fleet.hosts))), random.choice(STOPS))
        time.sleep(random.uniform(0, 1))
        # A kill would excuse a repetition, so the first half has none.
        host = random.choice(fleet.hosts[:SEEDS])
        chronicle.stop(host, signal.SIGTERM if number < options.count // 2 else signal.SIGKILL)
        chronicle.start(host)
        if number % 10 == 9 or number + 1 == options.count:
            chronicle.claim_true_lists()
    for host in fleet.hosts[:SEEDS]:
        for at, name, status in chronicle.applied(host):
            chronicle.history.add({"Applied": [chronicle.process_at(host, at), {"name": name, "status": status}]}, at)
    chronicle.judge(options.simulator)


def send_requests(chronicle: Chronicle, numbers: range) -> Counter[str]:
    """Asks the workers in turn through the first host, and counts how the requests end."""
    asker, *workers = chronicle.fleet.hosts
    rpc = BlockingRpc((str(asker.bind), 7373), PATIENCE)
    tally: Counter[str] = Counter()
    for number in numbers:
        # Some are too long to be sent.
        payload = f"{number}{' ' * (2000 if number % 100 == 0 else 0)}".encode()
        query = {"Name": "job", "Payload": payload, "FilterNodes": [workers[number % len(workers)].name]}
        wait = {"Timeout": REQUEST_TIMEOUT * 10**9, "UntilAnswered": True}
        began = time.time()
        rpc.socket.sendall(request("query", number, query | wait))
        got = rpc.receive()
        while not got or not got[0]["Error"] and got[-1].get("Type") != "done":
            got += rpc.receive()
        is_sent, is_answered = not got[0]["Error"], any(it.get("Type") == "all-answered" for it in got)
        entry = {"request": number, "timeout": duration(REQUEST_TIMEOUT), "is_sent": is_sent}
        chronicle.history.add({"Requested": entry}, began)
        tally["answered" if is_answered else "unanswered" if is_sent else "not sent"] += 1
        time.sleep(0.1)
    return tally


def requests(fleet: Fleet, options: argparse.Namespace) -> None:
    chronicle, random, senders = Chronicle(fleet, options.seed), Random(options.seed), 11
    for number in range(5):
        fleet.hosts.append(fleet.new_host(f"-event-handler=query={WORKER}", has_snapshot=number % 2 == 0))
        chronicle.start(fleet.hosts[-1])
    fleet.settle("the cluster")
    firewall.set_on_loopback("meta l4proto udp numgen random mod 100 < 10 drop")
    loss = {"cause": {"Loss": 10}, "machines": [], "lasts": duration(3600)}
    chronicle.history.add({"Fault": loss})
    with ThreadPoolExecutor(senders) as pool:
        shares = [range(first, options.count + 1, senders) for first in range(1, senders + 1)]
        sending = [pool.submit(send_requests, chronicle, share) for share in shares]
        while not all(it.done() for it in sending):
            time.sleep(random.uniform(1, 5))
            host, how = random.choice(fleet.hosts[1:]), random.choice((*STOPS, signal.SIGSTOP))
            if how == signal.SIGSTOP:
                host.process.signal(how)
                time.sleep(random.uniform(1, 8))
                host.process.send_signal(signal.SIGCONT)
            else:
                chronicle.stop(host, how)
                chronicle.start(host)
        print(dict(sum((it.result() for it in sending), Counter())))
    time.sleep(10)
    for host in fleet.hosts[1:]:
        for at, run in map(str.split, (fleet.folder / host.name / "runs").read_text().splitlines()):
            chronicle.history.add({"Told": [chronicle.process_at(host, float(at)), {"Query": int(run)}]}, float(at))
    chronicle.judge(options.simulator)


def main() -> None:
    plays = {"rotations": rotations, "departures": departures, "requests": requests}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("play", choices=plays)
    parser.add_argument("agent", type=os.path.abspath)
    parser.add_argument("--simulator", type=os.path.abspath, help="swim-lab, which judges the history")
    parser.add_argument("--count", type=int, help="the number of rotations, restarts or requests")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    options.count = options.count or (10_000 if options.play == "requests" else 100)
    if options.play != "rotations" and not options.simulator:
        parser.error(f"the play `{options.play}` needs --simulator")
    isolate()
    try:
        with scratch("swim-churn-", keep="after a failure") as folder:
            plays[options.play](Fleet(options.agent, folder), options)
    except Stuck as stuck:
        sys.exit(str(stuck))


if __name__ == "__main__":
    main()
