# SPDX-License-Identifier: Apache-2.0
"""Uses the package etcd3gw, which speaks JSON. The arguments are a host and a port."""

import sys

from etcd3gw.client import Etcd3Client

c = Etcd3Client(host=sys.argv[1], port=int(sys.argv[2]), api_path="/v3/")

assert c.status()["version"] == "3.7.0"
assert len(c.members()) == 3

events, cancel = c.watch_prefix("gw/")
assert c.create("gw/a", "1") and not c.create("gw/a", "2")
assert c.put("gw/b", "x" * 100_000)
assert c.replace("gw/a", "1", "2") and not c.replace("gw/a", "1", "3")
assert c.get("gw/a") == [b"2"] and c.get("gw/none") == []
assert [m["key"] for _, m in c.get_prefix("gw/", sort_order="descend", sort_target="key")] == [b"gw/b", b"gw/a"]
assert c.delete("gw/a") and not c.delete("gw/a")
seen = [next(events) for _ in range(4)]
assert [(e.get("type"), e["kv"]["key"]) for e in seen] == [
    (None, b"gw/a"),
    (None, b"gw/b"),
    (None, b"gw/a"),
    ("DELETE", b"gw/a"),
], seen
cancel()

lease = c.lease(60)
assert c.put("gw/leased", "x", lease=lease)
assert lease.refresh() == 60 and 0 < lease.ttl() <= 60 and lease.keys() == [b"gw/leased"]
assert lease.revoke() and c.get("gw/leased") == []

first, second = c.lock("gw", ttl=60), c.lock("gw", ttl=60)
assert first.acquire() and first.is_acquired() and not second.acquire()
assert first.refresh() == 60 and first.release() and second.acquire()
