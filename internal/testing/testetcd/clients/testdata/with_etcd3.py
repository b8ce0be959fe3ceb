# SPDX-License-Identifier: Apache-2.0
"""Uses the package etcd3, which speaks gRPC. The arguments are a host and a port."""

import sys
import time

import etcd3

c = etcd3.client(host=sys.argv[1], port=int(sys.argv[2]), timeout=30)

status = c.status()
assert status.version == "3.7.0" and status.leader is not None, vars(status)
assert len(list(c.members)) == 3
assert list(c.list_alarms()) == []
c.defragment()

events, cancel = c.watch_prefix("py/")
c.put("py/a", "1")
c.put(b"py/\xff\x00", b"")
value, meta = c.get("py/a")
assert (value, meta.version) == (b"1", 1)
assert [m.key for _, m in c.get_prefix("py/", sort_order="descend")] == [b"py/\xff\x00", b"py/a"]
assert c.replace("py/a", "1", "2") and not c.replace("py/a", "1", "3")
assert not c.put_if_not_exists("py/a", "4")
ok, answers = c.transaction([c.transactions.version("py/a") == 2], [c.transactions.get("py/a")], [])
assert ok and answers[0][0][0] == b"2"
assert c.delete_prefix("py/").deleted == 2
seen = [next(events) for _ in range(5)]
assert [type(e).__name__ for e in seen] == ["PutEvent"] * 3 + ["DeleteEvent"] * 2, seen
assert [e.value for e in seen[:3]] == [b"1", b"", b"2"]
cancel()

c.compact(seen[-1].mod_revision)
try:
    next(c.watch("py/a", start_revision=meta.mod_revision)[0])
    raise AssertionError("a watch has begun below the compaction")
except etcd3.exceptions.RevisionCompactedError as e:
    assert e.compacted_revision == seen[-1].mod_revision

lease = c.lease(60)
c.put("py/leased", "x", lease=lease)
assert lease.refresh()[0].TTL == 60 and lease.granted_ttl == 60 and list(lease.keys) == [b"py/leased"]
lease.revoke()
assert c.get("py/leased") == (None, None)

began = time.monotonic()
c.put("py/short", "x", lease=c.lease(2))
while c.get("py/short")[0]:
    time.sleep(0.1)
assert time.monotonic() - began >= 2

with c.lock("py", ttl=60) as lock:
    assert lock.is_acquired()
assert not lock.is_acquired()
c.close()
