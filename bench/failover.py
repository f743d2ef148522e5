#!/usr/bin/env python3
"""One daemon on one of three hosts: how long does it run twice, and how long not at all, after each of eight faults?

Each tool has its defaults. Needs nft, and root or user namespaces. The exit code is 1 if swim's daemon ever runs twice,
or does not come back.
"""

import argparse
import asyncio
import os
import sys
from pathlib import Path
from signal import SIGKILL, SIGSTOP, SIGTERM

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(1, str(ROOT / ".ci"))

from rig import trio
from rig.cleanup import isolate, scratch
from rig.trio import Tool, Trio

# The signals for the leader's wrapper and for its agent, whether its daemon is killed, and whether it is cut off.
FAULTS = {
    "stop-wrapper": (SIGTERM, 0, False, False),
    "kill-wrapper": (SIGKILL, 0, False, False),
    "kill-daemon": (0, 0, True, False),
    "stop-agent": (0, SIGTERM, False, False),
    "kill-agent": (0, SIGKILL, False, False),
    "pause-agent": (0, SIGSTOP, False, False),
    "partition": (0, 0, False, True),
    "lose-host": (SIGKILL, SIGKILL, True, True),
}
WATCH = 60


def consul(n: int) -> tuple[list[str], list[str]]:
    flags = [f"-node=m{n}", f"-bind=10.0.0.{n}", f"-data-dir=m{n}", "-retry-join=10.0.0.1", "-disable-host-node-id"]
    server = ["consul", "agent", "-server", "-bootstrap-expect=3", "-hcl=disable_update_check=true", *flags]
    return server, ["consul", "lock", "-shell=false", "job"]


def etcd(n: int) -> tuple[list[str], list[str]]:
    url, peers = f"http://10.0.0.{n}:2380", ",".join(f"m{it}=http://10.0.0.{it}:2380" for it in trio.NUMBERS)
    flags = [f"--listen-peer-urls={url}", f"--initial-advertise-peer-urls={url}", f"--initial-cluster={peers}"]
    return ["etcd", f"--name=m{n}", *flags], ["etcdctl", "lock", "job", "--"]


async def play(hosts: Trio, fault: str) -> tuple[bool, str]:
    """Returns whether the result is right, and the result."""
    await hosts.start()
    if not await hosts.await_daemon(1, 40):
        return False, "no daemon starts"
    await asyncio.sleep(3)
    old, *others = hosts.lives()
    if others:
        return False, "several daemons start"

    for_wrapper, for_agent, kills_daemon, cuts_off = FAULTS[fault]
    await hosts.cut_off(old.host, cuts_off)
    hosts.wrappers[old.host].signal(for_wrapper)
    hosts.agents[old.host].signal(for_agent)
    if kills_daemon:
        old.kill()
    if not await hosts.await_daemon(2, WATCH, spared=old.host):
        return old.is_running(), "the daemon goes on" if old.is_running() else f"no successor in {WATCH} s"
    await asyncio.sleep(5)
    gap = hosts.lives()[1].first - old.last
    if gap < 0:
        return False, f"TWO daemons for {-gap:.2f} s{' and more' * old.is_running()}"
    return True, f"no daemon for {gap:.2f} s"


async def compare(tools: dict[str, Tool], faults: list[str], runs: int, folder: Path) -> bool:
    async def run(number: int, name: str, fault: str) -> bool:
        hosts = Trio(tools[name], folder / f"{name}-{fault}-{number}")
        is_right, result = await play(hosts, fault)
        hosts.end()
        print(f"{name:7}{fault:14}{result}", flush=True)
        return is_right or name != "swim"

    async def in_turn(name: str) -> list[bool]:
        return [await run(number, name, fault) for fault in faults for number in range(runs)]

    return all(map(all, await asyncio.gather(*map(in_turn, tools))))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tools", choices=["swim", "consul", "etcd"], nargs="+", help="they run side by side")
    parser.add_argument("--swim", type=os.path.abspath, default=str(ROOT / "target/release/swim"))
    parser.add_argument("--faults", choices=FAULTS, nargs="+", default=list(FAULTS))
    parser.add_argument("--runs", type=int, default=1)
    options = parser.parse_args()
    tools = {"swim": trio.swim(options.swim), "consul": consul, "etcd": etcd}
    isolate()
    with scratch("swim-failover-", keep="after a failure") as folder:
        if not asyncio.run(compare({it: tools[it] for it in options.tools}, options.faults, options.runs, folder)):
            sys.exit(1)


if __name__ == "__main__":
    main()
