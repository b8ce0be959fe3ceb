# SPDX-License-Identifier: Apache-2.0
"""A web application that uses spaces when uWSGI imports it. It logs the threads that each call leaves."""

import asyncio
import os
import threading

import evensong


def report(call):
    print("threads after %s: %d" % (call, threading.active_count()), flush=True)


def put_ephemeral(key):
    try:
        space.put_ephemeral("state", key, 1)
    except RuntimeError as e:
        print("refused:", e, flush=True)


space = evensong.Space(os.environ["EVENSONG_SERVER"], "web")
report("opening")
space.update("state", "starts", lambda old: (old or 0) + 1)
report("update")
twin = evensong.AsyncSpace(os.environ["EVENSONG_SERVER"], "web")
asyncio.run(twin.get("state", "starts"))
report("asyncio")
if os.environ.get("HOLDS"):
    put_ephemeral("running")
    report("put_ephemeral")
    with space.lock("migration", timeout=0) as lock:
        space.put("state", "migrated", True)
        assert lock.held()
    report("lock")
    for _ in space.watch("state"):
        break
    report("watch")


def application(request, respond):
    if request["PATH_INFO"] == "/ephemeral":
        put_ephemeral("worker")
    respond("200 OK", [])
    return [b"%d" % space.add("visits")]
