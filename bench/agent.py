#!/usr/bin/env python3
"""Measures the agent `swim` and HashiCorp's `serf` under the same conditions, on loopback addresses of this machine.

bench/README.md explains how to run it, and what each figure means. Needs Linux and Python 3.10 or later, but
no Python packages.
"""

import argparse
import contextlib
import json
import os
import pathlib
import platform
import random
import selectors
import shutil
import socket
import statistics
import subprocess
import sys
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.dont_write_bytecode = True
sys.path.insert(1, str(ROOT / ".ci"))

import rig.agent
from rig import firewall
from rig.cleanup import isolate, scratch
from rig.rpc import BlockingRpc
from rig.waiting import Stuck as Unusable

PORT, RPC_PORT = 17946, 17373
PATIENCE = 60.0  # Time limit in seconds, longer than any step takes.
LOST_AFTER = 15.0  # A user event that has not arrived after this many seconds counts as lost.

# The kinds of agents, by their names in the table, each with its additional arguments.
KINDS = {
    "serf": [],
    "swim --wire serf": ["-wire=serf"],
    "swim": ["-wire=native"],
}

# Each figure has a unit and, for our kinds of agents, a target, with the figure of Serf for which the target was
# chosen. Because times depend on the machine, a target also counts as met if the ratio to Serf's figure is good enough.
MIB = "MiB"
FIGURES = {
    "start to RPC answers":            ("ms",    {"swim --wire serf": (4, 12.5), "swim": (4, 12.5)}),
    "idle of 10: resident memory":     (MIB,     {"swim --wire serf": (11, None), "swim": (11, None)}),
    "idle of 10: proportional share":  (MIB,     {"swim --wire serf": (3, None), "swim": (3, None)}),
    "idle of 10: CPU":                 ("s/min", {"swim --wire serf": (0.032, 0.16), "swim": (0.032, 0.16)}),
    "idle of 10: CPU for recording":   ("%",     {"swim": (5, None)}),
    "idle of 10: UDP sent":            ("B/s",   {"swim": (200, None)}),
    "idle of 10: UDP packets sent":    ("/s",    {}),
    "binary, stripped":                ("MB",    {"swim --wire serf": (13, None), "swim": (13, None)}),
    "2 members, start to all see 2":   ("ms",    {}),
    "10 members, start to all see 10": ("ms",    {}),
    "30 members, start to all see 30": ("ms",    {"swim --wire serf": (500, 700), "swim": (66, 660)}),
    "30 members, last start to all":   ("ms",    {}),
    "user event to the last of 30":    ("ms",    {"swim --wire serf": (250, 425), "swim": (10, 425)}),
    "100 events a second to the last of 20": ("ms", {"swim": (6, None)}),
    "the slowest of these events":     ("ms",    {}),
    "deliveries of these that never arrived": ("%", {"swim": (0, None)}),
    "SIGKILL to failed at all of 30":  ("s",     {"swim --wire serf": (8.2, 8.2), "swim": (0.2, None)}),
    "200 members, start to all see 200": ("ms",  {"swim --wire serf": (1500, 6500), "swim": (1500, 6500)}),
    "200 members, memory of all":      (MIB,     {"swim --wire serf": (205, None), "swim": (205, None)}),
    "500 members, start to all see 500": ("ms",  {"swim": (20000, None)}),
    "500 members, memory of all":      (MIB,     {}),
}


class Agent(rig.agent.Agent):
    """An agent that this script has started, with its own addresses."""

    def __init__(self, bench, kind, ip, arguments=()):
        self.kind, self.ip = kind, ip
        self.rpc = None
        flags = ["-log-level=warn", *KINDS[kind], *arguments]
        # Start the agent in its own session, so that Ctrl-C reaches only this script, which then ends the agent.
        super().__init__(ip, f"{ip}:{PORT}", f"{ip}:{RPC_PORT}", flags,
                         folder=bench.directory, log=bench.directory / f"{ip}.log", start_new_session=True)
        self.started = self.launch(bench.programs[kind]).started

    def wait_for_rpc(self):
        """Connects as soon as the agent listens. Returns the seconds from its start to its first answer."""
        self.rpc = BlockingRpc.when_up(self.process, (self.ip, RPC_PORT), PATIENCE)
        return time.perf_counter() - self.started

    def said(self, last: int = 2000) -> str:
        return self.process.logged()[-last:]

    def cpu_seconds(self):
        """The processor time of all threads so far. Exact to the nanosecond if the kernel provides that."""
        try:
            tasks = pathlib.Path(f"/proc/{self.process.pid}/task").iterdir()
            return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks) / 1e9
        except OSError:
            fields = pathlib.Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
            return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def kill(self):
        if self.rpc:
            self.rpc.close()
        super().kill()


class Udp:
    """Counts the datagrams between our addresses. Only root can capture packets on the loopback interface."""

    def __init__(self, prefix):
        self.counts, self.prefix, self.wanted = {}, prefix, True
        try:
            self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x0800))
            self.socket.bind(("lo", 0))
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
            self.socket.settimeout(0.2)
        except PermissionError:
            self.socket = None
            return
        self.thread = threading.Thread(target=self.listen, daemon=True)
        self.thread.start()

    def listen(self):
        while self.wanted:
            try:
                packet = self.socket.recv(65536)
            except TimeoutError:
                continue
            # A socket for a single protocol gets only incoming packets, so each packet is counted once.
            if packet[9] == socket.IPPROTO_UDP and packet[12:14] == self.prefix:
                count, size = self.counts.get(packet[12:16], (0, 0))
                self.counts[packet[12:16]] = (count + 1, size + len(packet) - 4 * (packet[0] & 0x0F) - 8)

    def stop(self):
        self.wanted = False
        if self.socket:
            self.thread.join()
            self.socket.close()

    def sent(self, ips):
        """The number of datagrams from these addresses, and of bytes in them. `None` if packets cannot be captured."""
        if self.socket is None:
            return None
        found = [self.counts.get(socket.inet_aton(ip), (0, 0)) for ip in ips]
        return sum(count for count, _ in found), sum(size for _, size in found)


class Bench:
    def __init__(self, programs, options, directory):
        self.programs, self.options, self.directory = programs, options, directory
        self.samples = {figure: {kind: [] for kind in KINDS} for figure in FIGURES}
        self.agents = []
        # The addresses are 127.X.Y.Z. X belongs to this run, and Y.Z to one agent. No address is used twice, so that
        # late packets do not reach another agent.
        self.net, self.next_host = random.randrange(64, 255), 0

    def ip(self):
        self.next_host += 1
        if self.next_host > 250 * 250:
            raise Unusable("no loopback addresses are left; use fewer runs")
        return f"127.{self.net}.{self.next_host // 250}.{self.next_host % 250 + 1}"

    def start(self, kind, *arguments):
        agent = Agent(self, kind, self.ip(), arguments)
        self.agents.append(agent)
        return agent

    def kill(self, agent):
        self.agents.remove(agent)
        agent.kill()

    def kill_all(self):
        while self.agents:
            self.agents.pop().kill()

    def note(self, figure, kind, value):
        self.samples[figure][kind].append(value)
        unit, _ = FIGURES[figure]
        progress(f"  {figure}, {kind}: {shown(value)} {unit}")

    # The measurements.

    def binaries(self):
        strip = shutil.which("strip")
        for kind, program in self.programs.items():
            copy = os.path.join(self.directory, "stripped")
            if not strip or subprocess.run([strip, "-o", copy, program], stderr=subprocess.DEVNULL).returncode != 0:
                copy = program
            self.note("binary, stripped", kind, os.path.getsize(copy) / 1e6)

    def start_up(self, kind):
        agent = self.start(kind)
        self.note("start to RPC answers", kind, agent.wait_for_rpc() * 1e3)
        self.kill(agent)

    def cluster(self, kind, size, recording=False):
        """Starts a cluster, and waits until all members see each other.

        Returns the agents, and the seconds since the start of the second and of the last one.
        """
        record = lambda: [f"-record=trace-{self.next_host}"] if recording else []
        first = self.start(kind, *record())
        first.wait_for_rpc()
        agents = [first] + [self.start(kind, f"-join={first.ip}:{PORT}", *record()) for _ in range(size - 1)]
        for agent in agents[1:]:
            agent.wait_for_rpc()
        self.until(agents, lambda agent: agent.rpc.serf("members") == size)
        done = time.perf_counter()
        for agent in agents:
            if (alive := agent.rpc.alive()) != size:
                raise Unusable(f"{kind}: {agent.name} counts {size} members, but only {alive} are alive")
        return agents, done - agents[1].started, done - agents[-1].started

    def until(self, agents, reached, patience=PATIENCE):
        deadline, waiting = time.perf_counter() + patience, list(agents)
        while waiting:
            # Answering takes processor time that the agents need, so stop at the first one that is not ready.
            while waiting and reached(waiting[-1]):
                waiting.pop()
            if waiting and time.perf_counter() > deadline:
                raise Unusable(f"{len(waiting)} of {len(agents)} agents are not there after {patience:.0f} s")
            if waiting:
                time.sleep(0.002)

    def small(self, kind, size):
        _, seconds, _ = self.cluster(kind, size)
        self.note(f"{size} members, start to all see {size}", kind, seconds * 1e3)
        self.kill_all()

    def thirty(self, kind):
        agents, seconds, last = self.cluster(kind, 30)
        self.note("30 members, start to all see 30", kind, seconds * 1e3)
        self.note("30 members, last start to all", kind, last * 1e3)
        time.sleep(2)
        for number in range(self.options.events):
            # Wait for a random time, so that events are not synchronised with the timers of the agents.
            time.sleep(1 + random.random())
            self.note("user event to the last of 30", kind, self.user_event(agents, number) * 1e3)
        time.sleep(1 + random.random())
        victim = random.choice(agents[1:])
        agents.remove(victim)
        killed = time.perf_counter()
        self.kill(victim)
        self.until(agents, lambda agent: agent.rpc.serf("failed") == 1)
        self.note("SIGKILL to failed at all of 30", kind, time.perf_counter() - killed)
        self.kill_all()

    def user_event(self, agents, number):
        name = f"bench-{number}"
        with contextlib.ExitStack() as stack, selectors.DefaultSelector() as selector:
            for agent in agents:
                stream = BlockingRpc((agent.ip, RPC_PORT), PATIENCE)
                stack.callback(stream.close)
                stream.call("stream", {"Type": f"user:{name}"})
                selector.register(stream.socket, selectors.EVENT_READ, stream)
            agents[0].rpc.call("event", {"Name": name, "Payload": b"payload", "Coalesce": False})
            accepted, waiting = time.perf_counter(), len(agents)
            while waiting:
                ready = selector.select(PATIENCE)
                if not ready:
                    raise Unusable(f"{waiting} agents never saw a user event")
                for key, _ in ready:
                    if any("Name" in value for value in key.data.receive()):
                        selector.unregister(key.data.socket)
                        waiting -= 1
            return time.perf_counter() - accepted

    def load(self, kind):
        """Sends many user events from changing members, and measures how long each takes to reach the last member."""
        agents, _, _ = self.cluster(kind, 20)
        time.sleep(2)
        sent, heard, count = [], {}, 100 * self.options.load
        with contextlib.ExitStack() as stack, selectors.DefaultSelector() as selector:
            for agent in agents:
                stream = BlockingRpc((agent.ip, RPC_PORT), PATIENCE)
                stack.callback(stream.close)
                stream.call("stream", {"Type": "user"})
                selector.register(stream.socket, selectors.EVENT_READ, stream)
            started = time.perf_counter()
            while (now := time.perf_counter()) < started + self.options.load + LOST_AFTER:
                if len(sent) < count and now >= started + len(sent) / 100:
                    event = {"Name": f"load-{len(sent)}", "Payload": b"x" * 200, "Coalesce": False}
                    sent.append(now)
                    agents[len(sent) % len(agents)].rpc.call("event", event)
                elif len(sent) == count and sum(len(times) for times in heard.values()) == count * len(agents):
                    break
                for key, _ in selector.select(0.001):
                    for value in key.data.receive():
                        if "Name" in value:
                            heard.setdefault(int(value["Name"].rpartition("-")[2]), []).append(time.perf_counter())
        arrived = sum(len(times) for times in heard.values())
        last = [max(times) - sent[number] for number, times in heard.items()]
        self.note("100 events a second to the last of 20", kind, statistics.median(last) * 1e3)
        self.note("the slowest of these events", kind, max(last) * 1e3)
        self.note("deliveries of these that never arrived", kind, 100 * (1 - arrived / (count * len(agents))))
        self.kill_all()

    def idle(self):
        """Measures idle clusters of all kinds at the same time, so that other load affects them equally."""
        clusters = {kind: self.cluster(kind, 10)[0] for kind in KINDS}
        recorders = self.cluster("swim", 10, recording=True)[0]
        for agent in self.agents:
            agent.rpc.close()
            agent.rpc = None
        time.sleep(self.options.settle)
        udp = Udp(bytes([127, self.net]))
        try:
            before = {agent: agent.cpu_seconds() for agent in self.agents}
            started = time.perf_counter()
            time.sleep(self.options.idle)
            seconds = time.perf_counter() - started
            used = lambda agents: statistics.mean(agent.cpu_seconds() - before[agent] for agent in agents)
            self.note("idle of 10: CPU for recording", "swim", 100 * (used(recorders) / used(clusters["swim"]) - 1))
            for kind, agents in clusters.items():
                cpu = used(agents)
                self.note("idle of 10: CPU", kind, cpu * 60 / seconds)
                mean = lambda name, field: statistics.mean(agent.process.kibibytes(name, field) for agent in agents) / 1024
                self.note("idle of 10: resident memory", kind, mean("status", "VmRSS"))
                self.note("idle of 10: proportional share", kind, mean("smaps_rollup", "Pss"))
                if sent := udp.sent(agent.ip for agent in agents):
                    self.note("idle of 10: UDP packets sent", kind, sent[0] / len(agents) / seconds)
                    self.note("idle of 10: UDP sent", kind, sent[1] / len(agents) / seconds)
        finally:
            udp.stop()
        self.kill_all()

    def large(self, kind, size):
        try:
            agents, seconds, _ = self.cluster(kind, size)
        except Unusable as error:
            # If 200 agents of serf join at once, some time out. Continue, to keep the other figures.
            progress(f"  {size} members, {kind}: not measured: {str(error).splitlines()[0]}")
            self.kill_all()
            return
        self.note(f"{size} members, start to all see {size}", kind, seconds * 1e3)
        memory = sum(agent.process.kibibytes("smaps_rollup", "Pss") for agent in agents)
        self.note(f"{size} members, memory of all", kind, memory / 1024)
        self.kill_all()

    def run(self):
        options = self.options
        chosen = lambda part: not options.only or part in options.only
        if chosen("binary"):
            self.binaries()
        if chosen("start"):
            in_turn(options.starts, self.start_up)
        if chosen("converge"):
            for size in (2, 10):
                in_turn(options.runs, lambda kind: self.small(kind, size))
        if chosen("thirty"):
            in_turn(options.runs, self.thirty)
        if chosen("load"):
            in_turn(options.runs, self.load)
        if chosen("idle"):
            for _ in range(options.idle_runs):
                self.idle()
        if options.large:
            in_turn(1, lambda kind: self.large(kind, 200))
            self.large("swim", 500)


def in_turn(runs, measure):
    """Alternates between the kinds, so that other load on the machine affects them equally."""
    for _ in range(runs):
        for kind in random.sample(list(KINDS), len(KINDS)):
            measure(kind)


def progress(text):
    print(text, file=sys.stderr, flush=True)


def shown(value):
    return f"{value:.3f}" if abs(value) < 1 else f"{value:.2f}" if abs(value) < 10 else f"{value:.1f}" if abs(value) < 100 else f"{value:.0f}"


def verdict(target, median, serf):
    """Whether a target is met: directly or, for times, as a ratio to Serf's figure in this run."""
    limit, reference = target
    if median <= limit:
        return "yes"
    if reference and serf and median / serf <= limit / reference:
        return "by ratio"
    return "no"


def summary(samples):
    """Returns one row for each figure that was measured."""
    rows = []
    for figure, kinds in samples.items():
        unit, targets = FIGURES[figure]
        medians = {kind: statistics.median(values) for kind, values in kinds.items() if values}
        if not medians:
            continue
        row = {"figure": figure, "unit": unit, "kinds": {}}
        for kind, median in medians.items():
            cell = {"median": median, "min": min(kinds[kind]), "max": max(kinds[kind]), "samples": kinds[kind]}
            serf = medians.get("serf")
            if kind != "serf" and serf:
                cell["ratio"] = median / serf
            if kind in targets:
                limit, reference = targets[kind]
                cell["target"] = limit
                cell["target_ratio"] = reference and limit / reference
                cell["met"] = verdict(targets[kind], median, serf)
            row["kinds"][kind] = cell
        rows.append(row)
    return rows


def table(rows):
    head = ["Figure", *KINDS, "ratio", "target", "met"]
    lines = [head, ["---"] * len(head)]
    for row in rows:
        cells, kinds = [f"{row['figure']}, {row['unit']}"], row["kinds"]
        for kind in KINDS:
            cell = kinds.get(kind)
            spread = cell and len(cell["samples"]) > 1
            cells.append("" if not cell else shown(cell["median"]) + (f" ({shown(cell['min'])}–{shown(cell['max'])})" if spread else ""))
        ours = [kinds.get(kind, {}) for kind in KINDS if kind != "serf"]
        joined = lambda key, form: " / ".join(form(cell[key]) if key in cell else "–" for cell in ours)
        cells.append(joined("ratio", lambda ratio: f"{ratio:.2f}") if any("ratio" in cell for cell in ours) else "")
        cells.append(joined("target", lambda limit: f"≤ {limit:g}") if any("target" in cell for cell in ours) else "")
        cells.append(joined("met", str) if any("met" in cell for cell in ours) else "")
        lines.append(cells)
    return "\n".join("| " + " | ".join(cells) + " |" for cells in lines)


def machine(programs):
    version = lambda program: subprocess.run([program, "version"], capture_output=True, text=True).stdout.split("\n")[0]
    model = [line.split(":")[1].strip() for line in open("/proc/cpuinfo") if line.startswith("model name")]
    return {
        "date": time.strftime("%Y-%m-%d %H:%M %Z"),
        "cpu": model[0] if model else platform.machine(),
        "cpus": os.cpu_count(),
        "kernel": platform.release(),
        "load_before": os.getloadavg()[0],
        "serf": version(programs["serf"]),
        "swim": version(programs["swim"]),
    }


def find_programs(options):
    serf = shutil.which(options.serf)
    if not serf:
        raise Unusable(f"there is no {options.serf!r} in the PATH. Debian, Ubuntu: apt-get install serf; or: --serf=PATH")
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
    swim = pathlib.Path(options.swim) if options.swim else target / "release" / "swim"
    if not os.access(swim, os.X_OK):
        raise Unusable(f"there is no {swim}. Build it: cargo build --release; or: --swim=PATH")
    return {"serf": serf, "swim --wire serf": str(swim.resolve()), "swim": str(swim.resolve())}


def parse(arguments):
    parts = ["binary", "start", "converge", "thirty", "load", "idle"]
    parser = argparse.ArgumentParser(description="Compares swim with serf; bench/README.md explains each figure.")
    parser.add_argument("--quick", action="store_true", help="two runs and a short idle time: a quick test, which takes a minute or two")
    parser.add_argument("--runs", type=int, help="number of clusters of each size and kind (default 5)")
    parser.add_argument("--only", action="append", choices=parts, help="only this part; may be given several times")
    parser.add_argument("--loss", type=float, default=0, metavar="PERCENT", help="drop this share of the datagrams; needs root, iproute2 and nftables")
    parser.add_argument("--large", action="store_true", help="also 200 agents of each kind, and 500 of swim: takes 2 GiB of memory")
    parser.add_argument("--json", metavar="FILE", help="also write all values to this file; - for standard output, instead of the table")
    parser.add_argument("--serf", default="serf", metavar="PATH", help="path of serf (default: the one in the PATH)")
    parser.add_argument("--swim", metavar="PATH", help="path of swim (default: that of cargo build --release)")
    options = parser.parse_args(arguments)
    if options.runs is not None and options.runs < 1:
        parser.error("--runs must be at least 1")
    if not 0 <= options.loss < 100:
        parser.error("--loss must be at least 0 and less than 100")
    options.runs = options.runs or (2 if options.quick else 5)
    options.events = 2 if options.quick else 5
    options.load = 2 if options.quick else 5
    options.starts = 5 if options.quick else 6 * options.runs
    options.idle_runs = 1 if options.quick else 3
    options.settle, options.idle = (3, 10) if options.quick else (15, 60)
    if options.only == []:
        options.only = None
    return options


def main(arguments):
    options = parse(arguments)
    if sys.platform != "linux":
        raise Unusable("this needs Linux: /proc, and all of 127.0.0.0/8 on the loopback interface")
    programs = find_programs(options)
    if options.loss:
        if missing := [tool for tool in ("ip", "nft") if not shutil.which(tool)]:
            raise Unusable(f"--loss needs {', '.join(missing)}. Debian, Ubuntu: apt-get install iproute2 nftables")
        isolate()
        firewall.set_on_loopback(f"udp dport {PORT} numgen random mod 1000 < {round(10 * options.loss)} drop")
    about = machine(programs)
    with scratch("swim-bench-") as directory:
        bench = Bench(programs, options, directory)
        bench.run()
    rows = summary(bench.samples)
    document = json.dumps({"machine": about, "figures": rows}, indent=2)
    if options.json == "-":
        print(document)
        return
    if options.json:
        pathlib.Path(options.json).write_text(document + "\n")
    print("{date}; {cpus} x {cpu}; Linux {kernel}; load {load_before:.2f}; serf {serf}; swim {swim}".format(**about))
    print("Medians (smallest–largest). Ratio to serf, target and whether it is met: swim --wire serf / swim.\n")
    print(table(rows))


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except Unusable as error:
        sys.exit(f"bench/agent.py: {error}")
    except KeyboardInterrupt:
        sys.exit("bench/agent.py: interrupted; its agents have been ended")
