#!/usr/bin/env python3
"""Measures request and reply: a client asks one member by name, and waits for the answer before it asks again.

Needs Linux, iproute2, and root or user namespaces. bench/README.md explains the rows.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True

import agent
from agent import ROOT, Bench
from rig.cleanup import isolate, scratch
from rig.rpc import BlockingRpc, Record, request
from rig.waiting import Stuck

CALM = 2.0  # seconds
SERF_SIZE = 12
MANIFEST = """
[package]
name = "queries-{name}"
edition = "2024"
[workspace]
[[bin]]
name = "queries-{name}"
path = {program}
[dependencies]
swim-tokio.path = {library}
tokio = {{ version = "1", features = ["rt", "time"] }}
"""


def build(name: str, source: Path, profile: str) -> Path:
    """Builds `src/bin/queries.rs` with the library in `source`, and without the other benchmarks' dependencies."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "queries"
    folder = target / name
    folder.mkdir(parents=True, exist_ok=True)
    program, library = (json.dumps(str(it)) for it in (ROOT / "bench/src/bin/queries.rs", source / "swim-tokio"))
    (folder / "Cargo.toml").write_text(MANIFEST.format(name=name, program=program, library=library))
    shutil.copyfile(source / "Cargo.lock", folder / "Cargo.lock")
    subprocess.run(["cargo", "build", f"--profile={profile}", f"--target-dir={target}"], cwd=folder, check=True)
    return target / ("debug" if profile == "dev" else profile) / f"queries-{name}"


def through_library(program: Path, size: int, seconds: float) -> tuple[float, float]:
    rate, packets = subprocess.check_output([str(program), str(size), str(seconds)]).split()
    return float(rate), float(packets)


def datagrams() -> int:
    """The number of datagrams that were sent in this network namespace."""
    names, values = (line.split() for line in Path("/proc/net/snmp").read_text().splitlines() if line[:4] == "Udp:")
    return int(values[names.index("OutDatagrams")])


def receive(rpc: BlockingRpc, key: str, value: str) -> Record:
    """Skips records until one has this entry."""
    while True:
        records = rpc.receive()
        if errors := [record["Error"] for record in records if record.get("Error")]:
            raise Stuck(f"an agent reports: {errors[0]}")
        if found := [record for record in records if record.get(key) == value]:
            return found[0]


def through_rpc(bench: Bench, kind: str, size: int, seconds: float) -> tuple[float, float]:
    (asker, *_, owner), _, _ = bench.cluster(kind, size)
    owner.rpc.call("stream", {"Type": "query"})
    time.sleep(CALM)
    before = datagrams()
    time.sleep(CALM)
    idle_rate = (datagrams() - before) / CALM

    query = {"Name": "get", "Payload": b"key", "FilterNodes": [owner.name], "UntilAnswered": True}
    before, began, requests = datagrams(), time.perf_counter(), 0
    while time.perf_counter() < began + seconds:
        asker.rpc.socket.sendall(request("query", next(asker.rpc.numbers), query))
        answer = {"ID": receive(owner.rpc, "Event", "query")["ID"], "Payload": b"value"}
        owner.rpc.socket.sendall(request("respond", next(owner.rpc.numbers), answer))
        receive(asker.rpc, "Type", "response")
        requests += 1
    rate = requests / (time.perf_counter() - began)

    time.sleep(CALM)  # A broadcast goes on after the answer.
    packets = datagrams() - before - idle_rate * (time.perf_counter() - began)
    bench.kill_all()
    return rate, packets / requests


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--swim", default=str(ROOT / "target/release/swim"), help="the agent (%(default)s)")
    parser.add_argument("--old", help="the agent of an earlier version")
    parser.add_argument("--old-source", type=Path, help="the source tree of that version, for its library")
    parser.add_argument("--serf", default="serf", help="HashiCorp's agent; it is left out if it is missing")
    parser.add_argument("--sizes", type=int, nargs="+", default=[12, 200], help="numbers of members (12 200)")
    parser.add_argument("--seconds", type=float, default=5, help="how long the client asks in each row (5)")
    parser.add_argument("--profile", choices=["release", "dev"], default="release", help="for the library")
    options = parser.parse_args()

    sources = {"old": options.old_source, "new": ROOT}
    libraries = {name: build(name, path.resolve(), options.profile) for name, path in sources.items() if path}
    agents = {name: os.path.abspath(path) for name, path in (("old", options.old), ("new", options.swim)) if path}
    agent.KINDS.update({name: ["-wire=native"] for name in agents})
    if serf := shutil.which(options.serf):
        agents["serf"] = os.path.abspath(serf)

    def show(way: str, size: int, name: str, figures: tuple[float, float]) -> None:
        print(f"| {way} | {size} | {name} | {figures[0]:.0f} | {figures[1]:.1f} |", flush=True)

    isolate()
    print("| Through | Members | Version | Requests a second | Packets per request |\n|---|--:|---|--:|--:|")
    with scratch("swim-bench-") as directory:
        bench = Bench(agents, options, directory)
        for size in options.sizes:
            for name, program in libraries.items():
                show("library", size, name, through_library(program, size, options.seconds))
            for name in agents:
                if name != "serf" or size <= SERF_SIZE:
                    show("RPC", size, name, through_rpc(bench, name, size, options.seconds))


if __name__ == "__main__":
    main()
