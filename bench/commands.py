#!/usr/bin/env python3
"""Measures how long everyday commands take with default settings, for `swim` and HashiCorp's `serf` in one run.

Runs real agents on loopback addresses. bench/README.md explains the rows.
"""

import argparse
import contextlib
import os
import random
import shutil
import socket
import statistics
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator

sys.dont_write_bytecode = True

from agent import PATIENCE, PORT, ROOT, Agent, Bench
from rig.agent import new_key
from rig.cleanup import scratch
from rig.process import Process
from rig.waiting import Stuck

KINDS = ("serf", "swim")
SIZE = 12
SEED_DELAY = 40  # seconds
HANDLERS = [
    "-event-handler=user=echo >> events",
    "-event-handler=member-failed=echo >> failures",
    "-event-handler=query:load=echo ok",
]
Rows = Iterator[tuple[str, float]]


def timed(work: Callable[[], object]) -> float:
    started = time.perf_counter()
    work()
    return time.perf_counter() - started


def wait(what: str, is_true: Callable[[], bool]) -> None:
    deadline = time.perf_counter() + PATIENCE
    while not is_true():
        if time.perf_counter() > deadline:
            raise Stuck(f"waited in vain until {what}")
        time.sleep(0.001)


def command(agent: Agent, name: str, *arguments: str) -> float:
    """The seconds that a command takes, including the start of its process. It must succeed."""
    return timed(lambda: agent.ask(name, *arguments))


def start(bench: Bench, kind: str, *flags: str) -> Agent:
    agent: Agent = bench.start(kind, *flags)
    agent.wait_for_rpc()
    return agent


def cluster(bench: Bench, kind: str, size: int, flags: Callable[[int], list[str]]) -> list[Agent]:
    agents = [start(bench, kind, *flags(0))]
    agents += [start(bench, kind, *flags(number), f"-join={agents[0].ip}:{PORT}") for number in range(1, size)]
    bench.until(agents, lambda agent: agent.rpc.alive() == size)
    return agents


def until_handled(bench: Bench, file: str, members: int, cause: Callable[[], object]) -> float:
    """The seconds from the start of `cause` until so many handlers have added a line to the file."""
    path = bench.directory / file
    path.write_text("")
    return timed(cause) + timed(lambda: wait("all handlers have run", lambda: path.stat().st_size >= members))


@contextlib.contextmanager
def changing_tags(agent: Agent) -> Iterator[None]:
    stop, rpc = threading.Event(), agent.rpc
    assert rpc is not None

    def change() -> None:
        while not stop.wait(0.05):
            rpc.call("tags", {"Tags": {"load": str(random.random())}})

    thread = threading.Thread(target=change)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def in_a_cluster(bench: Bench, kind: str) -> Rows:
    first, *others, last = cluster(bench, kind, SIZE, lambda _: HANDLERS)
    other = random.choice(others)
    has_rtt = lambda: last.run("rtt", other.name).returncode == 0
    yield "`rtt`, from a member that has just joined, until it succeeds", timed(lambda: wait("rtt succeeds", has_rtt))
    time.sleep(5 + random.random())
    seconds = until_handled(bench, "events", SIZE, lambda: command(first, "event", "x"))
    yield "`event`, until all handlers have run", seconds
    yield "`query` that all members answer", command(first, "query", "load")
    yield "`reachability`", command(first, "reachability")
    yield "`tags`", command(first, "tags", "-set", "state=draining")
    with changing_tags(first):
        time.sleep(1 + 3 * random.random())
        seconds = until_handled(bench, "failures", SIZE - 1, lambda: bench.kill(last))
    yield "`kill -9` while tags keep changing, until all handlers have run", seconds


def with_a_silent_seed(bench: Bench, kind: str) -> Rows:
    # The kernel accepts connections to this socket, but nothing answers.
    with socket.create_server((bench.ip(), PORT)) as silent:
        seeds = [f"{silent.getsockname()[0]}:{PORT}", f"{start(bench, kind).ip}:{PORT}"]
        yield "`join` with one silent and one live seed", command(start(bench, kind), "join", *seeds)
        agent = bench.start(kind, *(f"-join={seed}" for seed in seeds))
        wait("the agent has started", lambda: "Join completed" in agent.said())
        yield "`agent -join` with the same seeds, until it has started", time.perf_counter() - agent.started


def with_a_late_seed(bench: Bench, kind: str) -> Rows:
    ip = bench.ip()
    early = start(bench, kind, f"-retry-join={ip}:{PORT}")
    time.sleep(SEED_DELAY)
    bench.agents.append(Agent(bench, kind, ip))
    seconds = timed(lambda: bench.until([early], lambda agent: agent.rpc.alive() == 2))
    yield f"`-retry-join`, from the start of a seed that is {SEED_DELAY} s late", seconds


def alone(bench: Bench, kind: str) -> Rows:
    yield "`leave` of a member that is alone", command(start(bench, kind), "leave")


def other_commands(bench: Bench, size: int) -> Rows:
    key, new = new_key(), new_key()

    def flags(number: int) -> list[str]:
        (bench.directory / f"keys-{number}").write_text(f'["{key}"]')
        voter = ["-election=cron:3", f"-snapshot=snapshot-{size}-{number}"]
        return [f"-keyring-file=keys-{number}", *voter * (number < 3)]

    first, *others, last = cluster(bench, "swim", size, flags)
    yield "`ready`", command(last, "ready")
    time.sleep(10)
    journal = bench.directory / f"journal-{first.name}"
    lines = ["members", "info", "set k v", "get k", "wire", f"record {journal}", "keys -list"]
    for line in [*lines, f"keys -install={new}", f"keys -use={new}", f"keys -remove={key}"]:
        name, *arguments = line.split()
        flag = f" {arguments[0].partition('=')[0]}" if name == "keys" else ""
        yield f"`{name}{flag}`", command(first, name, *arguments)
    key = new
    # This fails on a member that does not lead.
    yield "`leader`", timed(lambda: first.run("leader", "cron"))
    yield "`join`", command(start(bench, "swim", *flags(size)), "join", f"{first.ip}:{PORT}")
    yield "`leave`", command(others[0], "leave")
    bench.kill(last)
    bench.until([first], lambda agent: agent.rpc.alive() == size - 1)
    yield "`why`", command(first, "why", last.name)
    yield "`force-leave -prune`", command(first, "force-leave", "-prune", last.name)


def requests(bench: Bench, size: int) -> Rows:
    handlers = ["-event-handler=query:get=echo ok", "-event-handler=query:fail=exit 3"]
    first, *_, last = cluster(bench, "swim", size, lambda _: handlers)
    time.sleep(2)

    def fail(expected: int, *flags: str) -> None:
        done = first.run("query", *flags, "fail")
        if (done.stdout + done.stderr).count("exit status 3") != expected:
            raise Stuck(f"the query does not report {expected} failures: {done}")

    yield "`query -node`", command(first, "query", f"-node={last.name}", "get")
    yield "`query -node` whose handler fails", timed(lambda: fail(1, f"-node={last.name}"))
    yield "`query` whose handlers all fail", timed(lambda: fail(size))


def handover(bench: Bench, size: int) -> Rows:
    """All members take part in the election."""
    agents = cluster(bench, "swim", size, lambda _: [f"-snapshot=snapshot-{bench.next_host}"])
    starts = bench.directory / "starts"
    starts.write_text("")
    daemon = ["sh", "-c", 'echo $PPID >> "$0"; exec sleep 600', starts]
    lines = ([it.program, "lead", f"-rpc-addr={it.rpc_address}", f"job:{size}", "--", *daemon] for it in agents)
    leads = {it.pid: it for it in (Process(line, log=bench.directory / "lead.log") for line in lines)}
    try:
        wait("a command runs", lambda: starts.stat().st_size > 0)
        time.sleep(5)
        leader = leads[int(starts.read_text().split()[-1])]
        yield "`lead` is stopped, until the next command runs", until_handled(bench, "starts", 1, leader.terminate)
    finally:
        for lead in leads.values():
            lead.kill()
            lead.wait()


def departures(bench: Bench, size: int) -> Rows:
    """All members but two leave while a handler is busy, and its agent is killed."""
    busy = bench.directory / "busy"
    busy.touch()
    script = "while [ -e busy ]; do sleep 0.1; done; [ $SERF_EVENT = member-leave ] && sed 's/.*//' >> leaves; true"
    own = [f"-snapshot=snapshot-{bench.next_host}", f"-event-handler=*={script}"]
    reader, _, *others = cluster(bench, "swim", size, lambda number: [] if number else own)
    # The busy run must be that of the joins, because it outlives the agent.
    time.sleep(4)
    for other in others:
        other.process.terminate()
    bench.until([reader], lambda agent: agent.rpc.serf("left") == len(others))
    time.sleep(5)
    reader.kill()
    busy.unlink()
    seconds = until_handled(bench, "leaves", len(others), lambda: reader.launch(reader.program))
    yield "`agent`, until a handler has got the leaves that its last process had not taken", seconds


def shown(seconds: float) -> str:
    return f"{seconds * 1e3:.0f} ms" if seconds < 1 else f"{seconds:.1f} s"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=5, help="each takes three minutes (default: 5)")
    parser.add_argument("--others", action="store_true", help="time swim's other commands with 3 and 30 members")
    parser.add_argument("--swim", default=ROOT / "target/release/swim", metavar="PATH", help="path of swim")
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("--runs must be at least 1")
    if not options.others and not shutil.which("serf"):
        raise Stuck("there is no serf. Debian, Ubuntu: apt-get install serf")
    if not os.access(options.swim, os.X_OK):
        raise Stuck(f"there is no {options.swim}. Build it: cargo build --release; or: --swim=PATH")

    scenes: list[tuple[str, Callable[..., Rows], int | str]]
    if options.others:
        others = (other_commands, requests, handover, departures)
        scenes = [(f"{size} members", part, size) for part in others for size in (3, 30)]
    else:
        parts = (in_a_cluster, with_a_silent_seed, with_a_late_seed, alone)
        scenes = [(kind, part, kind) for part in parts for kind in KINDS]
    samples: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    with scratch("swim-bench-") as directory:
        bench = Bench({"serf": "serf", "swim": os.path.abspath(options.swim)}, options, directory)
        for column, scene, argument in scenes * options.runs:
            for row, seconds in scene(bench, argument):
                samples[row][column].append(seconds)
                print(f"  {row}, {column}: {shown(seconds)}", file=sys.stderr)
            bench.kill_all()

    columns = dict.fromkeys(column for column, _, _ in scenes)
    print(f"| Median of {options.runs} runs | {' | '.join(columns)} |\n|---|--:|--:|")
    for row, cells in samples.items():
        print(f"| {row} | {' | '.join(shown(statistics.median(cells[column])) for column in columns)} |")


if __name__ == "__main__":
    try:
        main()
    except Stuck as error:
        sys.exit(f"bench/commands.py: {error}")
    except KeyboardInterrupt:
        sys.exit("bench/commands.py: interrupted; its agents have been ended")
