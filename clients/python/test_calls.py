# SPDX-License-Identifier: Apache-2.0
"""Locks, elections, ephemeral entries and values at their edges, against real daemons."""

from __future__ import annotations

import json
import os
import time
import unittest
import unittest.mock
from typing import Any, Callable

import evensong
import test_space
from evensong import DataError
from evensong._bells import _Bell
from evensong._copies import _Feed, _Roster
from evensong._values import _cut_values
from test_evensong import DAEMONS, WAIT


class TestParts(unittest.TestCase):
    def test_large_copy_is_no_backlog(self) -> None:
        """Only changes count against the limit of a watch, and copies that the loop lets pile up."""
        large = bytes(1 << 20)

        def copy(feed: _Feed, version: int) -> None:
            feed.part(3, version, [("k%d" % i, version, large) for i in range(20)])

        feed = _Feed("m", _Bell())
        for version in (10, 20):  # the second one follows a lost connection
            copy(feed, version)
            feed.change("k", version + 1, large)
            self.assertIsNone(feed.fault)
            while feed.changes:
                feed.take()
        for version in range(30, 39):
            feed.change("k", version, large)
        self.assertIsNotNone(feed.fault)
        idle = _Feed("m", _Bell())
        copy(idle, 1)
        copy(idle, 2)
        self.assertIsNotNone(idle.fault)

    def test_oldest_entry_is_first(self) -> None:
        roster = _Roster("lock:l")
        roster.part(3, 9, [("a", 7, b""), ("b", 3, b""), ("c", 5, b"")])
        self.assertEqual(roster.first(), "b")
        roster.change("b", 10, b"")
        self.assertEqual(roster.first(), "c")
        roster.part(3, 20, [("a", 7, b""), ("b", 10, b""), ("y", 12, b""), ("z", 11, b"")])
        self.assertEqual(list(roster.versions), ["a", "b", "z", "y"])

    def test_cut_values(self) -> None:
        values: list[Any] = [{"value": [1, {"a": "}"}]}, '\\",', 7, [], None, '"value":']
        entries = [{"key": '"value":', "value": v, "version": 1} for v in values]
        frame, cut = _cut_values(json.dumps({"entries": entries, "value": 1}, separators=(",", ":")).encode())
        self.assertEqual([json.loads(raw) for raw in cut], [*values, 1])
        self.assertEqual([e["value"] for e in json.loads(frame)["entries"]], list(range(len(values))))


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestCalls(test_space.Spaces):
    def test_try_once(self) -> None:
        """However short the timeout is, a free lock is taken, also as the first call of a space."""
        for timeout in (0, 1e-6, -1):
            a, b = self.space(), self.space(i=1)
            with a.lock("l", timeout) as lock:
                self.assertTrue(lock.held())
                for s in (a, b):
                    with self.assertRaises(TimeoutError), s.lock("l", timeout):
                        self.fail("two callers have the lock")
            self.assertFalse(lock.held())

    def test_timeout_without_an_answer(self) -> None:
        """A timeout holds also if the daemon does not answer the first attempt."""
        s = self.space()
        slow = unittest.mock.patch.multiple(evensong._locks, _UNSENT=WAIT, _RETREAT=0)
        s.put("m", "k", 1)
        with slow, unittest.mock.patch.dict(s._engine._handlers) as handlers:
            del handlers[evensong._native._ANSWERED]
            for kind in ("lock", "lead"):
                start = time.monotonic()
                with self.assertRaises(TimeoutError), getattr(s, kind)("l", 0.05):
                    self.fail("the lock is held without an answer")
                self.assertLess(time.monotonic() - start, WAIT)
        with s.lock("l", WAIT):  # the entry is not left behind
            pass

    def test_lead(self) -> None:
        a, b = self.space(), self.space(i=1)
        self.assertIsNone(b.leader("e"))
        with a.lead("e", timeout=0) as lead, b.lock("e", timeout=0):
            leader = b.leader("e")
            assert leader is not None
            self.assertEqual((leader.name.split()[-1], leader.term), (str(os.getpid()), lead.token))
            with self.assertRaises(TimeoutError), b.lead("e", timeout=0):
                self.fail("two programs lead")
        self.assertIsNone(b.leader("e"))

    def test_lease_over_at_the_end(self) -> None:
        """If only the lease is over, the daemons decide whether the lock was lost."""
        s = self.space()
        engine = s._engine

        def block(last: Callable[[evensong.Lock], object]) -> None:
            with unittest.mock.patch.dict(engine._handlers) as handlers, s.lock("l") as lock:
                with engine.mutex:
                    for kind in (evensong._native._KEPT, evensong._native._CHANGED):
                        del handlers[kind]  # as in a busy interpreter, the program learns nothing
                    engine.until = time.monotonic()
                last(lock)

        block(lambda lock: None)
        for last in (evensong.Lock.held, lambda lock: s.delete("lock:l", lock._claim._key)):
            with self.assertRaises(DataError) as e:
                block(last)
            self.assertEqual(e.exception.outcome, "lost")

    def test_release_is_awaited(self) -> None:
        """The block ends after the removal, also if the reading thread sees at once that no lease is needed."""
        s = self.space()
        engine, drop = s._engine, s._engine.drop

        def drop_and_advance(roster: _Roster) -> None:
            drop(roster)
            assert engine._link is not None
            engine._advance(engine._link, time.monotonic())

        for kind in ("lock", "lead"):
            with unittest.mock.patch.object(engine, "drop", drop_and_advance), getattr(s, kind)("l") as lock:
                pass
            self.assertEqual(lock._claim._removal and lock._claim._removal.outcome, "done")

    def test_odd_values(self) -> None:
        """JSON that Python cannot decode is bytes in each call, and its neighbors stay as they are."""
        s = self.space()
        want: dict[str, Any] = {"plain": {"value": [1]}}
        s.put("m", "plain", want["plain"])
        for key, raw in (("deep", b"[" * 5000 + b"]" * 5000), ("long", b"7" * 5000)):
            s.put("m", key, raw)
            try:
                want[key] = json.loads(raw)  # the limits depend on the version of Python
            except (ValueError, RecursionError):
                want[key] = raw
        if not isinstance(want["deep"], bytes):
            s.delete("m", "deep")  # too deep to compare
            del want["deep"]
        for data in (s, evensong.Data(self.open(), self.group)):
            self.assertEqual({key: data.get("m", key) for key in want}, want)
            self.assertEqual({e.key: e.value for e in data.entries("m")}, want)
        self.assertEqual({e.key: e.value for _, e in zip(want, s.watch("m"))}, want)

    def test_wrong_types(self) -> None:
        s: Any = self.space()
        calls: list[Callable[[Any], object]] = [
            lambda d: d.get("m", 7),
            lambda d: d.put("m", b"k", 1),
            lambda d: d.put(None, "k", 1),
            lambda d: d.put("m", "k", 1, version="7"),
            lambda d: d.delete("m", "k", version=1.0),
            lambda d: d.add(7),
            lambda d: d.transact(lambda tx: tx.put("m", 7, 1)),
            lambda d: d.transact(lambda tx: tx.add(7)),
        ]
        for data in (s, evensong.Data(self.open(), self.group)):
            for call in calls:
                self.assertRaises(TypeError, call, data)
            self.assertRaises(DataError, data.put, "m", "k", 1, -1)
            self.assertRaises(DataError, data.add, "c", 1 << 63)
        self.assertRaises(TypeError, s.put_ephemeral, "m", 7, 1)
        self.assertRaises(TypeError, s.leader, 7)
        self.assertRaises(TypeError, evensong.Space, DAEMONS[0], ssl_context="ca.crt")


if __name__ == "__main__":
    unittest.main()
