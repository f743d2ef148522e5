"""What two runs of a scene differ in, and which differences compat/corrections allows."""

import re
from dataclasses import dataclass
from fnmatch import fnmatchcase


@dataclass(frozen=True)
class Amount:
    """A time or a count that varies from run to run."""

    value: float
    tolerance: float

    def __str__(self) -> str:
        return f"{self.value:.2g}"


@dataclass(frozen=True)
class Output:
    """A part of a command's output. A later version may have more parts."""

    text: str

    def __str__(self) -> str:
        return self.text


Value = str | Amount | Output
Observations = dict[str, Value]
ABSENT = "absent"


@dataclass(frozen=True)
class Difference:
    scene: str
    observation: str
    old: Value
    new: Value

    def is_addition(self) -> bool:
        return self.old == ABSENT and isinstance(self.new, Output)

    def name(self) -> str:
        """The name in compat/corrections. It has the new value, so that a line does not allow any other."""
        value = str(self.new)
        if isinstance(self.old, Amount) and isinstance(self.new, Amount):
            value = "more" if self.new.value > self.old.value else "less"
        return f"{self.scene}: {self.observation}: {value}"

    def is_called(self, name: str) -> bool:
        """Only the scene in `name` may be a pattern."""
        pattern, _, rest = name.partition(": ")
        return fnmatchcase(self.scene, pattern) and self.name() == f"{self.scene}: {rest}"

    def __str__(self) -> str:
        if isinstance(self.new, Amount):
            return f'"{self.name()}" ({self.new}, was {self.old})'
        return f'"{self.name()}" (was {self.old})'


def compare(scene: str, old: Observations, new: Observations) -> list[Difference]:
    pairs = [Difference(scene, name, old.get(name, ABSENT), new.get(name, ABSENT)) for name in sorted(old | new)]
    return [pair for pair in pairs if not is_same(pair.old, pair.new)]


def is_same(old: Value, new: Value) -> bool:
    if isinstance(old, Amount) and isinstance(new, Amount):
        return abs(old.value - new.value) <= old.tolerance
    return old == new


class Corrections:
    """The lines for one release that name a difference, in quotes. The other lines name tests."""

    def __init__(self, text: str, release: str) -> None:
        lines = re.findall(r'^(\w+) "(.+?)" (\S.*)$', text, re.MULTILINE)
        self.reasons: dict[str, str] = {name: reason for commit, name, reason in lines if commit == release}

    def reason(self, difference: Difference) -> str | None:
        return next((reason for name, reason in self.reasons.items() if difference.is_called(name)), None)

    def breaks(self, differences: list[Difference]) -> list[Difference]:
        return [it for it in differences if not it.is_addition() and not self.reason(it)]

    def unused(self, differences: list[Difference]) -> list[str]:
        return sorted(name for name in self.reasons if not any(it.is_called(name) for it in differences))
