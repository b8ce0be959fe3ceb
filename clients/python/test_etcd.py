# SPDX-License-Identifier: Apache-2.0
"""The keys of etcd's clients, in Data, Space and AsyncSpace, against real daemons."""

from __future__ import annotations

import base64
import itertools
import json

import test_ranges

KEYS = {
    b"a": b'{"json": true}',
    b"empty": b"",
    b"k" * 65535: b"long",
    b"large": b"\xff" * (3 << 19),
    b"\xc3\xa4\xff": b"binary",
}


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
        for space in spaces:
            self.assertTrue({e.key: e.value for e in space.entries("keys", raw=True)} == want)
            self.assertTrue(all(space.get("keys", key, raw=True) == value for key, value in want.items()))
            first = itertools.islice(space.watch("keys", raw=True), len(want))
            self.assertTrue({e.key: e.value for e in first} == want)
            self.assertEqual([e.value for e in space.entries("keys", prefix="\u00e4")], [b"binary"])
            self.assertEqual(space.get("keys", "a"), {"json": True})
