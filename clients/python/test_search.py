# SPDX-License-Identifier: Apache-2.0
"""How a Space finds another daemon."""

import socket
import threading
import time
import unittest
import unittest.mock

import evensong
from test_evensong import DAEMONS, WAIT


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestSearch(unittest.TestCase):
    def test_silent_daemon(self) -> None:
        """An address that accepts a connection and then says nothing does not use up the timeout."""
        with socket.create_server(("127.0.0.1", 0)) as silent:
            began = time.monotonic()
            with evensong.Space(["127.0.0.1:%d" % silent.getsockname()[1], DAEMONS[0]], timeout=2 * WAIT):
                self.assertLess(time.monotonic() - began, WAIT)

    def test_former_addresses(self) -> None:
        """Addresses that a daemon no longer lists stay, until a majority has worked without them for some time."""
        with evensong.Space(DAEMONS[0]) as space, space._engine.mutex:
            s, here = space._engine, DAEMONS[0]
            s._learn(here, {"b": ["b:1"], "c": ["c:1"]})
            s._former = []
            for commits, age, listed, want in ((True, 60, "c", "cb"), (False, 60, "", "cb"), (True, 1, "d", "dcb"), (True, 60, "d", "d")):
                s.updates.commits, s._listed = commits, time.monotonic() - age
                s._learn(here, {name: [name + ":1"] for name in listed})
                self.assertEqual(s._others(here), [name + ":1" for name in want] + [here])

    def test_other_cluster(self) -> None:
        """A learned address with another cluster name must have the space's data, also in a forked child."""
        learned = "evensong://" + DAEMONS[0]
        space = evensong.Space(DAEMONS[0])
        self.addCleanup(space.close)
        space.add("searches")  # afterwards, the space knows which data it has
        with space._engine.mutex:
            parent = space._engine
            parent._learn(DAEMONS[0], {"b": [learned, DAEMONS[0]]})
            parent._connect(learned).close()
            parent._route.cluster = b"another"
            with unittest.mock.patch.object(parent, "owner"):
                child = parent.here()
            self.assertIsNot(child, parent)
            for engine in (parent, child):
                engine._connect(learned).close()
                engine._identity = evensong._identity._Identity(epoch=2)
                engine._connect(DAEMONS[0]).close()
                with self.assertRaisesRegex(evensong.Error, "another cluster"):
                    engine._connect(learned)

    def test_retries_take_turns(self) -> None:
        """Each address gets its first attempt, but only one retry is under way."""
        attempts: list[str] = []
        retries, end = threading.Semaphore(0), threading.Event()

        def connect(address: str) -> evensong._link._Link:
            attempts.append(address)
            if attempts.count(address) > 1:
                retries.release()
                end.wait()
            raise evensong.Error(evensong.Code.COULD_NOT_CONNECT)

        with unittest.mock.patch.multiple(evensong._link, _TURN=WAIT, _SILENT_ATTEMPT=WAIT):
            search = evensong._link._Search("abc", connect, 0, 1)
            self.addCleanup(end.set)
            self.addCleanup(search.end)
            self.assertTrue(retries.acquire(timeout=WAIT))
            self.assertFalse(retries.acquire(timeout=0.3))
            self.assertEqual(set(attempts), set("abc"))


if __name__ == "__main__":
    unittest.main()
