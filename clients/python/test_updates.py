# SPDX-License-Identifier: Apache-2.0
"""The operations of a program whose registration ends."""

from __future__ import annotations

import unittest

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


if __name__ == "__main__":
    unittest.main()
