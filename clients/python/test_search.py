# SPDX-License-Identifier: Apache-2.0
"""How a Space finds another daemon."""

import socket
import time
import unittest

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


if __name__ == "__main__":
    unittest.main()
