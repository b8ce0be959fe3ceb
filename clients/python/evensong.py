# SPDX-License-Identifier: Apache-2.0
"""Connects a Python program to an Evensong daemon, or to a daemon of the Spread toolkit.

    import evensong

    with evensong.connect("4803@localhost", "alice") as session:
        session.join("chat")
        session.multicast(b"hello", "chat")
        for event in session:
            print(event)

A Session is a connection to a daemon. It joins groups, sends messages, and receives events: Message, View, Transition,
SelfLeave and Rejected. All members of a group receive them in the same order. AsyncSession is the same for asyncio.

A member must receive, even if it only sends. Otherwise the daemon closes the session.

Data reads and changes replicated data, which the daemons keep.

Errors of the daemon and of the network raise Error. Its code is the protocol's number. A wrong argument raises
TypeError or ValueError before anything is sent.

To use another event loop, take Handshake and Decoder. They convert between bytes and events and open no socket.

The module needs Python 3.9 and only the standard library. Install it with pip, or copy this file beside your program.
"""

# The numbers in comments are the sections of docs/wire/client-protocol.md. This module implements that
# page and shares no code with the daemon, so each checks the other.

from __future__ import annotations

import asyncio
import base64
import contextlib
import dataclasses
import enum
import itertools
import json
import math
import os
import secrets
import select
import socket
import ssl
import struct
import sys
import threading
import time
from collections import deque
from typing import Any, AsyncIterator, Awaitable, Callable, Dict, Deque, Iterator, List, Optional, Sequence, Tuple, TypeVar, Union

__all__ = [
    "connect", "connect_async", "Session", "AsyncSession", "Service", "Cause", "Request", "Message", "View", "Transition",
    "SelfLeave", "Rejected", "Event", "Auth", "NULL", "IP", "password", "Error", "Code", "Handshake", "Decoder",
    "roam", "roam_async", "Roamer", "AsyncRoamer", "Lost", "Moved", "RoamerEvent",
    "Data", "Space", "Lock", "Entry", "Transaction", "DataError", "UnknownOutcome",
    "LOCAL_BIG", "DEFAULT_PORT", "MAX_BODY", "__version__",
]

__version__ = "0.2.0"

DEFAULT_PORT = 4803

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
# How long disconnect waits for the daemon to close the connection, in seconds.
_CLOSE_TIMEOUT = 2.0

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
_LEVELS = 0x3F

LOCAL_BIG = sys.byteorder == "big"


class Service(enum.IntFlag):
    """The delivery guarantee of a message: one of the six levels, optionally with SELF_DISCARD (3.2)."""

    UNRELIABLE = 0x01
    RELIABLE = 0x02
    FIFO = 0x04
    CAUSAL = 0x08
    AGREED = 0x10
    SAFE = 0x20
    SELF_DISCARD = 0x40

    @property
    def level(self) -> "Service":
        """The level without SELF_DISCARD."""
        return Service(self & _LEVELS)


class Cause(enum.IntEnum):
    """Why a group has a new view."""

    JOIN = 0x100
    LEAVE = 0x200
    DISCONNECT = 0x400
    NETWORK = 0x800


class Request(enum.Enum):
    """A kind of request that access rules can refuse."""

    MULTICAST = "multicast"
    JOIN = "join"
    LEAVE = "leave"


class Code(enum.IntEnum):
    """The error numbers of the Spread protocol (2.5)."""

    ILLEGAL_SPREAD = -1
    COULD_NOT_CONNECT = -2
    REJECT_QUOTA = -3
    REJECT_NO_NAME = -4
    REJECT_ILLEGAL_NAME = -5
    REJECT_NOT_UNIQUE = -6
    REJECT_VERSION = -7
    CONNECTION_CLOSED = -8
    REJECT_AUTH = -9
    ILLEGAL_SESSION = -11
    ILLEGAL_SERVICE = -12
    ILLEGAL_MESSAGE = -13
    ILLEGAL_GROUP = -14
    MESSAGE_TOO_LONG = -17


_CODE_TEXT = {
    Code.ILLEGAL_SPREAD: "invalid daemon address",
    Code.COULD_NOT_CONNECT: "cannot connect",
    Code.REJECT_QUOTA: "the daemon accepts no more sessions",
    Code.REJECT_NO_NAME: "the daemon requires a name",
    Code.REJECT_ILLEGAL_NAME: "invalid name: use 1 to 10 characters from '$' to '~'",
    Code.REJECT_NOT_UNIQUE: "the name is in use at this daemon",
    Code.REJECT_VERSION: "the daemon does not support this version",
    Code.CONNECTION_CLOSED: "the connection is closed",
    Code.REJECT_AUTH: "access denied",
    Code.ILLEGAL_SESSION: "the session is closed",
    Code.ILLEGAL_SERVICE: "invalid service",
    Code.ILLEGAL_MESSAGE: "malformed message",
    Code.ILLEGAL_GROUP: "invalid group",
    Code.MESSAGE_TOO_LONG: "the message is too long",
}


# Advice for a program, or its user, after a refusal.
_ADVICE = {
    Code.REJECT_QUOTA: "connect to another daemon; the log of this one has the reason",
    Code.REJECT_NO_NAME: "pass one to connect",
    Code.REJECT_ILLEGAL_NAME: "choose another",
    Code.REJECT_NOT_UNIQUE: "choose another, or pass none; a name is free again shortly after its session ends",
    Code.REJECT_AUTH: "select a method that the daemon allows with auth=[...]; if the daemon requires TLS, use evensongs://host:port",
}
# A killed daemon leaves no line in its log.
_LOST = 'the session is lost; "evensong status" shows whether the daemon runs, and its log has the reason'


class Error(Exception):
    """An error of the daemon or the network. code is one of Code, or an unknown number that the daemon sent."""

    def __init__(self, code: int, detail: str = "") -> None:
        try:
            self.code: int = Code(code)
            text = _CODE_TEXT[Code(code)]
        except ValueError:
            self.code, text = code, "refused with code %d" % code
        self.detail = detail
        super().__init__(text + (": " + detail if detail else ""))


# Events


@dataclasses.dataclass(frozen=True)
class Message:
    """A message from a session to one or several groups."""

    sender: str
    """The private group of the sending session. Send an answer to it."""
    groups: Tuple[str, ...]
    """All destinations that the sender gave."""
    service: Service
    type: int
    """The tag that the sending program chose, from -32768 to 32767."""
    data: bytes
    endian_mismatch: bool = False
    """The sender's machine has another byte order. Data is never converted."""


@dataclasses.dataclass(frozen=True)
class View:
    """The members of a group. A session receives a new View whenever they change."""

    group: str
    id: Tuple[int, int, int]
    """Identifies the view. Compare it with == only."""
    members: Tuple[str, ...]
    """The private groups of the members. The order is the same in every member's copy."""
    cause: Cause
    changed: str
    """The member that joined, left or disconnected. Empty if the cause is NETWORK."""
    vs_sets: Tuple[Tuple[str, ...], ...]
    """The virtual synchrony sets of the protocol (5.3). came gives the answer in every case."""
    mine: int
    """The index in vs_sets of the set that holds this session."""
    index: int = -1
    """The index of this session in members, or -1."""

    def came(self, me: str) -> Tuple[str, ...]:
        """The members that moved with me from the same previous view, including me. They have received the same
        messages in it."""
        if self.cause is Cause.NETWORK:
            return next((s for s in self.vs_sets if me in s), ())
        if me not in self.members:
            return ()
        if self.cause is Cause.JOIN and self.changed == me:
            return (me,)
        if self.cause is Cause.JOIN:
            return tuple(m for m in self.members if m != self.changed)
        return self.members


@dataclasses.dataclass(frozen=True)
class Transition:
    """Members have become unreachable. Until the next View, a SAFE message is known to have reached only the daemons
    that remain connected."""

    group: str
    id: Tuple[int, int, int]
    """The view that ends."""


@dataclasses.dataclass(frozen=True)
class SelfLeave:
    """This session has left the group. No further events of the group follow."""

    group: str


@dataclasses.dataclass(frozen=True)
class Rejected:
    """The daemon's access rules refused a request of this session. No other session has seen it."""

    request: Request
    groups: Tuple[str, ...]
    service: Service
    type: int
    data: bytes


Event = Union[Message, View, Transition, SelfLeave, Rejected]


# Arguments


def _wrong(what: str, value: object, want: str, hint: str = "") -> TypeError:
    return TypeError("%s: want %s, not %s%s" % (what, want, type(value).__name__, "; " + hint if hint else ""))


def _text(what: str, value: object, hint: str = "") -> str:
    if not isinstance(value, str):
        raise _wrong(what, value, "str", hint)
    return value


def _number(what: str, value: object, hint: str = "") -> int:
    if not isinstance(value, int):
        raise _wrong(what, value, "int", hint)
    return value


def _bytes(what: str, value: object) -> bytes:
    """Accepts any buffer, but no number: bytes(5) would be five zeros."""
    if isinstance(value, bytes):
        return value
    if isinstance(value, str):
        raise _wrong(what, value, "bytes", "encode it: text.encode()")
    try:
        raw: bytes = memoryview(value).tobytes()  # type: ignore[arg-type]
        return raw
    except TypeError:
        raise _wrong(what, value, "bytes") from None


def _seconds(value: object) -> Optional[float]:
    if value is None:
        return None
    if not isinstance(value, (int, float)):
        raise _wrong("timeout", value, "seconds as a number, or None to wait forever")
    return float(value)


def _until(timeout: object) -> Optional[float]:
    """Returns the time at which a wait ends."""
    return None if timeout is None else time.monotonic() + (_seconds(timeout) or 0)


def _patience(value: object) -> Optional[float]:
    """Checks the timeout for connecting, which must be positive."""
    seconds = _seconds(value)
    if seconds is not None and not seconds > 0:
        raise ValueError("timeout: %r: want a positive number of seconds, or None to wait forever" % (value,))
    return seconds


# Codec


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


def encode_connect(user: str, membership: bool = True, priority: int = 0, version: Sequence[int] = _LIBRARY_VERSION) -> bytes:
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


def encode_frame(kind: int, private: str, groups: Sequence[str], mess_type: int = 0, data: bytes = b"", big: bool = LOCAL_BIG) -> bytes:
    """Returns a frame for the daemon (3), by default in the byte order of this machine."""
    if not -0x8000 <= _number("type", mess_type) <= 0x7FFF:
        raise Error(Code.ILLEGAL_MESSAGE, "type %d: use -32768 to 32767" % mess_type)
    if len(groups) > _MAX_GROUPS:
        raise Error(Code.ILLEGAL_GROUP, "%d groups in one message; use at most %d" % (len(groups), _MAX_GROUPS))
    if len(data) + _NAME * len(groups) > _MAX_PAYLOAD:
        raise Error(Code.MESSAGE_TOO_LONG, "%d bytes to %d group%s; at most %d are allowed" % (len(data), len(groups), "" if len(groups) == 1 else "s", _MAX_PAYLOAD - _NAME * len(groups)))
    ints = ">i" if big else "<i"
    return b"".join((
        _word(kind, big), _field(private), struct.pack(ints, len(groups)), _word((mess_type & 0xFFFF) << 8, big),
        struct.pack(ints, len(data)), b"".join(map(_field, groups)), data,
    ))


def _int16(value: int) -> int:
    return value - 0x10000 if value & 0x8000 else value


def _view_id(raw: bytes, order: str) -> Tuple[int, int, int]:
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
        self._parts: List[bytes] = []  # fed since then; joined once they complete an event, so that no byte moves often
        self._fed = 0  # the size of _parts
        self._senders: Dict[bytes, str] = {}
        self._groups: Dict[bytes, Tuple[str, ...]] = {}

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
                service, name, groups = _SERVICES[kind], self._senders[sender], self._groups[whole[at + _HEADER:start]]
                self._at = end
                message = _new(Message)  # the constructor of a frozen class needs twice the time
                _set(message, "__dict__", {"sender": name, "groups": groups, "service": service, "type": _int16(hint >> 8 & 0xFFFF),
                                           "data": whole[start:end], "endian_mismatch": LOCAL_BIG})
                return message
        except (struct.error, KeyError):
            pass
        return self._any()

    def _any(self) -> Optional[Event]:
        """Does what next does, for all events."""
        if not self._has(_HEADER):
            return None
        order = _order(self._whole[self._at:self._at + 4])
        kind, sender, num, _, size = (_LITTLE if order == "<" else _BIG).unpack_from(self._whole, self._at)
        kind &= ~_MARK
        if not 0 <= num <= _SANE_GROUPS or not 0 <= size <= _SANE_DATA:
            raise Error(Code.ILLEGAL_MESSAGE, "%d groups and %d bytes" % (num, size))
        # A reject has the original type word between header and groups; data_len does not count it (4.6).
        first = _HEADER + (4 if kind & _TYPE_REJECT else 0)
        end = first + _NAME * num + size
        if not self._has(end):
            return None
        raw = self._whole[self._at:self._at + end]
        self._at += end
        names = raw[first:end - size]
        groups = tuple(_name(names[i:i + _NAME]) for i in range(0, len(names), _NAME))
        event = self._event(order, kind, raw, groups, raw[end - size:])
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
        self._whole = b"".join((memoryview(self._whole)[self._at:], *self._parts))
        self._at, self._parts, self._fed = 0, [], 0
        return True

    def _event(self, order: str, kind: int, raw: bytes, groups: Tuple[str, ...], data: bytes) -> Event:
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
        hint, = struct.unpack(_order(raw[40:44]) + "I", raw[40:44])
        return _int16((hint & ~_MARK) >> 8 & 0xFFFF)

    def _rejected(self, order: str, raw: bytes, groups: Tuple[str, ...], data: bytes) -> Rejected:
        old, = struct.unpack_from(order + "I", raw, _HEADER)
        old &= ~_MARK
        # The last name is the sender's own, which the daemon appends.
        groups = groups[:-1] if groups and groups[-1] == self.private else groups
        if old & (_TYPE_JOIN | Cause.JOIN):
            return Rejected(Request.JOIN, groups, Service(0), 0, b"")
        if old & (_TYPE_LEAVE | Cause.LEAVE):
            return Rejected(Request.LEAVE, groups, Service(0), 0, b"")
        return Rejected(Request.MULTICAST, groups, Service(old), self._type(raw), data)

    def _view(self, order: str, kind: int, group: str, members: Tuple[str, ...], data: bytes) -> View:
        def broken(what: str) -> Error:
            return Error(Code.ILLEGAL_MESSAGE, "a view of %s %s" % (group, what))

        try:
            cause = Cause(kind & _CAUSES)
        except ValueError:
            raise broken("with causes %#x" % (kind & _CAUSES)) from None
        if len(data) < 20:
            raise broken("with %d bytes" % len(data))
        count, offset = struct.unpack_from(order + "ii", data, 12)
        sets: List[Tuple[str, ...]] = []
        mine, at = -1, 20
        for i in range(count):
            if at + 4 > len(data):
                raise broken("whose sets end early")
            if at - 20 == offset:
                mine = i
            size, = struct.unpack_from(order + "i", data, at)
            at += 4
            if size < 0 or at + _NAME * size > len(data):
                raise broken("with a set of %d names" % size)
            sets.append(tuple(_name(data[k:k + _NAME]) for k in range(at, at + _NAME * size, _NAME)))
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


# Handshake


@dataclasses.dataclass(frozen=True)
class Auth:
    """An authentication method: its name, and the bytes that the client sends for it."""

    name: str
    credentials: bytes = dataclasses.field(default=b"", repr=False)
    answer: bool = False
    """The daemon answers with one byte whether the credentials are right."""


NULL = Auth("NULL")
IP = Auth("IP")


def password(user: str, secret: str) -> Auth:
    """Returns the method PWORD (2.3). User and password travel in plain text: use TLS or a Unix socket."""
    name, word = _text("user", user).encode(), _text("secret", secret).encode()
    if not 0 < len(name) <= 32 or not 0 < len(word) <= 8 or 0 in name or 0 in word:
        raise Error(Code.REJECT_AUTH, "use a user of 1 to 32 bytes and a password of 1 to 8")
    return Auth("PWORD", name.ljust(32, b"\0") + word.ljust(8, b"\0"), answer=True)


def _refusal(byte: int) -> Error:
    code = byte - 0x100 if byte >= 0x80 else byte
    return Error(code, next((text for c, text in _ADVICE.items() if c == code), "refused by the daemon"))


class Handshake:
    """Opens a session without a socket of its own.

    Send the result of start. Then pass received bytes to feed and send its result, until done is true. Send nothing
    else in between: a Spread daemon reads each block with one read (2.1, 2.3)."""

    def __init__(self, user: str = "", membership: bool = True, priority: int = 0, auth: Sequence[Auth] = (NULL,)) -> None:
        self.private = ""
        """The session's private group. Valid when done is true."""
        self.daemon_version = (0, 0, 0)
        self.done = False
        self._connect = encode_connect(user, membership, priority)
        if not isinstance(auth, Sequence) or not all(isinstance(a, Auth) for a in auth):
            raise _wrong("auth", auth, "a list of methods", "[evensong.NULL] or [evensong.password(user, secret)], for example")
        self._auth = list(auth)
        self._choice = encode_choice([a.name for a in auth])
        self._buffer = bytearray()
        self._step: Callable[[], Optional[bytes]] = self._auth_list
        self._turn = 0

    @property
    def rest(self) -> bytes:
        """Bytes received after the handshake. Pass them to Decoder.feed."""
        return bytes(self._buffer)

    def start(self) -> bytes:
        """Returns the first bytes to send."""
        return self._connect

    def feed(self, data: bytes) -> bytes:
        """Takes received bytes and returns the next bytes to send, often none. If the daemon refuses the session,
        feed raises Error."""
        self._buffer += data
        out = b""
        while not self.done:
            block = self._step()
            if block is None:
                break
            out += block
        return out

    def _take(self, n: int) -> bytes:
        raw = bytes(self._buffer[:n])
        del self._buffer[:n]
        return raw

    def _auth_list(self) -> Optional[bytes]:
        b = self._buffer
        if not b:
            return None
        if b[0] >= 0x80:
            raise _refusal(b[0])
        if len(b) < 1 + b[0]:
            return None
        offered = self._take(1 + b[0])[1:].decode("latin-1").split()
        if not offered:
            self._step = self._accept  # the reason follows
            return b""
        for a in self._auth:
            if a.name not in offered:
                raise Error(Code.REJECT_AUTH, "the daemon offers the methods %s, not %s" % (", ".join(offered), a.name))
        self._step = self._method
        return self._choice + self._credentials()

    def _credentials(self) -> bytes:
        """Returns the bytes of the next method that sends any."""
        while self._turn < len(self._auth) and not self._auth[self._turn].credentials:
            self._turn += 1
        if self._turn == len(self._auth):
            self._step = self._accept
            return b""
        return self._auth[self._turn].credentials

    def _method(self) -> Optional[bytes]:
        a = self._auth[self._turn]
        if a.answer:
            if not self._buffer:
                return None
            if self._buffer[0] > 1:
                raise _refusal(self._buffer[0])
            if self._take(1) == b"\0":
                raise Error(Code.REJECT_AUTH, "%s: wrong user or password" % a.name)
        self._turn += 1
        return self._credentials()

    def _accept(self) -> Optional[bytes]:
        b = self._buffer
        if not b:
            return None
        if b[0] != 1:
            raise _refusal(b[0])
        if len(b) < 5 or len(b) < 5 + b[4]:
            return None
        raw = self._take(5 + b[4])
        self.daemon_version = (raw[1], raw[2], raw[3])
        self.private = raw[5:].decode("latin-1")
        self.done = True
        return b""


# Addresses

# Schemes of addresses. The second one selects TLS.
_SCHEME = "evensong://"
_SECURE_SCHEME = "evensongs://"


@dataclasses.dataclass(frozen=True)
class _Address:
    """The address of a daemon: the path of a Unix socket, or host and port."""

    path: str = ""
    host: str = ""
    port: int = DEFAULT_PORT
    secure: bool = False
    """The address asks for TLS."""


def _parse_address(text: str, given: str = "") -> _Address:
    """Parses the addresses of connect (1.3). Errors quote given, if text was derived from it."""
    if _text("address", text, 'write "4803" or "4803@host"').strip().startswith(_SECURE_SCHEME):
        at = _parse_address(_SCHEME + text.strip()[len(_SECURE_SCHEME):], text)
        return dataclasses.replace(at, secure=True)

    def wrong(hint: str) -> Error:
        return Error(Code.ILLEGAL_SPREAD, "%r: %s" % (given or text, hint))

    def is_port(word: str) -> bool:
        return word.isascii() and word.isdigit() and 0 < int(word) < 1 << 16

    def port(word: str) -> int:
        if not is_port(word):
            raise wrong("the port is not a number from 1 to 65535")
        return int(word)

    def here(word: str) -> str:
        """Returns the address of the daemon on this machine. TLS needs TCP, not the Unix socket."""
        return scheme + ("localhost:" if scheme == _SECURE_SCHEME else "") + (word if is_port(word) else str(DEFAULT_PORT))

    name = _text("address", text, 'write "4803" or "4803@host"').strip()
    scheme = _SECURE_SCHEME if given else ""  # the advice uses the same scheme
    if name.startswith(_SCHEME):
        name = name[len(_SCHEME):]  # the ports serve both protocols
        scheme = scheme or _SCHEME
    name = name or str(DEFAULT_PORT)
    if name.startswith("unix:"):
        if name == "unix:":
            raise wrong("no path after unix:")
        return _Address(path=name[len("unix:"):])
    if "://" in name:
        raise wrong("unknown scheme; use PORT, PORT@HOST, HOST:PORT or unix:PATH, or evensongs://HOST:PORT for TLS")
    if "@" in name:
        number, _, host = name.partition("@")
        if not host:
            raise wrong("no host after the @; for this machine, use %s" % here(number))
        return _Address(host=host.strip("[]"), port=port(number))
    if name.isdigit():
        if hasattr(socket, "AF_UNIX"):
            return _Address(path="/tmp/%d" % port(name))
        return _Address(host="localhost", port=port(name))
    if name.startswith("/"):
        raise wrong("for a socket file, use unix:%s" % name)
    if name.count(":") > 1 and not name.startswith("["):
        raise wrong("the port is missing, or the brackets around an IPv6 address; use %s[::1]:%d or %s%d@::1"
                    % (scheme, DEFAULT_PORT, scheme, DEFAULT_PORT))
    host, colon, number = name.rpartition(":")
    if colon and not host:
        raise wrong("no host before the colon; for this machine, use %s" % here(number))
    if not host or not number or ":" in host and not (host.startswith("[") and host.endswith("]")):
        if not scheme:
            raise wrong("the port is missing; use %d@%s" % (DEFAULT_PORT, name.rstrip(":")))
        host, number = name.rstrip(":/"), str(DEFAULT_PORT)  # as in other URLs, the port is optional
    return _Address(host=host.strip("[]"), port=port(number))


def _service(service: int) -> int:
    level = _number("service", service, "evensong.Service.SAFE, for example") & _LEVELS
    if level == 0 or level & (level - 1) or service & ~(_LEVELS | Service.SELF_DISCARD | 0x70000000):
        raise Error(Code.ILLEGAL_SERVICE, "%#x: use one level, optionally with SELF_DISCARD" % service)
    return int(service)


def _group(name: str) -> str:
    if not _legal(_text("group", name), _NAME - 1):
        raise Error(Code.ILLEGAL_GROUP, "%r: use 1 to %d characters from '$' to '~'" % (name, _NAME - 1))
    return name


# TLS


def _context(at: _Address, given: Optional[ssl.SSLContext]) -> Optional[ssl.SSLContext]:
    """Returns the TLS settings, or None for a connection without TLS."""
    if given is not None and not isinstance(given, ssl.SSLContext):
        raise _wrong("ssl_context", given, "ssl.SSLContext", 'ssl.create_default_context(cafile="ca.crt"), for example')
    if not at.secure and given is None:
        return None
    if at.path:
        raise Error(Code.ILLEGAL_SPREAD, "TLS does not work over the Unix socket %s; use host:port, or do not use TLS" % at.path)
    return given or ssl.create_default_context()


def _tls_error(e: OSError) -> Error:
    """Explains why TLS failed. The daemon rejects a client certificate only after the handshake (TLS 1.3)."""
    if isinstance(e, ssl.SSLCertVerificationError):
        hint = "pass the authority that signed it: ssl_context=ssl.create_default_context(cafile=...); the certificate must name the host of the address"
        return Error(Code.REJECT_AUTH, "the daemon's certificate is not valid: %s; %s" % (e.verify_message, hint))
    reason = str(getattr(e, "reason", "") or "")
    for part, code, text in (
        ("ALERT_HANDSHAKE_FAILURE", Code.CONNECTION_CLOSED, "the daemon does not offer TLS; connect without TLS, or set TLSCertificate and TLSKey at the daemon"),
        ("WRONG_VERSION_NUMBER", Code.CONNECTION_CLOSED, "the server does not speak TLS; connect without TLS, or set TLSCertificate and TLSKey at the daemon"),
        ("CERTIFICATE_REQUIRED", Code.REJECT_AUTH, "the daemon requires a client certificate; load it with ssl_context.load_cert_chain(certfile, keyfile)"),
        ("CERTIFICATE", Code.REJECT_AUTH, "the daemon rejected this certificate; an authority in its TLSClientCA must have signed it"),
        ("UNKNOWN_CA", Code.REJECT_AUTH, "the daemon rejected this certificate; an authority in its TLSClientCA must have signed it"),
    ):
        if part in reason:
            return Error(code, "%s (%s)" % (text, e))
    return Error(Code.CONNECTION_CLOSED, str(e))


class _Secure:
    """TLS on a socket, with the methods of a socket that a session uses.

    ssl.SSLSocket does not support one thread that receives while another one sends. So TLS works in memory here, under
    a lock that no thread holds while it waits for the network."""

    def __init__(self, sock: socket.socket, context: ssl.SSLContext, host: str) -> None:
        self._sock = sock
        self._in, self._out = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._in, self._out, server_hostname=host)
        self._lock = threading.Lock()  # of the three above
        self._write_lock = threading.Lock()  # locked before the other one: keeps the order of TLS records
        self._plain = b""  # decrypted, not received; only for the receiving thread
        self._ended = False

    def handshake(self, left: Callable[[], Optional[float]]) -> None:
        """Runs the handshake. left returns the remaining seconds."""
        first = True
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                pass
            else:
                self._flush()
                return
            finally:
                with contextlib.suppress(OSError):
                    self._flush()  # an alert, too
            self._sock.settimeout(left())
            data = self._sock.recv(1 << 16)
            if first and data and data[0] >= 0x80:
                raise _refusal(data[0])  # before it reads our data, or without support for TLS
            first = False
            if not data:
                raise Error(Code.CONNECTION_CLOSED, "the daemon closed the connection during the TLS handshake")
            self._in.write(data)

    def _flush(self) -> None:
        with self._write_lock:
            with self._lock:
                data = self._out.read()
            if data:
                self._sock.sendall(data)

    def wait(self, timeout: Optional[float]) -> bool:
        """Reports whether data or the end of the stream arrives within timeout seconds."""
        until = None if timeout is None else time.monotonic() + max(timeout, 0)
        while not self._plain and not self._ended:
            with self._lock:
                try:
                    self._plain = self._tls.read(1 << 16)
                    self._ended = not self._plain
                except ssl.SSLWantReadError:
                    pass
                except ssl.SSLZeroReturnError:
                    self._ended = True
                answer = self._out.pending > 0
            if answer:
                self._flush()
            if self._plain or self._ended:
                break
            if until is not None and not _readable(self._sock, until - time.monotonic()):
                return False
            data = self._sock.recv(1 << 16)
            with self._lock:
                if data:
                    self._in.write(data)
                else:
                    self._ended = True  # without a close message of TLS, as from a killed daemon
        return True

    def recv(self, size: int) -> bytes:
        self.wait(self._sock.gettimeout())
        data, self._plain = self._plain[:size], self._plain[size:]
        if not data and not self._ended:
            raise socket.timeout("timed out")
        return data

    def sendall(self, data: bytes) -> None:
        with self._write_lock:
            with self._lock:
                view = memoryview(data)
                while view:
                    view = view[self._tls.write(view):]
                out = self._out.read()
            self._sock.sendall(out)

    def shutdown(self, how: int) -> None:
        if how == socket.SHUT_WR:
            with self._lock:
                with contextlib.suppress(ssl.SSLWantReadError):
                    self._tls.unwrap()  # sends the close message; recv reads the answer
            self._flush()
        self._sock.shutdown(how)

    def settimeout(self, seconds: Optional[float]) -> None:
        self._sock.settimeout(seconds)

    def fileno(self) -> int:
        return self._sock.fileno()

    def close(self) -> None:
        self._sock.close()


class _Frames:
    """Encodes the requests of both kinds of session."""

    private_group: str

    def _join(self, group: str) -> bytes:
        return encode_frame(_TYPE_JOIN, self.private_group, [_group(group)])

    def _leave(self, group: str) -> bytes:
        return encode_frame(_TYPE_LEAVE, self.private_group, [_group(group)])

    def _multicast(self, data: bytes, groups: Tuple[str, ...], service: int, mess_type: int) -> bytes:
        body = _bytes("data", data)
        if not groups:
            raise Error(Code.ILLEGAL_GROUP, 'no group; name one or more after the data: multicast(data, "chat")')
        for g in groups:
            _text("group", g, "give them one by one: multicast(data, *groups)" if isinstance(g, (list, tuple, set)) else "")
        return encode_frame(_service(service), self.private_group, groups, mess_type, body)

    def _kill(self) -> bytes:
        return encode_frame(_TYPE_KILL, self.private_group, [self.private_group])


class _Call:
    """A request for replicated data that waits for its answer."""

    def __init__(self, number: str) -> None:
        self.number = number
        self.answer: Dict[str, Any] = {}

    def encode(self, request: Dict[str, Any]) -> bytes:
        return json.dumps({"id": self.number, **request}, ensure_ascii=False, allow_nan=False).encode()


class _Unanswered(Exception):
    """A request for replicated data was sent, and no answer came. why is the loss of the session, if that is the
    reason."""

    def __init__(self, e: Exception) -> None:
        self.why = e if isinstance(e, Error) else None
        late = "the daemon did not answer in time; it may run a release without replicated data"
        super().__init__(str(e) if self.why else late)


# The IDs of these requests begin with this prefix. Programs may send requests of their own, and receive their answers as
# messages.
_CALL = "Data "


class _Inbox:
    """What a session has received: events for the program, and answers to requests for replicated data."""

    def __init__(self, handshake: Handshake) -> None:
        self.events: Deque[Event] = deque()
        self.fault: Optional[Error] = None  # the reason for the end of events
        self.data = "#!data#" + handshake.private.rpartition("#")[2]  # the daemon's address for requests
        self._decoder = Decoder(handshake.private)
        self._numbers = itertools.count(1)
        self._calls: Dict[str, _Call] = {}
        self.take(handshake.rest)

    def take(self, data: bytes) -> None:
        """Decodes received bytes."""
        if not data:
            return
        self._decoder.feed(data)
        try:
            event = self._decoder.next()
            while event is not None:
                if not isinstance(event, Message) or event.sender != self.data or not self._is_answer(event.data):
                    self.events.append(event)
                event = self._decoder.next()
        except Error as e:
            self.fault = e

    def event(self) -> Optional[Event]:
        """Takes the next event. Several threads may call it."""
        try:
            return self.events.popleft()
        except IndexError:
            return None

    def begin(self) -> _Call:
        call = _Call(_CALL + str(next(self._numbers)))
        self._calls[call.number] = call
        return call

    def end(self, call: _Call) -> None:
        del self._calls[call.number]

    def _is_answer(self, data: bytes) -> bool:
        answer = json.loads(data.partition(b"\n")[0])
        number = answer.get("id", "")
        call = self._calls.get(number)
        if call is not None:
            call.answer = answer
        return bool(number.startswith(_CALL))  # the others were abandoned


# Session


class Session(_Frames):
    """A connection to a daemon. connect opens it.

    Several threads may send and receive at the same time. Each event goes to one of them. Iterating over a session
    returns its events. The loop ends after disconnect, and raises Error if the session is lost. A lost session is not
    opened again: see Roamer."""

    def __init__(self, sock: Union[socket.socket, _Secure], handshake: Handshake) -> None:
        self._sock = sock
        self.private_group = handshake.private
        """The name of this session, "#name#daemon". A message to it reaches only this session."""
        self.daemon_version = handshake.daemon_version
        self._inbox = _Inbox(handshake)
        self._send_lock = threading.Lock()
        self._turn = threading.Condition()
        self._reading = False  # a thread reads, for all waiting ones
        self._address = ""
        self._closed = False

    def __enter__(self) -> "Session":
        return self

    def __exit__(self, *_: object) -> None:
        self.disconnect()

    def __repr__(self) -> str:
        return "<evensong.Session %s%s>" % (self.private_group, ", closed" if self._closed else "")

    def fileno(self) -> int:
        """Returns the socket's file descriptor, for select. One read takes many events from the socket, so select does
        not know of those in memory: receive while poll returns True, and only then select."""
        return self._sock.fileno()

    def join(self, group: str) -> None:
        """Asks the daemon to add this session to a group. The next View of the group confirms it. Joining twice has
        no effect."""
        self._send(self._join(group))

    def leave(self, group: str) -> None:
        """Asks the daemon to remove this session from a group. A SelfLeave confirms it. Without membership nothing
        happens."""
        self._send(self._leave(group))

    def multicast(self, data: bytes, *groups: str, service: int = Service.AGREED, type: int = 0) -> None:
        """Sends a message to all members of the groups. A group can also be the private group of a session.

        It returns when the message is on its way, and blocks while the daemon accepts no more data. A member must
        also receive, in another thread if necessary: the daemon closes sessions that do not read."""
        self._send(self._multicast(data, groups, service, type))

    def receive(self, timeout: Optional[float] = None) -> Event:
        """Returns the next event. Raises TimeoutError after timeout seconds. None waits without a limit."""
        until = _until(timeout)
        while True:
            event = self._inbox.event()
            if event is not None:
                return event
            self._wait(lambda: len(self._inbox.events) > 0, until)

    def poll(self) -> bool:
        """Reports whether receive would return at once."""
        if self._inbox.events:
            return True
        try:
            self._wait(lambda: len(self._inbox.events) > 0, time.monotonic())
        except TimeoutError:
            return False
        return True

    def __iter__(self) -> Iterator[Event]:
        while True:
            try:
                yield self.receive()
            except Error:
                if self._closed:
                    return
                raise

    def disconnect(self) -> None:
        """Ends the session. Messages sent before are still delivered. The end of a with block calls disconnect. It
        may be called more than once."""
        with self._send_lock:
            if self._closed:
                return
            self._closed = True  # first, so that a receiver knows which side has closed
            with contextlib.suppress(OSError, ValueError):
                self._sock.sendall(self._kill())
                # A close with unread bytes would be a reset, which can destroy bytes that the daemon has not read.
                self._sock.shutdown(socket.SHUT_WR)
                until = time.monotonic() + _CLOSE_TIMEOUT
                while _readable(self._sock, until - time.monotonic()) and self._sock.recv(1 << 16):
                    pass
        self.kill()

    def close(self) -> None:
        """Does the same as disconnect."""
        self.disconnect()

    def kill(self) -> None:
        """Closes the connection at once. Messages may be lost. Any thread may call it, more than once."""
        self._closed = True
        with contextlib.suppress(OSError):
            self._sock.shutdown(socket.SHUT_RDWR)  # wakes a thread that is receiving
        self._sock.close()

    def _send(self, frame: bytes) -> None:
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        with self._send_lock:
            try:
                self._sock.sendall(frame)
            except OSError as e:
                if self._closed:  # by another thread, meanwhile
                    raise Error(Code.ILLEGAL_SESSION) from e
                raise Error(Code.CONNECTION_CLOSED, "%s: %s" % (e, _LOST)) from e

    def _wait(self, ready: Callable[[], bool], until: Optional[float]) -> None:
        """Reads until ready returns True. One of the threads that wait reads for all."""
        while True:
            with self._turn:
                if ready():
                    return
                fault = self._inbox.fault
                if fault is not None and not self._closed:
                    raise Error(fault.code, fault.detail)
                left = None if until is None else until - time.monotonic()
                if self._reading:
                    if left is not None and left <= 0:
                        raise TimeoutError("no event in time")
                    self._turn.wait(left)
                    continue
                self._reading = True
            data, lost = b"", None
            try:
                data = self._read(left)
            except Error as e:
                lost = e
                raise
            finally:
                with self._turn:
                    self._reading = False
                    self._inbox.take(data)
                    self._inbox.fault = lost or self._inbox.fault
                    self._turn.notify_all()

    def _request(self, request: Dict[str, Any], until: float) -> Dict[str, Any]:
        """Sends a request for replicated data, and returns the answer."""
        call = self._inbox.begin()
        try:
            self.multicast(call.encode(request), self._inbox.data, service=Service.FIFO)
            try:
                self._wait(lambda: bool(call.answer), until)
            except (Error, TimeoutError) as e:
                raise _Unanswered(e) from e
            return call.answer
        finally:
            self._inbox.end(call)

    def _present(self, until: Optional[float]) -> Session:
        return self

    def _give_up(self, session: Session, why: Error) -> bool:
        """Reports whether another session follows. A Roamer has others."""
        return False

    def _abandon(self, why: Error) -> None:
        """Ends a session whose daemon is lost. receive still returns what has arrived, and then raises the reason."""
        with contextlib.suppress(OSError):
            self._sock.shutdown(socket.SHUT_RDWR)
        with contextlib.suppress(Error, TimeoutError):
            self._wait(lambda: False, time.monotonic() + _CLOSE_TIMEOUT)
        self._inbox.fault = why
        self._sock.close()

    def _read(self, timeout: Optional[float]) -> bytes:
        """Waits for bytes. It does not use the socket's timeout, because senders share it."""
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        try:
            ready = timeout is None or _readable(self._sock, timeout)
            data = self._sock.recv(1 << 16) if ready else b""
        except (OSError, ValueError) as e:  # a TimeoutError here is that of the connection
            if self._closed:
                raise Error(Code.ILLEGAL_SESSION) from e
            raise Error(Code.CONNECTION_CLOSED, "%s: %s" % (e, _LOST)) from e
        if not ready:
            raise TimeoutError("no event in time")
        if not data:
            raise Error(Code.ILLEGAL_SESSION) if self._closed else Error(Code.CONNECTION_CLOSED, _LOST)
        return data


def _readable(sock: Union[socket.socket, _Secure], timeout: float) -> bool:
    if isinstance(sock, _Secure):
        return sock.wait(timeout)
    if not hasattr(select, "poll"):  # Windows
        return bool(select.select([sock], [], [], max(timeout, 0))[0])
    p = select.poll()
    p.register(sock, select.POLLIN)
    return bool(p.poll(max(math.ceil(timeout * 1000), 0)))


def connect(address: str = "", name: str = "", *, membership: bool = True, priority: int = 0, auth: Sequence[Auth] = (NULL,),
            timeout: Optional[float] = 5.0, ssl_context: Optional[ssl.SSLContext] = None) -> Session:
    """Opens a session with a daemon.

    address has one of these forms:

        4803                   this machine, over the Unix socket /tmp/4803; the default
        4803@host              TCP
        host:4803              the same
        unix:/path             a Unix socket
        evensongs://host:4803  TCP with TLS

    name is 1 to 10 characters long and unique at the daemon. If it is empty, the daemon chooses one. Without membership
    the session receives no views, transitions and self-leaves. timeout limits the time for opening the session, in
    seconds. None means no limit.

    ssl_context enables TLS and sets the trusted authorities and the client certificate. By default evensongs:// trusts
    the authorities of the system.

    If the daemon refuses the session, the code of the Error tells why. evensong:// before an address has no effect:
    this module always uses the Spread protocol."""
    at = _parse_address(address)
    handshake = Handshake(name, membership, priority, auth)
    timeout = _patience(timeout)
    until = None if timeout is None else time.monotonic() + timeout
    context = _context(at, ssl_context)

    def rest() -> Optional[float]:
        left = None if until is None else until - time.monotonic()
        if left is not None and left <= 0:
            raise Error(Code.CONNECTION_CLOSED, "the daemon did not answer in time")
        return left

    sock: Union[socket.socket, _Secure] = _dial(at, timeout)
    try:
        if context is not None and isinstance(sock, socket.socket):
            secure = _Secure(sock, context, at.host)
            secure.handshake(rest)
            sock = secure
        block = handshake.start()
        while True:
            if block:
                sock.sendall(block)
            if handshake.done:
                break
            sock.settimeout(rest())
            data = sock.recv(1 << 12)
            if not data:
                raise Error(Code.CONNECTION_CLOSED, "the daemon closed the connection during the handshake")
            block = handshake.feed(data)
        sock.settimeout(None)
        session = Session(sock, handshake)
        session._address = address
        return session
    except socket.timeout as e:
        sock.close()
        raise Error(Code.CONNECTION_CLOSED, "the daemon did not answer in time") from e
    except OSError as e:
        sock.close()
        raise _tls_error(e) from e
    except BaseException:
        sock.close()
        raise


def _no_daemon(at: _Address, e: Exception) -> Error:
    """Explains why there is no connection."""
    where = "socket " + at.path if at.path else "%s port %d" % (at.host, at.port)
    if isinstance(e, socket.gaierror):
        return Error(Code.ILLEGAL_SPREAD, "the host %r has no address: %s" % (at.host, e.strerror))
    if not isinstance(e, OSError):
        return Error(Code.ILLEGAL_SPREAD, "%s: %s" % (where, e))  # an invalid host name, a path with zero bytes
    if isinstance(e, FileNotFoundError):
        why = "there is no " + where
    elif isinstance(e, ConnectionRefusedError):
        why = "no daemon listens at " + where
    elif isinstance(e, socket.timeout):
        why = "no answer from %s in time" % where
    else:
        why = "%s: %s" % (where, e.strerror or e)
    return Error(Code.COULD_NOT_CONNECT, why + '; start a daemon, for example with "evensong dev", or connect to another host: "4803@host"')


def _dial(at: _Address, timeout: Optional[float]) -> socket.socket:
    try:
        if at.path:
            sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            try:
                sock.settimeout(timeout)
                sock.connect(at.path)
            except BaseException:
                sock.close()
                raise
            return sock
        sock = socket.create_connection((at.host, at.port), timeout)
    except (OSError, ValueError) as e:
        raise _no_daemon(at, e) from e
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    return sock


# Roamer


# Pauses between rounds of attempts to connect, in seconds: the first, and the longest.
_PAUSE, _LONGEST_PAUSE = 0.05, 2.0
# For a Roamer, a daemon is lost if its machine acknowledges nothing for so many seconds.
_SILENCE = 30
# Another attempt would not change these refusals.
_LASTING = (Code.REJECT_NO_NAME, Code.REJECT_ILLEGAL_NAME, Code.REJECT_VERSION, Code.REJECT_AUTH)


@dataclasses.dataclass(frozen=True)
class Lost:
    """A Roamer has lost its session. Messages may be missing from here to the next View of each group."""

    address: str
    """The address of the daemon, as the program gave it."""
    error: Error
    """The reason."""

    def __str__(self) -> str:
        return "session with %s lost: %s" % (self.address, self.error)


@dataclasses.dataclass(frozen=True)
class Moved:
    """A Roamer has a new session."""

    address: str
    """The address of the daemon, as the program gave it."""
    private_group: str
    """The name of the new session. For the groups it is another member."""
    rejoins: Tuple[str, ...]
    """The groups that the Roamer joins again. Their views follow."""

    def __str__(self) -> str:
        return "now %s at %s, joining %s again" % (self.private_group, self.address, " ".join(self.rejoins) or "no group")


RoamerEvent = Union[Event, Lost, Moved]


class _Route:
    """Chooses the next daemon. The one that was lost comes last in a round. Each round begins after a longer pause."""

    def __init__(self, addresses: Sequence[str]) -> None:
        if isinstance(addresses, (str, bytes)) or not isinstance(addresses, Sequence):
            raise _wrong("addresses", addresses, "a list of str", '["4803@db1", "4803@db2"], for example')
        if not addresses:
            raise Error(Code.ILLEGAL_SPREAD, "no address; give at least one")
        for address in addresses:
            _parse_address(address)
        self.addresses = self._given = tuple(addresses)
        self._at = -1
        self._refusals = 0  # of this round
        self._pause = 0.0  # before the next round
        self.why = ""  # the last daemon that refused, and its reason, after a semicolon

    def next(self) -> Tuple[str, float]:
        """Returns an address, and how many seconds to wait before it is tried."""
        self._at = (self._at + 1) % len(self.addresses)
        return self.addresses[self._at], self._pause if self._refusals == 0 else 0.0

    def refuse(self, e: Error) -> None:
        """Notes that there is no session with the daemon. Raises e if another round would not help."""
        self.why = "; %s: %s" % (self.addresses[self._at], e)
        self._refusals = (self._refusals + 1) % len(self.addresses)
        if self._refusals == 0:
            self._pause = min(max(2 * self._pause, _PAUSE), _LONGEST_PAUSE)
            if e.code in _LASTING:
                raise e

    def arrive(self) -> None:
        """Begins anew, because there is a session."""
        self._refusals, self._pause, self.why = 0, 0.0, ""

    def learn(self, here: str, others: Sequence[str]) -> None:
        """Replaces the addresses that the program has not given."""
        scheme = _SECURE_SCHEME if here.strip().startswith(_SECURE_SCHEME) else ""  # TLS stays on
        known = [here, *(scheme + a for a in others)]
        # They keep their order, so that rounds reach all daemons.
        kept = [a for a in self.addresses[len(self._given):] if a in known]
        self.addresses = tuple(dict.fromkeys((*self._given, *kept, *known)))
        self._at = self.addresses.index(here)


class Roamer:
    """Keeps a session with one of several daemons. roam opens it.

    If the daemon is lost, receive returns Lost. The next call of receive opens a session with another daemon, joins the
    same groups, and returns Moved. So a program must receive, even if it only sends.

    The new session is another member: it has another private group, and misses what happened in between. A message that
    was sent shortly before the loss may or may not have been delivered. A Roamer never sends it again.

    One thread may receive. Any thread may call the other methods, and those of Data."""

    def __init__(self, route: _Route, connect: Callable[[str], Session], first: Session) -> None:
        self._route = route
        self._connect = connect
        self._changed = threading.Condition()  # guards what follows
        self._session: Optional[Session] = None  # the present one
        self._line: Deque[Union[Moved, Session]] = deque()  # for receive, in this order, up to the present session
        self._moving = False  # a thread connects
        self._refusal: Optional[Exception] = None  # the reason for giving up
        self._closed = False
        self._joining = threading.Lock()  # of _groups; joins and leaves reach the daemon in their order
        self._groups: Dict[str, None] = {}
        self._arrive(first)
        self._line.popleft()  # the program knows of the first session

    def __enter__(self) -> Roamer:
        return self

    def __exit__(self, *_: object) -> None:
        self.disconnect()

    def __repr__(self) -> str:
        return "<evensong.Roamer %s>" % ("closed" if self._closed else self._session or "without a session")

    @property
    def session(self) -> Optional[Session]:
        """The present session, or None while there is none. Do not close it or receive from it."""
        return self._session

    @property
    def private_group(self) -> str:
        """The name of the present session, or an empty string while there is none."""
        session = self._session
        return session.private_group if session else ""

    def join(self, group: str) -> None:
        """Joins a group, and joins it again after each move. While there is no session, the next one joins it."""
        with self._joining:
            self._groups[_group(group)] = None
            self._try(lambda session: session.join(group))

    def leave(self, group: str) -> None:
        """Leaves a group. The Roamer does not join it again after a move."""
        with self._joining:
            self._groups.pop(_group(group), None)
            self._try(lambda session: session.leave(group))

    def multicast(self, data: bytes, *groups: str, service: int = Service.AGREED, type: int = 0) -> None:
        """Sends a message, as Session.multicast does. If there is no session, or it is lost meanwhile, the message is
        not delivered, and the code of the Error is CONNECTION_CLOSED. The program decides whether to send it again
        later."""
        session = self._session
        if session is None:
            raise _no_session(self._closed)
        session.multicast(data, *groups, service=service, type=type)

    def receive(self, timeout: Optional[float] = None) -> RoamerEvent:
        """Returns the next event, as Session.receive does. If the session is lost, it returns Lost. The following call
        connects to the next daemon and returns Moved. It tries all addresses, with growing pauses of up to 2 s.

        If all daemons refuse the session for a reason that lasts, such as a wrong password, it raises that Error."""
        until = _until(timeout)
        while True:
            first = self._first()
            if isinstance(first, Moved):
                return first
            if first is None:
                self._present(until)
                continue
            try:
                return first.receive(None if until is None else until - time.monotonic())
            except Error as e:
                if self._closed:
                    raise Error(Code.ILLEGAL_SESSION) from e
                self._give_up(first, e)
                with self._changed:
                    self._line.remove(first)
                return Lost(first._address, e)

    def poll(self) -> bool:
        """Reports whether to call receive: an event is there, or receive has to connect to the next daemon."""
        with self._changed:
            first = self._line[0] if self._line else None
        try:
            return not isinstance(first, Session) or first.poll()
        except Error:
            return True

    def fileno(self) -> int:
        """Returns the socket's file descriptor, for select. It changes when the Roamer moves. Call poll before each
        select, and receive while poll returns True."""
        with self._changed:
            for first in self._line:
                if isinstance(first, Session):
                    return first.fileno()
        raise _no_session(self._closed)

    def __iter__(self) -> Iterator[RoamerEvent]:
        while True:
            try:
                yield self.receive()
            except Error:
                if self._closed:
                    return
                raise

    def disconnect(self) -> None:
        """Ends the session and the Roamer. It may be called more than once."""
        self._close(Session.disconnect)

    def close(self) -> None:
        """Does the same as disconnect."""
        self.disconnect()

    def kill(self) -> None:
        """Closes the connection at once. Messages may be lost."""
        self._close(Session.kill)

    def _close(self, end: Callable[[Session], None]) -> None:
        with self._changed:
            self._closed = True
            session, self._session = self._session, None
            self._changed.notify_all()
        if session is not None:
            end(session)

    def _try(self, request: Callable[[Session], None]) -> None:
        """Joins or leaves in the present session. If that is lost, the next one joins the right groups."""
        session = self._session
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        try:
            if session is not None:
                request(session)
        except Error as e:
            if e.code != Code.CONNECTION_CLOSED:
                raise

    def _first(self) -> Union[Moved, Session, None]:
        """Returns what receive has to look at next. It takes a Moved, and leaves a session."""
        with self._changed:
            if self._line and isinstance(self._line[0], Moved):
                return self._line.popleft()
            return self._line[0] if self._line else None

    def _present(self, until: Optional[float]) -> Session:
        """Returns the present session, or waits for the next one. A thread of its own connects, as that can take longer
        than the caller waits."""
        with self._changed:
            while self._session is None:
                if self._closed:
                    raise Error(Code.ILLEGAL_SESSION)
                if self._refusal is not None:
                    refusal, self._refusal = self._refusal, None
                    raise refusal
                if not self._moving:
                    self._moving = True
                    threading.Thread(target=self._move, name="evensong.Roamer", daemon=True).start()
                left = None if until is None else until - time.monotonic()
                if left is not None and left <= 0:
                    raise TimeoutError("no daemon has accepted a session in time" + self._route.why)
                self._changed.wait(left)
            return self._session

    def _move(self) -> None:
        """Connects to the next daemon."""
        try:
            while not self._closed:
                address, pause = self._route.next()
                with self._changed:
                    self._changed.wait_for(lambda: self._closed, pause)
                try:
                    session = self._connect(address)
                except Error as e:
                    self._route.refuse(e)
                    continue
                self._route.arrive()
                self._arrive(session)
                return
        except Exception as e:  # for the thread that waits
            self._refusal = e
        finally:
            with self._changed:
                self._moving = False
                self._changed.notify_all()

    def _arrive(self, session: Session) -> None:
        """Makes a session the present one, and joins the groups."""
        with self._joining:
            with self._changed:
                if self._closed:
                    session.kill()
                    return
                groups = tuple(self._groups)
                self._line += (Moved(session._address, session.private_group, groups), session)
                self._session = session
            for group in groups:
                self._try(lambda s: s.join(group))

    def _give_up(self, session: Session, why: Error) -> bool:
        """Gives up a session that is lost. Reports whether another one follows."""
        with self._changed:
            mine = self._session is session
            if mine:
                self._session = None
        if mine:
            session._abandon(why)
        return not self._closed


def _no_session(closed: bool) -> Error:
    return Error(Code.ILLEGAL_SESSION) if closed else Error(Code.CONNECTION_CLOSED, "receive connects to the next daemon")


def roam(addresses: Sequence[str], name: str = "", *, membership: bool = True, priority: int = 0, auth: Sequence[Auth] = (NULL,),
         timeout: Optional[float] = 5.0, ssl_context: Optional[ssl.SSLContext] = None) -> Roamer:
    """Opens a session with the first daemon that accepts it, and moves to another one whenever it is lost.

    It tries each address once, in order, and raises the last Error if all fail. timeout limits the time for each
    daemon. The other arguments are those of connect."""
    route = _Route(addresses)

    def open(address: str) -> Session:
        session = connect(address, name, membership=membership, priority=priority, auth=auth, timeout=timeout, ssl_context=ssl_context)
        _watch(session._sock if isinstance(session._sock, socket.socket) else session._sock._sock)
        return session

    left = len(route.addresses)
    while True:
        left -= 1
        try:
            return Roamer(route, open, open(route.next()[0]))
        except Error:
            if left == 0:
                raise


def _watch(sock: socket.socket) -> None:
    """Lets the system close the connection if the daemon's machine is silent."""
    if sock.family == getattr(socket, "AF_UNIX", None):
        return
    for option, value in (("TCP_KEEPIDLE", _SILENCE // 2), ("TCP_KEEPINTVL", _SILENCE // 6), ("TCP_KEEPCNT", 3),
                          ("TCP_USER_TIMEOUT", 1000 * _SILENCE)):
        if hasattr(socket, option):  # not every system has all
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)


# Replicated data


# How long a daemon may take to answer, in seconds. It gives up itself after ten.
_ANSWER = 15.0


class DataError(Exception):
    """A request for replicated data was refused, and changed nothing. outcome is the reason as a fixed word, such as
    "conflict" or "no majority"."""

    def __init__(self, outcome: str, text: str) -> None:
        self.outcome = outcome
        super().__init__(text or outcome)


class UnknownOutcome(DataError):
    """Perhaps the change is done. Read the value before you try again. All other errors mean that it is not done."""


@dataclasses.dataclass(frozen=True)
class Entry:
    """A key of a map with its value."""

    key: str
    value: Any
    version: int
    """Changes with each put. Pass it to put or delete to change the key only if no other program has."""
    deleted: bool = False
    """The key is gone. Only Space.watch returns such entries."""


_Result = TypeVar("_Result")


class Transaction:
    """Reads and changes of Data.transact. Changes become visible at its end, for all programs at once."""

    def __init__(self, data: Data) -> None:
        self._data = data
        self._read: Dict[Tuple[str, str], Optional[Entry]] = {}
        self._counts: Dict[str, Tuple[int, int]] = {}  # with their versions
        self._changes: Dict[Tuple[str, str], Dict[str, Any]] = {}
        self._sums: Dict[str, int] = {}

    def get(self, map: str, key: str, default: Any = None) -> Any:
        """Returns the value of a key, or default if there is none. It includes the changes of this transaction."""
        change = self._changes.get((map, key))
        if change is not None:
            return self._data._entry(key, {**change, "version": 0}).value if change["do"] == "put" else default
        if (map, key) not in self._read:
            self._read[map, key] = self._data.entry(map, key)
        entry = self._read[map, key]
        return default if entry is None else entry.value

    def put(self, map: str, key: str, value: Any) -> None:
        """Sets a key."""
        self._changes[map, key] = {"do": "put", "map": map, "key": key, **_stored(value)}

    def delete(self, map: str, key: str) -> None:
        """Removes a key. It may be missing."""
        self._changes[map, key] = {"do": "delete", "map": map, "key": key}

    def add(self, counter: str, delta: int = 1) -> None:
        """Adds to a counter. A new counter begins at 0."""
        self._sums[counter] = self._sums.get(counter, 0) + _number("delta", delta)

    def count(self, counter: str) -> int:
        """Returns the value of a counter. It includes the changes of this transaction."""
        if counter not in self._counts:
            self._counts[counter] = self._data._count(counter)
        return self._counts[counter][0] + self._sums.get(counter, 0)

    def _request(self) -> Dict[str, Any]:
        return {
            "if": [*({"map": m, "key": k, "version": 0 if e is None else e.version} for (m, k), e in self._read.items()),
                   *({"counter": c, "version": version} for c, (_, version) in self._counts.items())],
            "then": [*self._changes.values(), *({"do": "add", "counter": c, "value": n} for c, n in self._sums.items())],
        }


class Data:
    """Replicated data: maps and counters that the daemons keep.

        with evensong.connect("4803@localhost") as session:
            data = evensong.Data(session)
            data.put("limits", "eu", {"PerSecond": 100})
            print(data.get("limits", "eu"))

    Each call waits for its answer, up to 15 seconds. Several threads may call the same Data, also while others receive
    from the session. With asyncio use asyncio.to_thread.

    With a Roamer, calls go on at the next daemon after one is lost. A change that the lost daemon has not answered
    raises UnknownOutcome. It is never sent twice.

    A value is anything that json.dumps accepts, or bytes. Bytes that are valid JSON are read back as what they say."""

    def __init__(self, session: Union[Session, Roamer], space: str = "main") -> None:
        if not isinstance(session, (Session, Roamer)):
            raise _wrong("session", session, "a session of connect or roam")
        self._session = session
        self._space = _text("space", space) or "main"

    def get(self, map: str, key: str, default: Any = None) -> Any:
        """Returns the value of a key, or default if there is none. It includes all changes that were done before."""
        entry = self.entry(map, key)
        return default if entry is None else entry.value

    def entry(self, map: str, key: str) -> Optional[Entry]:
        """Returns the value of a key with its version, or None if there is none."""
        try:
            return self._entry(key, self._ask(do="get", map=map, key=key))
        except DataError as e:
            if e.outcome == "not found":
                return None
            raise

    def put(self, map: str, key: str, value: Any, version: Optional[int] = None) -> int:
        """Sets a key, and returns its new version. With version, it does so only if the key has this version. Zero
        means that the key does not exist. Otherwise the outcome of the DataError is "conflict"."""
        return int(self._ask(do="put", map=map, key=key, version=version, **_stored(value))["version"])

    def delete(self, map: str, key: str, version: Optional[int] = None) -> None:
        """Removes a key. Version has the same meaning as in put. Without it, a key may be missing."""
        self._ask(do="delete", map=map, key=key, version=version)

    def update(self, map: str, key: str, change: Callable[[Any], Any]) -> Any:
        """Replaces the value of a key with the result of change, and returns it. change gets the present value, or
        None. It runs again if another program changes the key at the same time, so it must have no other effect."""
        while True:
            entry = self.entry(map, key)
            value = change(None if entry is None else entry.value)
            try:
                self.put(map, key, value, 0 if entry is None else entry.version)
                return value
            except DataError as e:
                if e.outcome != "conflict":
                    raise

    def transact(self, change: Callable[[Transaction], _Result]) -> _Result:
        """Makes all changes of the function change, or none, and returns its result. It runs again if another program
        changes a key that it has read, so it must have no other effect.

            def pay(tx: evensong.Transaction) -> int:
                rest = tx.get("accounts", "ann", 0) - 10
                tx.put("accounts", "ann", rest)
                tx.put("accounts", "bob", tx.get("accounts", "bob", 0) + 10)
                return rest

            print(data.transact(pay))"""
        while True:
            tx = Transaction(self)
            result = change(tx)
            request = tx._request()
            if not request["then"] and len(request["if"]) < 2:
                return result
            try:
                self._ask(do="transact", **request)
                return result
            except DataError as e:
                if e.outcome != "conflict":
                    raise

    def entries(self, map: str) -> Iterator[Entry]:
        """Returns the entries of a map, sorted by key. They come in several parts, so they need not be of one
        moment."""
        after, more = "", True
        while more:
            answer = self._ask(do="list", map=map, after=after)
            more = answer.get("more", False)
            for e in answer["entries"]:
                after = e["key"]
                if "size" in e:  # a value too large for the list
                    found = self.entry(map, after)
                    if found is not None:
                        yield found
                else:
                    yield self._entry(after, e)

    def add(self, counter: str, delta: int = 1) -> int:
        """Adds to a counter, and returns its new value. A new counter begins at 0."""
        return int(self._ask(do="add", counter=counter, value=_number("delta", delta))["value"])

    def count(self, counter: str) -> int:
        """Returns the value of a counter: 0 if no program has added to it."""
        return self._count(counter)[0]

    def _count(self, counter: str) -> Tuple[int, int]:
        """Returns the value of a counter with its version."""
        try:
            answer = self._ask(do="get", counter=counter)
            return answer["value"], answer["version"]
        except DataError as e:
            if e.outcome == "not found":
                return 0, 0
            raise

    @staticmethod
    def _entry(key: str, answer: Dict[str, Any]) -> Entry:
        value = base64.b64decode(answer["bytes"]) if "bytes" in answer else answer["value"]
        return Entry(key, value, answer["version"])

    def _ask(self, **request: Any) -> Dict[str, Any]:
        """Sends a request and returns its answer."""
        request["space"] = self._space
        if request.get("version", 0) is None:
            del request["version"]
        answer = self._answer(request, time.monotonic() + _ANSWER)
        outcome = answer.get("outcome", "")
        if outcome == "done":
            return answer
        raise (UnknownOutcome if outcome == "unknown" else DataError)(outcome, answer.get("text", ""))

    def _answer(self, request: Dict[str, Any], until: float) -> Dict[str, Any]:
        """Asks one daemon after the other, unless the one that was lost has perhaps made the change."""
        while True:
            try:
                session = self._session._present(until)
            except TimeoutError as e:
                raise DataError("unanswered", "nothing was changed: %s" % e) from e
            try:
                return session._request(request, until)
            except _Unanswered as e:
                goes_on = self._session._give_up(session, e.why or Error(Code.CONNECTION_CLOSED, str(e)))
                if request["do"] in ("put", "delete", "add", "transact"):
                    raise UnknownOutcome("unknown", "%s; the change may have taken effect" % e) from e
                if e.why is None:
                    raise DataError("unanswered", str(e)) from e
                if not goes_on:
                    raise e.why
            except Error as e:  # it was sent only in part, which a daemon ignores
                if e.code != Code.CONNECTION_CLOSED or not self._session._give_up(session, e):
                    raise


def _stored(value: Any) -> Dict[str, Any]:
    """Returns the fields of a request that have a value."""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return {"bytes": base64.b64encode(value).decode()}
    return {"value": value}


# Space


# The Evensong protocol (docs/wire/evensong-protocol.md). Section numbers are those of that page.
_FRAME = struct.Struct("<IBBH")  # length, type, flags, stream (3)
_PIECE = 131072
_PIECES, _PING, _PONG, _CHOICE, _CREDENTIALS, _BYE, _MULTICAST = 1, 2, 3, 16, 17, 18, 21
_UPDATE, _OPEN, _MORE, _DROP, _KEEP = 25, 27, 28, 29, 30
_WELCOME, _CLOSE, _REJECT, _MESSAGE, _DAEMONS = 65, 66, 69, 72, 76
_DATA, _ANSWERED, _COPY, _CHANGED, _KEPT = 78, 79, 81, 82, 83

# Updates (7.2).
_ENTER, _LEAVE, _CANCEL, _ADD, _PUT, _DELETE, _SWAP, _REMOVE, _TRANSACT = 1, 2, 3, 5, 6, 7, 8, 9, 13
_COUNTER, _MAP = 1, 2
_OUTCOMES = {1: "done", 2: "conflict", 3: "full", 4: "wrong kind", 5: "frozen", 6: "unknown", 7: "invalid"}
_GONE, _EARLY = 8, 9
_REASONS = {
    "conflict": "another program has changed a key",
    "full": "the space is full, or all spaces together have reached DataLimit; delete keys that are not needed",
    "wrong kind": "an object of another kind has this name",
    "frozen": "a fault in the daemons has frozen the object; use another name",
    "unknown": "the update was given up",
    "invalid": "use names of up to 255 bytes without /, keys of 1 to 1024 bytes, and values of up to 1 MiB",
}

# Seconds:
_TICK = 0.25  # between checks of the time
_SEARCH_TICK = 0.02  # the same while the program searches for a better daemon
_QUIET, _QUIET_WATCH = 0.2, 1.5  # of silence until a ping; the second while the program only watches
_DEAF = 0.45  # without an answer to it, until the program searches for a better daemon
_MUTE = 3.0  # the same, until it gives up the connection in any case
_ALONE = 0.2  # without a majority, until it searches
_STALLED = 0.7  # without an answer to a request, until it searches
_STUCK = 2.0  # the same, until it sends its changes again
_FORGET = 10.0  # for which a majority works without a daemon, until the program forgets its addresses
_UNSENT = 5.0  # until a call fails if no daemon accepts its change
_ASK = 0.45  # between requests about the session
# The most bytes that may wait for a loop over watch.
_BEHIND = 8 << 20
# The most addresses of daemons that have left.
_MOST_FORMER = 256
# Operations without an answer. The daemons keep 10,000 answers for a program.
_MOST_SENT = 4096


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


def _native_frame(kind: int, body: bytes = b"") -> bytes:
    """Returns a frame, or several if the body is long (3)."""
    if len(body) <= _PIECE:
        return _FRAME.pack(len(body), kind, 0, 0) + body
    whole = struct.pack("<I", len(body)) + body
    parts = [whole[i:i + _PIECE] for i in range(0, len(whole), _PIECE)]
    return b"".join(_FRAME.pack(len(p), _PIECES if i else kind, i < len(parts) - 1, 1) + p for i, p in enumerate(parts))


class _Fields:
    """Reads the fields of a body."""

    def __init__(self, body: bytes) -> None:
        self.body, self.at = body, 0

    def take(self, size: int) -> bytes:
        self.at += size
        if self.at > len(self.body):
            raise Error(Code.ILLEGAL_MESSAGE, "a frame ends early")
        return self.body[self.at - size:self.at]

    def numbers(self, form: str) -> Tuple[int, ...]:
        return struct.unpack("<" + form, self.take(struct.calcsize("<" + form)))

    def name(self) -> str:
        return self.take(self.take(1)[0]).decode()

    def rest(self) -> bytes:
        return self.take(len(self.body) - self.at)

    def daemons(self) -> Dict[str, List[str]]:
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
        self._streams: Dict[int, Tuple[int, bytearray]] = {}

    def feed(self, data: bytes) -> List[Tuple[int, bytes]]:
        self._buffer += data
        frames, at = [], 0
        while len(self._buffer) >= at + _FRAME.size:
            size, kind, flags, stream = _FRAME.unpack_from(self._buffer, at)
            if size > _PIECE:
                raise Error(Code.ILLEGAL_MESSAGE, "a frame of %d bytes" % size)
            if len(self._buffer) < at + _FRAME.size + size:
                break
            at += _FRAME.size + size
            body = bytes(self._buffer[at - size:at])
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


class _Link:
    """A connection in the Evensong protocol. One thread reads. Another one writes, so that push never waits."""

    def __init__(self, address: str, auth: Sequence[Auth], timeout: Optional[float], ssl_context: Optional[ssl.SSLContext]) -> None:
        self.address = address
        self.decoder = _NativeDecoder()
        at = _parse_address(address)
        context = _context(at, ssl_context)
        until = _until(timeout)
        sock = _dial(at, timeout)
        self._sock: Union[socket.socket, _Secure] = sock
        self._out: List[bytes] = []
        self._more = threading.Condition()
        self._open = True
        self.heard = time.monotonic()  # when the last byte came
        try:
            _watch(sock)
            if context is not None:
                self._sock = _Secure(sock, context, at.host)
                self._sock.handshake(lambda: None if until is None else max(until - time.monotonic(), 0.001))
                sock.settimeout(timeout)
            self._sock.sendall(self._hello(auth))
            self.frames: List[Tuple[int, bytes]] = []
            self._welcome(until)
            sock.settimeout(None)
        except socket.timeout as e:
            sock.close()
            raise Error(Code.CONNECTION_CLOSED, "the daemon did not answer in time") from e
        except OSError as e:
            sock.close()
            raise _tls_error(e) from e
        except (struct.error, ValueError, KeyError) as e:
            sock.close()
            raise Error(Code.ILLEGAL_MESSAGE, "%s does not speak the Evensong protocol: %s" % (address, e)) from e
        except BaseException:
            sock.close()
            raise
        threading.Thread(target=self._write, name="evensong.Space writes", daemon=True).start()

    @staticmethod
    def _hello(auth: Sequence[Auth]) -> bytes:
        rest = struct.pack("<BBHI", 0, 1, 0, 5000) + b"\0" + _native_name("evensong.py " + __version__) + _native_name("data")
        out = b"EVS\1" + struct.pack("<I", len(rest)) + rest
        out += _native_frame(_CHOICE, bytes((len(auth),)) + b"".join(_native_name(a.name) for a in auth))
        return out + b"".join(_native_frame(_CREDENTIALS, _native_name(a.name) + a.credentials) for a in auth if a.credentials)

    def _welcome(self, until: Optional[float]) -> None:
        """Reads up to WELCOME (2.4). Frames behind it stay in frames."""
        first = True
        while True:
            if until is not None and not _readable(self._sock, until - time.monotonic()):
                raise Error(Code.CONNECTION_CLOSED, "the daemon did not answer in time")
            data = self._sock.recv(1 << 16)
            if not data:
                raise Error(Code.CONNECTION_CLOSED, "the daemon closed the connection during the handshake")
            if first and data[0] >= 0x80:
                raise _refusal(data[0])
            first = False
            self.frames += self.decoder.feed(data)
            while self.frames:
                kind, body = self.frames.pop(0)
                f = _Fields(body)
                if kind == _CLOSE:
                    raise _closed(f)
                if kind == _WELCOME:
                    _, count, _, interval = f.numbers("BBHI")
                    f.take(16)
                    self.interval = interval / 1000 or 1e9
                    f.name()
                    f.name()
                    self.daemon = f.name()
                    self.data = "#!data#" + self.daemon
                    for _ in range(2 + count):
                        f.name()
                    self.peers = f.daemons()
                    return

    def push(self, kind: int, body: bytes = b"") -> None:
        """Sends a frame soon."""
        with self._more:
            self._out.append(_native_frame(kind, body))
            self._more.notify()

    def read(self, timeout: float) -> List[Tuple[int, bytes]]:
        """Returns the frames that arrive, or none after a timeout."""
        frames, self.frames = self.frames, []
        if frames:
            return frames
        try:
            if not _readable(self._sock, timeout):
                return []
            data = self._sock.recv(1 << 18)
        except (OSError, ValueError) as e:
            raise Error(Code.CONNECTION_CLOSED, "%s: %s" % (e, _LOST)) from e
        if not data:
            raise Error(Code.CONNECTION_CLOSED, _LOST)
        self.heard = time.monotonic()
        return self.decoder.feed(data)

    def has_majority(self, timeout: float) -> bool:
        """Waits for the first DATA (7.1), and reports whether changes take effect. The frames stay for read."""
        until = time.monotonic() + timeout
        frames: List[Tuple[int, bytes]] = []
        while time.monotonic() < until:
            frames += self.read(_TICK)
            reports = [body for kind, body in frames if kind == _DATA and body]
            if reports:
                self.frames = frames
                return bool(reports[-1][0] & 1)
        return False

    def lists(self, daemon: str) -> bool:
        """Reports whether a daemon was this one, or in its ring, when the connection began."""
        return daemon == self.daemon or daemon in self.peers

    def _write(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                with self._more:
                    self._more.wait_for(lambda: self._out or not self._open)
                    if not self._open:
                        return
                    out, self._out = self._out, []
                self._sock.sendall(b"".join(out))

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._sock.shutdown(socket.SHUT_RDWR)
        with self._more:
            self._open = False
            self._more.notify()
        self._sock.close()


class _Search:
    """Connects to daemons one shortly after the other, and takes the first that answers. So daemons that are silent
    cost little time. connect may raise Error. Without a longest pause, each address gets one attempt."""

    def __init__(self, addresses: Sequence[str], connect: Callable[[str], _Link], head_start: float,
                 longest_pause: Optional[float]) -> None:
        self._connect, self._longest_pause = connect, longest_pause
        self._news = threading.Condition()  # guards what follows
        self._errors: List[Optional[Error]] = [None] * len(addresses)
        self._link: Optional[_Link] = None
        self._over = False
        for i, address in enumerate(addresses):
            threading.Thread(target=self._try, args=(i, address, i * head_start), name="evensong.Space connects", daemon=True).start()

    def _try(self, i: int, address: str, delay: float) -> None:
        with self._news:
            self._news.wait_for(lambda: self._over or all(self._errors[:i]), delay)
        pause = 2 * _PAUSE
        while not self._over:
            try:
                link = self._connect(address)
            except Error as e:
                with self._news:
                    self._errors[i] = e
                    self._news.notify_all()
                    if self._longest_pause is None:
                        return
                    self._news.wait_for(lambda: self._over, pause)
                pause = min(1.25 * pause, self._longest_pause)
                continue
            with self._news:
                if self._over:
                    link.close()
                else:
                    self._link, self._over = link, True
                self._news.notify_all()

    def take(self, timeout: float) -> Optional[_Link]:
        """Returns the connection, or None after a timeout. It returns early if no attempt is left."""
        with self._news:
            self._news.wait_for(lambda: self._over or self._longest_pause is None and all(self._errors), timeout)
            link, self._link = self._link, None
            return link

    def refusal(self) -> Optional[Error]:
        """Returns the error of the last address, once all have one."""
        with self._news:
            return self._errors[-1] if all(self._errors) and not self._over else None

    def end(self) -> None:
        """Ends the attempts, and closes a connection that was not taken."""
        with self._news:
            self._over = True
            self._news.notify_all()
        link = self.take(0)
        if link is not None:
            link.close()


def _closed(f: _Fields) -> Error:
    """Returns the reason of a CLOSE (2.5)."""
    code, _ = f.numbers("bB")
    reason = f.name()
    return Error(code, f.rest().decode(errors="replace") or reason)


class _Operation:
    """A change under way. number is its place among those of this program; zero: it was not sent."""

    def __init__(self, verb: int, name: str, arguments: bytes) -> None:
        self.verb, self.name, self.arguments = verb, _native_name(name), arguments
        if len(arguments) > (1 << 20) + 3000:
            raise DataError("too large", "the change has %d bytes; a value may have 1 MiB" % len(arguments))
        self.ties: Dict[Tuple[str, str], bytes] = {}  # entries that it puts, and that end with the program
        self.writes: List[Tuple[str, str]] = []  # other entries that it puts or deletes
        self.returns: Optional[Tuple[Tuple[str, str], int]] = None  # it puts this entry again if the key has the version
        self.number = self.sends = 0
        self.over = False  # the caller has stopped waiting, so it must not take effect later
        self.answered = False
        self.client = 0  # the registration that has answered
        self.outcome = self.text = ""
        self.version, self.value = 0, b""

    def encode(self, space: bytes, client: int, confirmed: int) -> bytes:
        verb, arguments = (_CANCEL, b"") if self.over else (self.verb, self.arguments)
        return struct.pack(">BQQQ", verb, client, self.number, confirmed) + space + self.name + arguments


class _Copy:
    """What a program knows of a map: the versions of its keys, and the changes that a loop has not seen."""

    def __init__(self, number: int, name: str, follow: bool) -> None:
        self.number, self.name, self.follow = number, name, follow
        self.request = b""  # the end of OPEN
        self.versions: Dict[str, int] = {}
        self.position = 0
        self.whole = False  # it shows all changes up to the last frame
        self.next: Dict[str, Tuple[int, Optional[bytes]]] = {}  # from the first part to the last one
        self.changes: Deque[Tuple[str, int, Optional[bytes]]] = deque()
        self.size = 0  # of changes
        self.fault: Optional[DataError] = None

    def part(self, flags: int, position: int, entries: List[Tuple[str, int, bytes]]) -> None:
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


class Lock:
    """A lock that the program holds. Space.lock returns it."""

    def __init__(self, space: Space, copy: _Copy, key: str, client: int) -> None:
        self._space, self._copy, self._key, self._client = space, copy, key, client
        self._lost = False
        self.token = 0
        """A number that is higher for each later holder. Store it with the data that the lock protects, and refuse
        writes with a lower one: a program that was paused can write once more before it calls held."""

    def held(self) -> bool:
        """Reports whether the program still holds the lock. It loses the lock after a lease without a majority of the
        daemons: about 3 s, or longer with slow timers."""
        with self._space._news:
            self._lost = self._lost or self._ended() or not self._first()
            return not self._lost

    def _ended(self) -> bool:
        """Reports whether the entry is gone, or may be. After that the lock never comes back."""
        return self._space._client != self._client or self._copy.fault is not None or self._key not in self._copy.versions

    def _first(self) -> bool:
        """Reports whether the entry is the oldest one, and certainly still there."""
        versions = self._copy.versions
        return time.monotonic() < self._space._until and min(versions, key=lambda k: (versions[k], k), default="") == self._key


def _is_host(address: object) -> bool:
    """Reports whether an address has neither a port nor a path."""
    return isinstance(address, str) and bool(address.strip()) and not address.strip().isdecimal() and not set(address) & set("@:/")


class Space(Data):
    """Replicated data over a connection of its own.

        with evensong.Space(["4803@db1", "4803@db2"], "shop") as space:
            space.put_ephemeral("services", "db1:8080", {"version": 7})  # for as long as the program runs
            with space.lock("report") as lock:
                write_report(lock.token)
            for entry in space.watch("limits"):
                print(entry.key, entry.value)

    It has all calls of Data. If its daemon is lost, it connects to another one and goes on, and each change counts
    once. UnknownOutcome is rare: a change was sent, and no majority of the daemons has answered for 15 s.

    addresses are those of one daemon or of several, as for connect, or only the names of hosts. The program learns the
    others by itself. The first argument can also be one address. Any thread may call all methods."""

    def __init__(self, addresses: Union[str, Sequence[str]] = "", space: str = "main", *, auth: Sequence[Auth] = (NULL,),
                 timeout: Optional[float] = 5.0, ssl_context: Optional[ssl.SSLContext] = None) -> None:
        self._space = _text("space", space) or "main"
        self._name = _native_name(self._space)
        Handshake(auth=auth)  # checks the methods
        timeout = _patience(timeout)
        given = [addresses] if isinstance(addresses, str) else addresses
        if isinstance(given, (list, tuple)):
            given = [_SCHEME + a if _is_host(a) else a for a in given]  # the scheme makes the port optional
        self._route = _Route(given)
        self._options = tuple(auth), timeout, ssl_context
        self._news = threading.Condition()  # guards what follows
        self._link: Optional[_Link] = None
        self._closed = False
        self._refusal: Optional[Error] = None  # ends the space
        self._why = "the program has no connection to a daemon"  # updates wait
        self._pinged: Optional[float] = None  # when the oldest ping without an answer was sent
        self._last_ping = 0.0
        self._served = self._moved = 0.0  # when the daemon last had a majority, and when it last answered a change
        self._waited = 0.0  # since when requests wait without any answer
        self._search: Optional[_Search] = None  # for a better daemon
        self._deaf = False  # the daemon was silent at the last check of that search
        self._spare: Optional[_Link] = None  # the connection that follows this one
        self._unanswered = False  # the program has left a silent daemon, and has got no answer to a change since
        self._slow = False  # it has left two in a row: probably its own link is slow
        self._former: List[str] = []  # addresses that the daemon no longer lists, the newest first
        self._listed = 0.0  # when the last list came
        self._end = 0.0  # after close
        self._began = 0  # the data that the program knows
        self._usable = self._commits = False  # the daemon has this data, and takes changes
        self._numbers = itertools.count(1)
        self._reads: Dict[str, Tuple[_Call, bytes]] = {}

        self._id = self._client = 0  # of the registration; zero: there is none
        self._last = 0  # number given last
        self._sent: Deque[_Operation] = deque()  # those without an answer have the numbers up to _last
        self._waiting: Deque[_Operation] = deque()

        self._copies: Dict[int, _Copy] = {}
        self._ties: Dict[Tuple[str, str], Tuple[bytes, int]] = {}  # with their versions
        self._locks = 0  # that need the session
        self._question = 0
        self._asked: Optional[float] = None  # when the unanswered request was sent
        self._due = 0.0  # when to ask next
        self._lease = 0.0  # that the last answer gave
        self._until = 0.0  # tied entries stay at least so long

        self._handlers: Dict[int, Callable[[_Fields], None]] = {
            _PING: self._on_ping, _CLOSE: self._on_close, _DAEMONS: self._on_daemons, _MESSAGE: self._on_message, _REJECT: self._on_reject,
            _DATA: self._on_data, _ANSWERED: self._on_answer, _COPY: self._on_copy, _CHANGED: self._on_changed, _KEPT: self._on_kept,
        }
        search = _Search(self._route.addresses, self._connect, 0.5, None)  # the program prefers the first address
        try:
            while self._link is None:
                self._link = search.take(_TICK)
                refusal = search.refusal()
                if refusal is not None:
                    raise refusal
        finally:
            search.end()
        self._thread = threading.Thread(target=self._run, name="evensong.Space", daemon=True)
        self._thread.start()

    def __enter__(self) -> Space:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the connection. Ephemeral entries and locks of the program end, too. It may be called more than once."""
        with self._news:
            if not self._closed and self._link is not None:
                if self._client:
                    self._link.push(_UPDATE, struct.pack(">BQ", _LEAVE, self._client))
                self._link.push(_BYE)
            self._end = time.monotonic() + _CLOSE_TIMEOUT
            self._closed = True
            self._news.notify_all()
        if threading.current_thread() is not self._thread:
            self._thread.join(_CLOSE_TIMEOUT + 1)

    def watch(self, map: str) -> Iterator[Entry]:
        """Returns the entries of a map, sorted by key, and then each change, in an order that is the same for all
        programs. deleted marks a key that is gone. After a lost connection, several changes of a key can come as one.

        The loop ends when the space is closed. It raises DataError if it is more than 8 MiB behind."""
        copy = self._open(_text("map", map), follow=True)
        try:
            while True:
                with self._news:
                    self._news.wait_for(lambda: copy.changes or copy.fault or self._closed)
                    if not copy.changes:
                        if copy.fault:
                            raise copy.fault
                        return
                    key, version, value = copy.changes.popleft()
                    copy.size -= len(key) + len(value or b"")
                yield Entry(key, None if value is None else _value(value), version, value is None)
        finally:
            self._drop(copy)

    def put_ephemeral(self, map: str, key: str, value: Any) -> int:
        """Sets a key for as long as this program runs, and returns its version. The entry is deleted when the program
        closes the space, ends, or has no connection to the daemons for a lease: 3 s with default timers. When it is
        back after that, it sets the key again, unless another program has set it. Any later put of the key makes the
        entry an ordinary one."""
        raw = _raw(_stored(value))
        op = self._tie(map, key, raw)
        op.ties = {(map, key): raw}
        return int(self._do(op, time.monotonic() + _ANSWER)["version"])

    @contextlib.contextmanager
    def lock(self, name: str, timeout: Optional[float] = None) -> Iterator[Lock]:
        """Waits until the program holds the lock of this name, and holds it until the end of the with block. Programs
        get it in the order in which they asked. It is the same lock as in Go and in "evensong lock". Raises
        TimeoutError after timeout seconds.

        If the program has no connection to a majority of the daemons for a lease, another program can get the lock.
        So call held in long work, and use the token. If the lock is lost before the block ends, the end raises
        DataError."""
        until = _until(timeout)
        copy = self._open("lock:" + _text("name", name), follow=False)
        key = secrets.token_hex(16)
        asks: List[_Operation] = []
        with self._news:
            self._locks += 1
        try:
            lock = self._take(copy, key, asks, until)
            yield lock
            if not lock.held():
                raise DataError("lost", "the lock %r was lost; another program may have taken over" % name)
        finally:
            with self._news:
                self._locks -= 1
                for op in asks:
                    if op in self._waiting:
                        self._waiting.remove(op)
                if any(op.sends for op in asks):
                    remove = self._transaction([], [_write(2, copy.name, key)])
                    self._submit(remove)  # it is repeated until it is done; the caller waits while it may hold the lock
                    self._news.wait_for(lambda: bool(remove.outcome) or self._closed, max(min(self._until - time.monotonic(), 3), 0))
            self._drop(copy)

    def _take(self, copy: _Copy, key: str, asks: List[_Operation], until: Optional[float]) -> Lock:
        """Puts an entry into the map of those that want a lock, and waits until it is the first."""
        value = json.dumps("%s %d" % (socket.gethostname(), os.getpid())).encode()
        while True:
            op = self._tie(copy.name, key, value)
            asks.append(op)
            with self._news:
                self._submit(op)
                self._patient(lambda: bool(op.outcome), until)
                if op.outcome not in ("done", "unknown"):
                    raise self._failure(op)
                # The entry belongs to the registration that has put it. If that has ended, begin again.
                lock = Lock(self, copy, key, op.client)
                self._patient(lambda: lock._first() or op.client != self._client or copy.fault is not None
                              or copy.whole and copy.position >= op.version and lock._ended(), until)
                if copy.fault is not None:
                    raise copy.fault
                if lock._first() and not lock._ended():
                    lock.token = self._began + copy.versions[key]
                    return lock

    def _patient(self, ready: Callable[[], bool], until: Optional[float]) -> None:
        """Waits for ready, also without a majority. The caller holds the lock of the space."""
        if not self._news.wait_for(lambda: ready() or self._closed, None if until is None else max(until - time.monotonic(), 0)):
            raise TimeoutError("another program holds the lock, or no majority of the daemons is connected")
        if self._closed:
            raise self._over()

    # Requests. The caller of a method below holds the lock of the space, unless it says otherwise.

    def _over(self) -> Error:
        return self._refusal or Error(Code.ILLEGAL_SESSION)

    def _answer(self, request: Dict[str, Any], until: float) -> Dict[str, Any]:
        """Carries out a request of Data. The caller does not hold the lock."""
        do, name, key, version = request["do"], request.get("map", ""), request.get("key", ""), request.get("version")
        if do in ("put", "delete"):
            verbs = (_PUT, _SWAP) if do == "put" else (_DELETE, _REMOVE)
            condition = b"" if version is None else struct.pack(">Q", version)
            op = _Operation(verbs[version is not None], name, condition + _native_key(key) + (_raw(request) if do == "put" else b""))
            op.writes = [(name, key)]
        elif do == "add":
            op = _Operation(_ADD, request["counter"], struct.pack(">q", request["value"]))
        elif do == "transact":
            op = self._transaction([_check(c) for c in request["if"]], [_step(s) for s in request["then"]])
            op.writes = [(s["map"], s["key"]) for s in request["then"] if "key" in s]
        else:
            return self._read(request, until)
        return self._do(op, until)

    def _transaction(self, checks: List[bytes], writes: List[bytes]) -> _Operation:
        count = struct.Struct(">H").pack
        return _Operation(_TRANSACT, "", b"".join((count(len(checks)), *checks, count(len(writes)), *writes)))

    def _tie(self, map: str, key: str, raw: bytes, version: Optional[int] = None) -> _Operation:
        """Returns an operation that puts an entry which ends with the program, if the key has the version."""
        checks = [] if version is None else [_check({"map": map, "key": key, "version": version})]
        return self._transaction(checks, [_write(3, map, key, struct.pack(">I", len(raw)) + raw)])

    def _do(self, op: _Operation, until: float) -> Dict[str, Any]:
        """Carries out a change. The caller does not hold the lock."""
        unsent = time.monotonic() + _UNSENT
        with self._news:
            if self._closed:
                raise self._over()
            self._submit(op)
            while not op.outcome:
                now = time.monotonic()
                if op.number == 0 and (now >= unsent or self._closed):
                    self._waiting.remove(op)
                    if self._closed:
                        raise self._over()
                    raise DataError("no majority", "nothing was done: " + self._why)
                if now >= until or self._closed:
                    op.over = True
                    raise UnknownOutcome("unknown", "no majority has confirmed the change, and it may have taken effect")
                self._news.wait((until if op.number else unsent) - now)
            if op.outcome != "done":
                raise self._failure(op)
        return {"outcome": "done", "version": op.version, "value": struct.unpack(">q", op.value)[0] if op.verb == _ADD else None}

    def _failure(self, op: _Operation) -> DataError:
        text = op.text or _REASONS.get(op.outcome, "")
        if op.outcome == "full" and op.value:  # an older daemon does not name the limit
            text = op.value.decode(errors="replace")
        if op.outcome == "conflict" and op.verb in (_SWAP, _REMOVE):
            text = "/".join(op.writes[0]) + (" has version %d" % op.version if op.version else " does not exist")
        return (UnknownOutcome if op.outcome == "unknown" else DataError)(op.outcome, text)

    def _submit(self, op: _Operation) -> None:
        self._waiting.append(op)
        self._pump()

    def _pump(self) -> None:
        """Sends operations that wait, as far as possible. The first one needs a registration."""
        if not self._commits:
            return
        if self._client == 0:
            if self._id == 0:
                self._id = secrets.randbits(64) | 1
                self._enter()
            return
        while self._waiting and len(self._sent) < _MOST_SENT:
            op = self._waiting.popleft()
            self._last += 1
            op.number = self._last
            self._sent.append(op)
            self._send(op)

    def _enter(self) -> None:
        self._push(_UPDATE, struct.pack(">BQ", _ENTER, self._id))

    def _push(self, kind: int, body: bytes) -> None:
        if self._link is not None:
            self._link.push(kind, body)

    def _send(self, op: _Operation) -> None:
        op.sends += 1
        self._push(_UPDATE, op.encode(self._name, self._client, self._last - len(self._sent)))

    def _send_all(self) -> None:
        """Sends all operations without an answer again, in order."""
        self._moved = time.monotonic()
        for op in self._sent:
            self._send(op)
        if self._client == 0 and self._id != 0:
            self._enter()
        self._pump()

    def _read(self, request: Dict[str, Any], until: float) -> Dict[str, Any]:
        """Asks a daemon, and the next one if it is lost. The caller does not hold the lock."""
        with self._news:
            if self._closed:
                raise self._over()
            call = _Call(_CALL + str(next(self._numbers)))
            body = call.encode(request)
            self._reads[call.number] = call, body
            self._ask_daemon(body)
            try:
                if not self._news.wait_for(lambda: bool(call.answer) or self._closed, _UNSENT) and self._commits:
                    self._news.wait_for(lambda: bool(call.answer) or self._closed, until - time.monotonic())
            finally:
                del self._reads[call.number]
            if call.answer:
                return call.answer
            if self._closed:
                raise self._over()
            if self._commits:
                raise DataError("unanswered", "the daemon did not answer in time")
            raise DataError("no majority", "no daemon could answer: " + self._why)

    def _ask_daemon(self, body: bytes) -> None:
        """Sends a request as a message (4)."""
        if self._link is not None:
            self._link.push(_MULTICAST, struct.pack("<IIIHH", 0, Service.FIFO, _MARK, 1, 0) + _native_name(self._link.data) + body)

    def _open(self, map: str, follow: bool) -> _Copy:
        """Begins a copy. The caller does not hold the lock."""
        with self._news:
            if self._closed:
                raise self._over()
            copy = _Copy(next(self._numbers), map, follow)
            name = _native_name(map)
            self._copies[copy.number] = copy
            copy.request = self._name + name
            self._open_again(copy)
        return copy

    def _open_again(self, copy: _Copy) -> None:
        copy.whole = False
        if self._usable:
            self._push(_OPEN, struct.pack("<IB3xQQ", copy.number, _MAP, self._began, copy.position) + copy.request)

    def _drop(self, copy: _Copy) -> None:
        """Ends a copy. The caller does not hold the lock."""
        with self._news:
            self._copies.pop(copy.number, None)
            self._push(_DROP, struct.pack("<I", copy.number))

    # Methods of the reading thread.

    def _run(self) -> None:
        """Follows one daemon after the other. The caller does not hold the lock."""
        try:
            while self._link is not None:
                link = self._link
                try:
                    self._follow(link)
                except (Error, struct.error, ValueError, KeyError) as e:
                    why = e.detail if isinstance(e, Error) else str(e)
                link.close()
                with self._news:
                    self._stop_searching()
                    self._forget_addresses()
                    self._link, self._spare = self._spare, None
                    self._usable, self._commits, self._why = False, False, why
                    self._news.notify_all()
                if self._link is None:
                    self._connect_next(link.address)
        except Error as e:
            self._refusal = e
        finally:
            with self._news:
                self._closed = True
                self._news.notify_all()

    def _connect(self, address: str) -> _Link:
        """The caller does not hold the lock."""
        return _Link(address, *self._options)

    def _connect_better(self, address: str, daemon: str) -> _Link:
        """Connects to a daemon that is a reason to leave the present one. If that one answers and reports a majority,
        changes may wait at all daemons. Then only its absence from the other's ring is a reason. The caller does not
        hold the lock."""
        link = self._connect(address)
        try:
            if link.has_majority(_UNSENT):
                with self._news:
                    if not self._commits or self._is_deaf(time.monotonic()) or not link.lists(daemon):
                        return link
            raise Error(Code.CONNECTION_CLOSED, "the daemon is no better than the present one")
        except Error:
            link.close()
            raise

    def _connect_next(self, lost: str) -> None:
        """Connects to any daemon, unless the space closes. The caller does not hold the lock."""
        search = _Search(self._others(lost), self._connect, _PAUSE, _LONGEST_PAUSE)
        try:
            while self._link is None and not self._closed:
                link, refusal = search.take(_TICK), search.refusal()
                if refusal is not None and refusal.code in _LASTING:
                    raise refusal
                with self._news:
                    self._link, self._why = link, str(refusal or self._why)
        finally:
            search.end()

    def _others(self, here: str) -> List[str]:
        """Returns all addresses in the order in which to try them. The present one is the last."""
        known = self._route.addresses
        i = known.index(here) if here in known else 0
        return [a for a in (*known[i:], *known[:i], *self._former) if a != here] + [here]

    def _learn(self, here: str, daemons: Dict[str, List[str]]) -> None:
        """Takes a list of the other daemons. A daemon that is cut off reports the loss of all others, and the program
        needs just their addresses then. So it keeps them for some time."""
        self._forget_addresses()
        before = (*self._route.addresses, *self._former)
        self._route.learn(here, [a for addresses in daemons.values() for a in addresses])
        self._former = [a for a in before if a not in self._route.addresses][:_MOST_FORMER]
        self._listed = time.monotonic()

    def _forget_addresses(self) -> None:
        """Drops the addresses of daemons that have left long ago. Call it before the list or the status changes."""
        if self._commits and time.monotonic() - self._listed >= _FORGET:
            self._former = []

    def _follow(self, link: _Link) -> None:
        """Handles the frames of a daemon until it is lost or useless."""
        with self._news:
            self._learn(link.address, link.peers)
            self._pinged, self._asked = None, None
            self._served = self._waited = self._last_ping = time.monotonic()
            for _, body in self._reads.values():
                self._ask_daemon(body)
        while True:
            frames = link.read(_TICK if self._search is None else _SEARCH_TICK)
            with self._news:
                now = time.monotonic()
                if self._pinged is not None and link.heard >= self._pinged:
                    self._pinged = None
                for kind, body in frames:
                    if kind in (_ANSWERED, _MESSAGE):
                        self._waited = now
                    handle = self._handlers.get(kind)
                    if handle is not None:
                        handle(_Fields(body))
                self._advance(link, now)
                if frames:
                    self._news.notify_all()

    def _needs_session(self) -> bool:
        return self._locks > 0 or len(self._ties) > 0

    def _is_deaf(self, now: float) -> bool:
        """Reports whether the daemon does not answer a ping. On a slow link, the ping waits behind the changes."""
        if self._pinged is None or self._slow and self._sent and not self._needs_session():
            return False
        return now - self._pinged >= _DEAF

    def _check_daemon(self, link: _Link, now: float) -> None:
        """Finds out whether the daemon is silent or has no majority, and then searches for a better one."""
        waits = bool(self._sent or self._waiting or self._reads)
        busy = waits or self._needs_session()
        if self._pinged is not None and now - self._pinged > (_MUTE if busy else _SILENCE):
            raise Error(Code.CONNECTION_CLOSED, "the daemon does not answer")
        quiet = _QUIET if busy else _QUIET_WATCH if self._copies else link.interval
        if self._pinged is None and (now - link.heard >= quiet or now - self._last_ping >= link.interval / 3):
            self._pinged = self._last_ping = now
            link.push(_PING, bytes(8))
        if self._commits:
            self._served = now
        if not waits:
            self._waited = now
        # With slow timers the lease is longer, and so are the usual pauses.
        late = self._needs_session() and self._asked is not None and now - self._asked >= max(self._lease / 4, _STALLED)
        troubled = late or self._is_deaf(now) or now - self._served >= _ALONE or now - self._waited >= _STALLED
        if not troubled or not (busy or self._copies) or self._closed:
            self._stop_searching()
            return
        if self._is_deaf(now) and not self._deaf:
            self._stop_searching()  # begin again, so that the other daemons get their head start
        self._deaf = self._is_deaf(now)
        if self._search is None:
            self._search = _Search(self._others(link.address), lambda a: self._connect_better(a, link.daemon), _PAUSE, 2 * _LONGEST_PAUSE)
        self._spare = self._search.take(0)
        if self._spare is not None:
            if self._deaf:
                self._slow, self._unanswered = self._slow or self._unanswered and bool(self._sent), bool(self._sent)
            raise Error(Code.CONNECTION_CLOSED, "the daemon does not answer" if self._commits else self._why)

    def _stop_searching(self) -> None:
        if self._search is not None:
            self._search.end()
            self._search = None

    def _advance(self, link: _Link, now: float) -> None:
        """Does what is due. An Error means that another daemon may do better."""
        if self._closed and now > self._end:
            raise Error(Code.ILLEGAL_SESSION)
        needs = self._needs_session()
        if not needs:
            self._until = 0.0
        self._check_daemon(link, now)
        if not self._commits:
            return
        if self._sent and now - self._moved > _STUCK:
            self._send_all()
        if needs and now >= self._due:
            self._keep(now)

    def _keep(self, now: float) -> None:
        """Asks how long tied entries stay, or repeats the question."""
        self._due = now + _ASK
        if self._client == 0:
            self._pump()
            if self._id == 0:
                self._id = secrets.randbits(64) | 1
                self._enter()
            return
        if self._asked is None:
            self._question += 1
            self._asked = now
        self._push(_KEEP, struct.pack("<IQ", self._question, self._client))

    def _on_ping(self, f: _Fields) -> None:
        self._push(_PONG, f.take(8))

    def _on_close(self, f: _Fields) -> None:
        raise _closed(f)

    def _on_daemons(self, f: _Fields) -> None:
        if self._link is not None:
            self._learn(self._link.address, f.daemons())

    def _on_message(self, f: _Fields) -> None:
        """Takes an answer to a read (6)."""
        _, _, groups, _ = f.numbers("IIHB")
        for _ in range(1 + groups):
            f.name()
        answer = json.loads(f.rest().partition(b"\n")[0])
        found = self._reads.get(answer.get("id", ""))
        if found is not None:
            found[0].answer = answer

    def _on_data(self, f: _Fields) -> None:
        """Handles DATA, the state of the daemon's data (7.1)."""
        flags, began = f.numbers("B3xQ")
        self._forget_addresses()
        if began and began != self._began and (began > self._began or flags & 1):
            if self._began:
                self._lose_data()
            self._began, self._usable = began, False
        usable = began != 0 and began == self._began
        if usable and not self._usable:
            self._usable = True
            for copy in self._copies.values():
                self._open_again(copy)
        self._usable, self._commits = usable, usable and bool(flags & 1)
        self._why = f.rest().decode() or "the daemon does not have the data yet"
        if self._commits:
            self._send_all()
            self._due = 0.0

    def _lose_data(self) -> None:
        """Goes on with other data. The daemons have lost those that the program knows."""
        for copy in self._copies.values():
            copy.fault = DataError("failed", "the daemons have replaced the data; read it again")
        self._register_again()

    def _register_again(self) -> None:
        """Begins another registration, because the daemons have dropped this one. An operation that was sent once has
        not taken effect. Another one may have."""
        again = []
        for op in self._sent:
            if op.outcome or op.over:
                continue
            if op.sends > 1:
                op.outcome, op.text = "unknown", "the daemons have forgotten this program, and the change may have taken effect"
            else:
                op.number = op.sends = 0
                again.append(op)
        self._sent.clear()
        self._waiting.extendleft(reversed(again))
        self._id = self._client = self._last = 0
        self._asked, self._until = None, 0.0
        self._return_ties(gone=True)

    def _on_answer(self, f: _Fields) -> None:
        client, number, _, version, outcome = f.numbers("QQQQB3x")
        if number == 0:
            if self._client == 0 and version == self._id:
                self._client, self._due, self._moved = client, 0.0, time.monotonic()
                self._pump()
            return
        i = number - (self._last - len(self._sent)) - 1
        if client != self._client or not 0 <= i < len(self._sent) or self._sent[i].answered:
            return
        if outcome == _GONE:
            self._register_again()
            return
        if outcome == _EARLY:  # each operation after the missing one gets this answer
            if time.monotonic() - self._moved > _TICK:
                self._send_all()
            return
        op, self._moved, self._unanswered = self._sent[i], time.monotonic(), False
        op.answered, op.client = True, client
        if not op.outcome:
            op.outcome, op.version, op.value = _OUTCOMES.get(outcome, "invalid"), version, f.rest()
            self._note(op)
        while self._sent and self._sent[0].answered:
            self._sent.popleft()
        self._pump()

    def _note(self, op: _Operation) -> None:
        """Notes which entries end with the program after an operation."""
        if op.outcome == "done":
            for place in op.writes:
                self._ties.pop(place, None)
            for place, raw in op.ties.items():
                self._ties[place] = raw, op.version
                self._due = 0.0
        elif op.returns is not None and op.outcome == "conflict":
            place, version = op.returns
            if version and place in self._ties:
                self._return(place, 0)
            else:
                self._ties.pop(place, None)  # another program has set the key

    def _return_ties(self, gone: bool) -> None:
        """Puts the ephemeral entries again. They are gone, or perhaps still have their versions."""
        under_way = {op.returns[0] for op in (*self._sent, *self._waiting) if op.returns and not op.outcome}
        for place, (_, version) in self._ties.items():
            if place not in under_way:
                self._return(place, 0 if gone else version)
        self._pump()

    def _return(self, place: Tuple[str, str], version: int) -> None:
        raw, _ = self._ties[place]
        op = self._tie(*place, raw, version)
        op.ties, op.returns = {place: raw}, (place, version)
        self._waiting.append(op)

    def _on_reject(self, f: _Fields) -> None:
        request, code, kind = f.numbers("IbB")
        f.name()
        text = f.rest().decode()
        if kind == _OPEN and request in self._copies:
            self._copies[request].fault = DataError("wrong kind" if code == -24 else "refused", text)
        elif kind == _UPDATE and self._client == 0:
            self._id = 0  # the program may not even register
            for op in self._waiting:
                op.outcome, op.text, op.number = "refused", text, -1
            self._waiting.clear()
        elif kind == _UPDATE:
            i = (request - (self._last - len(self._sent)) - 1) & 0xFFFFFFFF
            if i < len(self._sent) and not self._sent[i].over:
                op = self._sent[i]
                op.outcome, op.text, op.over = "refused" if op.sends == 1 else "unknown", text, True
                self._send(op)  # the operations behind it need one with this number

    def _on_copy(self, f: _Fields) -> None:
        number, flags, _, position = f.numbers("IB3xQQ")
        copy, entries = self._copies.get(number), []
        while f.at < len(f.body):
            version, key, value = f.numbers("QHI")
            entries.append((f.take(key).decode(), version, f.take(value)))
        if copy is not None:
            copy.part(flags, position, entries)
            if not flags & 2:
                self._push(_MORE, struct.pack("<I", number))

    def _on_changed(self, f: _Fields) -> None:
        number, _ = f.numbers("IB3x")
        copy = self._copies.get(number)
        while f.at < len(f.body):
            position, flags, size, length = f.numbers("QBHI")
            key, value = f.take(size).decode(), f.take(length)
            if copy is not None:
                copy.change(key, position, None if flags & 1 else value)

    def _on_kept(self, f: _Fields) -> None:
        question, duration, _ = f.numbers("IIQ")
        if question != self._question or self._asked is None:
            return
        asked, self._asked = self._asked, None
        if duration == 0:
            self._register_again()
            return
        if self._until and time.monotonic() >= self._until:
            # Entries may be gone, though old copies still have them.
            if any(not copy.whole and copy.fault is None for copy in self._copies.values()):
                self._due = 0.0
                return
            self._return_ties(gone=False)
        self._lease = duration / 1000
        self._until = max(self._until, asked + self._lease)


def _write(do: int, map: str, key: str, arguments: bytes = b"") -> bytes:
    """Returns a write of a transaction: 1 put, 2 delete, 3 tie."""
    return bytes((do, _MAP)) + _native_name(map) + _native_key(key) + arguments


def _check(c: Dict[str, Any]) -> bytes:
    if "counter" in c:
        return bytes((_COUNTER,)) + _native_name(c["counter"]) + struct.pack(">QH", c["version"], 0)
    return bytes((_MAP,)) + _native_name(c["map"]) + struct.pack(">Q", c["version"]) + _native_key(c["key"])


def _step(s: Dict[str, Any]) -> bytes:
    if s["do"] == "add":
        return bytes((4, _COUNTER)) + _native_name(s["counter"]) + struct.pack(">Hq", 0, s["value"])
    if s["do"] == "delete":
        return _write(2, s["map"], s["key"])
    raw = _raw(s)
    return _write(1, s["map"], s["key"], struct.pack(">I", len(raw)) + raw)


def _raw(stored: Dict[str, Any]) -> bytes:
    """Returns a value as the daemons store it: JSON, or the bytes themselves."""
    if "bytes" in stored:
        return base64.b64decode(stored["bytes"])
    return json.dumps(stored["value"], ensure_ascii=False, allow_nan=False).encode()


def _value(raw: bytes) -> Any:
    def wrong(word: str) -> Any:
        raise ValueError(word)

    try:
        return json.loads(raw.decode(), parse_constant=wrong)
    except ValueError:
        return raw


# AsyncSession


async def _async_events(source: Union[AsyncSession, AsyncRoamer]) -> AsyncIterator[Any]:
    while True:
        try:
            event = await source.receive()
        except Error:
            if source._closed:
                return
            raise
        yield event


class AsyncSession(_Frames):
    """A connection to a daemon for asyncio. connect_async opens it. Use it only in the event loop that opened it.

    Several tasks may send and receive at the same time. Each event goes to one of them."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, handshake: Handshake) -> None:
        self._reader = reader
        self._writer = writer
        self.private_group = handshake.private
        """The name of this session, "#name#daemon". A message to it reaches only this session."""
        self.daemon_version = handshake.daemon_version
        self._inbox = _Inbox(handshake)
        self._turn: Optional[asyncio.Event] = None  # a task reads, for all that wait
        self._address = ""
        self._closed = False

    async def __aenter__(self) -> "AsyncSession":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.disconnect()

    async def join(self, group: str) -> None:
        """Joins a group, as Session.join does."""
        await self._send(self._join(group))

    async def leave(self, group: str) -> None:
        """Leaves a group, as Session.leave does."""
        await self._send(self._leave(group))

    async def multicast(self, data: bytes, *groups: str, service: int = Service.AGREED, type: int = 0) -> None:
        """Sends a message, as Session.multicast does."""
        await self._send(self._multicast(data, groups, service, type))

    async def receive(self) -> Event:
        """Returns the next event. To limit the wait use asyncio.wait_for. No event is lost."""
        while True:
            event = self._inbox.event()
            if event is not None:
                return event
            await self._wait()

    async def _wait(self) -> None:
        """Waits until there is something new."""
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        if self._inbox.fault is not None:
            raise Error(self._inbox.fault.code, self._inbox.fault.detail)
        if self._turn is not None:
            await self._turn.wait()
            return
        self._turn = turn = asyncio.Event()
        try:
            data = await self._reader.read(1 << 16)
            if not data and not self._closed:
                self._inbox.fault = Error(Code.CONNECTION_CLOSED, _LOST)
            self._inbox.take(data)
        except OSError as e:
            self._inbox.fault = Error(Code.CONNECTION_CLOSED, "%s: %s" % (e, _LOST))
        finally:
            self._turn = None
            turn.set()

    def __aiter__(self) -> AsyncIterator[Event]:
        return _async_events(self)

    async def disconnect(self) -> None:
        """Ends the session. The end of an async with block calls it. It may be called more than once."""
        if self._closed:
            return
        self._closed = True
        with contextlib.suppress(OSError, RuntimeError, asyncio.TimeoutError):
            self._writer.write(self._kill())
            if self._writer.can_write_eof():
                self._writer.write_eof()
            await asyncio.wait_for(self._drain(), _CLOSE_TIMEOUT)  # as in Session.disconnect
        self._writer.close()
        with contextlib.suppress(OSError):
            await self._writer.wait_closed()

    async def close(self) -> None:
        """Does the same as disconnect."""
        await self.disconnect()

    def _abort(self) -> None:
        self._closed = True
        self._writer.transport.abort()

    async def _drain(self) -> None:
        while await self._reader.read(1 << 16):
            pass

    async def _send(self, frame: bytes) -> None:
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        try:
            self._writer.write(frame)
            await self._writer.drain()
        except OSError as e:
            raise Error(Code.CONNECTION_CLOSED, "%s: %s" % (e, _LOST)) from e


async def connect_async(address: str = "", name: str = "", *, membership: bool = True, priority: int = 0,
                        auth: Sequence[Auth] = (NULL,), timeout: Optional[float] = 5.0,
                        ssl_context: Optional[ssl.SSLContext] = None) -> AsyncSession:
    """Opens a session for asyncio. The arguments are those of connect."""
    at = _parse_address(address)
    handshake = Handshake(name, membership, priority, auth)
    timeout = _patience(timeout)
    context = _context(at, ssl_context)
    try:
        session = await asyncio.wait_for(_open(at, handshake, context), timeout)
        session._address = address
        return session
    except asyncio.TimeoutError as e:
        raise Error(Code.CONNECTION_CLOSED, "the daemon did not answer in time") from e


async def _open(at: _Address, handshake: Handshake, context: Optional[ssl.SSLContext]) -> AsyncSession:
    try:
        if at.path:
            reader, writer = await asyncio.open_unix_connection(at.path)
        else:
            reader, writer = await asyncio.open_connection(at.host, at.port, ssl=context)
            sock = writer.get_extra_info("socket")
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    except ssl.SSLError as e:
        raise _tls_error(e) from e
    except (OSError, ValueError) as e:
        raise _no_daemon(at, e) from e
    try:
        writer.write(handshake.start())
        while not handshake.done:
            data = await reader.read(1 << 12)
            if not data:
                raise Error(Code.CONNECTION_CLOSED, "the daemon closed the connection during the handshake")
            writer.write(handshake.feed(data))
        return AsyncSession(reader, writer, handshake)
    except OSError as e:
        writer.close()
        raise _tls_error(e) from e
    except BaseException:
        writer.close()
        raise


# AsyncRoamer


class AsyncRoamer:
    """Keeps a session with one of several daemons, as Roamer does. roam_async opens it. Use it only in the event loop
    that opened it. One task may receive."""

    def __init__(self, route: _Route, connect: Callable[[str], Awaitable[AsyncSession]], first: AsyncSession) -> None:
        self._route = route
        self._connect = connect
        self._session: Optional[AsyncSession] = first
        self._moving: Optional[asyncio.Task[Moved]] = None
        self._groups: Dict[str, None] = {}
        self._closed = False

    async def __aenter__(self) -> AsyncRoamer:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.disconnect()

    @property
    def session(self) -> Optional[AsyncSession]:
        """The present session, or None while there is none. Do not close it or receive from it."""
        return self._session

    @property
    def private_group(self) -> str:
        """The name of the present session, or an empty string while there is none."""
        return self._session.private_group if self._session else ""

    async def join(self, group: str) -> None:
        """Joins a group, as Roamer.join does."""
        self._groups[_group(group)] = None
        await self._try(AsyncSession.join, group)

    async def leave(self, group: str) -> None:
        """Leaves a group, as Roamer.leave does."""
        self._groups.pop(_group(group), None)
        await self._try(AsyncSession.leave, group)

    async def multicast(self, data: bytes, *groups: str, service: int = Service.AGREED, type: int = 0) -> None:
        """Sends a message, as Roamer.multicast does."""
        if self._session is None:
            raise _no_session(self._closed)
        await self._session.multicast(data, *groups, service=service, type=type)

    async def receive(self) -> RoamerEvent:
        """Returns the next event, as Roamer.receive does. To limit the wait use asyncio.wait_for. No event is lost."""
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        if self._session is None and self._moving is None:
            self._moving = asyncio.ensure_future(self._move())
        if self._moving is not None:
            return await self._moved(self._moving)
        assert self._session is not None
        session = self._session
        try:
            return await session.receive()
        except Error as e:
            if self._closed:
                raise Error(Code.ILLEGAL_SESSION) from e
            self._session = None
            session._abort()
            return Lost(session._address, e)

    def __aiter__(self) -> AsyncIterator[RoamerEvent]:
        return _async_events(self)

    async def disconnect(self) -> None:
        """Ends the session and the Roamer. It may be called more than once."""
        self._closed = True
        session, self._session = self._session, None
        if self._moving is not None:
            self._moving.cancel()
            await asyncio.wait([self._moving])
        if session is not None:
            await session.disconnect()

    async def close(self) -> None:
        """Does the same as disconnect."""
        await self.disconnect()

    async def _try(self, request: Callable[[AsyncSession, str], Awaitable[None]], group: str) -> None:
        """Joins or leaves in the present session. If that is lost, the next one joins the right groups."""
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        try:
            if self._session is not None:
                await request(self._session, group)
        except Error as e:
            if e.code != Code.CONNECTION_CLOSED:
                raise

    async def _moved(self, moving: asyncio.Task[Moved]) -> Moved:
        """Waits for the next session. The task goes on if the caller does not wait until its end."""
        try:
            moved = await asyncio.shield(moving)
        except asyncio.CancelledError:
            if self._closed and moving.cancelled():
                raise Error(Code.ILLEGAL_SESSION) from None
            raise
        except Exception:
            self._moving = None  # the next call tries again
            raise
        self._moving = None
        return moved

    async def _move(self) -> Moved:
        """Connects to the next daemon, and joins the groups."""
        while True:
            address, pause = self._route.next()
            await asyncio.sleep(pause)
            try:
                session = await self._connect(address)
            except Error as e:
                self._route.refuse(e)
                continue
            self._route.arrive()
            self._session, groups = session, tuple(self._groups)
            for group in groups:
                if group in self._groups:  # the program may leave it meanwhile
                    await self._try(AsyncSession.join, group)
            return Moved(address, session.private_group, groups)


async def roam_async(addresses: Sequence[str], name: str = "", *, membership: bool = True, priority: int = 0,
                     auth: Sequence[Auth] = (NULL,), timeout: Optional[float] = 5.0,
                     ssl_context: Optional[ssl.SSLContext] = None) -> AsyncRoamer:
    """Opens a session for asyncio that moves to another daemon when it is lost. The arguments are those of roam."""
    route = _Route(addresses)

    async def open(address: str) -> AsyncSession:
        session = await connect_async(address, name, membership=membership, priority=priority, auth=auth, timeout=timeout,
                                      ssl_context=ssl_context)
        _watch(session._writer.get_extra_info("socket"))
        return session

    left = len(route.addresses)
    while True:
        left -= 1
        try:
            return AsyncRoamer(route, open, await open(route.next()[0]))
        except Error:
            if left == 0:
                raise
