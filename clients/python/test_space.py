# SPDX-License-Identifier: Apache-2.0
"""Tests of Space, against real daemons behind proxies whose connections end after any byte. "go test ./clients/python"
runs them."""

from __future__ import annotations

import contextlib
import pathlib
import random
import socket
import struct
import threading
import time
import unittest
import unittest.mock
from typing import Any, Callable, Dict, List

import evensong
import test_evensong
from evensong import Code, DataError, Entry, Error
from evensong._bells import _Bell
from evensong._copies import _Feed
from evensong._link import _Link
from evensong._native import _FRAME, _PIECES, _WELCOME, _native_frame, _native_name, _NativeDecoder
from test_evensong import DAEMONS, WAIT
from test_roamer import Proxy

FRAMES = pathlib.Path(__file__).resolve().parents[2] / "internal" / "proto" / "frame" / "testdata" / "native.txt"


class TestFrames(unittest.TestCase):
    """The daemon's own examples of frames."""

    def frames(self) -> Dict[str, bytes]:
        lines = (line.split(": ") for line in FRAMES.read_text().splitlines() if not line.startswith("#"))
        return {name: bytes.fromhex(raw) for name, raw in lines if name != "hello"}

    def test_pieces(self) -> None:
        """Frames arrive in parts of any size, and long bodies in pieces."""
        want = [(raw[4], raw[8:]) for raw in self.frames().values()]
        self.assertGreater(len(want), 30)
        for size in (0, 131072, 131073, 300000):
            want.append((25, bytes(range(256)) * (size // 256) + bytes(size % 256)))
        stream = b"".join(_native_frame(*w) for w in want)
        self.assertTrue(stream.startswith(b"".join(self.frames().values())))
        rnd = random.Random(1)
        for most in (7, 1000, 1 << 20):
            decoder, got, at = _NativeDecoder(), [], 0
            while at < len(stream):
                size = rnd.randint(1, most)
                got += decoder.feed(stream[at:at + size])
                at += size
            self.assertEqual(got, want)


    def test_wrong_greeting(self) -> None:
        """An address of another kind of server raises Error, so that the program goes on with the next one."""
        with socket.create_server(("127.0.0.1", 0)) as listener:
            def serve() -> None:
                conn = listener.accept()[0]
                with conn:
                    conn.sendall(_FRAME.pack(0, _PIECES, 0, 7))  # a piece of no frame
                    conn.recv(1 << 16)

            thread = threading.Thread(target=serve)
            thread.start()
            with self.assertRaises(Error) as caught:
                _Link("127.0.0.1:%d" % listener.getsockname()[1], (evensong.NULL,), WAIT, None)
            thread.join()
        self.assertEqual(caught.exception.code, Code.ILLEGAL_MESSAGE)

    def test_older_daemon(self) -> None:
        """A welcome without the capability "large" ends the space at its first attempt."""
        names = b"".join(_native_name(name) for name in ("#x#d", "#x#d", "d", "evensong 0.7.0", "cluster", "data"))
        welcome = struct.pack("<BBHII12x", 1, 1, 0, 0, 1 << 20) + names + bytes(4)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            def serve() -> None:
                conn = listener.accept()[0]
                with conn:
                    conn.sendall(_native_frame(_WELCOME, welcome))
                    while conn.recv(1 << 16):
                        pass

            thread = threading.Thread(target=serve)
            thread.start()
            with self.assertRaisesRegex(Error, "daemon d is older than 0.8.0") as caught:
                evensong.Space("127.0.0.1:%d" % listener.getsockname()[1], timeout=WAIT)
            thread.join()
        self.assertEqual(caught.exception.code, Code.REJECT_VERSION)


class TestCopies(unittest.TestCase):
    def test_changes_between_parts(self) -> None:
        """What changes while a copy arrives is newer than its later parts, deleted keys included."""
        copy = _Feed("m", _Bell())
        copy.part(1, 10, [("a", 1, b"old"), ("b", 2, b"old")])
        copy.change("c", 11, b"new")
        copy.change("d", 12, None)
        copy.change("a", 13, None)
        self.assertEqual(len(copy.changes), 0)
        copy.part(2, 10, [("c", 3, b"old"), ("d", 4, b"old"), ("e", 5, b"old")])
        self.assertEqual([c[:2] for c in copy.changes], [("b", 2), ("c", 11), ("e", 5)])
        copy.changes.clear()
        copy.part(3, 20, [("b", 2, b"old"), ("c", 15, b"newer")])  # it begins again
        self.assertEqual(list(copy.changes), [("c", 15, b"newer"), ("e", 20, None)])
        self.assertEqual(copy.versions, {"b": 2, "c": 15})


class Spaces(test_evensong.Sessions):
    """What the tests below share."""

    def setUp(self) -> None:
        super().setUp()
        # Programs learn the addresses of daemons, and would go around the proxies.
        learn = unittest.mock.patch.object(evensong._roamer._Route, "learn")
        learn.start()
        self.addCleanup(learn.stop)

    def space(self, addresses: Any = None, i: int = 0) -> evensong.Space:
        s = evensong.Space(addresses or DAEMONS[i % len(DAEMONS)], self.group, timeout=WAIT)
        self.addCleanup(s.close)
        return s

    def take_away(self, map: str, key: str) -> None:
        """Breaks an entry of a lock or an election, as "evensong lock --break" does."""
        evensong.Data(self.open(), self.group)._ask(do="break", map=map, key=key)

    def cut(self, seed: int, cuts: int) -> evensong.Space:
        """Returns a space that knows the daemons only behind proxies. Its first connections end at random."""
        rnd = random.Random(seed)
        proxies = [Proxy(self, DAEMONS[i % len(DAEMONS)], rnd, cuts) for i in range(2)]
        s = evensong.Space([p.address for p in proxies], self.group, timeout=WAIT)
        self.addCleanup(s.close)
        return s


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestSpace(test_evensong.TestData, Spaces):
    """All tests of Data, and what only a Space can do."""

    def data(self, i: int = 0) -> evensong.Data:
        return self.space(i=i)

    def test_each_change_counts_once(self) -> None:
        """Threads go on while connections end at any byte. Each change counts once, and each read has an answer."""
        s = self.cut(1, 30)
        done = [0, 0, 0]

        def work(i: int) -> None:
            for n in range(60):
                if n % 3 == i:
                    s.transact(lambda tx: tx.put("m", "sum", tx.get("m", "sum", 0) + 1))
                    done[i] += 1
                else:
                    s.add("c")
                    s.count("c")

        threads = [threading.Thread(target=work, args=(i,)) for i in range(3)]
        for t in threads:
            t.start()
        for t in threads:
            t.join(2 * WAIT)
        self.assertEqual((s.count("c"), s.get("m", "sum")), (120, 60))
        self.assertEqual(done, [20, 20, 20])

    def test_watch(self) -> None:
        """A loop shows the entries, and then what changes, also over lost connections."""
        writer, watcher = self.space(), self.cut(2, 15)
        writer.put("m", "b", 1)
        writer.put("m", "a", {"x": b"".hex()})
        first = watcher.watch("m")
        self.assertEqual([next(first).key for _ in range(2)], ["a", "b"])
        shown: Dict[str, Entry] = {}
        ends = threading.Event()

        def follow() -> None:
            for entry in watcher.watch("m"):
                old = shown.get(entry.key)
                if old is not None:
                    self.assertGreater(entry.version, old.version)
                shown[entry.key] = entry
                if entry.key == "end":
                    ends.set()

        following = threading.Thread(target=follow)
        following.start()
        rnd = random.Random(3)
        for n in range(150):
            key = "k%d" % rnd.randrange(12)
            if rnd.random() < 0.3:
                writer.delete("m", key)
            else:
                writer.put("m", key, "x" * rnd.choice([1, 10, 1000]) + str(n))
        writer.put("m", "end", 1)
        self.assertTrue(ends.wait(WAIT))
        self.assertEqual({k: e for k, e in shown.items() if not e.deleted}, {e.key: e for e in writer.entries("m")})
        watcher.close()
        following.join(WAIT)
        self.assertFalse(following.is_alive())
        with self.assertRaises(Error) as e:
            next(watcher.watch("m"))
        self.assertEqual(e.exception.code, Code.ILLEGAL_SESSION)

    def test_watch_large(self) -> None:
        """A copy with many parts, and a loop that is too slow."""
        s = self.space()
        want = {"k%02d" % i: str(i) * 40000 for i in range(40)}
        for k, v in want.items():
            s.put("m", k, v)
        entries = s.watch("m")
        self.assertEqual({e.key: e.value for e in (next(entries) for _ in want)}, want)
        for i in range(12):
            s.put("m", "k", "x" * 800000)
        with self.assertRaises(DataError) as slow:
            for _ in entries:
                pass
        self.assertEqual(slow.exception.outcome, "slow")
        s.put("c", "k", 1)
        s.add("counter")
        with self.assertRaises(DataError) as wrong:
            next(s.watch("counter"))
        self.assertEqual(wrong.exception.outcome, "wrong kind")

    def test_ephemeral(self) -> None:
        """An entry ends with its program, and not with a connection. A later put makes it an ordinary one."""
        other, s = self.space(), self.cut(4, 6)
        for key in ("gone", "stays", "taken"):
            s.put_ephemeral("m", key, 1)
        s.put("m", "stays", 2)
        s.put_ephemeral("m", "other", 1)
        for _ in range(60):
            s.add("c")
        self.assertEqual([e.key for e in other.entries("m")], ["gone", "other", "stays", "taken"])
        entries = other.watch("m")
        for _ in range(4):
            next(entries)
        s.close()
        self.assertEqual({e.key for e in (next(entries) for _ in range(3)) if e.deleted}, {"gone", "other", "taken"})
        self.assertEqual([e.key for e in other.entries("m")], ["stays"])

    def test_lock(self) -> None:
        """One program at a time has the lock, whatever happens to connections. Tokens grow."""
        holders: List[int] = []
        tokens: List[int] = []

        def work(i: int) -> None:
            s = self.cut(10 + i, 5)
            for _ in range(6):
                with contextlib.suppress(DataError), s.lock("l") as lock:
                    if lock.held():
                        holders.append(i)
                        tokens.append(lock.token)
                        s.add("c")
                        if lock.held():
                            self.assertEqual(holders, [i])
                        holders.remove(i)

        threads = [threading.Thread(target=work, args=(i,)) for i in range(3)]
        for t in threads:
            t.start()
        for t in threads:
            t.join(2 * WAIT)
        self.assertGreater(len(tokens), 10)
        self.assertEqual(tokens, sorted(set(tokens)))

    def test_lock_taken_away(self) -> None:
        """A second program waits for the lock. An operator can take it away with break, but not with a delete."""
        a, b = self.space(), self.space(i=1)
        with self.assertRaises(DataError) as e:
            with a.lock("l") as lock:
                with self.assertRaises(TimeoutError), b.lock("l", timeout=0.05):
                    self.fail("two programs have the lock")
                holder, = b.entries("lock:l")
                with self.assertRaisesRegex(DataError, "evensong lock --break") as refusal:
                    b.delete("lock:l", holder.key)
                self.assertEqual((refusal.exception.outcome, lock.held()), ("refused", True))
                self.take_away("lock:l", holder.key)
                with b.lock("l", timeout=WAIT) as after:
                    self.assertGreater(after.token, lock.token)
                    self.assertEqual((lock.held(), after.held()), (False, True))
        self.assertEqual(e.exception.outcome, "lost")


if __name__ == "__main__":
    unittest.main()
