"""What the agents report about other members is true, and comes in time.

The bounds are wider than those of docs/reference/rules.md, because all members share one busy machine.
"""

import itertools
import json
from datetime import datetime
from typing import NamedTuple

from findings import Findings
from history import NETWORK_FAULTS, TOLERANCE, Fault, History, Process

SILENCING = ("kill", "power", "pause", "suspend", "cut", "deaf", "mute")
CRASH_SECONDS, SILENCE_SECONDS, RETURN_SECONDS = 1.5, TOLERANCE + 7, 4


class Report(NamedTuple):
    time: float
    kind: str
    member: str


def read_reports(process: Process) -> list[Report]:
    records = [json.loads(line) for line in process.lines("log") if line.startswith("{")]
    return [
        Report(datetime.fromisoformat(it["time"]).timestamp(), it["event"], it.get("fields", {}).get("member", ""))
        for it in records
        if "event" in it
    ]


class MemberJudge:
    def __init__(self, history: History, findings: Findings) -> None:
        self.history, self.findings = history, findings
        self.reports = {it: read_reports(it) for it in history.processes if it.is_agent and not it.old}

    def observers(self, start: float, end: float) -> list[Process]:
        return [process for process in self.history.running(start, end) if process in self.reports]

    def told(self, observer: Process, kinds: str, member: str, start: float, end: float) -> list[float]:
        reports = (it for it in self.reports[observer] if it.member == member and start <= it.time <= end)
        return [report.time for report in reports if report.kind in kinds.split()]

    def check_detection(self, fault: Fault) -> None:
        host, killed = fault.hosts[0], fault.kind == "kill"
        (victim,) = (it for it in self.history.running(fault.start, fault.start) if it.host == host)
        start = victim.stop if killed else fault.start
        back = next((it.start for it in self.history.lives(host) if start < it.start < fault.end), fault.end)
        observers = [it for it in self.observers(fault.start, fault.end) if it is not victim]
        known = {it: min(self.told(it, "member_failed", host, start - 0.01, back), default=back) for it in observers}
        delay = max(known.values(), default=start) - start
        text = f"{victim} is still listed after {delay:.1f} s"
        if killed and delay > CRASH_SECONDS:
            self.findings.add("quick-crash", start, text, circumstance=self.history.security)
        if delay > SILENCE_SECONDS:
            recent = [it for it in self.history.faults if start - 150 < it.end < start]
            # A partition names one side, but each side declares the other one failed.
            flaps = sum(it.kind == "partition" or (it.kind in SILENCING and host in it.hosts) for it in recent)
            self.findings.add("true-list", start, text, "came back twice" if flaps > 1 else "")

        informed = [it for it in observers if known[it] < back]
        if informed and fault.kind in NETWORK_FAULTS and victim in self.reports:
            if not self.told(victim, "isolated", "", start, min(known.values())):
                self.findings.add("isolated-first", start, f"{victim} is declared failed before it knows")
        for observer in informed if fault.kind == "cut" else []:
            if not self.told(observer, "member_join", host, back - 1, back + RETURN_SECONDS):
                self.findings.add("quick-return", back, f"{observer} does not list {victim} again in time")

    def check_truth(self, observer: Process, report: Report) -> None:
        time, kind, member = report
        faults = [it for it in self.history.faults_near(time) if it.kind not in ("hiccup", "rotate")]
        apart = any(
            (member in it.hosts) != (observer.host in it.hosts) and (member in it.hosts or it.kind in NETWORK_FAULTS)
            for it in faults
        )
        lives = self.history.lives(member)
        disturbed = any(it.kind in NETWORK_FAULTS and not it.alone for it in faults)
        excuse = "several faults" if disturbed else ""
        woke = any(it.kind in ("pause", "suspend") and observer.host in it.hosts for it in faults)
        if kind == "member_failed" and not apart:
            rule = "true-failed"
            if any(it.killed and time - 60 < it.stop < time for it in lives):
                excuse = "late news of a crash"
        elif kind == "member_leave" and any(it.start < time - 3 and time + 0.01 < it.stop for it in lives):
            rule = "true-failed"
            has_left = any(not it.killed and time - 60 < it.stop < time for it in lives)
            # Nobody sends the join to an observer that counts as failed, so it comes only with the observer's return.
            if woke and has_left and self.told(observer, "member_join", member, time, time + RETURN_SECONDS):
                excuse = "a true leave that has waited in its socket"
        elif kind == "isolated" and not apart:
            rule = "true-isolated"
            if any(not it.alone for it in faults):
                excuse = "several faults"
        elif "conflict" in kind:
            rule, excuse = "true-conflict", ""
        else:
            return
        self.findings.add(rule, time, f"{observer} reports {kind} {member}", excuse, "observer-woke" if woke else "")

    def check_join(self, observer: Process, report: Report) -> None:
        time, _, member = report
        lives = [it for it in self.history.lives(member) if it.start < time + 0.01]
        if not lives:
            self.findings.add("clusters-apart", time, f"{observer} lists {member}")
        elif lives[-1].end + 1 < time:
            since = max([lives[-1].stop, *self.told(observer, "isolation_over", "", 0, time + 1)])
            if self.told(observer, "member_failed member_leave", member, since, time):
                self.findings.add("dead-stay-dead", time, f"{observer} lists {lives[-1]} again")

    def check_restart(self, before: Process, after: Process) -> None:
        start, settled = self.history.trouble_around(before.stop)
        for observer in self.observers(start, settled + 10):
            if not self.told(observer, "member_restart member_join", after.host, after.start, settled + 10):
                self.findings.add("restart-seen", after.start, f"{observer} is not told of {after}")

    def check_exit(self, process: Process) -> None:
        if process.exit_code and not process.killed:
            crowded = any(not fault.alone for fault in self.history.faults_near(process.stop))
            # With 1, it says that nobody has confirmed its leave.
            excuse = "several faults" if crowded and process.exit_code == 1 else "last release" if process.old else ""
            self.findings.add("clean-exit", process.stop, f"{process} ends with {process.exit_code}", excuse)


def judge(history: History, findings: Findings) -> None:
    members = MemberJudge(history, findings)
    for fault in history.faults:
        if fault.alone and fault.kind in SILENCING:
            members.check_detection(fault)
    for observer, reports in members.reports.items():
        for report in reports:
            (members.check_join if report.kind == "member_join" else members.check_truth)(observer, report)
            findings.checked["reports about members"] += report.kind.startswith("member_")
    for host in history.hosts():
        for before, after in itertools.pairwise(history.lives(host)):
            members.check_exit(before)
            members.check_restart(before, after)
