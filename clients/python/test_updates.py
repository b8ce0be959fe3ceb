# SPDX-License-Identifier: Apache-2.0
"""The operations of a program whose registration ends."""

from __future__ import annotations

import unittest
import unittest.mock

from evensong._updates import _Operation, _Updates


class TestForgotten(unittest.TestCase):
    def test_repeats_only_what_had_no_effect(self) -> None:
        for doubts in (False, True):
            updates = _Updates(b"\x01s", lambda _type, _body: None, lambda: 0.0)
            updates.commits, updates.client = True, 7
            op = _Operation(1, "n", b"")
            updates.submit(op)
            if doubts:
                updates.doubt_all()
            updates.forget_registration()
            self.assertEqual((op.outcome, op in updates.waiting), ("unknown", False) if doubts else ("", True))


class TestRefused(unittest.TestCase):
    def test_release_of_a_lock_is_repeated(self) -> None:
        updates = _Updates(b"\x01s", lambda _type, _body: None, lambda: 0.0)
        updates.commits, updates.client = True, 7
        removal = _Operation(1, "", b"removal")
        removal.insists = True
        updates.submit(removal)
        updates.reject(removal.number, "no storage")
        self.assertIsNotNone(removal.refusal)
        self.assertEqual([op.arguments for op in updates.under_way() if not op.over], [])
        updates.send_all()
        self.assertEqual([op.arguments for op in updates.under_way() if not op.over], [b"removal"])


class TestWindow(unittest.TestCase):
    def load(self, lease: float) -> _Updates:
        updates = _Updates(b"\x01s", lambda _type, _body: None, lambda: lease)
        updates.commits, updates.client = True, 7
        value = bytes(100_000)
        for _ in range(400):
            updates.submit(_Operation(1, "n", value))
        return updates

    def answer(self, updates: _Updates, seconds: float) -> None:
        for _ in range(150):
            updates.sent[0].since -= seconds
            updates.confirm(updates.sent[0], lambda _op: None)

    def test_no_limit_without_session(self) -> None:
        self.assertEqual(len(self.load(0).sent), 400)

    def test_follows_throughput(self) -> None:
        updates = self.load(600)
        self.assertEqual(len(updates.sent), 2)
        self.answer(updates, 0)
        self.assertEqual(len(updates.sent), 42)
        self.answer(updates, 600)
        self.assertEqual(len(updates.sent), 2)


class TestTravel(unittest.TestCase):
    def setUp(self) -> None:
        self.updates = _Updates(b"\x01s", lambda _type, _body: None, lambda: 0.0)
        self.updates.commits, self.updates.client = True, 7

    def send(self, size: int) -> _Operation:
        op = _Operation(1, "n", bytes(size))
        self.updates.submit(op)
        return op

    def measure(self, seconds: float) -> None:
        op = self.send(1_000_000)
        op.since -= seconds
        self.updates.confirm(op, lambda _op: None)

    def assert_stuck_after(self, op: _Operation, early: float, late: float) -> None:
        began = self.updates.moved = op.since
        self.assertEqual([self.updates.is_stuck(began + after) for after in (early, late)], [False, True])

    def test_small_change(self) -> None:
        self.assert_stuck_after(self.send(100), 1.9, 2.1)

    def test_without_measurement(self) -> None:
        self.assert_stuck_after(self.send(1_000_000), 5, 7)

    def test_slow_link(self) -> None:
        self.measure(6)
        self.assert_stuck_after(self.send(1_000_000), 13, 19)

    def test_pause_counts_as_slowest_link(self) -> None:
        self.measure(600)
        self.assert_stuck_after(self.send(1_000_000), 17, 19)

    def test_fast_link_until_retransmission(self) -> None:
        with unittest.mock.patch("time.monotonic", lambda: 100.0):
            self.measure(0.01)
            op = self.send(1_000_000)
        self.assert_stuck_after(op, 1.9, 2.1)
        self.updates.send_all()
        self.assert_stuck_after(op, 5, 7)

    def test_time_counts_from_sending(self) -> None:
        op = self.send(1_000_000)  # the last answer is old
        self.assertFalse(self.updates.is_stuck(op.since + 1))


if __name__ == "__main__":
    unittest.main()
