# SPDX-License-Identifier: Apache-2.0
"""Tests of Roamer and AsyncRoamer: against made-up daemons whose connections end after any byte, and against real ones
behind a proxy that does the same. "go test ./clients/python" runs them."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import os
import random
import re
import socket
import struct
import threading
import time
import unittest
from typing import Any, Callable, Dict, List, Optional, Tuple

import evensong
from evensong import Code, Error, Lost, Message, Moved, RoamerEvent, Service, View
from test_evensong import DAEMONS, NOWHERE, WAIT, Sessions

STEP = 1 if os.environ.get("EVENSONG_LONG") else 5  # bytes between two places where a connection ends
ACCEPT = b"\x01\x04\x04\x00\x04#x#d"


class Server:
    """Accepts connections, one thread for each. It ends with the test."""

    def __init__(self, test: unittest.TestCase) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = "127.0.0.1:%d" % self.listener.getsockname()[1]
        self.open: List[socket.socket] = []
        self.threads = [threading.Thread(target=self.accept)]
        self.threads[0].start()
        test.addCleanup(self.close)

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                c, _ = self.listener.accept()
                self.open.append(c)
                self.threads.append(threading.Thread(target=self.run, args=(c,)))
                self.threads[-1].start()

    def run(self, c: socket.socket) -> None:
        with c, contextlib.suppress(OSError, EOFError):
            self.serve(c)

    def serve(self, c: socket.socket) -> None:
        raise NotImplementedError

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        self.threads[0].join(WAIT)
        for c in self.open:
            with contextlib.suppress(OSError):
                c.shutdown(socket.SHUT_RDWR)
        for t in self.threads:
            t.join(WAIT)


class Daemon(Server):
    """A made-up daemon. All of them share one counter. sends has the number of bytes after which a connection ends, for the
    first connections; takes the same for the bytes that it reads."""

    def __init__(self, test: unittest.TestCase, counter: List[int], sends: Tuple[int, ...] = (), takes: Tuple[int, ...] = ()) -> None:
        self.counter = counter
        self.sends, self.takes = list(sends), list(takes)
        self.most = 0  # bytes that one connection got
        self.refusal = b""
        super().__init__(test)

    def serve(self, c: socket.socket) -> None:
        room = self.sends.pop(0) if self.sends else 1 << 30
        wants = self.takes.pop(0) if self.takes else 1 << 30
        sent = 0

        def send(data: bytes) -> None:
            nonlocal sent
            c.sendall(data[:room - sent])
            sent += len(data)
            self.most = max(self.most, sent)
            if sent > room:
                raise EOFError

        def take(size: int) -> bytes:
            nonlocal wants
            data = b""
            while len(data) < size:
                part = c.recv(min(size - len(data), wants))
                if not part:
                    raise EOFError
                data += part
                wants -= len(part)
            return data

        take(take(5)[4])
        if self.refusal:
            send(self.refusal)
            return
        send(b"\x05NULL ")
        take(90)
        send(ACCEPT)
        while True:
            header = take(48)
            kind, = struct.unpack_from("<I", header)
            groups, size = struct.unpack("<i4xi", header[36:])
            to = take(32 * groups).rstrip(b"\0").decode()
            data = take(size)
            if kind & 0x10000:
                sets = struct.pack("<iii", 1, 0, 1) + b"#x#d".ljust(32, b"\0")
                send(evensong.encode_frame(0x1100, to, ["#x#d"], 0, bytes(12) + sets, False))
            elif kind & 0x40000:
                return
            elif to == "#!data#d":
                request = json.loads(data)
                if request["do"] == "add":
                    self.counter[0] += request["value"]
                answer = json.dumps({"id": request["id"], "outcome": "done", "version": 1, "value": self.counter[0]}).encode()
                send(evensong.encode_frame(Service.FIFO, to, ["#x#d"], 0, answer, False))
            elif kind & 0x3F:
                send(evensong.encode_frame(Service.AGREED, "#x#d", [to], 0, data, False))


class Proxy(Server):
    """Forwards connections to a real daemon. Each of the first ones ends after a random number of bytes."""

    def __init__(self, test: unittest.TestCase, daemon: str, rnd: random.Random, cuts: int) -> None:
        self.daemon = daemon
        self.cuts = [rnd.randrange(20, 3000) for _ in range(cuts)]
        self.paused = False
        super().__init__(test)

    def pause(self) -> None:
        """Ends all connections, and accepts no others until paused is False."""
        self.paused = True
        for c in self.open:
            with contextlib.suppress(OSError):
                c.shutdown(socket.SHUT_RDWR)

    def serve(self, c: socket.socket) -> None:
        if self.paused:
            return
        room = self.cuts.pop(0) if self.cuts else 1 << 30
        host, _, port = self.daemon.rpartition(":")
        with socket.create_connection((host, int(port))) as d:
            back = threading.Thread(target=self.copy, args=(c, d, 1 << 30))
            back.start()
            self.copy(d, c, room)
            back.join(WAIT)

    def copy(self, source: socket.socket, target: socket.socket, room: int) -> None:
        with contextlib.suppress(OSError):
            while room > 0:
                data = source.recv(min(room, 1 << 16))
                if not data:
                    break
                target.sendall(data)
                room -= len(data)
        for s in (source, target):
            with contextlib.suppress(OSError):
                s.shutdown(socket.SHUT_RDWR)


class TestRoute(unittest.TestCase):
    def test_rounds(self) -> None:
        """A lost daemon is tried last, and each round begins after a longer pause."""
        route = evensong._roamer._Route(["1", "2", "3"])
        self.assertEqual(route.next(), ("1", 0.0))
        route.arrive()
        tried = []
        for _ in range(30):
            tried.append(route.next())
            route.refuse(Error(Code.COULD_NOT_CONNECT))
        self.assertEqual([a for a, _ in tried], ["2", "3", "1"] * 10)
        self.assertEqual([p for _, p in tried if p], [0.05, 0.1, 0.2, 0.4, 0.8, 1.6, 2.0, 2.0, 2.0])
        route.arrive()
        self.assertEqual(route.next(), ("2", 0.0))

    def test_learned(self) -> None:
        """Learned addresses keep their order, so that a program that moves often reaches all daemons."""
        route = evensong._roamer._Route(["1"])
        for here, others, want in (("1", "23", "123"), ("2", "13", "123"), ("3", "21", "123"), ("3", "41", "134"), ("1", "", "1")):
            route.learn(here, tuple(others))
            self.assertEqual("".join(route.addresses), want)
            self.assertEqual(route.addresses[route._at], here)
        route = evensong._roamer._Route(["evensongs://h:1"])
        route.learn("evensongs://h:1", ["h:1", "i:1"])
        self.assertEqual(route.addresses, ("evensongs://h:1", "evensongs://i:1"))

    def test_lasting(self) -> None:
        """A wrong password ends the search once all daemons have refused, and a missing host does not."""
        route = evensong._roamer._Route(["1", "2"])
        for code in (Code.ILLEGAL_SPREAD, Code.REJECT_QUOTA, Code.REJECT_AUTH, Code.REJECT_NOT_UNIQUE):
            route.refuse(Error(code))
        route.refuse(Error(Code.COULD_NOT_CONNECT))
        with self.assertRaises(Error) as e:
            route.refuse(Error(Code.REJECT_AUTH))
        self.assertEqual(e.exception.code, Code.REJECT_AUTH)

    def test_mistakes(self) -> None:
        addresses: Any
        for addresses, kind, text in ((NOWHERE, TypeError, 'a list of str, not str; ["4803@db1", "4803@db2"]'), ([0], TypeError, "address: want str"),
                                      ([], Error, "no address"), ([NOWHERE, "host"], Error, "use 4803@host")):
            with self.subTest(text), self.assertRaisesRegex(kind, re.escape(text)):
                evensong.roam(addresses)


class TestCuts(unittest.TestCase):
    """Connections that end after any byte, or after some of them in a quick run."""

    def check(self, events: List[RoamerEvent], cut: int) -> None:
        """Whole events come in order. After a loss the program hears of it, and is a member again."""
        kinds = [type(e) for e in events]
        end: List[type] = [View, Message]
        if Lost in kinds:
            at = kinds.index(Lost)
            self.assertEqual(kinds[:at], end[:at], cut)
            self.assertEqual(kinds[at + 1:], [Moved, *end], cut)
            moved = events[at + 1]
            assert isinstance(moved, Moved)
            self.assertEqual((moved.private_group, moved.rejoins), ("#x#d", ("g",)))
            self.assertIn("joining g again", str(moved))
        else:
            self.assertEqual(kinds, end, cut)

    def cuts(self) -> range:
        """All numbers of bytes up to those of a whole session."""
        daemon = Daemon(self, [0])
        with evensong.roam([daemon.address]) as r:
            self.check(self.talk(r), -1)
        return range(daemon.most + 1)

    def talk(self, r: evensong.Roamer) -> List[RoamerEvent]:
        """Joins a group, and sends a message to it for each view. It ends with the message."""
        events: List[RoamerEvent] = []
        r.join("g")
        while not events or not isinstance(events[-1], Message):
            events.append(r.receive(WAIT))
            if isinstance(events[-1], View):
                with contextlib.suppress(Error):
                    r.multicast(b"hello", "g")
        return events

    def test_events(self) -> None:
        lost = 0
        for cut in self.cuts()[::STEP]:
            a, b = Daemon(self, [0], sends=(cut,)), Daemon(self, [0])
            with evensong.roam([a.address, b.address], timeout=WAIT) as r:
                events = self.talk(r)
                self.check(events, cut)
                lost += isinstance(events[-4], Lost) if len(events) > 3 else 0
            a.close()
            b.close()
        self.assertGreater(lost, 200 // STEP)

    def test_asyncio(self) -> None:
        async def talk(addresses: List[str]) -> List[RoamerEvent]:
            events: List[RoamerEvent] = []
            async with await evensong.roam_async(addresses, timeout=WAIT) as r:
                await r.join("g")
                while not events or not isinstance(events[-1], Message):
                    # Some waits end early. They lose nothing.
                    with contextlib.suppress(asyncio.TimeoutError):
                        events.append(await asyncio.wait_for(r.receive(), 0.001 if len(events) == 1 else WAIT))
                        if isinstance(events[-1], View):
                            with contextlib.suppress(Error):
                                await r.multicast(b"hello", "g")
            return events

        for cut in self.cuts()[::5]:
            a, b = Daemon(self, [0], sends=(cut,)), Daemon(self, [0])
            self.check(asyncio.run(talk([a.address, b.address])), cut)
            a.close()
            b.close()

    def test_data(self) -> None:
        """Calls go on at the next daemon. None counts twice, and the program learns which ones perhaps count."""
        def run(sends: Tuple[int, ...], takes: Tuple[int, ...]) -> Tuple[int, int]:
            counter = [0]
            a, b = Daemon(self, counter, sends, takes), Daemon(self, counter)
            done = unknown = 0
            with evensong.roam([a.address, b.address], timeout=WAIT) as r:
                data = evensong.Data(r)
                for _ in range(2):
                    try:
                        data.add("c")
                        done += 1
                    except evensong.UnknownOutcome:
                        unknown += 1
                self.assertEqual(data.count("c"), counter[0])
            self.assertLessEqual(unknown, 1)
            self.assertIn(counter[0] - done, range(unknown + 1))
            a.close()
            b.close()
            return unknown, a.most

        unknown, most = run((), ())
        self.assertEqual(unknown, 0)
        self.assertGreater(sum(run((cut,), ())[0] for cut in range(0, most, 3 * STEP)), 20 // STEP)
        self.assertGreater(sum(run((), (cut,))[0] for cut in range(6, 600, 10 * STEP)), 5 // STEP)

    def test_nobody(self) -> None:
        """While no daemon accepts the session, waits end in time, and nothing is sent."""
        a = Daemon(self, [0], sends=(len(ACCEPT) + 6,))
        with evensong.roam([a.address]) as r:
            a.listener.shutdown(socket.SHUT_RDWR)
            a.listener.close()
            r.join("g")
            lost = r.receive(WAIT)
            assert isinstance(lost, Lost)
            self.assertEqual((lost.address, lost.error.code), (a.address, Code.CONNECTION_CLOSED))
            self.assertIn("session with %s lost" % a.address, str(lost))
            self.assertTrue(r.poll())
            self.assertEqual((r.session, r.private_group), (None, ""))
            for _ in range(3):
                with self.assertRaises(TimeoutError):
                    r.receive(0.01)
            calls: List[Callable[[], object]] = [lambda: r.multicast(b"x", "g"), r.fileno]
            for call in calls:
                with self.assertRaises(Error) as e:
                    call()
                self.assertEqual(e.exception.code, Code.CONNECTION_CLOSED)
            waiting = threading.Thread(target=lambda: self.assertEqual(list(r), []))
            waiting.start()
            r.close()
            waiting.join(WAIT)
            self.assertFalse(waiting.is_alive())
            calls += [r.receive, lambda: r.join("g")]
            for call in calls:
                with self.assertRaises(Error) as e:
                    call()
                self.assertEqual(e.exception.code, Code.ILLEGAL_SESSION)

    def test_refused(self) -> None:
        """If all daemons refuse the session for good, receive says why, each time."""
        a = Daemon(self, [0], sends=(len(ACCEPT) + 6,))
        with evensong.roam([a.address]) as r:
            a.refusal = b"\xf7"
            r.join("g")
            self.assertIsInstance(r.receive(WAIT), Lost)
            for _ in range(2):
                with self.assertRaises(Error) as e:
                    r.receive(WAIT)
                self.assertEqual(e.exception.code, Code.REJECT_AUTH)

    def test_name_taken(self) -> None:
        """While another session has the name, receive goes on trying, and its TimeoutError says why there is no session."""
        a = Daemon(self, [0], sends=(len(ACCEPT) + 6,))
        with evensong.roam([a.address]) as r:
            a.refusal = b"\xfa"
            r.join("g")
            self.assertIsInstance(r.receive(WAIT), Lost)
            text, until = "", time.monotonic() + WAIT
            while a.address not in text:
                self.assertLess(time.monotonic(), until, text)
                with self.assertRaises(TimeoutError) as e:
                    r.receive(0.05)
                text = str(e.exception)
            self.assertIn(str(Error(Code.REJECT_NOT_UNIQUE)), text)

    def test_silent_machine(self) -> None:
        """The system reports a connection without acknowledgments as a timeout. That is a lost session, not an early call."""
        near, far = socket.socketpair()
        h = evensong.Handshake("x")
        h.feed(b"\x05NULL ")
        h.feed(ACCEPT)

        class Silent:
            def recv(self, size: int, flags: int = 0) -> bytes:
                raise TimeoutError(errno.ETIMEDOUT, "Connection timed out")

            def __getattr__(self, name: str) -> Any:
                return getattr(near, name)

        sock: Any = Silent()
        with far, evensong.Session(sock, h) as s:
            far.shutdown(socket.SHUT_WR)
            for timeout in (None, WAIT):
                with self.assertRaises(Error) as e:
                    s.receive(timeout)
                self.assertEqual(e.exception.code, Code.CONNECTION_CLOSED)


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestRoamer(Sessions):
    """Real daemons, whose connections end at random."""

    def test_member(self) -> None:
        """A member receives in one order whatever was sent while it was a member, and its own threads use replicated data."""
        rnd = random.Random(5)
        proxies = [Proxy(self, DAEMONS[i % len(DAEMONS)], rnd, cuts=4) for i in range(2)]
        r = evensong.roam([p.address for p in proxies], timeout=WAIT)
        self.addCleanup(r.kill)
        other = self.open()
        other.join(self.group)
        r.join(self.group)
        unknown = done = 0

        def count() -> None:
            nonlocal unknown, done
            data = evensong.Data(r, self.group)
            while any(p.cuts for p in proxies) or done < 20:
                try:
                    data.add("c")
                    done += 1
                except evensong.UnknownOutcome:
                    unknown += 1

        counting = threading.Thread(target=count)
        counting.start()
        moves, last, sent = 0, -1, 0
        until = time.monotonic() + 2 * WAIT
        while counting.is_alive() or last < sent - 1:
            self.assertLess(time.monotonic(), until)
            other.multicast(b"%d" % sent, self.group)
            sent += 1
            with contextlib.suppress(TimeoutError):
                while True:
                    event = r.receive(0.002)
                    if isinstance(event, Message) and event.sender == other.private_group:
                        self.assertGreater(int(event.data), last)
                        last = int(event.data)
                    elif isinstance(event, Moved):
                        self.assertEqual(event.rejoins, (self.group,))
                        moves += 1
            while other.poll():
                other.receive()
        counting.join()
        self.assertGreaterEqual(moves, 5)
        total = evensong.Data(other, self.group).count("c")
        self.assertIn(total - done, range(unknown + 1))


if __name__ == "__main__":
    unittest.main()
