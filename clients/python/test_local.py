# SPDX-License-Identifier: Apache-2.0
"""The return of a space to the daemon on its machine."""

from __future__ import annotations

import unittest
import unittest.mock

import test_space
from evensong._link import _Link
from evensong._local import _Return
from test_evensong import DAEMONS, TLS
from test_takeover import until

LOCAL = "unix:/never-dialed"
EPOCH = 7


class TestPauses(unittest.TestCase):
    """In virtual time, with a search that succeeds at once."""

    def setUp(self) -> None:
        patch = unittest.mock.patch("evensong._local._Search")
        patch.start().return_value.take.return_value.report.return_value.epoch = EPOCH
        self.addCleanup(patch.stop)
        self.local = _Return([LOCAL], unittest.mock.Mock())
        self.now = 0

    def time_return(self, stay: int) -> int:
        """Leaves the local daemon after a stay, and returns the seconds until the space is back."""
        self.now += stay
        left = self.now
        while self.local.take(EPOCH, self.now) is None and self.now < left + 1000:
            self.now += 1
        return self.now - left

    def test_pause_doubles_until_daemon_is_steady(self) -> None:
        self.assertEqual([self.time_return(stay=5) for _ in range(8)], [1, 2, 4, 8, 16, 32, 60, 60])
        self.assertEqual([self.time_return(stay) for stay in (59, 61, 5)], [60, 1, 2])


@unittest.skipUnless(DAEMONS and len(TLS) == 3, "EVENSONG_DAEMONS and EVENSONG_TLS name no daemons")
class TestEpoch(test_space.Spaces):
    def test_returns_only_to_same_data(self) -> None:
        """The daemon with optional TLS is a cluster of its own. It stands at the local address first."""
        target = TLS[1]
        links: list[_Link] = []
        space = self.space()
        space.put("m", "k", 1)
        engine = space._engine
        engine._route._given += (target,)  # as each local address is

        def connect(address: str) -> _Link:
            link = engine._connect(target)
            link.address = address
            links.append(link)
            return link

        with unittest.mock.patch("evensong._local._RETRY", 0.01):
            with engine.mutex:
                engine._return = _Return([LOCAL], connect)
                engine.negotiation.on_exit = True
            until(lambda: len(links) >= 2 or engine._link in links)
            self.assertNotIn(engine._link, links)
            self.assertEqual(links[0]._sock.fileno(), -1)
            target = DAEMONS[0]
            until(lambda: engine._link in links)
        self.assertEqual(space.get("m", "k"), 1)


if __name__ == "__main__":
    unittest.main()
