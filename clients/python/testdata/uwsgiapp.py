# SPDX-License-Identifier: Apache-2.0
"""A web application that uses spaces when uWSGI imports it. It logs the threads that each call leaves."""

import asyncio
import os
import threading

import evensong


def report(call):
    print("threads after %s: %d" % (call, threading.active_count()), flush=True)


space = evensong.Space(os.environ["EVENSONG_SERVER"], "web")
report("opening")
space.update("state", "starts", lambda old: (old or 0) + 1)
report("update")
twin = evensong.AsyncSpace(os.environ["EVENSONG_SERVER"], "web")
asyncio.run(twin.get("state", "starts"))
report("asyncio")
if os.environ.get("HOLDS"):
    space.put_ephemeral("state", "running", 1)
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
        space.put_ephemeral("state", "worker", 1)
    respond("200 OK", [])
    return [b"%d" % space.add("visits")]
