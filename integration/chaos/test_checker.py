"""The checker detects each anomaly, and accepts what concurrency allows."""

import unittest

import set_aside
from checker import Operation, Verdict, check


def add(start: float, value: int, ok: bool = True) -> Operation:
    return {"op": "add", "start": start, "end": start + 1, "ok": ok, "value": value}


def read(start: float, *values: int) -> Operation:
    ranges = [[value, value + 1] for value in values]
    return {"op": "read", "start": start, "end": start + 1, "ok": True, "ranges": ranges}


def final(*values: int) -> Operation:
    return read(100, *values) | {"op": "final"}


class CheckerTest(unittest.TestCase):
    def test_lost_write(self) -> None:
        self.assertEqual(check([add(0, 0), add(2, 1), read(4, 1), final(1)]), Verdict([0], [], []))

    def test_acknowledged_retry_must_survive(self) -> None:
        self.assertEqual(check([add(0, 7, ok=False), add(2, 7), final()]).lost, [7])

    def test_stale_read(self) -> None:
        self.assertEqual(check([read(2), add(0, 7), final(7)]), Verdict([], [], [2]))

    def test_read_older_than_an_earlier_read(self) -> None:
        self.assertEqual(check([add(0, 7, ok=False), read(2, 7), read(4), final(7)]).stale, [4])

    def test_read_of_a_rolled_back_write(self) -> None:
        self.assertEqual(check([add(0, 7, ok=False), read(2, 7), final()]), Verdict([], [7], []))

    def test_value_that_nobody_wrote(self) -> None:
        self.assertEqual(check([final(7)]).dirty, [7])

    def test_concurrent_and_unacknowledged_writes_are_optional(self) -> None:
        history = [add(0, 1), read(0.5), add(2, 2, ok=False), add(2, 3, ok=False), read(4, 1), final(1, 3)]
        self.assertEqual(check(history), Verdict([], [], []))

    def test_unfinished_history_is_refused(self) -> None:
        self.assertRaises(ValueError, check, [add(0, 7)])

    def test_lost_write_counts_once_for_the_fault_that_lost_it(self) -> None:
        history = [add(0, 0), add(0, 1), add(0, 2), add(0, 3, ok=False), add(9, 4)]
        erasure = {"start": 9.5, "end": 9.6, "members": [[0, 1]]}
        evidence = [
            {"read_at": 5, "members": [[0, 1]], "copied": [[1, 2], [3, 4]], "erasures": [], "rest": "first"},
            {"read_at": 20, "members": [], "copied": [], "erasures": [erasure], "rest": "second"},
        ]
        expected = {set_aside.SAVED: 1, "first": 1, set_aside.ERASED: 2, "second": 1}
        self.assertEqual(set_aside.outcomes([*history, add(12, 5)], evidence), expected)
