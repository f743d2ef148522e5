"""Reads what each handler, RPC client and embedded reader got, through all processes of its host."""

from dataclasses import dataclass, field
from typing import NamedTuple

from history import History, Process


class Origin(NamedTuple):
    member: str
    generation: int
    number: int


class Delivery(NamedTuple):
    process: Process
    event: str
    origin: Origin | None


class Missed(NamedTuple):
    process: Process
    events: int
    first: Origin | None


@dataclass
class Consumer:
    host: str
    kind: str
    deliveries: list[Delivery] = field(default_factory=list)
    reports: list[Missed] = field(default_factory=list)

    def is_handler(self) -> bool:
        return self.kind.endswith("handler")

    def events(self) -> set[str]:
        return {delivery.event for delivery in self.deliveries}


def read_consumers(history: History) -> list[Consumer]:
    consumers = [Consumer(host, kind) for host in history.hosts() for kind in history.lives(host)[0].consumers]
    for consumer in consumers:
        for process in history.lives(consumer.host):
            # The handlers of an agent share the one for `missed`.
            shared = process.lines("missed-handler") if consumer.is_handler() else []
            for line in process.lines(consumer.kind) + shared:
                kind, what, *words = line.split()
                origin = Origin(words[0], int(words[1]), int(words[2])) if words else None
                if kind == "user":
                    consumer.deliveries.append(Delivery(process, what, origin))
                else:
                    consumer.reports.append(Missed(process, int(what), origin))
    return consumers
