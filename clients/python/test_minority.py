# SPDX-License-Identifier: Apache-2.0
"""A daemon without a majority. The test mostly waits, so it runs beside the others."""

import os
import threading
import unittest
from typing import Callable, List

import evensong
from evensong import DataError
from test_evensong import WAIT

MINORITY = os.environ.get("EVENSONG_MINORITY", "")


@unittest.skipUnless(MINORITY, "EVENSONG_MINORITY names no daemon without a majority")
class TestMinority(unittest.TestCase):
    def test_calls_fail(self) -> None:
        """Without a majority, calls end after five seconds and change nothing."""
        outcomes: List[str] = []
        with evensong.Space(MINORITY) as s:
            def check(call: Callable[[], object]) -> None:
                with self.assertRaises(DataError) as e:
                    call()
                outcomes.append(e.exception.outcome)

            calls: List[Callable[[], object]] = [lambda: s.put("m", "k", 1), lambda: s.get("m", "k"), lambda: s.put_ephemeral("m", "k", 1)]
            threads = [threading.Thread(target=check, args=(c,)) for c in calls]
            for t in threads:
                t.start()
            with self.assertRaises(TimeoutError), s.lock("l", timeout=0.1):
                self.fail("a lock without a majority")
            with self.assertRaisesRegex(TimeoutError, "^no quorum"), s.lock("l", timeout=0):
                self.fail("a lock without a majority")
            for t in threads:
                t.join(WAIT)
            self.assertEqual(outcomes, ["no majority"] * 3)
            self.assertEqual(len(s._engine.updates.waiting), 0)


if __name__ == "__main__":
    unittest.main()
