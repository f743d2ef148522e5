#!/usr/bin/env python3
"""Measures request and reply: queries to one member by name, to all members, and with a tag filter.

Needs Linux, iproute2, and root or user namespaces. bench/README.md explains the rows.
"""

import argparse
import itertools
import json
import os
import select
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True

import agent
from agent import ROOT, Bench
from rig.cleanup import isolate, scratch
from rig.process import Process
from rig.rpc import BlockingRpc, Record, request
from rig.waiting import PATIENCE, Stuck, block_until

CALM = 2.0  # seconds
PACE = 0.001  # seconds between two queries with a tag filter
TIMEOUT = 2  # seconds that each of them waits for its answer
CONNECTIONS = 16  # that share them, because an agent allows 512 running queries for each
REQUESTS = ["named", "failing"]
KINDS = [*REQUESTS, "broadcast", "tag"]
NATS_PORT = 4222
SERF_SIZE = 12
MANIFEST = """
[package]
name = "{name}"
edition = "2024"
[workspace]
[[bin]]
name = "{name}"
path = {program}
[dependencies]
{dependencies}
"""
TOKIO = 'tokio = { version = "1", features = ["io-util", "macros", "net", "rt", "time"] }'


class Figures(NamedTuple):
    rate: float
    unanswered: float
    packets: float | None = None


def build(name: str, source: Path, program: str, dependencies: str, profile: str) -> Path:
    """Builds a program in `bench/src/bin` of `source`, without the other benchmarks' dependencies."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "queries"
    folder = target / name
    folder.mkdir(parents=True, exist_ok=True)
    path = json.dumps(str(source / "bench/src/bin" / program))
    (folder / "Cargo.toml").write_text(MANIFEST.format(name=name, program=path, dependencies=dependencies))
    shutil.copyfile(source / "Cargo.lock", folder / "Cargo.lock")
    subprocess.run(["cargo", "build", f"--profile={profile}", f"--target-dir={target}"], cwd=folder, check=True)
    return target / ("debug" if profile == "dev" else profile) / name


def build_library(name: str, source: Path, profile: str) -> Path:
    dependencies = f"swim-tokio.path = {json.dumps(str(source / 'swim-tokio'))}\n{TOKIO}"
    return build(f"queries-{name}", source, "queries.rs", dependencies, profile)


def through_library(program: Path, kind: str, number: int, seconds: float) -> Figures:
    return Figures(*map(float, subprocess.check_output([str(program), kind, str(number), str(seconds)]).split()))


def through_nats(program: Path, server: str, directory: Path, seconds: float) -> Figures:
    broker = Process([server, "--addr=127.0.0.1", f"--port={NATS_PORT}"], log=directory / "nats.log")
    try:
        block_until("the start of nats-server", lambda: "Server is ready" in broker.logged(), PATIENCE)
        return through_library(program, "nats", NATS_PORT, seconds)
    finally:
        broker.kill()
        broker.wait()


def datagrams() -> int:
    """The number of datagrams that were sent in this network namespace."""
    names, values = (line.split() for line in Path("/proc/net/snmp").read_text().splitlines() if line[:4] == "Udp:")
    return int(values[names.index("OutDatagrams")])


def receive(rpc: BlockingRpc, key: str, value: str) -> list[Record]:
    """Waits for data, and returns the records in it that have this entry."""
    records = rpc.receive()
    if errors := [record["Error"] for record in records if record.get("Error")]:
        raise Stuck(f"an agent reports: {errors[0]}")
    return [record for record in records if record.get(key) == value]


def send(rpc: BlockingRpc, command: str, body: Record) -> None:
    rpc.socket.sendall(request(command, next(rpc.numbers), body))


def answer(rpc: BlockingRpc) -> int:
    """Waits for data, and answers the queries in it. Returns their number."""
    queries = receive(rpc, "Event", "query")
    for query in queries:
        send(rpc, "respond", {"ID": query["ID"], "Payload": b"value"})
    return len(queries)


def in_turn(asker: BlockingRpc, owners: list[BlockingRpc], query: Record, seconds: float) -> tuple[float, int, int]:
    """Sends each query when all owners have answered the previous one. Returns the rate, the requests, and 0 lost."""
    began, requests = time.perf_counter(), 0
    while time.perf_counter() < began + seconds:
        send(asker, "query", query | {"UntilAnswered": True})
        for owner in owners:
            while not answer(owner):
                pass
        awaited = len(owners)
        while awaited:
            awaited -= len(receive(asker, "Type", "response"))
        requests += 1
    return requests / (time.perf_counter() - began), requests, 0


def paced(askers: list[BlockingRpc], owner: BlockingRpc, query: Record, seconds: float) -> tuple[float, int, int]:
    """Sends queries at a fixed rate. Returns the answers a second, the requests, and the unanswered requests."""
    began, requests, answers = time.perf_counter(), 0, 0
    while (elapsed := time.perf_counter() - began) < seconds + TIMEOUT:
        if requests * PACE <= elapsed < seconds:
            send(askers[requests % len(askers)], "query", query | {"Timeout": TIMEOUT * 10**9})
            requests += 1
        wait = max(requests * PACE - elapsed, 0) if elapsed < seconds else PACE
        ready, _, _ = select.select([it.socket for it in (*askers, owner)], [], [], wait)
        if owner.socket in ready:
            answer(owner)
        answers += sum(len(receive(it, "Type", "response")) for it in askers if it.socket in ready)
    return answers / seconds, requests, requests - answers


def through_rpc(bench: Bench, client: Path, version: str, kind: str, size: int, seconds: float) -> Figures:
    agents, _, _ = bench.cluster(version, size)
    askers = [BlockingRpc((agents[0].ip, agent.RPC_PORT), PATIENCE) for _ in range(CONNECTIONS)]
    owners = [it.rpc for it in (agents if kind == "broadcast" else agents[-1:])]
    owners[-1].call("tags", {"Tags": {"role": "owner"}})
    for owner in owners if kind not in REQUESTS else []:
        owner.call("stream", {"Type": "query"})
    time.sleep(CALM)
    before = datagrams()
    time.sleep(CALM)
    idle_rate = (datagrams() - before) / CALM

    query: Record = {"Name": "get", "Payload": b"key"}
    before, began = datagrams(), time.perf_counter()
    if kind == "tag":
        rate, requests, lost = paced(askers, owners[0], query | {"FilterTags": {"role": "^owner$"}}, seconds)
    elif kind == "broadcast":
        rate, requests, lost = in_turn(askers[0], owners, query, seconds)
    else:
        addresses = [f"{it.ip}:{agent.RPC_PORT}" for it in (agents[0], agents[-1])]
        output = subprocess.check_output([client, kind, *addresses, agents[-1].name, str(seconds)]).split()
        rate, requests, lost = float(output[0]), int(output[1]), 0

    time.sleep(CALM)  # A broadcast goes on after the answer.
    packets = datagrams() - before - idle_rate * (time.perf_counter() - began)
    for asker in askers:
        asker.close()
    bench.kill_all()
    return Figures(rate, lost / requests, packets / requests)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--swim", default=str(ROOT / "target/release/swim"), help="the agent (%(default)s)")
    parser.add_argument("--old", help="the agent of an earlier version")
    parser.add_argument("--old-source", type=Path, help="the source tree of that version, for its library")
    parser.add_argument("--serf", default="serf", help="HashiCorp's agent; it is left out if it is missing")
    parser.add_argument("--nats", default="nats-server", help="the broker; it is left out if it is missing")
    parser.add_argument("--kinds", choices=KINDS, nargs="+", default=KINDS, help="the kinds of query (all)")
    parser.add_argument("--sizes", type=int, nargs="+", default=[12, 200], help="numbers of members (12 200)")
    parser.add_argument("--seconds", type=float, default=5, help="how long the client asks in each row (5)")
    parser.add_argument("--profile", choices=["release", "dev"], default="release", help="for the library")
    options = parser.parse_args()

    sources = {"old": options.old_source, "new": ROOT}
    client = build("rpc", ROOT, "rpc.rs", 'rmpv = "1"', options.profile)
    libraries = {name: build_library(name, path.resolve(), options.profile) for name, path in sources.items() if path}
    agents = {name: os.path.abspath(path) for name, path in (("old", options.old), ("new", options.swim)) if path}
    agent.KINDS.update({name: ["-wire=native"] for name in agents})
    if serf := shutil.which(options.serf):
        agents["serf"] = os.path.abspath(serf)
    nats = shutil.which(options.nats) or shutil.which(options.nats, path="/usr/sbin")

    def show(kind: str, way: str, size: int | str, name: str, figures: Figures) -> None:
        packets = "" if figures.packets is None else f"{figures.packets:.1f}"
        cells = f"{kind} | {way} | {size} | {name} | {figures.rate:.0f} | {figures.unanswered:.1%} | {packets}"
        print(f"| {cells} |", flush=True)

    isolate()
    print("| Query | Through | Members | Version | Answered a second | Unanswered | Packets per request |")
    print("|---|---|--:|---|--:|--:|--:|")
    with scratch("swim-bench-") as directory:
        bench = Bench(agents, options, directory)
        peer, ratios = None, []
        if nats and "named" in options.kinds:
            peer = through_nats(libraries["new"], nats, directory, options.seconds)
            show("named", "library", "", "NATS", peer)
        for kind, size in itertools.product(options.kinds, options.sizes):
            if kind not in REQUESTS and size > min(options.sizes):
                continue
            # The last release cannot answer with a failure.
            versions = ["new"] if kind == "failing" else ["old", "new", "serf"]
            for name in filter(libraries.__contains__, versions):
                figures = through_library(libraries[name], kind, size, options.seconds)
                show(kind, "library", size, name, figures)
                if peer and (kind, name) == ("named", "new"):
                    ratios.append(f"{figures.rate / peer.rate:.2f} with {size} members")
            for name in filter(agents.__contains__, versions):
                if name != "serf" or (kind == "named" and size <= SERF_SIZE):
                    show(kind, "RPC", size, name, through_rpc(bench, client, name, kind, size, options.seconds))
    if ratios:
        print(f"\nThe rate of `request` as a multiple of NATS: {', '.join(ratios)}. The target is 2.")


if __name__ == "__main__":
    main()
