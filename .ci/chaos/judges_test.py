"""Gives each rule of the judges a doctored history, which it must reject."""

import json
import os
import re
import tempfile
import unittest
from datetime import UTC, datetime
from pathlib import Path

from history import Fault, History, Process
from judges import judge

HOSTS = ("m0", "m1", "m2")


class Run:
    """A faultless run: m0 sends five events, m2 is cut off at 200 s, m1 is killed at 300 s, and m0 leads."""

    def __init__(self):
        self.history = history = History("faults", "key", start=0)
        self.m0, self.m1, self.m2 = (Process(host, f"{host}.0", True, False, ["rpc"], 1) for host in HOSTS)
        self.m1.stop, self.m1.end, self.m1.killed = 300, 300, True
        self.again = Process("m1", "m1.1", True, False, ["rpc"], 310)
        history.processes = [self.m0, self.m1, self.m2, self.again]
        history.faults = [Fault("cut", ["m2"], True, 200, 230), Fault("kill", ["m1"], True, 299.9, 311)]
        history.troubles = [(0, 5), (200, 235), (300, 315)]
        history.queries = [(50, "m0.0", list(HOSTS))]
        history.causes = [(230, "cut", "cut_off", 1, ""), (311, "kill", "crashed", 1, "")]
        self.m0.sent = {f"m0.0-{number}": 100 + number for number in range(1, 6)}
        self.m0.accepted = list(self.m0.sent)
        events = [f"user m0.0-{number} m0 1 {number}" for number in range(1, 6)]
        self.files = {(process, "rpc"): list(events) for process in (self.m0, self.m1, self.m2)}
        self.files[self.m1, "values"] = ["60 m0 k 1", "61 m0 k 2"]
        self.files[self.m0, "leads"] = ["1 400.0 400.01", "1 400.2 400.21", "1 400.4 400.41"]
        of_cut = [(206, "member_failed", "m2"), (231, "member_join", "m2")]
        of_kill = [(300.1, "member_failed", "m1"), (310.5, "member_join", "m1")]
        self.logs = {self.m0: of_cut + of_kill, self.m1: list(of_cut), self.m2: [(205, "isolated", ""), *of_kill]}

    def unlog(self, process, time):
        self.logs[process] = [it for it in self.logs[process] if it[0] != time]

    def broken(self):
        for process, reports in self.logs.items():
            self.files[process, "log"] = [
                json.dumps(
                    {"time": datetime.fromtimestamp(at, UTC).isoformat(), "event": kind, "fields": {"member": m}}
                )
                for at, kind, m in sorted(reports)
            ]
        with tempfile.TemporaryDirectory() as folder:
            os.chdir(folder)
            for (process, kind), lines in self.files.items():
                Path(process.host).mkdir(exist_ok=True)
                process.file(kind).write_text("".join(f"{line}\n" for line in lines))
            found = judge(self.history).found
            os.chdir("/")
        return {heading.split()[1] for heading in found if heading.startswith("BROKEN")}


def all_named_as_missed(run):
    run.files[run.m2, "rpc"] = ["missed 5 m0 1 1"]


def all_counted_as_missed(run):
    run.files[run.m2, "rpc"] = ["missed 5"]


def never_sent(run):
    run.m0.sent["m0.0-6"] = 106
    run.m0.accepted.append("m0.0-6")


def all_causes_unknown(run):
    run.history.causes = [(time, kind, "unknown", 1, "") for time, kind, *_ in run.history.causes]


def ends_with_an_error(run):
    run.m1.killed, run.m1.exit_code = False, 2


def second_leader(*lines):
    return lambda run: run.files.update({(run.m2, "leads"): list(lines)})


DOCTORED = [
    ("event-once", lambda run: run.files[run.m2, "rpc"].append("user m0.0-5 m0 1 5")),
    ("event-order", lambda run: run.files[run.m2, "rpc"].reverse()),
    ("event-or-missed", lambda run: run.files[run.m2, "rpc"].pop(2)),
    ("event-retained", all_named_as_missed),
    ("event-retained", all_counted_as_missed),
    ("true-missed", lambda run: run.files[run.m2, "rpc"].append("missed 1 m0 1 2")),
    ("last-event", never_sent),
    ("quick-crash", lambda run: run.unlog(run.m0, 300.1)),
    ("true-list", lambda run: run.unlog(run.m0, 206)),
    ("isolated-first", lambda run: run.unlog(run.m2, 205)),
    ("quick-return", lambda run: run.unlog(run.m0, 231)),
    ("true-failed", lambda run: run.logs[run.m0].append((50, "member_failed", "m2"))),
    ("true-failed", lambda run: run.logs[run.m0].append((50, "member_leave", "m2"))),
    ("true-isolated", lambda run: run.logs[run.m0].append((50, "isolated", ""))),
    ("true-conflict", lambda run: run.logs[run.m0].append((50, "name_conflict", "m2"))),
    ("clusters-apart", lambda run: run.logs[run.m0].append((50, "member_join", "stranger"))),
    ("dead-stay-dead", lambda run: run.logs[run.m0].append((305, "member_join", "m1"))),
    ("restart-seen", lambda run: run.unlog(run.m0, 310.5)),
    ("clean-exit", ends_with_an_error),
    ("one-leader", second_leader("2 400.1 400.11", "2 400.3 400.31")),
    ("token-grows", second_leader("1 410.1 410.11", "1 410.3 410.31")),
    ("some-leader", lambda run: run.files.pop((run.m0, "leads"))),
    ("newest-value", lambda run: run.files[run.m1, "values"].reverse()),
    ("query-answered", lambda run: run.history.queries[0][2].pop()),
    ("query-answered", lambda run: run.history.queries[0][2].append("m0")),
    ("true-cause", lambda run: run.history.causes.append((230, "cut", "crashed", 1, ""))),
    ("true-cause", lambda run: run.history.causes.append((230, "pause, still down", "ended", 1, ""))),
    ("true-cause", all_causes_unknown),
    ("one-cluster", lambda run: run.history.broken.append(("one-cluster", 50, "found while running"))),
]


class Judges(unittest.TestCase):
    def test_a_faultless_run_passes(self):
        self.assertEqual(Run().broken(), set())

    def test_each_doctored_history_is_rejected(self):
        for number, (rule, doctor) in enumerate(DOCTORED):
            with self.subTest(number=number, rule=rule):
                doctor(run := Run())
                self.assertIn(rule, run.broken())

    def test_a_kill_excuses_only_what_the_snapshot_cannot_follow(self) -> None:
        # The consumer, the numbers that it gets before the kill and after it, and the rules that this breaks.
        table = [
            ("rpc", "12", "", set()),
            ("reader", "1234", "", set()),
            ("reader", "123", "", {"event-or-missed"}),
            ("reader", "12345", "5", set()),
            ("quick-handler", "12", "345", set()),
            ("quick-handler", "1234", "", {"event-or-missed"}),
            ("quick-handler", "12345", "5", {"event-once"}),
        ]
        for kind, before, after, expected in table:
            with self.subTest(kind=kind, before=before, after=after):
                run = Run()
                for process, numbers in (run.m1, before), (run.again, after):
                    process.consumers = [kind]
                    run.files[process, kind] = [f"user m0.0-{number} m0 1 {number}" for number in numbers]
                self.assertEqual(run.broken(), expected)

    def test_each_rule_has_a_doctored_history(self):
        text = "".join(path.read_text() for path in HERE.glob("judge_*.py"))
        rules = set(re.findall(r'(?:findings.add\(|wrong\[|rule(?:, excuse)? = )"([a-z-]+)"', text))
        self.assertEqual(rules, {rule for rule, _ in DOCTORED} - {"one-cluster"})


HERE = Path(__file__).resolve().parent

if __name__ == "__main__":
    unittest.main()
