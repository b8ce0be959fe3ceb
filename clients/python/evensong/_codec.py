# SPDX-License-Identifier: Apache-2.0
"""Converts between the bytes of the Spread protocol and requests or events.

Numbers in comments are sections of docs/wire/client-protocol.md. This package implements that page and
shares no code with the daemon, so each checks the other."""

from __future__ import annotations

import functools
import struct
import sys
from collections.abc import Sequence
from typing import Optional

from ._arguments import _bytes, _number, _text
from ._errors import Code, Error, _is_interrupt
from ._events import _LEVELS, Cause, Event, Message, Rejected, Request, SelfLeave, Service, Transition, View

# The version that this library reports: a 4.4.0 client, whose protocol it speaks (2.1).
_LIBRARY_VERSION = (4, 4, 0)

_HEADER = 48
_NAME = 32
_MAX_GROUPS = 100
# Data and group names of one message (3.5).
_MAX_PAYLOAD = 143952
# MAX_BODY is the largest message to one group, in bytes.
MAX_BODY = _MAX_PAYLOAD - _NAME
_MAX_USER = 10
# A daemon may send far more names than a client: all members of a group (5.7). A higher number is a broken stream.
_SANE_GROUPS = 1 << 20
_SANE_DATA = 1 << 28

# The mark of a word's byte order: both bits are set by a little-endian machine, clear by a big-endian one (3.1).
_MARK = 0x80000080

_TYPE_JOIN = 0x00010000
_TYPE_LEAVE = 0x00020000
_TYPE_KILL = 0x00040000
_TYPE_REJECT = 0x00400000
_TYPE_REGULAR_VIEW = 0x1000
_TYPE_TRANSITION = 0x2000
_TYPE_MEMBERSHIP = 0x3F00
_CAUSES = 0x0F00

LOCAL_BIG = sys.byteorder == "big"


def _legal(name: str, longest: int) -> bool:
    return 0 < len(name) <= longest and all(0x24 <= ord(c) <= 0x7E for c in name)


def _field(name: str) -> bytes:
    """Encodes a name in its 32 bytes. Any name that fits is allowed: the daemon ignores unknown destinations."""
    try:
        raw = name.encode("latin-1")
    except UnicodeEncodeError:
        raise Error(Code.ILLEGAL_GROUP, "%r: use characters of one byte" % name) from None
    if not 0 < len(raw) < _NAME or 0 in raw:
        raise Error(Code.ILLEGAL_GROUP, "%r: use 1 to %d bytes, none of them zero" % (name, _NAME - 1))
    return raw.ljust(_NAME, b"\0")


def _name(field: bytes) -> str:
    """Decodes a name. It ends at the first NUL, or fills the field (3.4)."""
    return field.split(b"\0", 1)[0].decode("latin-1")


def _order(word: bytes) -> str:
    """Returns the byte order of a word, in the notation of struct. The word's marks tell it."""
    little = word[0] & 0x80 and word[3] & 0x80
    if not little and (word[0] & 0x80 or word[3] & 0x80):
        raise Error(Code.ILLEGAL_MESSAGE, "half of a byte-order mark in %s" % word.hex())
    return "<" if little else ">"


def _word(value: int, big: bool) -> bytes:
    return struct.pack(">I" if big else "<I", value & ~_MARK | (0 if big else _MARK))


def encode_connect(
    user: str, membership: bool = True, priority: int = 0, version: Sequence[int] = _LIBRARY_VERSION
) -> bytes:
    """Returns the connect message (2.1). If user is empty, the daemon chooses the name."""
    if _text("name", user) and not _legal(user, _MAX_USER):
        raise Error(Code.REJECT_ILLEGAL_NAME, repr(user))
    flags = (1 if membership else 0) | (min(max(_number("priority", priority), 0), 1) << 4)
    return bytes(version) + bytes((flags, len(user))) + user.encode("ascii")


def encode_choice(methods: Sequence[str]) -> bytes:
    """Returns the 90 bytes that select authentication methods (2.3). The third slot stays empty for Spread daemons."""
    if not 1 <= len(methods) <= 2 or any(not 0 < len(m) < 30 for m in methods):
        raise Error(Code.REJECT_AUTH, "use one or two methods, not %r" % (list(methods),))
    return b"".join(m.encode("ascii").ljust(30, b"\0") for m in methods).ljust(90, b"\0")


def encode_frame(
    kind: int, private: str, groups: Sequence[str], mess_type: int = 0, data: bytes = b"", big: bool = LOCAL_BIG
) -> bytes:
    """Returns a frame for the daemon (3), by default in the byte order of this machine."""
    before, size, names = _envelope(kind, private, tuple(groups), _number("type", mess_type), big)
    if len(data) + len(names) > _MAX_PAYLOAD:
        raise Error(
            Code.MESSAGE_TOO_LONG,
            "%d bytes to %d group%s; at most %d are allowed"
            % (len(data), len(groups), "" if len(groups) == 1 else "s", _MAX_PAYLOAD - len(names)),
        )
    return b"".join((before, size.pack(len(data)), names, data))


@functools.lru_cache(maxsize=1024)  # most messages have the same groups as an earlier one
def _envelope(
    kind: int, private: str, groups: tuple[str, ...], mess_type: int, big: bool
) -> tuple[bytes, struct.Struct, bytes]:
    """Returns the bytes of a frame before the size of its data, the format of that size, and the names after it."""
    if not -0x8000 <= mess_type <= 0x7FFF:
        raise Error(Code.ILLEGAL_MESSAGE, "type %d: use -32768 to 32767" % mess_type)
    if len(groups) > _MAX_GROUPS:
        raise Error(Code.ILLEGAL_GROUP, "%d groups in one message; use at most %d" % (len(groups), _MAX_GROUPS))
    ints = struct.Struct(">i" if big else "<i")
    before = _word(kind, big) + _field(private) + ints.pack(len(groups)) + _word((mess_type & 0xFFFF) << 8, big)
    return before, ints, b"".join(map(_field, groups))


def _int16(value: int) -> int:
    return value - 0x10000 if value & 0x8000 else value


def _view_id(raw: bytes, order: str) -> tuple[int, int, int]:
    a, b, c = struct.unpack(order + "III", raw)
    return a, b, c


# Type word, name, number of groups, hint and size of the data, in both byte orders (3.1).
_LITTLE = struct.Struct("<I32siIi")
_BIG = struct.Struct(">I32siIi")
# The type words of messages in little-endian order.
_SERVICES = {_MARK | s | d: Service(s | d) for s in (1 << i for i in range(6)) for d in (0, Service.SELF_DISCARD)}
# Names that a Decoder remembers: most messages have the same senders and groups.
_KNOWN = 2000
_new, _set = object.__new__, object.__setattr__


class Decoder:
    """Converts the bytes from a daemon to events. private is the session's private group."""

    def __init__(self, private: str) -> None:
        self.private = private
        self._whole = b""  # the next event begins at _at
        self._at = 0
        self._parts: list[bytes] = []  # fed since then; joined once they complete an event, so that no byte moves often
        self._fed = 0  # the size of _parts
        self._senders: dict[bytes, str] = {}
        self._groups: dict[bytes, tuple[str, ...]] = {}

    @property
    def pending(self) -> int:
        """The number of bytes that next has not returned as events."""
        return len(self._whole) - self._at + self._fed

    def feed(self, data: bytes) -> None:
        """Adds bytes from the daemon."""
        data = _bytes("data", data)
        self._parts.append(data)
        self._fed += len(data)

    def next(self) -> Optional[Event]:
        """Returns the next event, or None if more bytes are needed. After an Error the stream is unusable."""
        whole, at = self._whole, self._at
        try:
            # Nearly all events are complete messages in this byte order, from and to known names. Calls are expensive
            # here.
            kind, sender, num, hint, size = _LITTLE.unpack_from(whole, at)
            start = at + _HEADER + _NAME * num
            end = start + size
            if num >= 0 and size >= 0 and end <= len(whole) and hint & _MARK == _MARK:
                service, name, groups = (
                    _SERVICES[kind],
                    self._senders[sender],
                    self._groups[whole[at + _HEADER : start]],
                )
                self._at = end
                message = _new(Message)  # the constructor of a frozen class needs twice the time
                _set(
                    message,
                    "__dict__",
                    {
                        "sender": name,
                        "groups": groups,
                        "service": service,
                        "type": _int16(hint >> 8 & 0xFFFF),
                        "data": whole[start:end],
                        "endian_mismatch": LOCAL_BIG,
                    },
                )
                return message
        except (struct.error, KeyError) as e:
            if _is_interrupt(e):
                raise
        return self._any()

    def _any(self) -> Optional[Event]:
        """Does what next does, for all events."""
        if not self._has(_HEADER):
            return None
        order = _order(self._whole[self._at : self._at + 4])
        kind, sender, num, _, size = (_LITTLE if order == "<" else _BIG).unpack_from(self._whole, self._at)
        kind &= ~_MARK
        if not 0 <= num <= _SANE_GROUPS or not 0 <= size <= _SANE_DATA:
            raise Error(Code.ILLEGAL_MESSAGE, "%d groups and %d bytes" % (num, size))
        # A reject has the original type word between header and groups; data_len does not count it (4.6).
        first = _HEADER + (4 if kind & _TYPE_REJECT else 0)
        end = first + _NAME * num + size
        if not self._has(end):
            return None
        raw = self._whole[self._at : self._at + end]
        self._at += end
        names = raw[first : end - size]
        groups = tuple(_name(names[i : i + _NAME]) for i in range(0, len(names), _NAME))
        event = self._event(order, kind, raw, groups, raw[end - size :])
        if isinstance(event, Message) and num <= _MAX_GROUPS:
            if len(self._senders) + len(self._groups) >= _KNOWN:
                self._senders.clear()
                self._groups.clear()
            self._senders[sender], self._groups[names] = event.sender, groups
        return event

    def _has(self, size: int) -> bool:
        """Reports whether size bytes of the next event are here, and puts them into _whole."""
        rest = len(self._whole) - self._at
        if rest >= size:
            return True
        if rest + self._fed < size:
            return False
        self._whole = b"".join((memoryview(self._whole)[self._at :], *self._parts))
        self._at, self._parts, self._fed = 0, [], 0
        return True

    def _event(self, order: str, kind: int, raw: bytes, groups: tuple[str, ...], data: bytes) -> Event:
        name = _name(raw[4:36])
        if kind & _TYPE_REJECT:
            return self._rejected(order, raw, groups, data)
        if not kind & _TYPE_MEMBERSHIP:
            if not kind & _LEVELS:
                raise Error(Code.ILLEGAL_MESSAGE, "type %#x" % kind)
            hint_order = _order(raw[40:44])
            return Message(name, groups, Service(kind), self._type(raw), data, (hint_order == ">") != LOCAL_BIG)
        if kind & _TYPE_REGULAR_VIEW:
            return self._view(order, kind, name, groups, data)
        if kind & _TYPE_TRANSITION:
            if len(data) < 12:
                raise Error(Code.ILLEGAL_MESSAGE, "a transitional signal of %d bytes" % len(data))
            return Transition(name, _view_id(data[:12], order))
        if kind & Cause.LEAVE:
            return SelfLeave(name)
        raise Error(Code.ILLEGAL_MESSAGE, "membership type %#x" % kind)

    @staticmethod
    def _type(raw: bytes) -> int:
        (hint,) = struct.unpack(_order(raw[40:44]) + "I", raw[40:44])
        return _int16((hint & ~_MARK) >> 8 & 0xFFFF)

    def _rejected(self, order: str, raw: bytes, groups: tuple[str, ...], data: bytes) -> Rejected:
        (old,) = struct.unpack_from(order + "I", raw, _HEADER)
        old &= ~_MARK
        # The last name is the sender's own, which the daemon appends.
        groups = groups[:-1] if groups and groups[-1] == self.private else groups
        if old & (_TYPE_JOIN | Cause.JOIN):
            return Rejected(Request.JOIN, groups, Service(0), 0, b"")
        if old & (_TYPE_LEAVE | Cause.LEAVE):
            return Rejected(Request.LEAVE, groups, Service(0), 0, b"")
        return Rejected(Request.MULTICAST, groups, Service(old), self._type(raw), data)

    def _view(self, order: str, kind: int, group: str, members: tuple[str, ...], data: bytes) -> View:
        def broken(what: str) -> Error:
            return Error(Code.ILLEGAL_MESSAGE, "a view of %s %s" % (group, what))

        try:
            cause = Cause(kind & _CAUSES)
        except ValueError:
            raise broken("with causes %#x" % (kind & _CAUSES)) from None
        if len(data) < 20:
            raise broken("with %d bytes" % len(data))
        count, offset = struct.unpack_from(order + "ii", data, 12)
        sets: list[tuple[str, ...]] = []
        mine, at = -1, 20
        for i in range(count):
            if at + 4 > len(data):
                raise broken("whose sets end early")
            if at - 20 == offset:
                mine = i
            (size,) = struct.unpack_from(order + "i", data, at)
            at += 4
            if size < 0 or at + _NAME * size > len(data):
                raise broken("with a set of %d names" % size)
            sets.append(tuple(_name(data[k : k + _NAME]) for k in range(at, at + _NAME * size, _NAME)))
            at += _NAME * size
        if mine < 0:
            raise broken("that does not say which set is mine")
        changed = ""
        if cause is not Cause.NETWORK:
            if len(sets[0]) != 1:
                raise broken("without the member that changed")
            changed = sets[0][0]
        index = members.index(self.private) if self.private in members else -1
        return View(group, _view_id(data[:12], order), members, cause, changed, tuple(sets), mine, index)


_SERVICE_BITS = _LEVELS | int(Service.SELF_DISCARD) | 0x70000000


def _service(service: int) -> int:
    service = int(_number("service", service, "evensong.Service.SAFE, for example"))  # operators of flags are slow
    level = service & _LEVELS
    if level == 0 or level & (level - 1) or service & ~_SERVICE_BITS:
        raise Error(Code.ILLEGAL_SERVICE, "%#x: use one level, optionally with SELF_DISCARD" % service)
    return service


def _group(name: str) -> str:
    if not _legal(_text("group", name), _NAME - 1):
        raise Error(Code.ILLEGAL_GROUP, "%r: use 1 to %d characters from '$' to '~'" % (name, _NAME - 1))
    return name


class _Frames:
    """Encodes the requests of both kinds of session."""

    private_group: str

    def _join(self, group: str) -> bytes:
        return encode_frame(_TYPE_JOIN, self.private_group, [_group(group)])

    def _leave(self, group: str) -> bytes:
        return encode_frame(_TYPE_LEAVE, self.private_group, [_group(group)])

    def _multicast(self, data: bytes, groups: tuple[str, ...], service: int, mess_type: int) -> bytes:
        body = _bytes("data", data)
        if not groups:
            raise Error(Code.ILLEGAL_GROUP, 'no group; name one or more after the data: multicast(data, "chat")')
        for g in groups:
            if not isinstance(g, str):
                hint = "give them one by one: multicast(data, *groups)" if isinstance(g, (list, tuple, set)) else ""
                _text("group", g, hint)
        return encode_frame(_service(service), self.private_group, groups, mess_type, body)

    def _kill(self) -> bytes:
        return encode_frame(_TYPE_KILL, self.private_group, [self.private_group])
