"""At most one member leads, each leader has a higher token, and a calm cluster has a leader."""

import itertools
from dataclasses import dataclass

from findings import Findings
from history import History, Process

GAP = 0.5  # Seconds without a report, after which a member is no longer taken to lead.


@dataclass
class Term:
    """A member has led with one token, from `start` at the latest until `end` at the earliest."""

    process: Process
    token: int
    start: float
    end: float

    def __str__(self) -> str:
        return f"{self.process} with token {self.token}"


def read_terms(process: Process) -> list[Term]:
    terms: list[Term] = []
    for token, before, after in map(str.split, process.lines("leads")):
        if terms and terms[-1].token == int(token) and float(after) < terms[-1].end + GAP:
            terms[-1].end = float(before)
        elif float(after) < float(before) + GAP:  # Otherwise it was paused, and the moment is unknown.
            terms.append(Term(process, int(token), float(after), float(before)))
    return terms


def judge(history: History, findings: Findings) -> None:
    if history.play != "faults":
        return
    terms = sorted((term for process in history.processes for term in read_terms(process)), key=lambda it: it.start)
    findings.checked["tokens"] = len({term.token for term in terms})
    findings.checked["tokens of agents"] = len({term.token for term in terms if term.process.is_agent})
    for first, second in itertools.combinations(terms, 2):
        leader = second.process
        if first.process is not leader and second.start < first.end and first.start < second.end:
            findings.add("one-leader", second.start, f"{second} leads beside {first}")
        elif second.token < first.token or (second.token == first.token and first.process is not leader):
            findings.add("token-grows", second.start, f"{second} leads after {first}")
    settled = history.troubles[-1][1]
    if not any(term.end > settled + 30 for term in terms):
        findings.add("some-leader", settled, "nobody leads at the end")
