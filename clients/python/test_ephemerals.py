# SPDX-License-Identifier: Apache-2.0
"""Ephemeral entries follow the outcome of a change whose caller has stopped waiting. The tests play the daemon."""

from __future__ import annotations

import struct
import unittest
import unittest.mock
from typing import Any

from evensong._ephemerals import _put_ephemeral
from evensong._native import _Fields
from evensong._state import _State
from evensong._terms import _Negotiation
from evensong._updates import _change, _Operation

CLIENT = 7
DONE = 1
CANCELED = 6


class Program(_State):
    """A registered space without a connection."""

    def __init__(self) -> None:
        super().__init__(b"\x01s", _Negotiation(None, False, []))
        self.updates.commits = True
        self.updates.client = CLIENT

    def start(self, patient: bool = True) -> None:
        pass

    def give_up(self, op: _Operation) -> _Operation:
        """Sends an operation twice, and stops waiting for it."""
        self.updates.submit(op)
        self.updates.withdraw(op)
        self.updates.send_all()
        return op

    def answer(self, op: _Operation, outcome: int = DONE) -> None:
        self._on_answer(_Fields(struct.pack("<QQQQB3x", CLIENT, op.number, 0, 100 + op.number, outcome)))

    def renew(self, now: float, milliseconds: int = 3000) -> None:
        """Asks for a lease, and takes the answer. A lease of zero ends the registration."""
        self._keep(now)
        self._on_kept(_Fields(struct.pack("<IIQ", self._question, milliseconds, 0)))

    def restored(self, now: float) -> list[bytes | None]:
        """Returns the values that the program puts again."""
        self._ephemerals.review(now)
        return [op.ephemeral["m", "a"] for op in self.updates.under_way() if op.restores is not None]


def put(value: bytes) -> _Operation:
    return _put_ephemeral("m", "a", value)


def changes() -> list[tuple[_Operation, list[bytes]]]:
    """Returns changes of the key, each with the values that return after it."""
    delete = {"do": "delete", "map": "m", "key": "a"}
    requests: list[dict[str, Any]] = [
        delete,
        {"do": "delete", "map": "m", "prefix": "a"},
        {"do": "put", "map": "m", "key": "a", "value": b"2"},
        {"do": "transact", "if": [], "then": [delete]},
    ]
    ending: list[tuple[_Operation, list[bytes]]] = [(op, []) for op in map(_change, requests) if op is not None]
    return [(put(b"2"), [b"2"]), *ending]


class TestOutcome(unittest.TestCase):
    def setUp(self) -> None:
        self.now = 100.0
        clock = unittest.mock.patch("time.monotonic", lambda: self.now)
        clock.start()
        self.addCleanup(clock.stop)

    def serving(self) -> Program:
        """Returns a program whose entry has the value 1."""
        p, op = Program(), put(b"1")
        p.updates.submit(op)
        p.answer(op)
        p.renew(self.now)
        self.now += 1
        return p

    def test_first_entry_returns(self) -> None:
        p = Program()
        op = p.give_up(put(b"1"))
        self.now += 20
        p.answer(op)
        p.renew(self.now)
        self.assertEqual(p.restored(self.now), [b"1"])

    def test_answer_after_an_outage(self) -> None:
        for outcome in (DONE, CANCELED):
            for is_kept_first in (False, True):
                for op, want in changes():
                    with self.subTest(outcome=outcome, is_kept_first=is_kept_first, change=op.arguments):
                        p = self.serving()
                        p.give_up(op)
                        self.now += 20
                        if is_kept_first:
                            p.renew(self.now)
                            self.assertEqual(p.restored(self.now), [])
                        p.answer(op, outcome)
                        p.renew(self.now)
                        self.assertEqual(p.restored(self.now + 1), want if outcome == DONE else [b"1"])

    def test_answer_after_a_refused_retransmission(self) -> None:
        for op, want in changes():
            with self.subTest(change=op.arguments):
                p = self.serving()
                p.updates.submit(op)
                p.updates.send_all()
                p.updates.reject(op.number, "no right")
                self.assertEqual(op.outcome, "unknown")
                p.answer(op)
                self.now += 20
                p.renew(self.now)
                self.assertEqual(p.restored(self.now), want)

    def test_no_answer(self) -> None:
        for op, want in changes():
            with self.subTest(change=op.arguments):
                p = self.serving()
                p.give_up(op)
                p.renew(self.now, 0)
                self.assertEqual(p.restored(self.now), want)

    def test_answers_in_another_order(self) -> None:
        for op, want in changes():
            for is_forgotten in (False, True):
                with self.subTest(is_forgotten=is_forgotten, change=op.arguments):
                    p = self.serving()
                    earlier = p.give_up(put(b"earlier"))
                    p.updates.submit(op)
                    p.answer(op)
                    if not is_forgotten:
                        p.answer(earlier)
                    self.now += 20
                    p.renew(self.now, 0 if is_forgotten else 3000)
                    self.assertEqual(p.restored(self.now), want)


if __name__ == "__main__":
    unittest.main()
