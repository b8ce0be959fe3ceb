# SPDX-License-Identifier: Apache-2.0
"""The program's copies of maps.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

from collections import deque
from typing import Optional

from ._errors import DataError
from ._link import _BEHIND


class _Copy:
    """What a program knows of a map: the versions of its keys, and the changes that a loop has not seen."""

    def __init__(self, number: int, name: str, follow: bool) -> None:
        self.number, self.name, self.follow = number, name, follow
        self.request = b""  # the end of OPEN
        self.versions: dict[str, int] = {}
        self.position = 0
        self.whole = False  # it shows all changes up to the last frame
        self.next: dict[str, tuple[int, Optional[bytes]]] = {}  # from the first part to the last one
        self.changes: deque[tuple[str, int, Optional[bytes]]] = deque()
        self.size = 0  # of changes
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
        if self.follow and self.fault is None:
            self.changes.append((key, version, value))
            self.size += len(key) + len(value or b"")
            if self.size > _BEHIND:
                self.changes.clear()
                self.fault = DataError("slow", "the loop is more than 8 MiB behind; begin another one")
