# SPDX-License-Identifier: Apache-2.0
"""The program's copies of maps.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

from collections import OrderedDict, deque
from typing import Optional

from ._bells import _Bell
from ._errors import DataError

# The most bytes that may wait for a loop over watch.
_BEHIND = 8 << 20


class _Copy:
    """What a program knows of a map: the versions of its keys. The mutex of the engine guards it."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.number = 0  # the engine gives it
        self.request = b""  # the end of OPEN
        self.versions: dict[str, int] = {}
        self.position = 0
        self.whole = False  # it shows all changes up to the last frame
        self.next: dict[str, tuple[int, Optional[bytes]]] = {}  # from the first part to the last one
        self.fault: Optional[DataError] = None

    def part(self, flags: int, position: int, entries: list[tuple[str, int, bytes]]) -> None:
        """Takes a COPY (7.3)."""
        if flags & 1:
            self.next, self.whole = {}, False
        for key, version, value in entries:
            if self.next.get(key, (0, None))[0] < version:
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

    def change(self, key: str, version: int, value: Optional[bytes]) -> None:
        """Takes a change, which can come between two parts."""
        self.position = max(self.position, version)
        if self.whole:
            self.show(key, version, value)
        else:
            self.next[key] = version, value

    def show(self, key: str, version: int, value: Optional[bytes]) -> None:
        if value is None:
            self.versions.pop(key, None)
        else:
            self.versions[key] = version


class _Feed(_Copy):
    """The copy behind a loop over watch, with the changes that the loop has not seen."""

    def __init__(self, name: str, bell: _Bell) -> None:
        super().__init__(name)
        self.bell = bell
        self.changes: deque[tuple[str, int, Optional[bytes]]] = deque()
        self._size = 0  # of changes
        self._allowance = 0  # the part of _size that came as a whole copy: the loop had no time to keep up with it

    def part(self, flags: int, position: int, entries: list[tuple[str, int, bytes]]) -> None:
        before = self._size
        super().part(flags, position, entries)
        self._allowance = max(self._allowance, self._size - before)
        self._check_backlog()

    def change(self, key: str, version: int, value: Optional[bytes]) -> None:
        super().change(key, version, value)
        self._check_backlog()

    def show(self, key: str, version: int, value: Optional[bytes]) -> None:
        super().show(key, version, value)
        if self.fault is None:
            self.changes.append((key, version, value))
            self._size += len(key) + len(value or b"")
            self.bell.ring()

    def take(self) -> tuple[str, int, Optional[bytes]]:
        """Removes the oldest change, and returns it."""
        key, version, value = self.changes.popleft()
        self._size -= len(key) + len(value or b"")
        self._allowance = min(self._allowance, self._size)
        return key, version, value

    def _check_backlog(self) -> None:
        if self._size - self._allowance > _BEHIND:
            self.changes.clear()
            self.fault = DataError("slow", "the loop is more than 8 MiB behind; begin another one")


class _Roster(_Copy):
    """The callers of all programs that hold a lock or wait for it. The oldest entry holds it.

    The callers of this program share one roster. A change takes constant time, and wakes at most two of them."""

    versions: OrderedDict[str, int]  # the oldest first

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.versions = OrderedDict()
        self.bells: dict[str, _Bell] = {}  # of this program's callers, by the keys of their entries

    def first(self) -> str:
        return next(iter(self.versions), "")

    def ring(self, key: str) -> None:
        bell = self.bells.get(key)
        if bell is not None:
            bell.ring()

    def part(self, flags: int, position: int, entries: list[tuple[str, int, bytes]]) -> None:
        super().part(flags, position, entries)
        if self.whole:
            self.versions = OrderedDict(sorted(self.versions.items(), key=lambda entry: (entry[1], entry[0])))
            for key in list(self.bells):
                self.ring(key)

    def show(self, key: str, version: int, value: Optional[bytes]) -> None:
        self.versions.pop(key, None)  # a put moves the key to the end
        super().show(key, version, value)
        self.ring(key)
        self.ring(self.first())
