"""No older value replaces a newer one, and each agent answers each query once."""

from findings import Findings
from history import History, Process


def check_values(history: History, findings: Findings, process: Process) -> None:
    newest: dict[tuple[str, str], int] = {}
    for line in process.lines("values"):
        when, member, key, number = line.split()
        time, version, before = float(when), int(number), newest.get((member, key), 0)
        owner = [it for it in history.lives(member) if it.start < time][-1]
        # Version 0 is a removal. Only agents keep their values through a restart.
        if version < before and (version or owner.is_agent):
            text = f"{process} sees {owner}/{key} go from {before} to {version}"
            findings.add("newest-value", time, text, "last release" if process.old or owner.old else "")
        newest[member, key] = max(version, before)
        findings.checked["values"] += 1


def judge(history: History, findings: Findings) -> None:
    for process in history.processes:
        check_values(history, findings, process)
    agents = {process.host for process in history.processes if process.is_agent}
    for time, asker, answered in history.queries:
        if len(set(answered)) < len(answered) or (agents - set(answered) and history.is_calm(time - 5, time + 3)):
            findings.add("query-answered", time, f"{asker} has answers of {sorted(answered)}")
        findings.checked["queries"] += 1
