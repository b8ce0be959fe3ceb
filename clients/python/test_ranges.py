# SPDX-License-Identifier: Apache-2.0
"""Times to live, prefixes and deletes of many keys, in Data, Space and AsyncSpace, against real daemons."""

from __future__ import annotations

import asyncio
import dataclasses
import datetime
import itertools
import pickle
import time
import unittest
import unittest.mock
from collections.abc import Iterator
from typing import Any

import evensong
import test_space
from evensong import DataError, Entry
from evensong._bells import _Bell, _finish
from evensong._copies import _Copy, _Feed
from test_evensong import DAEMONS, WAIT

KEYS = ["a", "a.", "a/", "a/1", "a/\U0010ffff", "a0", "b", "\u00ff", "\u00ffx", "\u0100"]


class Blocking:
    """Makes the calls of an AsyncSpace look like those of a Space."""

    def __init__(self, test: test_space.Spaces) -> None:
        self.loop, self.space = asyncio.new_event_loop(), evensong.AsyncSpace(DAEMONS[0], test.group, timeout=WAIT)
        test.addCleanup(self.loop.close)
        test.addCleanup(lambda: self.loop.run_until_complete(self.loop.shutdown_asyncgens()))
        test.addCleanup(self.close)

    def __getattr__(self, name: str) -> Any:
        def call(*args: Any, **options: Any) -> Any:
            result = getattr(self.space, name)(*args, **options)
            return self.loop.run_until_complete(result) if asyncio.iscoroutine(result) else self.each(result)

        return call

    def each(self, entries: Any) -> Iterator[Entry]:
        while True:
            try:
                yield self.loop.run_until_complete(entries.__anext__())
            except StopAsyncIteration:
                return

    def transact(self, change: Any) -> None:
        async def run(tx: evensong.AsyncTransaction) -> None:
            change(tx)

        self.loop.run_until_complete(self.space.transact(run))


class Doors(test_space.Spaces):
    def fill(self, map: str, keys: list[str]) -> None:
        """Gives each key itself as value."""

        def put(tx: evensong.Transaction) -> None:
            for key in keys:
                tx.put(map, key, key)

        self.space().transact(put)

    def doors(self) -> list[Any]:
        """Returns a Data, a Space and an AsyncSpace."""
        return [evensong.Data(self.open(), self.group), self.space(), Blocking(self)]


class TestParts(unittest.TestCase):
    def test_entry_keeps_its_shape(self) -> None:
        entry = pickle.loads(pickle.dumps(evensong._data._decode_entry("k", {"value": 1, "version": 2, "ttl": 3})))
        self.assertEqual((dataclasses.astuple(entry), entry.ttl), (("k", 1, 2, False), 3))
        self.assertEqual(entry, Entry("k", 1, 2))

    def test_entry_shows_what_is_set(self) -> None:
        expiring = evensong._data._decode_entry("k", {"value": "v", "version": 2, "ttl": 3})
        self.assertEqual(repr(Entry("k", "v", 2)), "Entry(key='k', value='v', version=2, deleted=False)")
        self.assertEqual(repr(expiring), "Entry(key='k', value='v', version=2, deleted=False, ttl=3.0)")
        self.assertEqual(repr(Entry("", None, 2)), "Entry(key='', value=None, version=2, deleted=False, synced=True)")

    def listed(self, *answers: dict[str, Any]) -> list[Any]:
        """Returns the values of a list that gets all these answers."""
        rest = list(answers)

        async def ask(request: dict[str, Any]) -> dict[str, Any]:
            return evensong._data._done({"outcome": "done", **rest.pop(0)})

        entries = _finish(evensong._data._list(ask, "main", "m", "", False))
        self.assertEqual(rest, [])
        return [e.value for e in entries]

    def test_list_that_loses_its_snapshot(self) -> None:
        whole = {"entries": [{"key": "k", "value": "new", "version": 3}]}
        page = {"entries": [{"key": "a", "value": "old", "version": 2}], "more": True, "snapshot": "1"}
        lost: list[dict[str, Any]] = [page, page, {"outcome": "not found"}]
        self.assertEqual(self.listed(*lost, whole), ["new"])
        self.assertRaisesRegex(DataError, "list the map again", self.listed, *lost * 3)

    def test_list_at_a_daemon_without_snapshots(self) -> None:
        page: dict[str, Any] = {"entries": [{"key": "a", "value": 1, "version": 2}]}
        self.assertEqual(self.listed(page), [1])
        refusal = {"outcome": "invalid", "reason": "unsupported"}
        self.assertRaisesRegex(DataError, "upgrade the daemons", self.listed, {**page, "more": True}, refusal)

    def test_list_with_a_large_value(self) -> None:
        old, new = ({"entries": [{"key": "k", "size": 9, "version": version}]} for version in (2, 3))
        self.assertEqual(self.listed(old, {"value": "new", "version": 3}, new, {"value": "new", "version": 3}), ["new"])

    def test_addresses_with_commas(self) -> None:
        for text in ("a:1,b:2", "1@a,2@b", "a,b", "evensongs://a:1,evensongs://b:2", ["a:1,b:2"]):
            self.assertRaisesRegex(evensong.Error, "pass a list", evensong.AsyncSpace, text)
        evensong.AsyncSpace("unix:/run/a,b")

    def test_deletions_are_no_backlog(self) -> None:
        """The loop has not even seen the first entries, and the keys alone have more than 8 MiB."""
        feed = _Feed("m", _Bell(), synced=True)
        feed.part(3, 1, [("%01000d" % i, 1, b"1") for i in range(10000)])
        feed.part(3, 2, [])
        self.assertEqual((feed.fault, len(feed.changes)), (None, 20001))

    def test_one_large_value_is_no_backlog(self) -> None:
        """etcd's clients can write a value above 8 MiB."""
        feed = _Feed("m", _Bell())
        feed.part(3, 1, [])
        feed.change("k", 2, bytes(10 << 20))
        self.assertIsNone(feed.fault)
        feed.change("k", 3, bytes(10 << 20))
        self.assertIsNotNone(feed.fault)


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestPrefixes(Doors):
    def test_entries(self) -> None:
        many = ["a/%03d" % i for i in range(250)] + ["a.%03d" % i for i in range(150)]
        self.fill("m", KEYS + many)
        for data, prefix in itertools.product(self.doors(), ("", "a", "a/", "a/1", "\u00ff", "none", "\U0010ffff")):
            want = sorted(key for key in KEYS + many if key.startswith(prefix))
            self.assertEqual([e.value for e in data.entries("m", prefix=prefix)], want)

    def test_watch(self) -> None:
        for map, s in zip("mn", self.doors()[1:]):
            self.assertEqual([e.synced for e in itertools.islice(s.watch(map, synced=True), 1)], [True])
            versions = {key: s.put(map, key, 1) for key in KEYS}
            for prefix in ("a/", "\u00ff"):
                marked, plain = s.watch(map, prefix=prefix, synced=True), s.watch(map, prefix=prefix)
                first = [Entry(key, 1, versions[key]) for key in KEYS if key.startswith(prefix)]
                for loop in (marked, plain):
                    self.assertEqual([(e, e.synced) for e in (next(loop) for _ in first)], [(e, False) for e in first])
                self.assertTrue(next(marked).synced)
                s.put(map, "b", 2)
                version = s.put(map, prefix + "new", 2)
                s.delete(map, "a0")
                s.delete(map, prefix + "new")
                for loop in (marked, plain):
                    self.assertEqual(next(loop), Entry(prefix + "new", 2, version))
                    gone = next(loop)
                    self.assertEqual((gone.key, gone.deleted, gone.version > version), (prefix + "new", True, True))


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestRanges(Doors):
    def test_ttl(self) -> None:
        s, doors, hour = self.space(), self.doors(), datetime.timedelta(hours=1)
        for map, data in zip("xyz", doors):
            version = data.put(map, "long", b"\xff", 0, ttl=hour)
            with self.assertRaises(DataError) as e:
                data.put(map, "long", 2, 0, ttl=1)
            self.assertEqual(e.exception.outcome, "conflict")
            data.put(map, "long", b"\xff", version, ttl=hour)
            data.transact(lambda tx, map=map: (tx.put(map, "step", 1, ttl=3600), tx.put(map, "plain", 1, ttl=3600)))
            data.put(map, "plain", 2)
            for entry in (data.entry(map, "long"), data.entry(map, "step"), next(data.entries(map))):
                self.assertAlmostEqual(entry.ttl, 3600, delta=100)
            self.assertIsNone(data.entry(map, "plain").ttl)
        loop, began = s.watch("m", synced=True), time.monotonic()
        next(loop)
        for key, data in zip("xyz", doors):
            data.put("m", key, 1, ttl=0.75)
        gone = (entry.key for entry in loop if entry.deleted)
        first = next(gone)
        self.assertGreater(time.monotonic() - began, 0.75)
        self.assertEqual({first, next(gone), next(gone)}, set("xyz"))

    def test_wrong_arguments(self) -> None:
        wrong: dict[type[Exception], list[Any]] = {
            TypeError: [True, False, "30", b"30"],
            ValueError: [0, -1, float("nan"), float("inf"), 10**400, datetime.timedelta(0), datetime.timedelta.max],
        }
        for data in self.doors():
            data.put("m", "k", 1)
            for error, ttls in wrong.items():
                for ttl in ttls:
                    self.assertRaises(error, data.put, "m", "k", 2, ttl=ttl)
                    self.assertRaises(error, data.transact, lambda tx, ttl=ttl: tx.put("m", "k", 2, ttl=ttl))
            self.assertRaises(DataError, data.put, "m", "k", 2, -1, ttl=1)
            for error, name in ((ValueError, ""), (TypeError, None)):
                self.assertRaises(error, data.delete_prefix, "m", name)
                self.assertRaises(error, data.delete_prefix, name, "k")
                self.assertRaises(error, data.delete_map, name)
            self.assertRaises(DataError, data.delete, "m", "")
            self.assertRaises(DataError, data.delete_prefix, "m", "k" * 1025)
            self.assertRaises(TypeError, list, data.entries("m", prefix=b"k"))
            with self.assertRaises(DataError) as e:
                data.delete_map("a/b")
            self.assertNotIn("upgrade", str(e.exception))
            self.assertEqual(data.get("m", "k"), 1)

    def test_delete(self) -> None:
        for data in self.doors():
            data.transact(lambda tx: [tx.put(map, key, 1) for map in ("m", "m2") for key in KEYS])
            data.add("c")
            self.assertEqual([data.delete_prefix("m", p) for p in ("a/", "a/", "\u00ff")], [3, 0, 2])
            self.assertEqual([e.key for e in data.entries("m")], ["a", "a.", "a0", "b", "\u0100"])
            self.assertEqual([data.delete_map("m"), data.delete_map("m")], [5, 0])
            with self.space().lock("l"):
                for call in (data.delete_all, lambda d=data: d.delete_map("lock:l")):
                    with self.assertRaisesRegex(DataError, "evensong lock --break") as e:
                        call()
                    self.assertEqual(e.exception.outcome, "refused")
            self.assertEqual([data.delete_all(), data.delete_all(), data.count("c")], [len(KEYS) + 1, 0, 0])

    def test_delete_all_needs_a_name(self) -> None:
        with evensong.Space(DAEMONS[0], "", timeout=WAIT) as space:
            self.assertRaisesRegex(ValueError, "empty", space.delete_all)
        self.assertRaisesRegex(ValueError, "empty", evensong.Data(self.open(), "").delete_all)
        self.assertRaisesRegex(ValueError, "empty", asyncio.run, evensong.AsyncSpace(DAEMONS[0], "").delete_all())

    def test_timeout_names_the_holder(self) -> None:
        with self.space().lock("l"), self.assertRaisesRegex(TimeoutError, "^another program holds the lock$"):
            with self.space().lock("l", timeout=0):
                self.fail("two programs have the lock")

    def test_daemon_sends_only_the_range(self) -> None:
        s = self.space()
        self.fill("m", KEYS)
        with unittest.mock.patch.object(_Copy, "wants", lambda copy, key: True):
            self.assertEqual(next(s.watch("m", prefix="b")).key, "b")

    def test_watch_large_delete(self) -> None:
        """The daemon lists no changes of such a delete, but begins the copy again."""
        s, keys = self.space(), ["k/%06d" % i for i in range(100_000)]
        for i in range(0, len(keys), 1000):
            steps = [{"do": "put", "map": "m", "key": key, "value": b"1"} for key in keys[i : i + 1000]]
            s._ask(**{"do": "transact", "if": [], "then": steps})
        s.put("m", "other", 1)
        loop = s.watch("m", synced=True)
        self.assertEqual(sum(1 for _ in itertools.takewhile(lambda e: not e.synced, loop)), len(keys) + 1)
        self.assertEqual(s.delete_prefix("m", "k/"), len(keys))
        self.assertEqual([e.key for e in itertools.islice(loop, len(keys)) if e.deleted], keys)
        version = s.put("m", "last", 1)
        self.assertEqual(next(loop), Entry("last", 1, version))

    def test_invalid_has_its_sentence(self) -> None:
        op = evensong._updates._change({"do": "delete", "all": True})
        assert op is not None
        op.take_answer(7, 0, b"upgrade the daemon b")
        self.assertEqual((op.failure().outcome, str(op.failure())), ("invalid", "upgrade the daemon b"))


if __name__ == "__main__":
    unittest.main()
