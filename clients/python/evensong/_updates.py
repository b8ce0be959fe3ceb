# SPDX-License-Identifier: Apache-2.0
"""Encodes changes, and sends them so that each counts once.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import secrets
import struct
import time
from collections import OrderedDict, deque
from typing import Any, Callable, Optional

from ._bells import _Bell
from ._errors import DataError, UnknownOutcome
from ._link import _STUCK
from ._native import (
    _ADD,
    _CANCEL,
    _COUNTER,
    _CROWDED,
    _CROWDED_TEXT,
    _DELETE,
    _ENTER,
    _LEAVE,
    _MAP,
    _OUTCOMES,
    _PUT,
    _REASONS,
    _REMOVE,
    _SWAP,
    _TRANSACT,
    _UPDATE,
    _native_key,
    _native_name,
    _native_range,
)
from ._values import _raw

# Operations without an answer. The daemons keep 10,000 answers for a program.
_MOST_SENT = 4096

# The bounds of the window, in bytes (7.5). The answer to an operation should take at most one part of the lease.
_LEAST_WINDOW, _MOST_WINDOW = 192 << 10, 4 << 20
_WINDOW_PARTS = 6

_LOW_LIMIT = "the daemon takes changes of at most %d bytes; raise its max-message, or give it more memory"

# Timers allow for the travel time of a large change: _MARGIN times what its bytes need. A pace is in seconds for a MiB.
# _SLOWEST_PACE bounds a measurement, because it can include a pause of the ring.
_ASSUMED_PACE, _SLOWEST_PACE = 2.0, 8.0
_MARGIN = 2

# The writes of a transaction (7.2).
_WRITE_PUT, _WRITE_DELETE, _WRITE_EPHEMERAL, _WRITE_ADD, _WRITE_EXPIRING, _WRITE_RANGE = 1, 2, 3, 4, 7, 8


class _Operation:
    """A change under way. number is its place among those of this program; zero: it was not sent."""

    def __init__(self, verb: int, name: str, arguments: bytes) -> None:
        self.verb, self.name, self.arguments = verb, _native_name(name), arguments
        if len(arguments) > (10 << 20) + 3000:
            raise DataError("too large", "the change has %d bytes; a value may have 10 MiB" % len(arguments))
        self.writes: list[tuple[str, str]] = []  # the entries that it puts or deletes
        self.range: Optional[tuple[str, str]] = None  # the map and the prefix that it deletes; no map is the space
        self.ephemeral: dict[tuple[str, str], bytes] = {}  # the entries among those that the program has to keep
        self.is_update = False  # its values follow from reads
        self.restores: Optional[int] = None  # it puts that entry again, if the key has this version
        self.bell = _Bell()  # of the caller that waits for the outcome
        self.number = self.sends = 0
        self.offset = 0  # the bytes that were sent before it
        self.ahead = 0  # the bytes under way, if it has filled the window
        self.since = 0.0  # when it was first sent
        self.exceeded = 0  # the limit of the daemon in bytes, if a stand-in was sent in its place
        self.over = False  # the caller has stopped waiting, so it must not take effect later
        self.insists = False  # it ends an entry that the program's session would keep, so a refusal only delays it
        self.refusal: Optional[DataError] = None  # for the caller, whatever the answer to the cancellation says
        self.answered = False
        self.client = 0  # the registration that has answered
        self.outcome = self.text = ""
        self.version, self.value = 0, b""

    def encode(self, space: bytes, client: int, confirmed: int) -> bytes:
        verb, arguments = (_CANCEL, b"") if self.over else (self.verb, self.arguments)
        return struct.pack(">BQQQ", verb, client, self.number, confirmed) + space + self.name + arguments

    def stand_in(self, space: bytes, client: int, confirmed: int) -> bytes:
        """Returns a short update that takes the operation's number, and has the outcome "invalid" (7.2)."""
        return struct.pack(">BQQQ", _TRANSACT, client, self.number, confirmed) + space + _native_name("large")

    def size(self) -> int:
        """Returns about how many bytes the daemon counts for the operation."""
        return 64 + len(self.name) + len(self.arguments)

    def covers(self, map: str, key: str) -> bool:
        """Reports whether a key is in the range that the operation deletes."""
        return self.range is not None and self.range[0] in ("", map) and key.startswith(self.range[1])

    def take_answer(self, outcome: int, version: int, value: bytes) -> None:
        """Ends the operation with an ANSWER."""
        self.version, self.value = version, value
        word, text = _OUTCOMES.get(outcome, "invalid"), ""
        if outcome == _CROWDED:
            text = _CROWDED_TEXT
        elif word in ("full", "invalid", "refused") and value:
            text = value.decode(errors="replace")
        elif word == "invalid" and self.exceeded:
            text = _LOW_LIMIT % self.exceeded
        self.end(word, text)

    def end(self, outcome: str, text: str = "") -> None:
        self.outcome, self.text = outcome, text
        self.bell.ring()

    def failure(self) -> DataError:
        text = self.text or _REASONS.get(self.outcome, "")
        if self.outcome == "conflict" and self.verb in (_SWAP, _REMOVE):
            text = "/".join(self.writes[0]) + (" has version %d" % self.version if self.version else " does not exist")
        return (UnknownOutcome if self.outcome == "unknown" else DataError)(self.outcome, text)


def _change(request: dict[str, Any]) -> Optional[_Operation]:
    """Returns the operation for a request of Data, or None if the request only reads."""
    do, name, key, version = request["do"], request.get("map", ""), request.get("key", ""), request.get("version")
    if do == "delete" and "key" not in request:
        prefix = request.get("prefix", "")
        op = _transaction([], [bytes((_WRITE_RANGE, _MAP)) + _native_name(name) + _native_range(prefix, ">")])
        op.range = name, prefix
        return op
    if do in ("put", "delete"):
        if "ttl" in request:
            op = _transaction([] if version is None else [_check(request)], [_step(request)])
        else:
            verbs = (_PUT, _SWAP) if do == "put" else (_DELETE, _REMOVE)
            if version is not None and version >> 63 == 1:  # no entry has it, and that bit marks a chained swap
                version = 2**63 - 1
            condition = b"" if version is None else _integer("version", ">Q", version)
            value = _raw(request) if do == "put" else b""
            op = _Operation(verbs[version is not None], name, condition + _native_key(key) + value)
        op.writes = [(name, key)]
        return op
    if do == "add":
        return _Operation(_ADD, request["counter"], _integer("delta", ">q", request["value"]))
    if do == "transact":
        op = _transaction([_check(c) for c in request["if"]], [_step(s) for s in request["then"]])
        op.writes = [(s["map"], s["key"]) for s in request["then"] if "key" in s]
        op.ephemeral = {(s["map"], s["key"]): _raw(s) for s in request["then"] if "ephemeral" in s}
        op.is_update = True
        return op
    return None


def _ephemeral_change(map: str, key: str, raw: Optional[bytes], version: Optional[int] = None) -> _Operation:
    """Returns an operation that puts an ephemeral entry, or deletes it if raw is None. version is its condition."""
    checks = [] if version is None else [_check({"map": map, "key": key, "version": version})]
    return _transaction(checks, [_write(_WRITE_DELETE if raw is None else _WRITE_EPHEMERAL, map, key, raw)])


def _transaction(checks: list[bytes], writes: list[bytes]) -> _Operation:
    parts = (
        _integer("number of reads", ">H", len(checks)),
        *checks,
        _integer("number of changes", ">H", len(writes)),
        *writes,
    )
    return _Operation(_TRANSACT, "", b"".join(parts))


def _integer(what: str, form: str, value: int) -> bytes:
    try:
        return struct.pack(form, value)
    except struct.error:
        raise DataError("invalid", "the %s, %d, is out of range" % (what, value)) from None


def _write(do: int, map: str, key: str, raw: Optional[bytes], ttl: bytes = b"") -> bytes:
    value = b"" if raw is None else struct.pack(">I", len(raw)) + raw
    return bytes((do, _MAP)) + _native_name(map) + _native_key(key) + ttl + value


def _check(c: dict[str, Any]) -> bytes:
    if "counter" in c:
        return bytes((_COUNTER,)) + _native_name(c["counter"]) + struct.pack(">QH", c["version"], 0)
    return bytes((_MAP,)) + _native_name(c["map"]) + _integer("version", ">Q", c["version"]) + _native_key(c["key"])


def _step(s: dict[str, Any]) -> bytes:
    if s["do"] == "add":
        return (
            bytes((_WRITE_ADD, _COUNTER)) + _native_name(s["counter"]) + bytes(2) + _integer("delta", ">q", s["value"])
        )
    if s["do"] == "delete":
        return _write(_WRITE_DELETE, s["map"], s["key"], None)
    if "ttl" in s:
        milliseconds = struct.pack(">Q", max(round(s["ttl"] * 1000), 1))
        return _write(_WRITE_EXPIRING, s["map"], s["key"], _raw(s), milliseconds)
    return _write(_WRITE_EPHEMERAL if "ephemeral" in s else _WRITE_PUT, s["map"], s["key"], _raw(s))


class _Updates:
    """The registration of a program, and its operations without an answer (7.2). The mutex of the engine guards it."""

    def __init__(self, space: bytes, push: Callable[[int, bytes], None], lease: Callable[[], float]) -> None:
        self._space, self._push = space, push
        self._lease = lease  # in seconds; zero: the program needs no session
        self._window = _LEAST_WINDOW  # with a session, further bytes wait here, where a KEEP can pass them
        self.most_update = 1 << 20  # the bytes that the daemon takes, once it has said so
        self._pace = _ASSUMED_PACE  # from sending to the answer
        self.commits = False  # the daemon has the program's data, and takes changes
        self.client = 0  # the registration; zero: there is none
        self._id = 0  # with which the program registers
        self._confirmed = 0  # all operations up to this number have their answers
        self.sent: deque[_Operation] = deque()  # they have the following numbers
        self.waiting: OrderedDict[_Operation, None] = OrderedDict()
        self._delayed: list[_Operation] = []  # in place of refused operations that insist; they wait for send_all
        self.moved = 0.0  # when the daemon last answered a change, or got all of them again

    def submit(self, op: _Operation) -> None:
        self.waiting[op] = None
        self._pump()

    def withdraw(self, op: _Operation) -> None:
        """Gives up an operation. Only a copy that is already on its way can still take effect."""
        self.waiting.pop(op, None)
        op.over = True

    def under_way(self) -> list[_Operation]:
        """Returns the operations that are not confirmed."""
        return [*self.sent, *self.waiting]

    def register(self) -> None:
        if self._id == 0:
            self._id = secrets.randbits(64) | 1
            self._enter()

    def _enter(self) -> None:
        self._push(_UPDATE, struct.pack(">BQ", _ENTER, self._id))

    def leave(self) -> None:
        if self.client:
            self._push(_UPDATE, struct.pack(">BQ", _LEAVE, self.client))

    def _pump(self) -> None:
        """Sends operations that wait, as far as possible. The first one needs a registration."""
        if not self.commits:
            return
        if self.client == 0:
            self.register()
            return
        while self.waiting and len(self.sent) < _MOST_SENT:
            # An interrupt can end this loop at any step. No number may then be missing or double.
            op = next(iter(self.waiting))
            if not self.sent or self.sent[-1] is not op:
                ahead = self._bytes_under_way()
                if ahead >= self._window and self._lease():
                    return
                op.offset = self.sent[0].offset + ahead if self.sent else 0
                ahead += op.size()
                op.ahead = ahead if ahead >= self._window else 0
                op.number = self._confirmed + len(self.sent) + 1
                self.sent.append(op)
            del self.waiting[op]
            self._send(op)

    def _bytes_under_way(self) -> int:
        return self.sent[-1].offset + self.sent[-1].size() - self.sent[0].offset if self.sent else 0

    def _adapt_window(self, op: _Operation) -> None:
        """Lets the window follow the throughput that an answer shows. It at most doubles."""
        target = self._lease() / _WINDOW_PARTS
        if op.ahead and target:
            fits = int(op.ahead * target / max(self.moved - op.since, target / 2))
            self._window = min(max(fits, _LEAST_WINDOW), _MOST_WINDOW)

    def _measure_pace(self, op: _Operation) -> None:
        measured = op.ahead or op.size()
        if measured >= _LEAST_WINDOW:
            self._pace = min((self.moved - op.since) * (1 << 20) / measured, _SLOWEST_PACE)

    def doubt_pace(self) -> None:
        """Drops a fast measurement, because the next link may be slower."""
        self._pace = max(self._pace, _ASSUMED_PACE)

    def ping_delay(self) -> float:
        """Returns for how long a ping may wait behind the oldest operation."""
        return _MARGIN * self._pace * self.sent[0].size() / (1 << 20) if self.sent else 0.0

    def travel_time(self, op: _Operation) -> float:
        """Returns the time that timers allow for the bytes of an operation. A retransmission suggests a slow link."""
        pace = max(self._pace, _ASSUMED_PACE) if op.sends > 1 else self._pace
        return _MARGIN * pace * op.size() / (1 << 20)

    def is_traveling(self, now: float) -> bool:
        """Reports whether the oldest operation may still be on its way."""
        return bool(self.sent) and now - max(self.moved, self.sent[0].since) < self.travel_time(self.sent[0])

    def _send(self, op: _Operation) -> None:
        if op.sends == 0:
            op.since = time.monotonic()
        op.sends += 1
        update = op.encode(self._space, self.client, self._confirmed)
        if len(update) > self.most_update:  # the daemon would close the connection
            update, op.exceeded = op.stand_in(self._space, self.client, self._confirmed), self.most_update
        self._push(_UPDATE, update)

    def is_stuck(self, now: float) -> bool:
        """Reports whether the daemon has answered neither the operations nor the registration for some time."""
        if self.sent:
            return not self.is_traveling(now - _STUCK)
        return self.client == 0 and self._id != 0 and now - self.moved > _STUCK

    def send_all(self) -> None:
        """Sends all operations without an answer again, in order."""
        self.moved = time.monotonic()
        for op in list(self.sent):
            self._send(op)
        if self.client == 0 and self._id != 0:
            self._enter()
        self.waiting.update(dict.fromkeys(self._delayed))
        self._delayed = []
        self._pump()

    def doubt_all(self) -> None:
        """Notes that the daemon may continue with a snapshot, and skip answers. A missing answer then proves nothing,
        as after a retransmission."""
        for op in self.sent:
            op.sends += 1

    def forget_registration(self) -> None:
        """Notes that the daemons have dropped the registration. An operation that was sent once has not taken effect.
        Another one may have."""
        for op in reversed(list(self.sent)):
            if op.outcome or op.over:
                continue
            if op.sends > 1:
                op.end("unknown", "the daemons have forgotten this program, and the change may have taken effect")
            else:
                op.number = op.sends = 0
                self.waiting[op] = None
                self.waiting.move_to_end(op, last=False)
        self.sent.clear()
        self._id = self.client = self._confirmed = 0
        self._pump()

    def registered(self, id: int, client: int) -> bool:
        """Takes the answer to a registration, and reports whether it is news."""
        if self.client != 0 or id != self._id:
            return False
        self.client, self.moved = client, time.monotonic()
        self._pump()
        return True

    def unanswered(self, client: int, number: int) -> Optional[_Operation]:
        """Returns the operation that an answer is for, unless it has one."""
        i = number - self._confirmed - 1
        if client != self.client or not 0 <= i < len(self.sent) or self.sent[i].answered:
            return None
        return self.sent[i]

    def confirm(self, op: _Operation, note: Callable[[_Operation], None]) -> None:
        """Notes that an operation has its answer. Answers can come in any order, but note gets the operations in the
        order of their numbers."""
        op.answered, op.client, self.moved = True, self.client, time.monotonic()
        self._adapt_window(op)
        self._measure_pace(op)
        while self.sent and self.sent[0].answered:
            note(self.sent.popleft())
            self._confirmed += 1
        self._pump()

    def reject(self, request: int, text: str) -> None:
        """Takes a refusal by the access rules, or by a daemon whose quorum lacks storage."""
        if self.client == 0:
            self._id = 0  # the program may not even register
            while self.waiting:
                self.waiting.popitem()[0].end("refused", text)
            return
        i = (request - self._confirmed - 1) & 0xFFFFFFFF
        if i < len(self.sent) and not self.sent[i].over:
            op = self.sent[i]
            if op.insists:
                self._delayed.append(_Operation(op.verb, "", op.arguments))
                self._delayed[-1].insists = True
            op.over = True
            op.end("refused" if op.sends == 1 else "unknown", text)
            op.refusal = op.failure()
            self._send(op)  # the operations behind it need one with this number
