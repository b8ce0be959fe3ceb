# SPDX-License-Identifier: Apache-2.0
"""Calls while the daemon is silent, or while the system refuses another thread."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import random
import socket
import threading
import time
import unittest
import unittest.mock
from collections.abc import Iterator

import evensong
import test_space
from test_evensong import DAEMONS, WAIT
from test_roamer import Proxy


class SilentProxy(Proxy):
    """Holds all bytes back while flows is not set. Its connections stay open."""

    def __init__(self, test: unittest.TestCase) -> None:
        self.flows = threading.Event()
        self.flows.set()
        super().__init__(test, DAEMONS[0], random.Random(), 0)
        test.addCleanup(self.flows.set)

    def copy(self, source: socket.socket, target: socket.socket, room: int) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                self.flows.wait()
                target.sendall(data)
        for sock in (source, target):
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def refuse_thread(name: str) -> Iterator[None]:
    """Lets the next start of a thread with this name fail. The with block must try to start one."""
    start, refusals = threading.Thread.start, [RuntimeError("can't start new thread")]

    def refuse(thread: threading.Thread) -> None:
        if thread.name == name and refusals:
            raise refusals.pop()
        start(thread)

    with unittest.mock.patch.object(threading.Thread, "start", refuse):
        yield
    assert not refusals, name


no_bare_thread = unittest.mock.patch("_thread.start_new_thread", side_effect=RuntimeError("can't start new thread"))


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestTrouble(test_space.Spaces):
    def silenced(self) -> tuple[evensong.Space, SilentProxy]:
        """Returns a space whose only daemon has just fallen silent."""
        proxy = SilentProxy(self)
        s = self.space(proxy.address)
        s.put("m", "k", 1)
        proxy.flows.clear()
        return s, proxy

    def time_out(self, s: evensong.Space, timeout: float) -> float:
        """Returns the seconds until lock gives up."""
        began = time.monotonic()
        with self.assertRaises(TimeoutError), s.lock("l", timeout):
            self.fail("the lock is held without an answer")
        return time.monotonic() - began

    def test_one_attempt_ends_at_silence(self) -> None:
        """timeout=0 waits neither for the end of the connection nor for the removal of its entry."""
        s, proxy = self.silenced()
        patient = unittest.mock.patch.multiple(evensong._locks, _UNSENT=WAIT, _RETREAT=WAIT)
        with patient, unittest.mock.patch.object(evensong._reader, "_MUTE", 2 * WAIT):
            self.assertLess(self.time_out(s, 0), WAIT)
        proxy.flows.set()
        s.add("c")  # it follows the removal
        self.assertEqual(list(s.entries("lock:l")), [])
        with s.lock("l", 0):
            pass

    def test_timeout_is_not_prolonged(self) -> None:
        """The silence is too short to be noticed. One prompt attempt is enough, because the machine may be busy."""

        def is_prompt() -> bool:
            s, proxy = self.silenced()
            seconds = self.time_out(s, 0.05)
            proxy.flows.set()
            return seconds < 1

        self.assertTrue(any(is_prompt() for _ in range(5)))

    def test_async_disconnect_with_unsent_bytes(self) -> None:
        async def test() -> None:
            proxy = SilentProxy(self)
            session = await evensong.connect_async(proxy.address)
            proxy.flows.clear()
            with contextlib.suppress(asyncio.TimeoutError):
                while True:
                    await asyncio.wait_for(session.multicast(bytes(100_000), self.group), 0.2)
            with unittest.mock.patch("evensong._async_session._CLOSE_TIMEOUT", 0.1):
                await asyncio.wait_for(session.disconnect(), WAIT)

        asyncio.run(test())

    def test_dropped_space_ends(self) -> None:
        """Only a space with ephemeral entries goes on."""

        async def use() -> evensong.AsyncSpace:
            space = evensong.AsyncSpace(DAEMONS[0], self.group)
            await space.put("m", "plain", 1)
            return space

        spaces: list[evensong.Space | evensong.AsyncSpace] = [asyncio.run(use())]
        spaces.append(evensong.Space(DAEMONS[0], self.group))
        ending = [space._engine._thread for space in spaces]
        lasting = evensong.Space(DAEMONS[0], self.group)
        lasting.put_ephemeral("m", "ephemeral", 1)
        engine = lasting._engine
        self.addCleanup(engine._stop)
        with self.assertWarns(ResourceWarning):
            del lasting, spaces
            gc.collect()
        for thread in ending:
            assert thread is not None
            thread.join(WAIT)
            self.assertFalse(thread.is_alive())
        with engine.mutex:
            engine._stop_if_dropped()
            self.assertEqual((engine._dropped, engine.closed), (True, False))

    def test_no_thread_for_the_first_call(self) -> None:
        async def test() -> None:
            s = evensong.AsyncSpace(DAEMONS[0])
            try:
                with no_bare_thread, self.assertRaises(RuntimeError):
                    await s.add("none")
                with refuse_thread("evensong.Space"), self.assertRaises(RuntimeError):
                    await s.count("none")
                self.assertEqual(await s.count("none"), 0)
            finally:
                await s.close()

        asyncio.run(test())

    def test_no_thread_for_the_first_connection(self) -> None:
        async def test() -> None:
            async with evensong.AsyncSpace(DAEMONS[0]):
                self.fail("the space has connected without its threads")

        for name in ("evensong.Space connects", "evensong.Space writes"):
            with self.subTest(name), refuse_thread(name), self.assertRaisesRegex(evensong.Error, "new thread"):
                asyncio.run(asyncio.wait_for(test(), WAIT))

    def test_no_thread_for_the_next_connection(self) -> None:
        for name in ("evensong.Space connects", "evensong.Space writes"):
            proxy = SilentProxy(self)
            s = self.space(proxy.address)
            with self.subTest(name), refuse_thread(name):
                proxy.pause()
                proxy.paused = False
                self.assertEqual(s.count("none"), 0)

    def test_no_thread_for_turns(self) -> None:
        data = evensong.Data(self.open(), self.group)
        with no_bare_thread:
            self.assertEqual(data.update("m", "k", lambda old: 1), 1)

    def test_no_thread_for_a_move(self) -> None:
        proxy = SilentProxy(self)
        with evensong.roam([proxy.address]) as roamer:
            proxy.pause()
            proxy.paused = False
            self.assertIsInstance(roamer.receive(WAIT), evensong.Lost)
            with no_bare_thread, self.assertRaises(RuntimeError):
                roamer.receive(WAIT)
            self.assertIsInstance(roamer.receive(WAIT), evensong.Moved)


if __name__ == "__main__":
    unittest.main()
