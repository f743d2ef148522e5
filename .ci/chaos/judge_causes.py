"""Judges what `swim why` has said during or after each single fault."""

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
# The same while the fault lasts, so that the member's own journal is out of reach.
TRUE_WHILE_DOWN = {
    "kill": ("ended", "port_closed"),
    "power": ("unreachable",),
    "pause": ("hung",),
    "cut": ("unreachable",),
    "deaf": ("not_receiving", "unreachable"),
    "mute": ("unreachable",),
    "partition": ("unreachable",),
}
ALL_TRUE = TRUE | {f"{kind}, still down": causes for kind, causes in TRUE_WHILE_DOWN.items()}
SECONDS_MAX = 5


def judge(history: History, findings: Findings) -> None:
    unknown = sum(cause == "unknown" for _, _, cause, _, _ in history.causes)
    is_rare = unknown <= max(1, len(history.causes) / 10)
    for time, kind, cause, seconds, text in history.causes:
        findings.checked["causes"] += 1
        if cause == "unknown":
            findings.add("true-cause", time, text, "not named" if is_rare else "")
        elif cause not in ALL_TRUE[kind] or seconds > SECONDS_MAX:
            findings.add("true-cause", time, f"after {seconds:.1f} s: {text}")
