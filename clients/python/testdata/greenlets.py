# SPDX-License-Identifier: Apache-2.0
"""Forks with gevent while it holds a lock. The child prints which threads of the package have not ended."""

from gevent import monkey

monkey.patch_all()

import contextlib  # noqa: E402
import gc  # noqa: E402
import os  # noqa: E402
import sys  # noqa: E402
import time  # noqa: E402
import traceback  # noqa: E402

import evensong  # noqa: E402
import gevent  # noqa: E402
import greenlet  # noqa: E402


def running():
    frames = [g.gr_frame for g in gc.get_objects() if isinstance(g, greenlet.greenlet) and g.gr_frame]
    calls = [call for frame in frames for call in traceback.extract_stack(frame)]
    return sorted({call.name for call in calls if call.filename.startswith(os.path.dirname(evensong.__file__))})


def receive(session):
    with contextlib.suppress(evensong.Error):
        session.receive(timeout=20)


# One greenlet closes a session just after another one has begun to poll it.
closed = evensong.connect(sys.argv[1])
gevent.joinall([gevent.spawn(receive, closed), gevent.spawn(closed.kill)], raise_error=True)
assert closed._sock.fileno() == -1

evensong._session._TICK = 0.05
searching = evensong.AsyncSpace("unix:" + sys.argv[2])  # no daemon listens there
with searching._engine.mutex:
    searching._engine.start()
with evensong.Space(sys.argv[1]) as space, evensong.roam([sys.argv[1]]) as roamer, space.lock("l") as lock:
    assert {"_follow", "_write", "_try", "run"} <= set(running()), running()
    child = os.fork()
    if child == 0:
        until = time.monotonic() + 20
        while running() and time.monotonic() < until:
            time.sleep(0.05)
        print("child:", running(), lock.held(), space.add("c"), flush=True)
        os._exit(0)
    os.waitpid(child, 0)
    print("parent:", lock.held(), evensong.Data(roamer).add("c"))
