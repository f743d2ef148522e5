"""Lets all judges look at a run."""

import judge_causes
import judge_events
import judge_leaders
import judge_members
import judge_values
from findings import Findings
from history import History


def judge(history: History) -> Findings:
    findings = Findings(history)
    for rule, time, text in history.broken:
        findings.add(rule, time, text)
    for module in judge_events, judge_members, judge_leaders, judge_values, judge_causes:
        module.judge(history, findings)
    return findings
