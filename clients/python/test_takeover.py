# SPDX-License-Identifier: Apache-2.0
"""Locks that an operator breaks, and ephemeral entries that another program replaces, against real daemons."""

from __future__ import annotations

import asyncio
import concurrent.futures
import random
import time
import unittest
import unittest.mock
from typing import Any, Callable

import evensong
import test_space
from evensong import DataError
from evensong._copies import _Roster
from test_evensong import DAEMONS, WAIT
from test_roamer import Proxy


def until(ready: Callable[[], object]) -> None:
    end = time.monotonic() + WAIT
    while not ready():
        assert time.monotonic() < end, "the condition has not come true"
        time.sleep(0.01)


class Breaks(test_space.Spaces):
    def hand_over(self, holder: Any, waiter: Any) -> None:
        """Breaks the lock of one space while another one waits. The waiter begins when the stand-in has ended."""
        s = self.space()

        def wait() -> tuple[int, bool, list[str]]:
            with waiter.lock("l", 2 * WAIT) as after:
                return after.token, lock.held(), [e.key for e in s.entries("lock:l") if e.key.startswith("!")]

        with concurrent.futures.ThreadPoolExecutor() as pool:
            with self.assertRaisesRegex(Exception, "was lost"), holder.lock("l") as lock:
                (entry,) = s.entries("lock:l")
                waiting = pool.submit(wait)
                until(lambda: len(list(s.entries("lock:l"))) == 2)
                self.take_away("lock:l", entry.key)
                token, held, stand_ins = waiting.result()
        self.assertEqual((token > lock.token, held, stand_ins), (True, False, []))


class TestRoster(unittest.TestCase):
    def test_stand_in_keeps_the_place(self) -> None:
        roster = _Roster("lock:l")
        roster.part(3, 9, [("a", 3, b""), ("b", 5, b""), ("c", 7, b"")])
        for key, version, position in (("b", 5, 10), ("a", 3, 11)):
            roster.change("!" + key, version, b"")
            roster.change(key, position, None)
        self.assertEqual((list(roster.versions), roster.position), (["!a", "!b", "c"], 11))
        roster.part(1, 11, [("!a", 3, b""), ("!b", 5, b"")])  # the copy begins again
        roster.change("!c", 7, b"")
        roster.change("c", 12, None)
        roster.change("!a", 13, None)
        roster.part(2, 13, [])
        self.assertEqual(list(roster.versions), ["!b", "!c"])


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestBreak(Breaks):
    def test_waiter_begins_afterwards(self) -> None:
        self.hand_over(self.space(), self.space(i=1))

    def test_lead_is_canceled(self) -> None:
        async def test() -> None:
            async with evensong.AsyncSpace(DAEMONS[0], self.group) as s, s.lead("e") as lead:
                self.take_away("lead:e", lead._claim._key)
                await asyncio.sleep(WAIT)
                self.fail("the block goes on")

        with self.assertRaises(DataError) as e:
            asyncio.run(test())
        self.assertEqual(e.exception.outcome, "lost")

    def test_key_ends_with_the_time(self) -> None:
        s, began = self.space(), int(time.time())
        with s.lock("l"):
            (entry,) = s.entries("lock:l")
        self.assertIn(int(entry.key.partition("@")[2]), range(began, int(time.time()) + 1))

    def test_slash(self) -> None:
        s: Any = self.space()
        for call in (s.lock, s.lead, s.leader):
            with self.assertRaisesRegex(DataError, "'/'; use another separator"), call("a/b"):
                self.fail("the name is accepted")


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestOverlap(test_space.Spaces):
    def expect(self, s: evensong.Space, want: dict[str, str]) -> None:
        until(lambda: {e.key: e.value for e in s.entries("m")} == want)

    def test_overlap(self) -> None:
        """An entry returns after the ephemeral entry of another program. An ordinary put or a delete is final."""
        for limit in (100, 0):  # a tracker for each key, and one for the map
            with unittest.mock.patch.object(evensong._ephemerals, "_KEY_TRACKERS", limit):
                self.overlap()

    def overlap(self) -> None:
        old, other = self.space(), self.space(i=1)
        for key in ("deleted", "given up", "range/1", "put", "put later", "put between", "brief", "long"):
            old.put_ephemeral("m", key, "old")
        other.delete("m", "deleted")
        other.put("m", "put", "other")
        other.delete("m", "put")
        other.put("m", "put between", "other")
        with self.space(i=2) as second:
            second.put_ephemeral("m", "long", "second")
            with self.space(i=1) as third:
                for key in ("given up", "range/1", "put later", "put between", "brief"):
                    third.put_ephemeral("m", key, "third")
                old.delete("m", "given up")
                old.delete_prefix("m", "range/")
                other.put("m", "put later", "other")
                other.delete("m", "put later")
            self.expect(other, {"brief": "old", "long": "second"})
        self.expect(other, {"brief": "old", "long": "old"})
        self.assertEqual(old.delete_map("m"), 2)
        until(lambda: not old._engine._copies and not old._engine._needs_session())

    def test_lost_connection(self) -> None:
        """The program remembers the mark of a change. A put that it has missed may be an ordinary one."""
        proxy = Proxy(self, DAEMONS[0], random.Random(), 0)
        old, other = self.space(proxy.address), self.space()
        for key in ("missed", "seen"):
            old.put_ephemeral("m", key, "old")
        with self.space() as second:
            second.put_ephemeral("m", "seen", "second")
            old.add("c")  # its answer follows the change
            proxy.pause()
            other.put("m", "missed", "other")
            proxy.paused = False
            until(lambda: len(old._engine._ephemerals) == 1)
            other.delete("m", "missed")
        self.expect(other, {"seen": "old"})


if __name__ == "__main__":
    unittest.main()
