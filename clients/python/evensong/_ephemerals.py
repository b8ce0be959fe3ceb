# SPDX-License-Identifier: Apache-2.0
"""Puts the ephemeral entries of a program again when they are gone.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import dataclasses
import time
from typing import Optional

from ._arguments import _text
from ._link import _ASK
from ._updates import _ephemeral_change, _Operation, _Updates


@dataclasses.dataclass
class _Ephemeral:
    raw: bytes
    version: int
    since: float  # when the put was answered
    retry: Optional[int] = None  # the entry is to be put again, if the key has this version


class _Ephemerals:
    """The entries of put_ephemeral. The mutex of the engine guards them.

    An entry returns after the lease has run out, unless another program has set the key."""

    def __init__(self, updates: _Updates) -> None:
        self._updates = updates
        self._entries: dict[tuple[str, str], _Ephemeral] = {}
        self._due = 0.0  # of the next review

    def __len__(self) -> int:
        return len(self._entries)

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
                    del self._entries[place]  # another program has set the key

    def doubt(self, before: float) -> None:
        """Notes that the entries put before this time may be gone."""
        for entry in self._entries.values():
            if entry.since <= before:
                entry.retry, self._due = entry.version, 0.0

    def lose(self) -> None:
        """Notes that all entries are gone."""
        for entry in self._entries.values():
            entry.retry, self._due = 0, 0.0

    def review(self, now: float) -> None:
        """Puts the entries again that may be gone."""
        if now < self._due or not self._entries:
            return
        self._due = now + _ASK
        busy = self._updates.under_way()  # a put after the program's own change would undo it
        for (map, key), entry in list(self._entries.items()):
            if entry.retry is not None and (map, key) not in busy:
                op = _put_ephemeral(map, key, entry.raw, entry.retry)
                entry.retry = None
                self._updates.submit(op)


def _put_ephemeral(map: str, key: str, raw: bytes, restores: Optional[int] = None) -> _Operation:
    """Returns the operation that puts an entry which the program keeps."""
    op = _ephemeral_change(_text("map", map), _text("key", key), raw, restores)
    op.writes, op.ephemeral, op.restores = [(map, key)], raw, restores
    return op
