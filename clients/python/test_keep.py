# SPDX-License-Identifier: Apache-2.0
"""An update changes only what its function has changed. Go passes the same table."""

from __future__ import annotations

import asyncio
import decimal
import functools
import json
import pathlib
import time
import unittest
from typing import Any, Callable

import evensong
import test_space
from test_evensong import DAEMONS

TABLE = pathlib.Path(__file__).resolve().parents[2] / "replicated" / "testdata" / "updates.txt"


def changed(path: str, value: Any) -> Any:
    if path != "-":
        *steps, last = (int(step) if step.isdigit() else step for step in path.split("."))
        parent = functools.reduce(lambda part, step: part[step], steps, value)
        parent[last] += [1] if isinstance(parent[last], list) else 1
    return value


def exact(text: Any) -> Any:
    return json.loads(text, parse_float=decimal.Decimal)


def count(old: Any) -> Any:
    if old is None:
        raise KeyError("expired")
    return old + 1


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestKeep(test_space.Spaces):
    def ways(self, space: evensong.Space) -> list[Callable[[str, str, Callable[[Any], Any]], Any]]:
        """Returns each way to read, modify and write an entry."""
        session = evensong.connect(DAEMONS[0])
        self.addCleanup(session.close)

        async def in_task(map: str, key: str, change: Callable[[Any], Any]) -> None:
            async with evensong.AsyncSpace(DAEMONS[0], space._space) as other:
                await other.update(map, key, change)

        return [
            space.update,
            lambda map, key, change: space.transact(lambda tx: tx.put(map, key, change(tx.get(map, key)))),
            evensong.Data(session, space._space).update,
            lambda map, key, change: asyncio.run(in_task(map, key, change)),
        ]

    def test_table(self) -> None:
        space = self.space()
        rows = [line.split(" | ") for line in TABLE.read_text().splitlines() if not line.startswith("#")]
        for modify in self.ways(space):
            for stored, path, want in rows:
                space.put("m", "k", stored.encode(), ttl=1000)
                try:
                    modify("m", "k", functools.partial(changed, path))
                except ValueError:
                    self.assertTrue(want.endswith("?"), stored)
                    want = stored
                entry = space.entry("m", "k", raw=True)
                assert entry is not None and entry.ttl is not None, stored
                self.assertEqual(exact(entry.value), exact(want.rstrip("?")))
                self.assertTrue(900 < entry.ttl < 1001, entry)

    def test_updates_do_not_prolong(self) -> None:
        space = self.space()
        for modify in self.ways(space):
            began = time.monotonic()
            space.put("m", "k", 0, ttl=1)
            with self.assertRaises(KeyError):
                while time.monotonic() < began + 30:
                    modify("m", "k", count)
            self.assertGreater(time.monotonic() - began, 1)

    def test_owner(self) -> None:
        owner, other = self.space(), self.space()
        owner.put_ephemeral("m", "k", 0)
        ways = self.ways(owner)
        for modify in ways[:2]:
            modify("m", "k", count)
        for modify in (*ways[2:], other.update):
            with self.assertRaisesRegex(evensong.DataError, "ends with another program"):
                modify("m", "k", count)
        self.assertEqual(other.get("m", "k"), 2)
        owner.close()
        self.assertTrue(
            any(e.deleted or e.synced and other.get("m", "k") is None for e in other.watch("m", synced=True))
        )

    def test_update_before_ephemeral_returns(self) -> None:
        owner = self.space()
        for modify in self.ways(owner)[:2]:
            second = self.space()
            owner.put_ephemeral("m", "k", 7)
            second.put_ephemeral("m", "k", 1)
            second.close()
            while owner.get("m", "k") == 1:
                time.sleep(0.001)
            modify("m", "k", lambda old: (old or 0) + 1)
            self.assertEqual(owner.get("m", "k"), 8)
            self.space().delete("m", "k")  # it does not return after that
            modify("m", "k", lambda old: (old or 0) + 1)
            self.assertEqual(owner.get("m", "k"), 1)

    def test_put_after_delete_replaces(self) -> None:
        def replace(tx: evensong.Transaction) -> None:
            old = tx.get("m", "k")
            tx.put("m", "k", 2)
            tx.get("m", "k")
            tx.delete("m", "k")
            tx.get("m", "k")
            tx.put("m", "k", old, ttl=1000)
            tx.put("m", "k", old)

        space = self.space()
        space.put("m", "k", 1, ttl=1000)
        space.transact(replace)
        self.assertEqual([(e.value, e.ttl) for e in space.entries("m")], [(1, None)])
