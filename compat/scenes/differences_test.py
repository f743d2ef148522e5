"""Tests that a line of compat/corrections allows what it names, and nothing else."""

import unittest

from differences import Amount, Corrections, Observations, Output, compare

LINES = """# A comment.
old "undock: member m3: alive at 10.0.0.6" it follows its host
old "undock: seconds to exit: less" it obeys the signal
old "undock: warning isolated: absent"
old a_test it expects a wrong result
older "undock: member m2: failed" a line for another release
"""
CORRECTIONS = Corrections(LINES, "old")


def breaks(old: Observations, new: Observations, scene: str = "undock") -> list[str]:
    return [it.name() for it in CORRECTIONS.breaks(compare(scene, old, new))]


class Differences(unittest.TestCase):
    def test_a_line_allows_one_value_of_one_observation_in_one_scene(self) -> None:
        old = {"member m3": "failed", "member m2": "alive"}
        moved = old | {"member m3": "alive at 10.0.0.6"}
        self.assertEqual(breaks(old, moved), [])
        self.assertEqual(breaks(old, moved, "dock"), ["dock: member m3: alive at 10.0.0.6"])
        self.assertEqual(breaks(old, old | {"member m3": "left"}), ["undock: member m3: left"])
        self.assertEqual(breaks(old, moved | {"member m2": "failed"}), ["undock: member m2: failed"])

    def test_only_the_scene_may_be_a_pattern(self) -> None:
        corrections = Corrections('old "*: warning: absent" why\nold "dock.*: member: *" why', "old")
        found = compare("dock.kill", {"warning": "at m1", "member": "alive"}, {"member": "failed"})
        self.assertEqual([it.name() for it in corrections.breaks(found)], ["dock.kill: member: failed"])
        self.assertEqual(corrections.unused(found), ["dock.*: member: *"])

    def test_a_line_needs_a_reason(self) -> None:
        self.assertEqual(breaks({"warning isolated": "logged"}, {}), ["undock: warning isolated: absent"])

    def test_only_outputs_may_grow(self) -> None:
        self.assertEqual(breaks({}, {"info zone": Output("present")}), [])
        self.assertEqual(breaks({"info zone": Output("present")}, {}), ["undock: info zone: absent"])
        self.assertEqual(breaks({"line": Output("a")}, {"line": Output("b")}), ["undock: line: b"])
        self.assertEqual(breaks({}, {"file lock": "present"}), ["undock: file lock: present"])

    def test_amounts_are_rough(self) -> None:
        def seconds(value: float) -> Observations:
            return {"seconds to exit": Amount(value, tolerance=3)}

        self.assertEqual(breaks(seconds(0.1), seconds(2.9)), [])
        self.assertEqual(breaks(seconds(0.1), seconds(5)), ["undock: seconds to exit: more"])
        self.assertEqual(breaks(seconds(5), seconds(0.1)), [])

    def test_lines_without_a_difference_are_reported(self) -> None:
        found = compare("undock", {"member m3": "failed"}, {"member m3": "alive at 10.0.0.6"})
        self.assertEqual(CORRECTIONS.unused(found), ["undock: seconds to exit: less"])


if __name__ == "__main__":
    unittest.main()
