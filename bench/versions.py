#!/usr/bin/env python3
"""Compares builds of the agent in one run. Needs iproute2, nftables, and root or user namespaces."""

import argparse
import os
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Iterator

sys.dont_write_bytecode = True

import agent
from agent import Bench
from rig import firewall
from rig.cleanup import isolate, scratch
from rig.rpc import request
from tls import process_seconds

Figures = Iterator[tuple[str, float]]


def latency(bench: Bench, kind: str) -> Figures:
    agents, seconds, _ = bench.cluster(kind, 30)
    yield "30 agents form (ms)", seconds * 1e3
    time.sleep(1)
    yield "idle of 30: resident (MiB)", statistics.mean(it.process.kibibytes("status", "VmRSS") for it in agents) / 1024
    for percent in (0, 30):
        firewall.set_on_loopback(f"meta l4proto udp numgen random mod 100 < {percent} drop")
        for number in range(percent, percent + 25):
            time.sleep(0.06)
            yield f"event to the last of 30, {percent} % loss (ms)", bench.user_event(agents, number) * 1e3
        firewall.set_on_loopback()


def logged(bench: Bench, kind: str) -> Figures:
    """The cost of events with the default log level."""
    sender = bench.start(kind, "-log-level=info")
    sender.wait_for_rpc()
    receiver = bench.start(kind, "-log-level=info", f"-join={sender.ip}:{agent.PORT}")
    receiver.wait_for_rpc()
    bench.until([sender, receiver], lambda member: member.rpc.serf("members") == 2)
    event = {"Name": "e", "Payload": b"x" * 200, "Coalesce": False}
    for _ in range(3):
        before = process_seconds(receiver)
        for _ in range(100):
            sender.rpc.call("event", event)
            time.sleep(0.01)
        yield "receiver of 100 events a second: time for each (us)", (process_seconds(receiver) - before) * 1e4
    time.sleep(0.5)
    receiver.rpc.call("stream", {"Type": "user"})
    before, accepted, values = process_seconds(sender) + process_seconds(receiver), 0, 0
    for _ in range(100):
        sender.rpc.socket.sendall(request("event", 1, event) * 100)
        replies = []
        while len(replies) < 100:
            replies += sender.rpc.receive()
        accepted += sum(not reply["Error"] for reply in replies)
        while values < 2 * accepted:  # Each record has a header and a body.
            values += len(receiver.rpc.receive())
    spent = process_seconds(sender) + process_seconds(receiver) - before
    yield "pipelined RPC to a stream: thousands for each processor second", accepted / 1000 / spent


def cost(bench: Bench, kind: str) -> Figures:
    (sender, receiver), _, _ = bench.cluster(kind, 2)

    def send(payload: bytes, count: int) -> float:
        before = process_seconds(sender)
        for _ in range(count):
            sender.rpc.call("event", {"Name": "e", "Payload": payload, "Coalesce": False})
        return (process_seconds(sender) - before) / count * 1e6

    half = bench.options.events // 2
    for sent in (0, half, 2 * half):
        if sent:
            send(bytes(8), half)
        yield f"resident after {sent} events of 8 bytes (MiB)", receiver.process.kibibytes("status", "VmRSS") / 1024
    for _ in range(5):
        yield "processor time of an event by RPC, text (us)", send(os.urandom(100).hex().encode(), 2000)
        yield "the same, binary (us)", send(os.urandom(200), 2000)


def idle(bench: Bench, programs: list[str]) -> Iterator[tuple[str, str, float]]:
    """All clusters idle during the same minute, so that other load affects them equally."""
    clusters = {program: bench.cluster(program, 10)[0] for program in programs}
    time.sleep(15)
    before = {it: it.cpu_seconds() for it in bench.agents}
    time.sleep(60)
    for program, agents in clusters.items():
        for it in agents:
            yield "idle of 10: processor time in a minute (ms)", program, (it.cpu_seconds() - before[it]) * 1e3
            yield "idle of 10: resident (MiB)", program, it.process.kibibytes("status", "VmRSS") / 1024
    bench.kill_all()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs="+", type=os.path.abspath)
    parser.add_argument("--runs", type=int, default=5, help="clusters of 30 for each program (5)")
    parser.add_argument("--events", type=int, default=610_000, help="events to fill the memory with; 0 skips the costs")
    options = parser.parse_args()
    isolate()
    agent.KINDS.update(dict.fromkeys(options.programs, ["-wire=native"]))
    samples: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    with scratch("swim-bench-") as directory:
        bench = Bench({program: program for program in options.programs}, options, directory)
        for figure, program, value in idle(bench, options.programs):
            samples[figure][program].append(value)
        for part in [latency, logged] * options.runs + [cost] * (options.events > 0):
            for program in options.programs:
                for figure, value in part(bench, program):
                    samples[figure][program].append(value)
                bench.kill_all()
    for figure, values in samples.items():
        print(f"| {figure} |", " | ".join(f"{statistics.median(each):.3g}" for each in values.values()), "|")


if __name__ == "__main__":
    main()
