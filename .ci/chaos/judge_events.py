"""Each consumer gets each user event once and in its sender's order, or is told that it has missed it."""

from collections import defaultdict

from findings import Findings
from history import History, Process
from receipts import Consumer, Missed, read_consumers

UNDER_WAY = 3  # Seconds within which an event arrives in a calm cluster.
COALESCING = 3  # Seconds for which an agent may hold back an event that was sent with the defaults.
GAP_WAIT = 30  # Seconds after which a member gives up an event that a later one has overtaken.


class EventJudge:
    def __init__(self, history: History) -> None:
        self.history, self.consumers = history, read_consumers(history)
        self.sender = {event: process for process in history.processes for event in process.sent}
        self.sent = {event: process.sent[event] for event, process in self.sender.items()}
        self.deliveries = [delivery for consumer in self.consumers for delivery in consumer.deliveries]
        self.by_origin = {delivery.origin: delivery.event for delivery in self.deliveries if delivery.origin}
        self.receivers: dict[str, set[Process]] = defaultdict(set)
        for delivery in self.deliveries:
            self.receivers[delivery.event].add(delivery.process)
        self.events = {*self.receivers, *(event for process in history.processes for event in process.accepted)}
        self.waiting_since = {process: self.oldest_waiting(process) for process in history.processes}
        # The events that break a rule, by rule, place and excuse.
        self.wrong: dict[tuple[str, str, str], list[str]] = defaultdict(list)

    def oldest_waiting(self, process: Process) -> float:
        """Events that were sent before this time had reached all consumers when the process ended."""
        time = process.stop
        for consumer in self.consumers:
            if consumer.host == process.host:
                got = [it.event for it in consumer.deliveries if it.process.start <= process.start]
                time = min(time, self.sent[got[-1]] if got else self.history.start)
        return self.history.trouble_around(time)[0] - UNDER_WAY - COALESCING

    def queued_at_kills(self, consumer: Consumer) -> set[str]:
        """The events that reached other consumers of a killed process after the last one that this consumer got."""
        last = {it.process: it.event for it in consumer.deliveries if it.process.killed}
        queued: set[str] = set()
        for process, event in last.items():
            for other in self.consumers:
                got = [it.event for it in other.deliveries if it.process is process]
                queued.update(got[got.index(event) + 1 :] if event in got else [])
        return queued

    def is_due_in(self, process: Process, event: str) -> bool:
        """Whether the event was sent in the life of this process, or was left to it by its predecessor."""
        earlier = [it for it in self.history.lives(process.host) if it.start < process.start]
        return (self.waiting_since[earlier[-1]] if earlier else 0) <= self.sent[event] <= process.end

    def excuse(self, event: str, processes: list[Process], kills_count: bool = True) -> str:
        for process in processes:
            if kills_count and process.killed and self.waiting_since[process] <= self.sent[event] <= process.end:
                return "killed"
            if process.old and self.is_due_in(process, event):
                return "last release"
        return ""

    def excuse_between(self, event: str, first: Process, second: Process, consumer: Consumer) -> str:
        """The excuse for two deliveries that contradict each other. How the second process ends is none."""
        between = [it for it in self.history.lives(first.host) if first.start <= it.start < second.start]
        return "last release" if second.old else self.excuse(event, between, not consumer.is_handler())

    def has_left_sender(self, event: str) -> bool:
        return any(process.host != self.sender[event].host for process in self.receivers[event])

    def has_survived(self, event: str) -> bool:
        """Whether a process that had the event still ran when the cluster had settled."""
        settled = self.history.trouble_around(self.sent[event])[1]
        return any(process.stop > settled for process in (self.sender[event], *self.receivers[event]))

    def was_retained(self, event: str, reporter: Process) -> bool:
        """Whether a process could have got an event that it reports as missed. A restart of its own is an excuse."""
        sent = self.sent[event]
        settled = self.history.trouble_around(sent)[1]
        for fault in self.history.faults_near(sent + UNDER_WAY):
            if not fault.alone or (fault.end - fault.start >= GAP_WAIT and sent < fault.start + UNDER_WAY):
                return False
        return reporter.start + UNDER_WAY < sent and self.sender[event].stop > settled + GAP_WAIT

    def named_in(self, report: Missed) -> set[str]:
        if not (first := report.first):
            return set()
        origins = (first._replace(number=first.number + offset) for offset in range(report.events))
        return {self.by_origin[origin] for origin in origins if origin in self.by_origin}

    def check_sending(self) -> None:
        for event in self.events:
            if not self.has_left_sender(event):
                sender, excuse = self.sender[event], ""
                if self.history.trouble_around(sender.stop)[0] - UNDER_WAY <= self.sent[event]:
                    crowded = any(not fault.alone for fault in self.history.faults_near(sender.stop))
                    excuse = "not calm" if crowded else self.excuse(event, [sender])
                self.wrong["last-event", f"no other member got from {sender}", excuse].append(event)

    def check_once_and_in_order(self, consumer: Consumer) -> None:
        got: dict[str, Process] = {}
        newest: dict[Process, tuple[int, Process]] = {}  # For each sender, the highest number and who got it.
        for process, event, _ in consumer.deliveries:
            number, place = int(event.rpartition("-")[2]), f"{consumer.kind} of {process} got"
            highest, receiver = newest.get(self.sender[event], (0, process))
            if event in got:
                excuse = self.excuse_between(event, got[event], process, consumer)
                self.wrong["event-once", f"after {got[event]}, {place}", excuse].append(event)
            elif number < highest:
                excuse = self.excuse_between(event, receiver, process, consumer)
                self.wrong["event-order", f"{place} late", excuse].append(event)
            else:
                newest[self.sender[event]] = number, process
            got[event] = process

    def check_complete(self, consumer: Consumer) -> None:
        lives, is_stream = self.history.lives(consumer.host), consumer.kind == "rpc"
        queued = self.queued_at_kills(consumer) if is_stream else set()
        # A kill may hit a reader between taking an event and writing it down.
        reading = [it for it in lives if it.killed and not is_stream and not consumer.is_handler()]
        named = {event: report.process for report in consumer.reports for event in self.named_in(report)}
        # A report without an origin stands for as many events as it counts, of those that were due in its process.
        counted = {it: sum(r.events for r in consumer.reports if r.process is it and not r.first) for it in lives}
        for event in sorted(self.events - consumer.events(), key=self.sent.__getitem__):
            is_own = self.sender[event].host == consumer.host
            if not is_own and not self.has_left_sender(event):
                continue
            excuse = "reported" if event in named else "killed" if event in queued else ""
            excuse = excuse or self.excuse(event, lives, kills_count=is_stream or is_own)
            if not excuse and not is_own and not self.has_survived(event):
                excuse = "all who had it have ended"
            if not excuse and (told := [it for it in lives if counted[it] and self.is_due_in(it, event)]):
                counted[told[0]] -= 1
                excuse, named[event] = "reported as a count", told[0]
            if not excuse and (hit := [it for it in reading if self.excuse(event, [it])]):
                reading.remove(hit[0])
                excuse = "killed while reading it"
            process = next((it for it in lives if self.sent[event] < it.end), lives[-1])
            place = f"{consumer.kind} of {process} lacks"
            if excuse and self.history.play == "restarts":  # Here, the sender outlives each restart.
                self.wrong["event-retained", place, ""].append(event)
            elif event in named and self.was_retained(event, named[event]):
                self.wrong["event-retained", place, self.excuse(event, lives)].append(event)
            else:
                self.wrong["event-or-missed", place, excuse].append(event)

    def check_reports(self, consumer: Consumer) -> None:
        # A report to the handlers is true if one of them lacks the event.
        sharing = [it for it in self.consumers if (it.host, it.is_handler()) == (consumer.host, consumer.is_handler())]
        delivered = set.intersection(*(it.events() for it in sharing))
        for report in consumer.reports:
            for event in self.named_in(report) & delivered:
                place = f"{consumer.kind} of {report.process} is told to have missed"
                self.wrong["true-missed", place, self.excuse(event, self.history.lives(consumer.host))].append(event)


def judge(history: History, findings: Findings) -> None:
    events = EventJudge(history)
    events.check_sending()
    for consumer in events.consumers:
        events.check_once_and_in_order(consumer)
        events.check_complete(consumer)
        events.check_reports(consumer)
    for (rule, place, excuse), names in events.wrong.items():
        names.sort(key=events.sent.__getitem__)
        first, last = events.sent[names[0]], events.sent[names[-1]]
        text = f"{place} {len(names)} events, sent within {last - first:.1f} s: {names[0]} .. {names[-1]}"
        findings.add(rule, first, text, excuse)
    if not events.deliveries:
        findings.add("event-once", history.start, "no consumer got any event")
    findings.checked.update({"events": len(events.events), "deliveries": len(events.deliveries)})
