# SPDX-License-Identifier: Apache-2.0
"""Changes that are under way.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import struct
from typing import Optional

from ._errors import DataError
from ._native import _CANCEL, _native_name


class _Operation:
    """A change under way. number is its place among those of this program; zero: it was not sent."""

    def __init__(self, verb: int, name: str, arguments: bytes) -> None:
        self.verb, self.name, self.arguments = verb, _native_name(name), arguments
        if len(arguments) > (1 << 20) + 3000:
            raise DataError("too large", "the change has %d bytes; a value may have 1 MiB" % len(arguments))
        self.ties: dict[tuple[str, str], bytes] = {}  # entries that it puts, and that end with the program
        self.writes: list[tuple[str, str]] = []  # other entries that it puts or deletes
        self.returns: Optional[tuple[tuple[str, str], int]] = (
            None  # it puts this entry again if the key has the version
        )
        self.number = self.sends = 0
        self.over = False  # the caller has stopped waiting, so it must not take effect later
        self.answered = False
        self.client = 0  # the registration that has answered
        self.outcome = self.text = ""
        self.version, self.value = 0, b""

    def encode(self, space: bytes, client: int, confirmed: int) -> bytes:
        verb, arguments = (_CANCEL, b"") if self.over else (self.verb, self.arguments)
        return struct.pack(">BQQQ", verb, client, self.number, confirmed) + space + self.name + arguments
