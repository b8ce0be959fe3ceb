# SPDX-License-Identifier: Apache-2.0
"""The frames of the Evensong protocol.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import struct

from ._errors import Code, DataError, Error

_FRAME = struct.Struct("<IBBH")  # length, type, flags, stream (3)
_PIECE = 131072
_PIECES, _PING, _PONG, _CHOICE, _CREDENTIALS, _BYE, _MULTICAST = 1, 2, 3, 16, 17, 18, 21
_UPDATE, _OPEN, _MORE, _DROP, _KEEP = 25, 27, 28, 29, 30
_READ, _TERMS = 26, 32
_NO_LEASE = 1  # the time of a KEPT while the leases of earlier data may last
_WELCOME, _CLOSE, _REJECT, _MESSAGE, _DAEMONS = 65, 66, 69, 72, 76
_DATA, _ANSWERED, _COPY, _CHANGED, _KEPT = 78, 79, 81, 82, 83
_READY, _GRANT = 80, 85
_SLACK = 256016  # by which an update may exceed the limit for messages

# Updates (7.2).
_ENTER, _LEAVE, _CANCEL, _ADD, _PUT, _DELETE, _SWAP, _REMOVE, _TRANSACT = 1, 2, 3, 5, 6, 7, 8, 9, 13
_COUNTER, _MAP = 1, 2
_OUTCOMES = {
    1: "done",
    2: "conflict",
    3: "full",
    4: "wrong kind",
    5: "frozen",
    6: "unknown",
    7: "invalid",
    11: "refused",
}
_GONE, _EARLY, _CROWDED = 8, 9, 10
_CROWDED_TEXT = "a program can have 10,000 ephemeral entries and calls of lock, and 90,000 programs can have some"
_REASONS = {
    "conflict": "another program has changed a key",
    "full": "the space is full, or all spaces together have reached DataLimit; delete keys that are not needed",
    "wrong kind": "an object of another kind has this name",
    "frozen": "a fault in the daemons has frozen the object; use another name",
    "unknown": "the update was given up",
    "invalid": "use names of up to 255 bytes without /, keys of 1 to 1024 bytes, and values of up to 10 MiB",
    "refused": "the change would disturb a lock, an election or a state machine",
}


def _native_name(text: str) -> bytes:
    raw = text.encode()
    if len(raw) > 255:
        raise DataError("invalid", "%.30r has %d bytes; at most 255 are allowed" % (text, len(raw)))
    return bytes((len(raw),)) + raw


def _native_key(key: str) -> bytes:
    raw = key.encode()
    if not 0 < len(raw) <= 1024:
        raise DataError("invalid", "the key %.30r has %d bytes; use 1 to 1024" % (key, len(raw)))
    return struct.pack(">H", len(raw)) + raw


def _native_range(prefix: str, order: str) -> bytes:
    """Returns the two ends of the keys with a prefix. order is the byte order of their lengths, as in struct."""
    first = _native_key(prefix)[2:] if prefix else b""
    end = first[:-1] + bytes((first[-1] + 1,)) if first else b""  # UTF-8 has no byte 255
    return b"".join(struct.pack(order + "H", len(key)) + key for key in (first, end))


def _native_frame(kind: int, body: bytes = b"") -> bytes:
    """Returns a frame, or several if the body is long (3)."""
    if len(body) <= _PIECE:
        return _FRAME.pack(len(body), kind, 0, 0) + body
    whole = struct.pack("<I", len(body)) + body
    parts = [whole[i : i + _PIECE] for i in range(0, len(whole), _PIECE)]
    return b"".join(_FRAME.pack(len(p), _PIECES if i else kind, i < len(parts) - 1, 1) + p for i, p in enumerate(parts))


class _Fields:
    """Reads the fields of a body."""

    def __init__(self, body: bytes) -> None:
        self.body, self.at = body, 0

    def take(self, size: int) -> bytes:
        self.at += size
        if self.at > len(self.body):
            raise Error(Code.ILLEGAL_MESSAGE, "a frame ends early")
        return self.body[self.at - size : self.at]

    def numbers(self, form: str) -> tuple[int, ...]:
        return struct.unpack("<" + form, self.take(struct.calcsize("<" + form)))

    def name(self) -> str:
        return self.take(self.take(1)[0]).decode()

    def rest(self) -> bytes:
        return self.take(len(self.body) - self.at)

    def daemons(self) -> dict[str, list[str]]:
        """Returns the names and addresses of other daemons (6.4)."""
        found = {}
        for _ in range(self.numbers("H")[0]):
            name = self.name()
            found[name] = [self.name() for _ in range(self.take(1)[0])]
        return found


class _NativeDecoder:
    """Converts bytes to frames, each with its type and its whole body."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._streams: dict[int, tuple[int, bytearray]] = {}

    def feed(self, data: bytes) -> list[tuple[int, bytes]]:
        self._buffer += data
        frames, at = [], 0
        while len(self._buffer) >= at + _FRAME.size:
            size, kind, flags, stream = _FRAME.unpack_from(self._buffer, at)
            if size > _PIECE:
                raise Error(Code.ILLEGAL_MESSAGE, "a frame of %d bytes" % size)
            if len(self._buffer) < at + _FRAME.size + size:
                break
            at += _FRAME.size + size
            body = bytes(self._buffer[at - size : at])
            if kind == _PIECES or flags & 1:
                kind, whole = self._streams.pop(stream) if kind == _PIECES else (kind, bytearray())
                whole += body
                if flags & 1:
                    self._streams[stream] = kind, whole
                    continue
                body = bytes(whole[4:])  # its length comes first
            frames.append((kind, body))
        del self._buffer[:at]
        return frames


def _closed(f: _Fields) -> Error:
    """Returns the reason of a CLOSE (2.5)."""
    code, _ = f.numbers("bB")
    reason = f.name()
    return Error(code, f.rest().decode(errors="replace") or reason)
