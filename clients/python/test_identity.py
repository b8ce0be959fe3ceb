# SPDX-License-Identifier: Apache-2.0
"""How a space recognizes its data."""

from __future__ import annotations

import unittest

from evensong._identity import _Identity, _Report


class TestIdentity(unittest.TestCase):
    def test_start_over_without_ids(self) -> None:
        """A daemon that has lost updates reports the following epoch, and then its own."""
        for epoch in (1000, 1001):
            self.assertTrue(_Identity(epoch).is_own(_Report(epoch=epoch + 1)))
            self.assertTrue(_Identity(epoch + 1).is_own(_Report(epoch=epoch)))
            self.assertFalse(_Identity(epoch).is_own(_Report(epoch=epoch + 2)))
            self.assertFalse(_Identity(epoch, (epoch,)).is_own(_Report(epoch=epoch + 1, ids=(epoch + 1,))))

    def test_empty_recovery_before_the_first_quorum(self) -> None:
        identity = _Identity(1000, (1000,), was_here=True)
        self.assertTrue(identity.is_successor(_Report(epoch=2000, ids=(2000,))))
        self.assertFalse(identity.is_successor(_Report(epoch=2001, ids=(2001,))))
