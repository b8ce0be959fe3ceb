# SPDX-License-Identifier: Apache-2.0
"""The operations of a program whose registration ends."""

from __future__ import annotations

import unittest

from evensong._updates import _Operation, _Updates


class TestForgotten(unittest.TestCase):
    def test_repeats_only_what_had_no_effect(self) -> None:
        for doubts in (False, True):
            updates = _Updates(b"\x01s", lambda _type, _body: None)
            updates.commits, updates.client = True, 7
            op = _Operation(1, "n", b"")
            updates.submit(op)
            if doubts:
                updates.doubt_all()
            updates.forget_registration()
            self.assertEqual((op.outcome, op in updates.waiting), ("unknown", False) if doubts else ("", True))


if __name__ == "__main__":
    unittest.main()
