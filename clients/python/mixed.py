# SPDX-License-Identifier: Apache-2.0
"""This client beside the client of a release, and the daemon of 0.1.0. TestMixed runs these tests."""

from __future__ import annotations

import importlib

import evensong
import test_ranges
import test_space
import test_takeover
from evensong import DataError
from test_evensong import DAEMONS


class TestOldClient(test_takeover.Breaks):
    def test_break(self) -> None:
        with importlib.import_module("released").Space(DAEMONS[0], self.group) as old:
            self.hand_over(old, self.space())
            self.hand_over(self.space(), old)


class TestWideLoop(test_space.Spaces):
    def test_large_value(self) -> None:
        """The release reads a value that it cannot write: in a new copy, and as a change."""
        s, first, second = self.space(), "a" * (8 << 20), "b" * ((10 << 20) - 2)
        s.put("m", "first", first)
        with importlib.import_module("released").Space(DAEMONS[0], self.group) as old:
            changes = iter(old.watch("m"))
            self.assertTrue(next(changes).value == first)
            s.put("m", "second", second)
            self.assertTrue(next(changes).value == second)
            self.assertTrue(old.get("m", "second") == second)
            self.assertRaisesRegex(Exception, "1 MiB", old.put, "m", "third", first)


class TestNarrowLoop(test_space.Spaces):
    def test_large_value(self) -> None:
        """A loop of a release before 0.4.0 holds only 8 MiB, so it ends with an error. A get still has the value."""
        s, value = self.space(), "b" * ((10 << 20) - 2)
        s.put("m", "first", "a")
        with importlib.import_module("released").Space(DAEMONS[0], self.group) as old:
            changes = iter(old.watch("m"))
            self.assertEqual(next(changes).value, "a")
            s.put("m", "second", value)
            self.assertRaisesRegex(Exception, "more than 8 MiB behind", next, changes)
            self.assertTrue(old.get("m", "second") == value)
            self.assertRaisesRegex(Exception, "1 MiB", old.put, "m", "third", value)


class TestOldDaemon(test_ranges.TestPrefixes):
    def test_upgrade(self) -> None:
        for data in self.doors():
            for call in (
                lambda d: d.put("m", "k", 1, ttl=1),
                lambda d: d.transact(lambda tx: tx.put("m", "k", 1, ttl=1)),
                lambda d: d.delete_prefix("m", "k"),
                lambda d: d.delete_map("m"),
                lambda d: d.delete_all(),
            ):
                data.put("m", "k", 0)
                self.assertRaisesRegex(DataError, "upgrade the daemons", call, data)
                self.assertEqual(data.get("m", "k"), 0)

    def test_large_value(self) -> None:
        """The daemon would close the connection at the update."""
        s = self.space()
        link = s._engine._link
        self.assertRaisesRegex(DataError, "version 6; upgrade the daemons", s.put, "m", "k", "x" * (2 << 20))
        s.put("m", "k", 1)
        self.assertIs(s._engine._link, link)

    def test_lease(self) -> None:
        """The daemon would close the connection at TERMS."""
        self.assertRaisesRegex(DataError, "upgrade it", evensong.Space, DAEMONS[0], lease=1)

    def test_ephemeral(self) -> None:
        """The daemon would close the connection at a request for marks."""
        s = self.space()
        link = s._engine._link
        s.put_ephemeral("m", "k", 1)
        s.delete("m", "k")
        test_takeover.until(lambda: not s._engine._copies)
        s.add("c")
        self.assertIs(s._engine._link, link)
