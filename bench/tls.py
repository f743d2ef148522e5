#!/usr/bin/env python3
"""Measures agents with mutual TLS beside agents with a shared key, and checks that they send nothing but TLS records.

Runs in a network namespace of its own, so it needs root and iproute2. bench/README.md explains the parts.
"""

import argparse
import os
import pathlib
import random
import shutil
import signal
import socket
import statistics
import struct
import subprocess
import sys
import threading
import time
from collections import defaultdict

sys.dont_write_bytecode = True

import agent
from agent import ROOT, RPC_PORT, Bench, Unusable
from delay import DelayedPath
from rig import firewall
from rig.cleanup import isolate, scratch

KEY = "-encrypt=HvY8ubRZMgafUOWvrOadwOckVa1wN3QWAo46FVKbVN8="
KINDS = {
    "key": ["-wire=native", KEY],
    "key, tcp": [KEY, "-transport=tcp"],
    "TLS": ["-tls-ca=tls/ca.pem", "-tls-cert=tls/member.pem", "-tls-key=tls/member-key.pem", "-tls-crl=tls/crl.pem"],
}
IDLE = 30.0
Samples = dict[str, dict[str, list[float]]]


def loopback_bytes() -> int:
    (line,) = [line for line in pathlib.Path("/proc/net/dev").read_text().splitlines() if "lo:" in line]
    return int(line.split(":")[1].split()[0])


def process_seconds(member: agent.Agent) -> float:
    """The processor time of a process, including its threads that have ended: the clock of clock_getcpuclockid."""
    return time.clock_gettime((~member.process.pid << 3) | 2)


def measure(bench: Bench, kind: str, samples: Samples, is_first: bool) -> None:
    agents, seconds, _ = bench.cluster(kind, 30)
    samples["30 members start, until all know all (ms)"][kind].append(seconds * 1e3)
    time.sleep(2)
    for number in range(8):
        time.sleep(0.3 + random.random() * 0.3)
        figure = "later events" if number else "the first event"
        samples[f"{figure} to the last of 30 (ms)"][kind].append(bench.user_event(agents, number) * 1e3)
    if is_first:
        # Until each member has probed all others, it still opens connections.
        time.sleep(IDLE + 2)
        spent, sent = sum(map(process_seconds, agents)), loopback_bytes()
        time.sleep(IDLE)
        spent, sent = sum(map(process_seconds, agents)) - spent, loopback_bytes() - sent
        samples["idle member of 30: share of a core (%)"][kind].append(spent / 30 / IDLE * 100)
        samples["idle member of 30: sent, with all headers (B/s)"][kind].append(sent / 30 / IDLE)
        resident = [it.process.kibibytes("status", "VmRSS") for it in agents]
        samples["idle member of 30: resident (MiB)"][kind] += [it / 1024 for it in resident]
    victim = agents.pop(random.randrange(1, 30))
    killed = time.perf_counter()
    bench.kill(victim)
    bench.until(agents, lambda member: member.rpc.serf("failed") == 1)
    samples["SIGKILL to failed at all (s)"][kind].append(time.perf_counter() - killed)
    bench.kill_all()


def figures(bench: Bench) -> None:
    samples: Samples = defaultdict(lambda: defaultdict(list))
    for run in range(5):
        for kind in KINDS:
            measure(bench, kind, samples, run == 0)
    print("| |", " | ".join(KINDS), "|")
    for figure, values in samples.items():
        print(f"| {figure} |", " | ".join(f"{statistics.median(values[kind]):.3g}" for kind in KINDS), "|")


def loss(bench: Bench) -> None:
    """Needs nftables."""
    for percent in (1, 5, 30):
        for kind in "key", "TLS":
            agents, _, _ = bench.cluster(kind, 20)
            for number in range(40):
                bench.user_event(agents, number)  # This opens the connections.
            # nft merges two comparisons with != into one, which would also drop RPC packets.
            rules = [f"th {end} {RPC_PORT} accept" for end in ("sport", "dport")]
            rules.append(f"numgen random mod 100 < {percent} drop")
            firewall.set_on_loopback(*rules)
            times = []
            # At 5 %, four events in ten lose no packet. In a small sample, the median is often one of those.
            for number in range(40, 141):
                time.sleep(0.2)
                times.append(bench.user_event(agents, number) * 1e3)
            firewall.set_on_loopback()
            print(f"{percent} % loss, {kind}: event to the last of 20 in {statistics.median(times):.0f} ms", flush=True)
            bench.kill_all()


def tcp_counter(name: str) -> int:
    names, values = (it.split() for it in pathlib.Path("/proc/net/snmp").read_text().splitlines() if it[:4] == "Tcp:")
    return int(values[names.index(name)])


def repeats(bench: Bench) -> None:
    """Counts retransmissions on a path that loses nothing, so that all are needless."""
    path = DelayedPath()
    for path.delay in (0.0, 0.04, 0.08):
        agents = []
        for host in 1, 2:
            agents.append(bench.start("TLS", f"-bind=10.9.0.{host}", f"-advertise=10.9.1.{host}", "-retry-join=10.9.1.1"))
            agents[-1].wait_for_rpc()
        bench.until(agents, lambda member: member.rpc.serf("members") == 2)
        time.sleep(2)
        before, sent = tcp_counter("RetransSegs"), path.packets
        for number in range(40):
            time.sleep(0.2)
            bench.user_event(random.sample(agents, 2), number)
        repeated, sent = tcp_counter("RetransSegs") - before, path.packets - sent
        print(f"{path.delay * 1e3:.0f} ms each way: {repeated} of {sent} repeated", flush=True)
        bench.kill_all()


def starved(bench: Bench) -> None:
    """Starts 100 agents on one core, and stops them for four fifths of the time."""
    cores, done = os.sched_getaffinity(0), threading.Event()

    def throttle() -> None:
        while not done.wait(0.02):
            for number, pause in ((signal.SIGSTOP, 0.08), (signal.SIGCONT, 0)):
                for member in list(bench.agents):
                    member.process.send_signal(number)
                time.sleep(pause)

    threading.Thread(target=throttle, daemon=True).start()
    os.sched_setaffinity(0, {min(cores)})
    try:
        seed = bench.start("TLS")
        seed.wait_for_rpc()
        agents = [seed] + [bench.start("TLS", f"-retry-join={seed.ip}:{agent.PORT}") for _ in range(99)]
        for member in agents[1:]:
            member.wait_for_rpc()
        while any(member.rpc.alive() < 100 for member in agents):
            if time.perf_counter() - seed.started > 300:
                raise Unusable("100 agents have not formed a cluster in 300 s")
            time.sleep(2)
        seconds = time.perf_counter() - seed.started
    finally:
        done.set()
        os.sched_setaffinity(0, cores)
    print(f"100 agents with TLS and a fifth of a core know each other after {seconds:.0f} s")
    bench.kill_all()


def capture(bench: Bench) -> None:
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x0800)) as tap:
        tap.bind(("lo", 0))
        tap.setsockopt(socket.SOL_SOCKET, 33, 256 << 20)  # SO_RCVBUFFORCE: the packets wait until the end.
        agents, _, _ = bench.cluster("TLS", 10)
        bench.user_event(agents, 0)
        for command in (["query", "-timeout=1s", "load"], ["set", "long", "value " * 5000], ["reachability"]):
            agents[1].ask(*command)
        bench.kill(agents.pop())
        bench.until(agents, lambda member: member.rpc.serf("failed") == 1)
        bench.kill_all()
        tap.setblocking(False)
        streams: dict[bytes, dict[int, bytes]] = defaultdict(dict)
        starts: dict[bytes, int] = {}
        try:
            while packet := tap.recv(1 << 17):
                if packet[9] != socket.IPPROTO_TCP:
                    raise Unusable(f"a packet is not TCP: {packet[:64].hex()}")
                tcp = packet[4 * (packet[0] & 0x0F) :]
                source, target, sequence = struct.unpack_from(">HHI", tcp)
                key, data = packet[12:20] + tcp[:4], tcp[4 * (tcp[12] >> 4) :]
                if tcp[13] & 0x02:
                    starts[key] = sequence + 1
                elif data and RPC_PORT not in (source, target):
                    streams[key][(sequence - starts[key]) % 2**32] = data
        except BlockingIOError:
            pass
    records = 0
    for segments in streams.values():
        stream = bytearray()
        for offset, data in sorted(segments.items()):
            stream[offset : offset + len(data)] = data
        types = []
        while stream:
            if stream[1] != 3 or len(stream) < 5 + int.from_bytes(stream[3:5], "big"):
                raise Unusable(f"this is no TLS record: {stream[:64].hex()}")
            types.append(stream[0])
            del stream[: 5 + int.from_bytes(stream[3:5], "big")]
        # One hello, perhaps a change_cipher_spec, and then only encrypted records.
        if types[0] != 22 or set(types[1:]) - {20, 23}:
            raise Unusable(f"a connection has records of the types {types}")
        records += len(types)
    if not records:
        raise Unusable("nothing was captured")
    print(f"10 agents: no datagram; {len(streams)} halves of connections hold {records} TLS records and nothing else")


def main() -> None:
    parts = {"capture": capture, "figures": figures, "loss": loss, "repeats": repeats, "starved": starved}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=parts, help="only this part; may be given several times")
    parser.add_argument("--swim", default=ROOT / "target/release/swim", metavar="PATH", help="path of swim")
    options = parser.parse_args()
    if not os.access(options.swim, os.X_OK):
        raise Unusable(f"there is no {options.swim}. Build it: cargo build --release; or: --swim=PATH")
    if not shutil.which("ip"):
        raise Unusable("this needs ip. Debian, Ubuntu: apt-get install iproute2")
    if os.geteuid() != 0:
        raise Unusable("this needs root, to capture packets")
    isolate()
    agent.KINDS.update(KINDS)
    program = os.path.abspath(options.swim)
    with scratch("swim-bench-") as directory:
        bench = Bench(dict.fromkeys(KINDS, program), options, directory)
        subprocess.run([program, "tls", "member"], cwd=bench.directory, check=True, stdout=subprocess.DEVNULL)
        for part in options.only or parts:
            parts[part](bench)


if __name__ == "__main__":
    try:
        main()
    except Unusable as error:
        sys.exit(f"bench/tls.py: {error}")
    except KeyboardInterrupt:
        sys.exit("bench/tls.py: interrupted; its agents have been ended")
