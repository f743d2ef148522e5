#!/usr/bin/env python3
"""Measures how soon real agents know of a failure, and checks that firewalls and pauses cause none.

Runs in a network namespace of its own, so it needs root or user namespaces, iproute2 and nftables. bench/README.md
explains the parts.
"""

import argparse
import contextlib
import os
import random
import shutil
import signal
import statistics
import subprocess
import sys
import time

sys.dont_write_bytecode = True

from agent import KINDS, PORT, ROOT, RPC_PORT, Agent, Bench, Unusable
from rig.cleanup import isolate, scratch
from rig.firewall import on_loopback

KIND = "swim"
# Each is imposed on one member for less than the stall tolerance. IP stands for its address.
FIREWALLS = {
    "TCP reset": ["ip daddr IP tcp dport PORT reject with tcp reset"],
    "TCP reset, UDP dropped": ["ip daddr IP tcp dport PORT reject with tcp reset", "ip daddr IP udp dport PORT drop"],
    "all rejected by ICMP": ["ip daddr IP meta l4proto { tcp, udp } th dport PORT reject"],
    "SYN dropped": ["ip daddr IP tcp dport PORT tcp flags syn drop"],
}


def firewall(rules: list[str], ip: str = "") -> contextlib.AbstractContextManager[None]:
    return on_loopback(*(rule.replace("IP", ip).replace("PORT", str(PORT)) for rule in rules))


def fail(bench: Bench, agents: list[Agent], rules: list[str]) -> float:
    """Kills a member, and replaces it. Returns the seconds until all others list it as failed."""
    victim = agents.pop(random.randrange(1, len(agents)))
    before = {agent.name: agent.rpc.serf("failed") for agent in agents}
    with firewall(rules, victim.ip):
        killed = time.perf_counter()
        bench.kill(victim)
        bench.until(agents, lambda agent: agent.rpc.serf("failed") > before[agent.name])
        seconds = time.perf_counter() - killed
    agents.append(bench.start(bench.options.kind, f"-join={agents[0].ip}:{PORT}"))
    agents[-1].wait_for_rpc()
    bench.until(agents, lambda agent: agent.rpc.alive() == len(agents))
    return seconds


def detection(bench: Bench, title: str, rules: list[str], runs: int) -> None:
    agents, _, _ = bench.cluster(bench.options.kind, 30)
    times = []
    for _ in range(runs):
        time.sleep(2 + random.random() * 2)
        times.append(fail(bench, agents, rules))
    report(title, times)
    bench.kill_all()


def busy_with_tls(bench: Bench, runs: int) -> None:
    """Each victim stands still while events arrive, so that it has unread data when it is killed."""
    subprocess.run([bench.programs[KIND], "tls", "m"], cwd=bench.directory, check=True, capture_output=True)
    files = {"ca": "ca.pem", "cert": "m.pem", "key": "m-key.pem"}
    flags = [f"-tls-{flag}={bench.directory}/tls/{name}" for flag, name in files.items()]
    agents = [bench.start(KIND, *flags)]
    agents += [bench.start(KIND, *flags, f"-retry-join={agents[0].ip}:{PORT}") for _ in range(29)]
    for agent in agents:
        agent.wait_for_rpc()
    bench.until(agents, lambda agent: agent.rpc.alive() == len(agents))
    times = []
    for run in range(runs):
        time.sleep(3 + random.random())
        victim = agents.pop(random.randrange(1, len(agents)))
        victim.process.send_signal(signal.SIGSTOP)
        for agent in agents:
            agent.rpc.call("event", {"Name": "tick", "Payload": "", "Coalesce": False})
        time.sleep(0.3)
        killed = time.perf_counter()
        bench.kill(victim)
        bench.until(agents, lambda agent: agent.rpc.serf("failed") > run)
        times.append(time.perf_counter() - killed)
    report("the same for a busy member with TLS", times)
    bench.kill_all()


def report(title: str, times: list[float]) -> None:
    print(f"{title}: median {statistics.median(times):.3f} s, {min(times):.3f} to {max(times):.3f}, {len(times)} runs")


def false_failures(bench: Bench, runs: int) -> None:
    agents, _, _ = bench.cluster(KIND, 10)
    time.sleep(3)
    for run in range(runs):
        rules, victim = list(FIREWALLS.values())[run % len(FIREWALLS)], random.choice(agents)
        with firewall(rules, victim.ip):
            # This makes the member write to its connections, so that the firewall resets them.
            check = [bench.programs[KIND], "reachability", f"-rpc-addr={victim.ip}:{RPC_PORT}"]
            with subprocess.Popen(check, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as reachability:
                time.sleep(2)
                reachability.kill()
        time.sleep(1)
        victim.process.send_signal(signal.SIGSTOP)
        time.sleep(3)
        victim.process.send_signal(signal.SIGCONT)
        time.sleep(0.5)
    time.sleep(4)
    # A failure that was refuted is in no list any more, but its victim has logged the refutation.
    refuted = [agent.said() for agent in agents if "Refuting a dead" in agent.said(last=10**9)]
    print(f"{runs} firewalls for 2 s, {runs} stops of 3 s: {len(refuted)} of 10 members were declared failed")
    if refuted:
        raise Unusable("\n".join(refuted))
    print(f"a kill after that: {fail(bench, agents, []):.3f} s")
    bench.kill_all()


def main() -> None:
    parts = {
        "kill": lambda bench: detection(bench, "SIGKILL to failed at all of 30", [], 20),
        "loss": lambda bench: detection(bench, "the same with 30 % loss", [
            "udp dport PORT numgen random mod 100 < 30 drop",
            "tcp dport PORT numgen random mod 100 < 30 drop",
            "tcp sport PORT numgen random mod 100 < 30 drop",
        ], 20),
        "silent": lambda bench: detection(bench, "the same for a host that falls silent", [
            "ip daddr IP meta l4proto { tcp, udp } th dport PORT drop",
            # Agents dial from 127.0.0.1, so the end of a connection cannot be told by its address.
            "tcp flags & (fin | rst) != 0 drop",
        ], 20),
        "busy": lambda bench: busy_with_tls(bench, 10),
        "false": lambda bench: false_failures(bench, 50),
    }
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=parts, help="only this part; may be given several times")
    parser.add_argument("--swim", default=ROOT / "target/release/swim", metavar="PATH", help="path of swim")
    parser.add_argument("--kind", default=KIND, choices=KINDS, help="the agents of the parts kill, loss and silent")
    options = parser.parse_args()
    if options.kind == "serf" and not shutil.which("serf"):
        raise Unusable("there is no serf. Debian, Ubuntu: apt-get install serf")
    if not os.access(options.swim, os.X_OK):
        raise Unusable(f"there is no {options.swim}. Build it: cargo build --release; or: --swim=PATH")
    if missing := [tool for tool in ("ip", "nft") if not shutil.which(tool)]:
        raise Unusable(f"this needs {', '.join(missing)}. Debian, Ubuntu: apt-get install iproute2 nftables")
    isolate()
    with scratch("swim-bench-") as directory:
        programs = {kind: "serf" if kind == "serf" else os.path.abspath(options.swim) for kind in KINDS}
        bench = Bench(programs, options, directory)
        for part in options.only or parts:
            parts[part](bench)


if __name__ == "__main__":
    try:
        main()
    except Unusable as error:
        sys.exit(f"bench/crashes.py: {error}")
    except KeyboardInterrupt:
        sys.exit("bench/crashes.py: interrupted; its agents have been ended")
