# SPDX-License-Identifier: Apache-2.0
"""Puts the ephemeral entries of a program again when they are gone.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import dataclasses
import math
from typing import Callable, Optional

from ._arguments import _text
from ._copies import _Copy, _Puts, _Tracker
from ._link import _ASK
from ._updates import _ephemeral_change, _Operation, _Updates

# The first keys have a tracker each, so that the daemon sends no others. Further keys share one for their map. Beyond
# _MOST_TRACKERS, keys have none and do not return: watches and locks need the rest of the session's 10,000 copies.
_KEY_TRACKERS, _MOST_TRACKERS = 100, 1000


@dataclasses.dataclass
class _Ephemeral:
    raw: bytes
    version: int
    since: float  # when the put was first sent
    retry: Optional[int] = None  # the entry is to be put again, if the key has this version


class _Ephemerals:
    """The entries of put_ephemeral. The mutex of the engine guards them.

    An entry returns after the lease has run out, unless another program has set the key. It also returns when the
    ephemeral entry with which another program has replaced it is gone. An ordinary put of the key is final."""

    def __init__(self, updates: _Updates, open: Callable[[_Copy], None], drop: Callable[[_Copy], None]) -> None:
        self._updates, self._open, self._drop = updates, open, drop
        self._entries: dict[tuple[str, str], _Ephemeral] = {}
        self._trackers: dict[tuple[str, str], _Tracker] = {}  # by map and prefix
        self._due = 0.0  # of the next review
        self._doubted = -math.inf  # entries that were put before this time may be gone

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, place: tuple[str, str]) -> bool:
        """It needs no mutex."""
        return place in self._entries

    def has(self, place: tuple[str, str], version: int) -> bool:
        """Reports whether an entry has a version. For version 0, it reports whether the entry is about to return."""
        entry = self._entries.get(place)
        if entry is None or version:
            return entry is not None and entry.version == version
        is_sent = any(op.restores is not None and place in op.writes for op in self._updates.under_way())
        return is_sent or entry.retry is not None or self._puts(*place).ephemeral > entry.version

    def track(self, map: str, key: str) -> None:
        """Follows a key. Call it before the put, so that no later put of another program is missed."""
        tracker = self._tracker(map, key)
        if tracker is None:
            if len(self._trackers) >= _MOST_TRACKERS:
                return
            tracker = _Tracker(map, key if len(self._trackers) < _KEY_TRACKERS else "")
            self._trackers[map, tracker.prefix] = tracker
            self._open(tracker)
        tracker.puts.setdefault(key, _Puts())

    def _tracker(self, map: str, key: str) -> Optional[_Tracker]:
        return self._trackers.get((map, key)) or self._trackers.get((map, ""))

    def _puts(self, map: str, key: str) -> _Puts:
        tracker = self._tracker(map, key)
        return _Puts() if tracker is None else tracker.puts.get(key, _Puts())

    def note(self, op: _Operation) -> None:
        """Takes the outcome of an operation, whether or not its caller has waited for it."""
        if op.outcome == "done" and op.range is not None:
            self._entries = {place: e for place, e in self._entries.items() if not op.covers(*place)}
        for place in op.writes:
            if op.outcome == "done" and place in op.ephemeral:
                retry = op.version if op.since < self._doubted else None  # the answer has come after the outage
                self._entries[place] = _Ephemeral(op.ephemeral[place], op.version, op.since, retry)
            elif op.outcome == "done":
                self._entries.pop(place, None)
            elif op.outcome == "conflict" and op.restores is not None and place in self._entries:
                if op.restores:
                    self._entries[place].retry, self._due = 0, 0.0
                elif self._puts(*place).ephemeral <= self._entries[place].version:
                    del self._entries[place]  # another program has set the key, perhaps for good

    def note_unknown(self, op: _Operation) -> None:
        """Takes an operation that may have taken effect, and whose answer ended with the registration. A value that it
        may have replaced must not return."""
        if op.range is not None:
            self._entries = {place: e for place, e in self._entries.items() if not op.covers(*place)}
        for place in op.writes:
            if place not in op.ephemeral or op.is_update:  # the condition of an update may have failed
                self._entries.pop(place, None)
            elif place in self._entries:
                self._entries[place].raw = op.ephemeral[place]

    def doubt(self, before: float) -> None:
        """Notes that the entries put before this time may be gone."""
        self._doubted = max(self._doubted, before)
        for entry in self._entries.values():
            if entry.since <= before:
                entry.retry, self._due = entry.version, 0.0

    def lose(self) -> None:
        """Notes that all entries are gone."""
        for entry in self._entries.values():
            entry.retry, self._due = 0, 0.0

    def review(self, now: float) -> None:
        """Puts the entries again that may be gone, and stops following keys that have no entry of this program."""
        if now < self._due or not (self._entries or self._trackers):
            return
        self._due = now + _ASK
        under_way = self._updates.under_way()  # a put after the program's own change would undo it
        busy = {place for op in under_way for place in op.writes}
        ranges = [op for op in under_way if op.range is not None]
        for place, entry in list(self._entries.items()):
            if place not in busy and not any(op.covers(*place) for op in ranges):
                self._restore(*place, entry)
        for (map, prefix), tracker in list(self._trackers.items()):
            for key in [key for key in tracker.puts if (map, key) not in self._entries and (map, key) not in busy]:
                del tracker.puts[key]
                tracker.versions.pop(key, None)
            if not tracker.puts:
                self._drop(self._trackers.pop((map, prefix)))

    def _restore(self, map: str, key: str, entry: _Ephemeral) -> None:
        tracker, puts = self._tracker(map, key), self._puts(map, key)
        if puts.other > entry.version:
            del self._entries[map, key]
            return
        is_free = tracker is not None and tracker.whole and tracker.fault is None and key not in tracker.versions
        if is_free and puts.ephemeral > entry.version:
            entry.retry = 0
        if entry.retry is not None:
            op = _put_ephemeral(map, key, entry.raw, entry.retry)
            entry.retry = None
            self._updates.submit(op)


def _put_ephemeral(map: str, key: str, raw: bytes, restores: Optional[int] = None) -> _Operation:
    """Returns the operation that puts an entry which the program keeps."""
    op = _ephemeral_change(_text("map", map), _text("key", key), raw, restores)
    op.writes, op.ephemeral, op.restores = [(map, key)], {(map, key): raw}, restores
    return op
