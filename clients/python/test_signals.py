# SPDX-License-Identifier: Apache-2.0
"""Real signals at random moments. TestUnits runs these tests with each Python of the machine."""

from __future__ import annotations

import contextlib
import functools
import gc
import os
import random
import signal
import socket
import ssl
import sys
import threading
import time
import unittest
import unittest.mock
from collections.abc import Iterator
from typing import Any, Callable

import evensong
import test_space
from evensong import Error
from evensong._sockets import _send_frame
from test_evensong import DAEMONS, TLS, WAIT
from test_roamer import Proxy
from test_takeover import until
from test_trouble import SilentProxy
from test_turns import more, settled, unlimited

SECONDS = float(os.environ.get("EVENSONG_SIGNAL_SECONDS", "0.3"))  # of each series of signals
# The package has except clauses for most of these classes.
KINDS = (KeyboardInterrupt, TimeoutError, OSError, ValueError, RuntimeError)


def moments(longest: float) -> Iterator[float]:
    """Returns delays for a series of signals. Short delays are more frequent."""
    end, count = time.monotonic() + SECONDS, 0
    while count < 10 or time.monotonic() < end:
        count += 1
        yield 1e-6 + longest * random.random() ** 2


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
@unittest.skipUnless(hasattr(signal, "setitimer"), "this system has no timers with signals")
class TestSignals(test_space.Spaces):
    def setUp(self) -> None:
        super().setUp()
        self.pending: list[Callable[[], object]] = []  # the work of the next signal
        self.raised: list[BaseException] = []  # as in a shell, their tracebacks stay alive
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, self.handle))
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)
        # Python ignores an exception in a finalizer. It also warns about coroutines and sockets that were left behind.
        self.addCleanup(setattr, sys, "unraisablehook", sys.unraisablehook)
        self.addCleanup(gc.collect)
        self.addCleanup(self.raised.clear)
        self.ignored: list[object] = []
        sys.unraisablehook = lambda report: self.ignored.append(report.exc_value)

    def handle(self, *_: object) -> None:
        if self.pending:
            self.pending.pop()()

    def during(self, call: Callable[[], object], delay: float, handler: Callable[[], object]) -> None:
        """Repeats a call until a handler has run. The timer repeats, because a wait can begin just after a signal."""
        self.pending.append(handler)
        signal.setitimer(signal.ITIMER_REAL, delay, 0.05)
        while self.pending:
            call()

    def interrupt(self, call: Callable[[], object], delay: float, kind: type[BaseException] | None = None) -> None:
        """Repeats a call until a handler raises. That very exception must come out."""
        error = (kind or random.choice(KINDS))()

        def fail() -> None:
            raise error

        try:
            self.during(call, delay, fail)
        except BaseException as e:
            if e is not error:
                raise
            self.raised.append(e)
        else:
            self.assertIn(error, self.ignored, "a call has swallowed the exception")

    def from_a_thread(self, call: Callable[[], object]) -> None:
        """Makes a call in another thread, which notices a reentrant lock that the main thread has kept."""
        results: list[object] = []
        thread = threading.Thread(target=lambda: results.append(call()), daemon=True)
        thread.start()
        thread.join(2 * WAIT)
        self.assertEqual(len(results), 1)

    def sessions(self) -> Iterator[Callable[[], Any]]:
        yield lambda: evensong.connect(DAEMONS[0], timeout=WAIT)
        yield lambda: evensong.roam(DAEMONS[:1], timeout=WAIT)
        if len(TLS) == 3:
            context = ssl.create_default_context(cafile=TLS[0] + "/ca.crt")
            yield lambda: evensong.connect(TLS[1], timeout=WAIT, ssl_context=context)

    def test_reads(self) -> None:
        s = self.space()
        s.put("m", "k", 1)
        for delay in moments(3e-4):
            self.interrupt(lambda: s.get("m", "k"), delay)
        self.from_a_thread(lambda: self.assertEqual(s.get("m", "k"), 1))

    def test_locks(self) -> None:
        """Wherever an interrupt hits a lock, no entry stays behind, and each later change counts once."""
        s = self.space()

        def hold(then: Callable[[], object] = int) -> None:
            with s.lock("l", timeout=WAIT):
                then()

        def hold_until_signal(delay: float) -> None:
            """Aims at the end of the block."""
            hold(lambda: signal.setitimer(signal.ITIMER_REAL, delay / 200 + 1e-6, 0.05))

        for i, delay in enumerate(moments(4e-3), 1):
            self.interrupt(hold, delay)
            self.interrupt(functools.partial(hold_until_signal, delay), WAIT)
            self.assertEqual(s.add("c"), i)
            self.assertEqual(list(s.entries("lock:l")), [])

    def test_lock_whose_exit_never_runs(self) -> None:
        """The with statement drops __exit__, and a traceback keeps the block."""
        s = self.space()
        block = s.lock("l")
        leave = block.__exit__
        lock = block.__enter__()
        self.assertTrue(hasattr(block, "__exit__") and s.add("c") and lock.held())
        del leave
        with s.lock("l", timeout=WAIT):
            self.assertFalse(lock.held())

    @unlimited
    def test_updates(self) -> None:
        """Wherever an interrupt hits the turns, the next update ends, and leaves no line."""
        s = self.space()
        for data in (s, evensong.Data(evensong.roam(DAEMONS[:1], timeout=WAIT), self.group)):
            if data is not s:
                self.addCleanup(data._session.kill)

            def update(data: evensong.Data = data) -> None:
                with contextlib.suppress(evensong.UnknownOutcome):  # the Roamer has moved
                    data.update("m", "k", more)

            for delay in moments(2e-3):
                self.interrupt(update, delay)
                self.from_a_thread(update)
                self.assertEqual(settled(data._lines), {})

    def test_function_does_not_run_again(self) -> None:
        """An interrupt is no error of the function, so it passes in spite of a stale read."""
        s, runs = self.space(), []

        def change(tx: evensong.Transaction) -> None:
            runs.append(tx.get("m", "k"))
            s.put("m", "k", len(runs))
            signal.raise_signal(signal.SIGALRM)

        def fail_once(*_: object) -> None:
            signal.signal(signal.SIGALRM, signal.SIG_IGN)
            raise TimeoutError

        def fail_without_arguments(number: int, frame: object) -> None:
            del number, frame
            raise TimeoutError

        handlers: list[Any] = [fail_once, fail_without_arguments]
        for handler in handlers:
            runs.clear()
            signal.signal(signal.SIGALRM, handler)
            self.assertRaises(TimeoutError, s.transact, change)
            self.assertEqual(len(runs), 1)

    def test_handler_uses_the_space(self) -> None:
        s, counts = self.space(), []

        def add() -> None:
            counts.append(s.add("c"))

        for delay in moments(1e-3):
            self.during(add, delay, add)
        self.assertEqual(sorted(counts), list(range(1, len(counts) + 1)))
        entries = s.watch("m", synced=True)
        next(entries)
        self.during(lambda: self.assertEqual(list(entries), []), 0.01, s.close)

    def test_unsent_change(self) -> None:
        proxy = Proxy(self, DAEMONS[0], random.Random(), 0)
        s = self.space(proxy.address)
        s.put("m", "k", "old")
        proxy.pause()
        until(s._engine.stalls)
        self.interrupt(lambda: s.put("m", "k", "new"), 0.05)
        proxy.paused = False
        s.add("c")
        self.assertEqual(s.get("m", "k"), "old")

    def test_opening(self) -> None:
        """The exception also passes from the attempt at the first of several addresses."""
        with socket.create_server(("127.0.0.1", 0)) as silent:
            address = "127.0.0.1:%d" % silent.getsockname()[1]
            self.interrupt(lambda: evensong.connect(address, timeout=WAIT), 0.05, TimeoutError)
            self.interrupt(lambda: evensong.roam([address], timeout=WAIT), 0.05, TimeoutError)
            self.interrupt(lambda: evensong.Space(address, timeout=WAIT), 0.05, TimeoutError)
            twice = socket.getaddrinfo("127.0.0.1", silent.getsockname()[1], type=socket.SOCK_STREAM) * 2
            with unittest.mock.patch("socket.getaddrinfo", return_value=twice):
                with unittest.mock.patch("socket.socket.connect", lambda *_: signal.raise_signal(signal.SIGALRM)):
                    self.interrupt(lambda: evensong.connect(address), WAIT, TimeoutError)

    def test_waiting_receiver(self) -> None:
        """An interrupt does no harm while the session waits for bytes."""
        for connect in self.sessions():
            with connect() as session:
                session.multicast(b"first", session.private_group)  # TLS has no other records after this one
                self.assertEqual((session.receive(WAIT).data, session.poll()), (b"first", False))
                for kind, timeout in zip(KINDS, (None, WAIT) * len(KINDS)):
                    self.interrupt(functools.partial(session.receive, timeout), 0.01, kind)
                session.multicast(b"hello", session.private_group)
                self.from_a_thread(lambda s=session: self.assertEqual(s.receive(WAIT).data, b"hello"))  # type: ignore

    def test_busy_receiver(self) -> None:
        """A receiver misses at most the message that the call was returning, or learns that its session is lost."""
        for connect in self.sessions():
            session = connect()
            for delay in moments(2e-4):
                if not self.receives_all(session, delay):
                    session.kill()
                    session = connect()
            session.kill()

    def receives_all(self, session: Any, delay: float) -> bool:
        """Reports False if the session has reported its loss."""
        me = session.private_group
        got: list[Any] = []
        for i in range(20):
            session.multicast(b"%d" % i, me)
        time.sleep(0.002)
        self.interrupt(lambda: got.append(session.receive(WAIT)) if session.poll() else None, delay)
        with contextlib.suppress(Error):
            session.multicast(b"-1", me)

        def drain() -> None:
            while not got or getattr(got[-1], "data", b"-1") != b"-1":
                try:
                    got.append(session.receive(WAIT))
                except Error as e:
                    got.append(evensong.Lost("", e))

        self.from_a_thread(drain)
        if isinstance(got[-1], evensong.Lost):
            self.assertIn("signal handler", str(got[-1]))
            return False
        numbers = [int(message.data) for message in got[:-1]]
        self.assertEqual((numbers, len(numbers) >= 19), (sorted(set(numbers)), True))
        return True

    def test_sender(self) -> None:
        """Each message whose multicast has returned is delivered, also if a handler raises or disconnects."""
        for connect in self.sessions():
            with connect() as receiver:
                for i, delay in enumerate(moments(2e-4)):
                    self.send_until_signal(connect(), receiver, delay, raises=i % 2 == 0)

    def send_until_signal(self, sender: Any, receiver: Any, delay: float, raises: bool) -> None:
        name = sender.private_group
        sent: list[bytes] = []

        def send() -> None:
            sender.multicast(b"%d" % len(sent), receiver.private_group)
            sent.append(b"%d" % len(sent))

        if raises:
            self.interrupt(send, delay)
            self.from_a_thread(sender.disconnect)
        else:
            try:
                self.during(send, delay, sender.disconnect)
            except Error as e:
                self.assertEqual(e.code, evensong.Code.ILLEGAL_SESSION)
        for data in sent:
            message = receiver.receive(WAIT)
            while message.sender != name:  # the interrupted call of the previous sender
                message = receiver.receive(WAIT)
            self.assertEqual(message.data, data)

    def test_handler_uses_the_session(self) -> None:
        """A handler can send and disconnect while the program waits, and learns at once that it cannot wait too."""
        for connect in self.sessions():
            with connect() as session, connect() as other:

                def say_goodbye(session: Any = session, to: str = other.private_group) -> None:
                    session.multicast(b"goodbye", to)
                    with contextlib.suppress(RuntimeError):
                        evensong.Data(session, self.group).count("c")
                    session.disconnect()

                self.during(functools.partial(list, session), 0.01, say_goodbye)
                self.assertEqual(other.receive(WAIT).data, b"goodbye")

    def test_handler_disconnects_a_blocked_sender(self) -> None:
        proxy = SilentProxy(self)
        with evensong.connect(proxy.address) as session, unittest.mock.patch("evensong._session._CLOSE_TIMEOUT", 0.01):
            proxy.flows.clear()
            with contextlib.suppress(Error):
                self.during(lambda: session.multicast(bytes(100_000), self.group), 0.1, session.disconnect)

    def test_half_a_frame(self) -> None:
        """After half a frame the connection ends, so that no other bytes complete it."""
        near, far = socket.socketpair()

        def interrupt() -> None:
            far.recv(1)
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGALRM)

        with near, far:
            thread = threading.Thread(target=interrupt)
            thread.start()
            self.interrupt(lambda: _send_frame(near, bytes(1 << 24), []), WAIT)
            thread.join()
            near.settimeout(0)
            self.assertRaises(BrokenPipeError, _send_frame, near, b"next", [])


if __name__ == "__main__":
    unittest.main()
