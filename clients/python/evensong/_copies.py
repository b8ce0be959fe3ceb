# SPDX-License-Identifier: Apache-2.0
"""The program's copies of maps.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import dataclasses
import secrets
import struct
from collections import OrderedDict, deque
from typing import Callable, Optional

from ._bells import _Bell
from ._errors import DataError
from ._native import _COUNTER, _MAP, _native_name, _native_range

# The most bytes that may wait for a loop over watch.
_BEHIND = 8 << 20
# The bytes of changes that the loop gets at a time. They do not count against _BEHIND.
_BATCH = 16 << 10

# The flags of OPEN (7.3).
_RANGE, _MARKS, _BLOCKER = 1, 2, 4
_BLOCKER_KEY = ""


class _Copy:
    """What a program knows of a map: the versions of its keys with a prefix. The mutex of the engine guards it."""

    def __init__(self, name: str, prefix: str = "") -> None:
        self.name, self.prefix = name, prefix
        self._object, self._range = _native_name(name), _native_range(prefix, "<")
        self._kind = _MAP
        self.number = 0  # the engine gives it
        self.marks = False  # the copy needs changes that mark ephemeral entries
        self.versions: dict[str, int] = {}
        self.position = 0
        self.whole = False  # it shows all changes up to the last frame
        self.next: dict[str, tuple[int, Optional[bytes]]] = {}  # from the first part to the last one
        self.fault: Optional[DataError] = None

    def request(self, space: bytes, epoch: int) -> bytes:
        """Returns the body of OPEN."""
        return self._request(space, epoch, (_RANGE if self.prefix else 0) | (_MARKS if self.marks else 0))

    def _request(self, space: bytes, epoch: int, flags: int) -> bytes:
        head = struct.pack("<IBB2xQQ", self.number, self._kind, flags, epoch, self.position)
        return head + space + self._object + (self._range if flags & _RANGE else b"")

    def lose_data(self) -> None:
        """Notes that the daemons have other data, with other versions."""
        self.fault = DataError("failed", "the daemons have replaced the data; read it again")
        self.position = 0

    def wants(self, key: str) -> bool:
        return key.startswith(self.prefix)

    def part(self, flags: int, position: int, entries: list[tuple[str, int, bytes]]) -> None:
        """Takes a COPY (7.3)."""
        if flags & 1:
            self.next, self.whole = {}, False
        for key, version, value in entries:
            if self.wants(key) and self.next.get(key, (0, None))[0] < version:
                self.next[key] = version, value
        self.position = max(self.position, position)
        if flags & 2:
            self.whole = True
            new = {key: version for key, (version, value) in self.next.items() if value is not None}
            for key in sorted(self.versions.keys() | new.keys()):
                if key not in new:
                    self.show(key, self.position, None)
                elif new[key] != self.versions.get(key):
                    self.show(key, *self.next[key])
            self.next = {}

    def change(self, key: str, version: int, value: Optional[bytes], ephemeral: bool = False) -> None:
        """Takes a change, which can come between two parts. ephemeral is known only with marks."""
        self.position = max(self.position, version)
        if not self.wants(key):
            return
        if self.whole:
            self.show(key, version, value)
        else:
            self.next[key] = version, value

    def show(self, key: str, version: int, value: Optional[bytes]) -> None:
        if value is None:
            self.versions.pop(key, None)
        else:
            self.versions[key] = version


class _Absence(_Copy):
    """The copy that shows whether a key stays missing. The empty key stands for a counter."""

    def __init__(self, name: str, key: str, bell: _Bell) -> None:
        super().__init__(name, key)
        self._kind, self._bell = _MAP if key else _COUNTER, bell
        self._beginnings = 0
        self._has_appeared = False

    def lasts(self) -> bool:
        """Reports whether the key has been missing without a gap. A copy that begins again has skipped changes."""
        return self.whole and self._beginnings == 1 and not self._has_appeared and self.fault is None

    def wants(self, key: str) -> bool:
        return key == self.prefix

    def part(self, flags: int, position: int, entries: list[tuple[str, int, bytes]]) -> None:
        self._beginnings += flags & 1
        super().part(flags, position, entries)
        self._bell.ring()

    def show(self, key: str, version: int, value: Optional[bytes]) -> None:
        self._has_appeared = True


def _cost(key: str, value: Optional[bytes]) -> int:
    """Returns the bytes that a change counts against _BEHIND. A deletion is free, because one update can delete any
    number of keys. Each deletion follows a put, so the size of the map and _BEHIND bound them."""
    return 0 if value is None else len(key) + len(value)


class _Feed(_Copy):
    """The copy behind a loop over watch, with the changes that the loop has not seen."""

    def __init__(self, name: str, bell: _Bell, prefix: str = "", synced: bool = False) -> None:
        super().__init__(name, prefix)
        self.bell = bell
        self._owes_mark = synced  # the loop wants a mark after the first entries
        self.changes: deque[tuple[str, int, Optional[bytes]]] = deque()
        self.taken: deque[tuple[str, int, Optional[bytes]]] = deque()  # only the loop removes them, without the mutex
        self.finalizer: object = None  # drops the feed
        self._size = 0  # of changes
        self._allowance = 0  # the part of _size that came as a whole copy: the loop had no time to keep up with it

    def part(self, flags: int, position: int, entries: list[tuple[str, int, bytes]]) -> None:
        before = self._size
        super().part(flags, position, entries)
        self._allowance = max(self._allowance, self._size - before)
        if self.whole and self._owes_mark and self.fault is None:
            self._owes_mark = False
            self.changes.append(("", 0, b"null"))  # see Entry.synced
            self._size += _cost("", b"null")
            self.bell.ring()
        self._check_backlog()

    def change(self, key: str, version: int, value: Optional[bytes], ephemeral: bool = False) -> None:
        super().change(key, version, value)
        self._check_backlog()

    def show(self, key: str, version: int, value: Optional[bytes]) -> None:
        super().show(key, version, value)
        if self.fault is None:
            self.changes.append((key, version, value))
            self._size += _cost(key, value)
            self._allowance = max(self._allowance, _cost(key, value))  # a value of etcd's clients can exceed _BEHIND
            self.bell.ring()

    def take(self) -> None:
        """Moves the oldest changes to taken."""
        least = self._size - _BATCH
        while self.changes and self._size > least:
            key, _, value = change = self.changes.popleft()
            self.taken.append(change)
            self._size -= _cost(key, value)
        self._allowance = min(self._allowance, self._size)

    def _check_backlog(self) -> None:
        if self._size - self._allowance > _BEHIND:
            self.changes.clear()
            self.fault = DataError("slow", "the loop is more than 8 MiB behind; begin another one")


class _Roster(_Copy):
    """The callers of all programs that hold a lock or wait for it. The oldest entry holds it.

    The callers of this program share one roster. A change takes constant time, and wakes at most two of them.

    The daemon sends only the entries of this program, and a blocker while another entry holds the lock (7.3)."""

    versions: OrderedDict[str, int]  # the oldest first

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.versions = OrderedDict()
        self._first = ""
        self.bells: dict[str, _Bell] = {}  # of this program's callers, by the keys of their entries
        self.blocks: dict[str, Callable[[], bool]] = {}  # by the holder's key: whether the caller is in its block
        self.own_prefix = secrets.token_hex(5)  # begins those keys; a collision only costs traffic
        self._range = _native_range(self.own_prefix, "<")

    def request(self, space: bytes, epoch: int) -> bytes:
        return self._request(space, epoch, _RANGE | _BLOCKER)

    def first(self) -> str:
        """Returns the key that holds the lock, or an empty one if the copy does not have it. It needs no mutex."""
        return self._first

    def _find_first(self) -> None:
        self._first = "" if _BLOCKER_KEY in self.versions else next(iter(self.versions), "")

    def ring(self, key: str) -> None:
        bell = self.bells.get(key)
        if bell is not None:
            bell.ring()

    def part(self, flags: int, position: int, entries: list[tuple[str, int, bytes]]) -> None:
        super().part(flags, position, entries)
        if self.whole:
            self._sort()

    def change(self, key: str, version: int, value: Optional[bytes], ephemeral: bool = False) -> None:
        newest = next(reversed(self.versions.values()), 0)
        super().change(key, version, value)
        if self.whole and value is not None and version <= newest:
            self._sort()  # the stand-in for a broken entry has that entry's version, and so its place (7.2)

    def _sort(self) -> None:
        self.versions = OrderedDict(sorted(self.versions.items(), key=lambda entry: (entry[1], entry[0])))
        self._find_first()
        for key in list(self.bells):
            self.ring(key)

    def show(self, key: str, version: int, value: Optional[bytes]) -> None:
        self.versions.pop(key, None)  # a put moves the key to the end
        super().show(key, version, value)
        self._find_first()
        self.ring(key)
        self.ring(self.first())


@dataclasses.dataclass
class _Puts:
    """The versions of the last puts of a key, by any program."""

    ephemeral: int = 0
    other: int = 0  # an ordinary put, or one that the program has seen only in a COPY, which has no marks


class _Tracker(_Copy):
    """Follows only the keys of a map that have ephemeral entries of this program."""

    def __init__(self, name: str, prefix: str) -> None:
        super().__init__(name, prefix)
        self.marks = True
        self.puts: dict[str, _Puts] = {}

    def lose_data(self) -> None:
        self.puts, self.position = {key: _Puts() for key in self.puts}, 0

    def wants(self, key: str) -> bool:
        return key in self.puts

    def part(self, flags: int, position: int, entries: list[tuple[str, int, bytes]]) -> None:
        for key, version, _ in entries:
            if key in self.puts and version > self.puts[key].ephemeral:
                self.puts[key].other = version
        super().part(flags, position, entries)

    def change(self, key: str, version: int, value: Optional[bytes], ephemeral: bool = False) -> None:
        if key in self.puts and value is not None:
            if ephemeral:
                self.puts[key].ephemeral = version
            else:
                self.puts[key].other = version
        super().change(key, version, value)
