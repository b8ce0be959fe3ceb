# SPDX-License-Identifier: Apache-2.0
"""Recognizes the data that a space has first reached (section 7.1 of docs/wire/evensong-protocol.md)."""

from __future__ import annotations

import dataclasses

from ._native import _Fields

_OTHER_DATA = (
    "the daemon has other data than this space: %s has bootstrapped again, or belongs to another cluster; "
    "to use its data, reopen the space"
)


@dataclasses.dataclass(frozen=True)
class _Report:
    """A DATA frame."""

    commits: bool = False
    is_after_conflict: bool = False  # the daemons have begun the epoch by themselves
    epoch: int = 0  # zero: the daemon has no data
    ids: tuple[int, ...] = ()
    why: str = ""  # updates wait

    @classmethod
    def parse(cls, f: _Fields) -> _Report:
        flags, count, epoch = f.numbers("BB2xQ")
        return cls(bool(flags & 1), bool(flags & 128), epoch, tuple(f.numbers("%dQ" % count)), f.rest().decode())


@dataclasses.dataclass
class _Identity:
    """What a space knows about its data."""

    epoch: int = 0  # zero: the space has not reached data yet
    ids: tuple[int, ...] = ()  # from the last report that had some
    has_majority: bool = False  # the data has had a majority, so its bootstrap is complete
    was_here: bool = False  # the present daemon has had the data during this connection

    def is_own(self, r: _Report) -> bool:
        """Reports whether a daemon has the space's data, perhaps from before or after a recovery. A space without data
        accepts any."""
        # After a loss of updates, a daemon reports the following epoch and then its own. Those of 0.8.0 send no IDs.
        starts_over = not r.ids and abs(r.epoch - self.epoch) == 1
        return r.epoch != 0 and (self.epoch in (0, r.epoch) or starts_over or not set(self.ids).isdisjoint(r.ids))

    def is_successor(self, r: _Report) -> bool:
        """Reports whether the present daemon has replaced the space's data by data that the space follows without a
        common ID. Either the daemons have repeated an interrupted bootstrap, or the daemon sends no IDs, as in 0.8.0,
        and reports a recovery or a conflict."""
        if r.epoch % 2 == 1:  # recovered
            return self.was_here and not r.ids
        return self.was_here and (not self.has_majority or not r.ids and r.is_after_conflict)

    def note(self, r: _Report) -> None:
        """Takes a report of the present daemon, which has no other data."""
        self.was_here = self.was_here or r.epoch != 0
        if r.epoch != 0 and r.epoch == self.epoch:
            self.ids = r.ids or self.ids
            self.has_majority = self.has_majority or r.commits
