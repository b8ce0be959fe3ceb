# SPDX-License-Identifier: Apache-2.0
"""The keys of etcd's clients, in Data, Space and AsyncSpace, against real daemons."""

from __future__ import annotations

import base64
import itertools
import json
from typing import Any, Callable

import evensong
import test_ranges

KEYS = {
    b"a": b'{"json": true}',
    b"empty": b"",
    b"k" * 65535: b"long",
    b"large": b"\xff" * (3 << 19),
    b"\xc3\xa4\xff": b"binary",
}

# What a program puts, what the daemons store, and what a program reads.
PLAIN = [
    ("db1", b"db1", "db1"),
    ("1.10", b"1.10", "1.10"),
    (b"1.10", b"1.10", "1.10"),
    ('"\u00e4"\n', b'"\xc3\xa4"\n', '"\u00e4"\n'),
    ("", b"", ""),
    (b"\xff", b"\xff", b"\xff"),
]


class TestEtcd(test_ranges.Doors):
    def test_all_keys_and_their_bytes(self) -> None:
        self.group = "etcd"
        engine = self.space()._engine
        lines = ['{"do":"import","space":"etcd","map":"keys"}']
        for key, value in KEYS.items():
            fields = {"key_bytes": base64.b64encode(key).decode(), "bytes": base64.b64encode(value).decode()}
            lines.append(json.dumps({"map": "keys", **fields}))
        with engine.mutex:  # the client has no call that writes such keys
            engine._ask_daemon("\n".join(lines).encode())
        want = {key.decode(errors="surrogateescape"): value for key, value in KEYS.items()}
        _, *spaces = self.doors()
        next(spaces[0].watch("keys"))  # waits for the import
        texts = spaces[0].transact(lambda tx: tx.get_many("keys", want))
        self.assertTrue(texts == {key: spaces[0].get("keys", key) for key in want})
        for space in spaces:
            self.assertTrue({e.key: e.value for e in space.entries("keys", raw=True)} == want)
            self.assertTrue(all(space.get("keys", key, raw=True) == value for key, value in want.items()))
            first = itertools.islice(space.watch("keys", raw=True), len(want))
            self.assertTrue({e.key: e.value for e in first} == want)
            self.assertEqual([e.value for e in space.entries("keys", prefix="\u00e4")], ["binary"])
            self.assertEqual(space.get("keys", "a"), '{"json": true}')

    def test_values_are_never_json(self) -> None:
        self.group = "etcd"
        doors = self.doors()
        self.addCleanup(doors[0].delete_prefix, "keys", "plain/")
        for space, (value, stored, read) in itertools.product(doors, PLAIN):
            writes: list[Callable[[Any, Any], object]] = [
                lambda s, v: s.put("keys", "plain/k", v),
                lambda s, v: s.update("keys", "plain/k", lambda _: v),
                lambda s, v: s.transact(lambda tx: tx.put("keys", "plain/k", v)),
            ]
            if space is not doors[0]:
                writes.append(lambda s, v: s.put_ephemeral("keys", "plain/k", v))
            for write in writes:
                space.put("keys", "plain/k", "other")
                write(space, value)
                self.assertRaisesRegex(TypeError, "json.dumps", write, space, {"a": 1})
                self.assertEqual(space.get("keys", "plain/k", raw=True), stored)
            self.assertEqual(space.get("keys", "plain/k"), read)
            self.assertEqual([e.value for e in space.entries("keys", prefix="plain/")], [read])
            if space is not doors[0]:
                self.assertEqual(next(space.watch("keys", prefix="plain/")).value, read)
            space.put("keys", "plain/k", value)
            self.assertEqual(space.update("keys", "plain/k", lambda old: old), read)
            self.assertEqual(doors[0].transact(lambda tx: tx.get("keys", "plain/k")), read)
            self.assertEqual(space.get("keys", "plain/k", raw=True), stored)

    def test_transaction_reads_its_own_text(self) -> None:
        self.group = "etcd"
        space = self.space()
        self.addCleanup(space.delete, "keys", "own")

        def change(tx: evensong.Transaction) -> None:
            for value, _, read in PLAIN:
                tx.put("keys", "own", value)
                self.assertEqual(tx.get("keys", "own"), read)

        space.transact(change)
