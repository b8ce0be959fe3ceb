# SPDX-License-Identifier: Apache-2.0
"""The options lease and release_on_exit, against real daemons. The tests with processes are in internal/testing/e2e."""

from __future__ import annotations

import asyncio
import datetime
import os
import socket
import sys
import time
import unittest
from typing import Any
from unittest import mock

import evensong
import test_async
import test_space
from evensong import DataError, Terms, _engine, _terms
from evensong._native import _Fields
from test_evensong import DAEMONS, WAIT
from test_takeover import until


class TestArguments(unittest.TestCase):
    def test_lease(self) -> None:
        wrong: Any
        for wrong in (0, 0.99, -1, float("nan"), datetime.timedelta(0)):
            self.assertRaisesRegex(ValueError, "at least 1 s", evensong.AsyncSpace, lease=wrong)
        for wrong in ("1", True):
            self.assertRaisesRegex(TypeError, "seconds", evensong.AsyncSpace, lease=wrong)

    def test_release_needs_local_daemon(self) -> None:
        with self.assertRaisesRegex(DataError, "on this machine") as caught:
            evensong.AsyncSpace("localhost:4803", release_on_exit=True)
        self.assertEqual(caught.exception.outcome, "unsupported")


@unittest.skipUnless(sys.platform == "linux", "only Linux has pidfds")
class TestWithoutPidfdOpen(unittest.TestCase):
    def setUp(self) -> None:
        self.ours, self.theirs = socket.socketpair()
        self.addCleanup(self.ours.close)
        self.addCleanup(self.theirs.close)
        if hasattr(os, "pidfd_open"):
            self.addCleanup(setattr, os, "pidfd_open", vars(os).pop("pidfd_open"))

    def test_system_call(self) -> None:
        self.assertEqual(_terms._send_with_process(self.ours, b"x"), (1, ""))
        handle = socket.recv_fds(self.theirs, 1, 1)[1][0]
        self.addCleanup(os.close, handle)
        self.assertIn("pidfd", os.readlink("/proc/self/fd/%d" % handle))

    def test_other_numbering(self) -> None:
        with mock.patch.object(os, "uname", return_value=mock.Mock(machine="mips64")):
            sent, cause = _terms._send_with_process(self.ours, b"x")
        self.assertEqual(sent, 0)
        self.assertIn("this build of Python", cause)

    def test_cause(self) -> None:
        with mock.patch.dict(sys.modules, ctypes=None):
            sent, cause = _terms._send_with_process(self.ours, b"x")
        self.assertEqual(sent, 0)
        with self.assertRaisesRegex(DataError, "this build of Python"):
            _terms._Negotiation(None, True, ["unix:/a"]).take_grant(_Fields(bytes(8) + b"no handle"), cause)


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestLease(test_space.Spaces):
    """These daemons expect pauses of 3.6 s. So their shortest lease is 7.2 s, and their usual one 11 s."""

    def test_patience_follows_timers(self) -> None:
        s = self.space()
        s.put("m", "k", 1)
        until(lambda: s._engine.negotiation.pause == 11 / 4)
        self.assertIsNone(s.terms())

    def test_lease_follows_timers(self) -> None:
        self.assertIsNone(self.space().terms())
        with evensong.Space(DAEMONS[0], self.group, timeout=WAIT, lease=1) as s, s.lock("l"):
            until(lambda: s.terms() == Terms(7.2))
            self.assertLessEqual(s._engine.until - time.monotonic(), 7.2)

    def test_late_grant(self) -> None:
        """A daemon that catches up has a majority, but grants the lease late."""
        wait = _engine._Engine.wait
        timeouts = []

        async def time_out(engine: Any, bell: Any, ready: Any, end: Any) -> None:
            if end is None:
                await wait(engine, bell, ready, end)
                await wait(engine, bell, lambda: engine.negotiation.granted and engine.updates.commits, end)
            else:
                timeouts.append(end)
            engine.negotiation.is_accepted = len(timeouts) == 2  # only the first space gets its grant

        with mock.patch.object(_engine._Engine, "wait", time_out):
            s = evensong.Space(DAEMONS[0], self.group, timeout=WAIT, lease=1)
            timeouts.append(None)
            self.assertRaisesRegex(DataError, "caught up", evensong.Space, DAEMONS[0], timeout=WAIT, lease=1)
        with s:
            until(lambda: s.terms() == Terms(7.2))

    def test_async(self) -> None:
        async def test() -> None:
            async with evensong.AsyncSpace(DAEMONS[0], self.group, lease=datetime.timedelta(days=100)) as s:
                await test_async.until(lambda: s.terms() == Terms(11))

        asyncio.run(test())


if __name__ == "__main__":
    unittest.main()
