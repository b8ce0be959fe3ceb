# SPDX-License-Identifier: Apache-2.0
"""A holder of a lock writes faster than its daemon reads. The daemon is a model, and the time is virtual."""

from __future__ import annotations

import queue
import struct
import unittest
from collections import deque
from typing import Any
from unittest import mock

from evensong import NULL, DataError
from evensong._copies import _Roster
from evensong._engine import _Engine
from evensong._link import _Link
from evensong._native import _KEEP, _OPEN, _UPDATE, _Fields, _NativeDecoder
from evensong._updates import _Operation

DONE = 1  # an outcome
LEASE = 3.0  # seconds
VALUE = bytes(100_000)


class SlowDaemon:
    """Answers the frames of one program in their order. It also stands in for the bell of a waiting call."""

    def __init__(self) -> None:
        self.now = 100.0
        self.bytes_per_second = 1e6
        self.frames: deque[tuple[int, bytes]] = deque()
        self.least_lease = LEASE  # the shortest time that the program had left
        self.engine: Any = _Engine("unix:/unused", "s", (NULL,), None, None)
        self.engine.start = lambda: None
        self.engine._link = self
        self.engine.rosters["lock:l"] = mock.Mock()
        self.engine.until = self.now + LEASE
        self.engine.updates.commits, self.engine.updates.client = True, 7

    def push(self, kind: int, body: bytes) -> None:
        self.frames.append((kind, body))

    def step(self) -> None:
        """Lets the program send a KEEP if one is due, and answers the oldest frame."""
        if self.now >= self.engine._due:
            self.engine._keep(self.now)
        kind, body = self.frames.popleft()
        self.now += len(body) / self.bytes_per_second
        self.least_lease = min(self.least_lease, self.engine.until - self.now)
        if kind == _KEEP:
            self.engine._on_kept(_Fields(body[:4] + struct.pack("<IQ", int(LEASE * 1000), 1)))
        else:
            client, number = struct.unpack_from(">xQQ", body)
            self.engine._on_answer(_Fields(struct.pack("<QQQQB3x", client, number, 1, 1, DONE)))

    async def wait(self, seconds: float) -> None:
        if self.engine.updates.commits:
            self.step()
        else:
            self.now += seconds

    def ring(self) -> None:
        """Does nothing, because wait returns after each frame."""


class TestOvertaking(unittest.TestCase):
    def test_keep_overtakes_large_update_but_no_reopened_lock(self) -> None:
        link: Any = _Link.__new__(_Link)
        link._out, link._owner, link._sock = queue.SimpleQueue(), mock.Mock(forked=lambda: False), mock.Mock()
        decoder = _NativeDecoder()
        arrived: list[int] = []

        def receive(data: bytes) -> None:
            arrived.extend(kind for kind, _ in decoder.feed(data))
            if len(arrived) == 5:
                link._out.put(b"")

        link._sock.sendall = receive
        engine, lock = SlowDaemon().engine, _Roster("lock:l")
        engine._link, engine._usable = link, True
        link.push(_UPDATE, bytes(1 << 20))
        engine.open(lock)
        engine._keep(0.0)
        engine._open_again(lock)
        engine._keep(0.0)
        link._write()
        self.assertEqual(arrived, [_KEEP, _UPDATE, _OPEN, _OPEN, _KEEP])


class TestLoad(unittest.TestCase):
    def setUp(self) -> None:
        self.daemon = SlowDaemon()
        clock = mock.patch("time.monotonic", lambda: self.daemon.now)
        clock.start()
        self.addCleanup(clock.stop)

    def write(self, backlog: int, timeout: float) -> None:
        """Makes a call behind a backlog of updates."""
        engine = self.daemon.engine
        for _ in range(backlog):
            engine.updates.submit(_Operation(1, "m", VALUE))
        call = engine.do(self.daemon, _Operation(1, "m", VALUE), self.daemon.now + timeout)
        self.assertRaises(StopIteration, call.send, None)

    def test_lease_and_calls_outlast_backlog(self) -> None:
        for throughput in (4e5, 4e6, 2e6, 1e6):
            self.daemon.bytes_per_second = throughput
            self.write(int(4 * LEASE * throughput / len(VALUE)), timeout=15)
            self.assertGreater(self.daemon.least_lease, LEASE / 6, throughput)

    def test_timeout_names_backlog(self) -> None:
        self.assertRaisesRegex(DataError, "nothing was done: earlier changes", self.write, 200, timeout=15)

    def test_call_fails_early_without_quorum(self) -> None:
        self.daemon.engine.updates.submit(_Operation(1, "m", VALUE))
        self.daemon.engine.updates.commits = False
        began = self.daemon.now
        self.assertRaisesRegex(DataError, "nothing was done", self.write, 0, timeout=15)
        self.assertEqual(self.daemon.now - began, 5)


if __name__ == "__main__":
    unittest.main()
