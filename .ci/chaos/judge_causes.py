"""Judges what `swim why` has said after each single fault."""

from findings import Findings
from history import History

# The causes that are true of each kind of fault. A suspended host is off the network as well.
TRUE = {
    "kill": ("crashed", "ended"),
    "power": ("rebooted",),
    "pause": ("paused",),
    "suspend": ("paused",),
    "cut": ("cut_off",),
    "deaf": ("not_receiving",),
    "mute": ("not_sending",),
    "partition": ("partition",),
}
SECONDS_MAX = 5


def judge(history: History, findings: Findings) -> None:
    for time, kind, cause, seconds, text in history.causes:
        findings.checked["causes"] += 1
        if cause == "unknown":
            findings.add("true-cause", time, text, "not named")
        elif cause not in TRUE[kind] or seconds > SECONDS_MAX:
            findings.add("true-cause", time, f"after {seconds:.1f} s: {text}")
