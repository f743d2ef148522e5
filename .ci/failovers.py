#!/usr/bin/env python3
"""Plays random faults against `swim lead`. No two daemons may overlap, one must always follow, and the tokens rise.

Needs nft, and root or user namespaces. The seed fixes the faults, but not their exact timing.
"""

import argparse
import asyncio
import os
import sys
from collections import Counter
from itertools import pairwise
from pathlib import Path
from random import Random
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM

sys.dont_write_bytecode = True

from rig import trio
from rig.cleanup import isolate, scratch
from rig.trio import NUMBERS, Trio
from rig.waiting import PATIENCE, Stuck

FAULTS = [
    *(f"{how} the {what}" for how in ("stop", "kill", "pause") for what in ("wrapper", "agent")),
    "kill the daemon",
    "cut the host off",
    "lose the host",
    "restart all agents",
]
TRIOS = 8


async def restart_agent(hosts: Trio, number: int, how: int, seconds: float) -> None:
    hosts.agents[number].send_signal(how)
    await hosts.agents[number].ended()
    await asyncio.sleep(seconds)
    hosts.start_agent(number)


async def strike(hosts: Trio, fault: str, number: int, seconds: float) -> None:
    """Returns when the fault is over."""
    wrapper, daemon = hosts.wrappers[number], hosts.lives()[-1]
    match fault.split():
        case ["pause", _, what]:
            process = wrapper if what == "wrapper" else hosts.agents[number]
            process.send_signal(SIGSTOP)
            await asyncio.sleep(seconds)
            process.send_signal(SIGCONT)
        case [how, _, "agent"]:
            await restart_agent(hosts, number, SIGTERM if how == "stop" else SIGKILL, seconds)
        case [how, _, "wrapper"]:
            wrapper.send_signal(SIGTERM if how == "stop" else SIGKILL)
            await asyncio.sleep(seconds)
            # As a service manager does when its patience ends.
            wrapper.send_signal(SIGTERM)
        case [_, _, "daemon"] if daemon.is_running():
            daemon.kill()
        case ["cut" | "lose" as how, *_]:
            await hosts.cut_off(number)
            if how == "lose":
                wrapper.kill()
            await (restart_agent(hosts, number, SIGKILL, seconds) if how == "lose" else asyncio.sleep(seconds))
            await hosts.cut_off(number, False)
        case ["restart", *_]:
            for other in NUMBERS:
                await restart_agent(hosts, other, SIGTERM, 0)
                await asyncio.sleep(seconds / 2)


async def play(hosts: Trio, random: Random, count: int) -> Counter[str]:
    tally: Counter[str] = Counter()
    await hosts.start()
    is_calm = True
    while tally.total() < count:
        if is_calm:
            await asyncio.sleep(3)
            if not await hosts.await_daemon(1, PATIENCE):
                raise Stuck(f"no daemon runs in {hosts.folder}")
        hosts.supervise()
        deaf = hosts.folder / "deaf"
        deaf.touch() if random.random() < 0.4 else deaf.unlink(missing_ok=True)
        fault, number = random.choice(FAULTS), random.choice([hosts.lives()[-1].host] * 4 + list(NUMBERS))
        await strike(hosts, fault, number, random.uniform(0, 7))
        tally[fault] += 1
        # Otherwise the next fault meets a failover that is under way.
        is_calm = random.random() < 0.6

    await asyncio.sleep(6)
    if not await hosts.await_daemon(1, PATIENCE):
        raise Stuck(f"no daemon runs at the end in {hosts.folder}")
    for earlier, later in pairwise(lives := hosts.lives()):
        if later.first <= earlier.last or later.token <= earlier.token:
            raise Stuck(f"in {hosts.folder}, {later} follows {earlier}")
    hosts.end()
    return tally + Counter({"daemons have run": len(lives)})


async def play_all(program: str, folder: Path, count: int, seed: int) -> None:
    trios = [Trio(trio.swim(program), folder / str(number)) for number in range(TRIOS)]
    plays = [play(hosts, Random(f"{seed} {number}"), -(-count // TRIOS)) for number, hosts in enumerate(trios)]
    for what, number in sum(await asyncio.gather(*plays), Counter[str]()).most_common():
        print(f"{number:5} {what}")
    print("no two daemons overlap, and the tokens rise")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("agent", type=os.path.abspath)
    parser.add_argument("--count", type=int, default=200, help="the number of faults")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    isolate()
    try:
        with scratch("swim-failovers-", keep="after a failure") as folder:
            asyncio.run(play_all(options.agent, folder, options.count, options.seed))
    except Stuck as stuck:
        sys.exit(str(stuck))


if __name__ == "__main__":
    main()
