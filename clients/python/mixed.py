# SPDX-License-Identifier: Apache-2.0
"""This client beside the client of the previous release. TestMixed runs these tests."""

from __future__ import annotations

import importlib

import test_takeover
from test_evensong import DAEMONS


class TestOldClient(test_takeover.Breaks):
    def test_break(self) -> None:
        with importlib.import_module("released").Space(DAEMONS[0], self.group) as old:
            self.hand_over(old, self.space())
            self.hand_over(self.space(), old)
