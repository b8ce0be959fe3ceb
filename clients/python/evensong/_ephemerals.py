# SPDX-License-Identifier: Apache-2.0
"""Puts the ephemeral entries of a program again when they are gone.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import dataclasses
import time
from typing import Callable, Optional

from ._arguments import _text
from ._copies import _Copy, _Tracker
from ._link import _ASK
from ._updates import _ephemeral_change, _Operation, _Updates


@dataclasses.dataclass
class _Ephemeral:
    raw: bytes
    version: int  # zero: another program had the key when this one came back
    since: float  # when the put was answered
    retry: Optional[int] = None  # the entry is to be put again, if the key has this version


class _Ephemerals:
    """The entries of put_ephemeral. The mutex of the engine guards them.

    An entry returns after the lease has run out, and after another program has set the key and its entry has ended.
    An entry that another program only deletes stays deleted."""

    def __init__(self, updates: _Updates, open: Callable[[_Copy], None], drop: Callable[[_Copy], None]) -> None:
        self._updates, self._open, self._drop = updates, open, drop
        self._entries: dict[tuple[str, str], _Ephemeral] = {}
        self._trackers: dict[str, _Tracker] = {}  # by map
        self._due = 0.0  # of the next review

    def __len__(self) -> int:
        return len(self._entries)

    def track(self, map: str, key: str) -> None:
        """Follows a key. Call it before the put, so that no later put of another program is missed."""
        tracker = self._trackers.get(map)
        if tracker is None:
            tracker = _Tracker(map)
            self._open(tracker)
            self._trackers[map] = tracker
        tracker.puts.setdefault(key, 0)

    def note(self, op: _Operation) -> None:
        """Takes the outcome of an operation."""
        for place in op.writes:
            if op.outcome == "done" and op.ephemeral is not None:
                self._entries[place] = _Ephemeral(op.ephemeral, op.version, time.monotonic())
            elif op.outcome == "done":
                self._entries.pop(place, None)
            elif op.outcome == "conflict" and op.restores is not None and place in self._entries:
                if op.restores:
                    self._entries[place].retry, self._due = 0, 0.0
                else:
                    self._entries[place].version = 0

    def doubt(self, before: float) -> None:
        """Notes that the entries put before this time may be gone."""
        for entry in self._entries.values():
            if entry.since <= before:
                entry.retry, self._due = entry.version, 0.0

    def lose(self) -> None:
        """Notes that all entries are gone."""
        for entry in self._entries.values():
            entry.retry, self._due = 0, 0.0
        for tracker in self._trackers.values():
            tracker.puts = dict.fromkeys(tracker.puts, 0)  # new data has new versions

    def review(self, now: float) -> None:
        """Puts the missing entries again, and stops following keys that have no entry of this program."""
        if now < self._due or not self._trackers:
            return
        self._due = now + _ASK
        busy = self._updates.under_way()  # a put behind the program's own change would undo it
        for map, tracker in list(self._trackers.items()):
            for key in [key for key in tracker.puts if (map, key) not in busy]:
                entry = self._entries.get((map, key))
                if entry is None:
                    del tracker.puts[key]
                    tracker.versions.pop(key, None)
                else:
                    self._restore(tracker, key, entry)
            if not tracker.puts:
                self._drop(self._trackers.pop(map))

    def _restore(self, tracker: _Tracker, key: str, entry: _Ephemeral) -> None:
        displaced = entry.version == 0 or tracker.puts[key] > entry.version
        if displaced and tracker.whole and key not in tracker.versions:
            entry.retry = 0
        if entry.retry is not None:
            op = _put_ephemeral(tracker.name, key, entry.raw, entry.retry)
            entry.retry = None
            self._updates.submit(op)


def _put_ephemeral(map: str, key: str, raw: bytes, restores: Optional[int] = None) -> _Operation:
    """Returns the operation that puts an entry which the program keeps."""
    op = _ephemeral_change(_text("map", map), _text("key", key), raw, restores)
    op.writes, op.ephemeral, op.restores = [(map, key)], raw, restores
    return op
