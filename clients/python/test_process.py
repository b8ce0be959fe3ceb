# SPDX-License-Identifier: Apache-2.0
"""What happens to a process: fork and pickling."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import os
import pickle
import signal
import sys
import threading
import time
import traceback
import typing
import unittest
import unittest.mock
import warnings
from typing import Any, Callable

import evensong
import test_space
from evensong import Code, DataError, Error
from evensong._fork import _parent_sockets
from test_evensong import DAEMONS, WAIT


class TestPickle(unittest.TestCase):
    def test_errors(self) -> None:
        errors = [
            Error(Code.REJECT_AUTH, "why"),
            Error(-99),
            DataError("conflict", "m/k has version 7"),
            evensong.UnknownOutcome("unknown", ""),
        ]
        for error in errors:
            for twin in (pickle.loads(pickle.dumps(error)), copy.deepcopy(error)):
                self.assertEqual((type(twin), str(twin), vars(twin)), (type(error), str(error), vars(error)))
        lost = evensong.Lost("4803", Error(Code.CONNECTION_CLOSED))
        self.assertEqual(str(pickle.loads(pickle.dumps(lost))), str(lost))

    def test_paths(self) -> None:
        """Pickles name no private module, so that all releases read them."""
        for name in evensong.__all__:
            value = getattr(evensong, name)
            if isinstance(value, type):
                self.assertIn(b"cevensong\n%s\n" % name.encode(), pickle.dumps(value, 0))
                typing.get_type_hints(value)  # they are looked up in that module, too


def fork(child: Callable[[], object]) -> int:
    """Runs a function in a child, and returns its process ID."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # of a fork beside threads
        pid = os.fork()
    if pid:
        return pid
    try:
        signal.alarm(int(2 * WAIT))
        child()
        os._exit(0)
    except BaseException:
        traceback.print_exc()
    os._exit(1)


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
@unittest.skipUnless(hasattr(os, "fork"), "this system cannot fork")
class TestFork(test_space.Spaces):
    def join(self, *children: int) -> None:
        self.assertEqual([os.waitpid(pid, 0)[1] for pid in children], [0] * len(children))

    def test_spaces_connect_anew(self) -> None:
        """Children and grandchildren get their own values, also if another thread had the mutex at the fork."""
        s, twin = self.space(), evensong.AsyncSpace(DAEMONS[0], self.group)
        self.addCleanup(lambda: asyncio.run(twin.close()))
        for key in "abc":
            asyncio.run(twin.put("m", key, key))

        def work(key: str) -> None:
            for _ in range(10):
                self.assertEqual(s.get("m", key), key)
                s.add("c")
            self.assertEqual(asyncio.run(twin.get("m", key)), key)
            if key == "a":
                self.join(fork(lambda: work("c")))
            s.close()

        locked, forked = threading.Event(), threading.Event()

        def hold() -> None:
            with s._engine.mutex:
                locked.set()
                forked.wait()

        holder = threading.Thread(target=hold)
        holder.start()
        locked.wait()
        children = fork(lambda: work("a")), fork(lambda: work("b"))
        forked.set()
        holder.join()
        self.join(*children)
        self.assertEqual(s.count("c"), 30)

    def test_parent_keeps_its_things(self) -> None:
        """A child that leaves all with blocks ends nothing of its parent."""
        with contextlib.ExitStack() as blocks:
            s = blocks.enter_context(self.space())
            lock = blocks.enter_context(s.lock("l"))
            s.put_ephemeral("m", "parent", 1)
            entries = s.watch("m")
            next(entries)

            def child() -> None:
                self.assertFalse(lock.held())
                self.assertRaisesRegex(Error, "fork", next, entries)
                with self.assertRaises(TimeoutError), s.lock("l", timeout=0):
                    self.fail("two processes have the lock")
                blocks.close()

            self.join(fork(child))
            s.put("m", "later", 1)
            self.assertEqual((lock.held(), s.get("m", "parent"), next(entries).key), (True, 1, "later"))

    def test_sessions_refuse(self) -> None:
        self.refuse(self.open())
        with evensong.roam(DAEMONS) as roamer:
            self.refuse(roamer)

    def refuse(self, session: Any) -> None:
        data = evensong.Data(session, self.group)

        def child() -> None:
            self.assertRaisesRegex(Error, "fork", data.add, "c")
            self.assertRaisesRegex(Error, "fork", session.multicast, b"", self.group)
            self.assertRaisesRegex(Error, "fork", session.join, self.group)
            self.assertRaisesRegex(Error, "fork", session.receive)
            session.disconnect()
            session.kill()

        before = data.count("c")
        self.join(fork(child))
        self.assertEqual(data.add("c"), before + 1)

    def test_daemonizing_keeps_the_session(self) -> None:
        """Of the two children of a parent that has exited, one inherits its session."""
        if sys.platform != "linux":
            self.skipTest("only Linux locks sockets")
        self.assertEqual(self.daemonize(self.open), b"+-")
        self.assertEqual(self.daemonize(lambda: evensong.roam(DAEMONS)), b"+-")

    def daemonize(self, connect: Callable[[], Any]) -> bytes:
        """Returns + for each child that could use the session, and - for each that was refused."""
        (results, report), (gate, release) = os.pipe(), os.pipe()

        def child(data: evensong.Data, parent: int) -> None:
            os.close(release)
            while os.getppid() == parent:
                time.sleep(0.01)
            try:
                data.add("c")
                os.write(report, b"+")
            except Error:
                os.write(report, b"-")
            os.read(gate, 1)

        def parent() -> None:
            data, me = evensong.Data(connect(), self.group), os.getpid()
            for _ in range(2):
                fork(lambda: child(data, me))

        try:
            self.join(fork(parent))
        finally:
            os.close(report)
        try:
            return bytes(sorted(os.read(results, 1) + os.read(results, 1)))
        finally:
            for fd in (results, gate, release):
                os.close(fd)

    def test_child_keeps_no_lock(self) -> None:
        """The connection of a parent that dies with a lock ends, although its child goes on."""
        r, w = os.pipe()

        def parent() -> None:
            os.close(w)
            self.space().lock("l").__enter__()
            sockets = list(_parent_sockets)
            self.assertTrue(sockets)
            self.join(fork(lambda: self.assertEqual({sock.fileno() for sock in sockets}, {-1})))
            fork(lambda: os.read(r, 1))

        try:
            self.join(fork(parent))
            with self.space().lock("l", timeout=2 * WAIT):
                pass
        finally:
            os.close(r)
            os.close(w)


if __name__ == "__main__":
    unittest.main()
