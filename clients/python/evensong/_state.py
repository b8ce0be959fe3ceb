# SPDX-License-Identifier: Apache-2.0
"""The state of a space, and the frames of the daemon that change it.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import abc
import itertools
import struct
import time
from typing import Callable, Optional

from ._bells import _Bell
from ._codec import _MARK
from ._copies import _Copy, _Roster, _Tracker
from ._ephemerals import _Ephemerals
from ._errors import DataError
from ._events import Service
from ._identity import _OTHER_DATA, _Identity, _Report
from ._link import (
    _ASK,
    _TICK,
    _Link,
)
from ._native import (
    _ANSWERED,
    _CHANGED,
    _CLOSE,
    _COPY,
    _DATA,
    _DROP,
    _EARLY,
    _GONE,
    _GRANT,
    _KEEP,
    _KEPT,
    _MESSAGE,
    _MORE,
    _MULTICAST,
    _NO_LEASE,
    _OPEN,
    _PING,
    _PONG,
    _READY,
    _REJECT,
    _TERMS,
    _UPDATE,
    _closed,
    _Fields,
    _native_name,
)
from ._session import _Call
from ._terms import _Negotiation
from ._updates import _Updates
from ._values import _decode_answer, _key
from ._worker import _Worker


class _State(abc.ABC):
    """The changes, copies and lease of a space. _Reader adds the connection, and _Engine the calls.

    Only the package's own threads change it. The caller of a method holds the mutex, unless that says otherwise."""

    def __init__(self, name: bytes, negotiation: _Negotiation) -> None:
        self._name = name
        self.negotiation = negotiation

        self.worker = _Worker(self._is_running)
        self.mutex = self.worker.mutex  # guards what follows
        self._bells: set[_Bell] = set()  # of all jobs that wait
        self._reported = False  # a daemon has said whether it takes changes
        self._link: Optional[_Link] = None
        self.closed = False
        self._why = "the program has no connection to a daemon"  # updates wait
        self._identity = _Identity()  # of the data that the program knows
        self._usable = False  # the daemon has this data
        self._foreign: Optional[_Report] = None  # of the present daemon, if it has other data
        self.is_astray = False  # that daemon has a majority, and no other one has the space's data, so calls fail
        self._numbers = itertools.count(1)
        self._reads: dict[str, tuple[_Call, bytes, _Bell]] = {}
        self._barriers: dict[int, _Bell] = {}  # the callers whose READ has no READY yet, by request (7.4)

        self.updates = _Updates(self._name, self._push, self._needed_lease)
        self._copies: dict[int, _Copy] = {}
        self.rosters: dict[str, _Roster] = {}  # of the locks that callers hold or wait for, by map
        self._ephemerals = _Ephemerals(self.updates, self.open, self.drop)
        self._question = 0
        self._asked: Optional[float] = None  # when the unanswered request was sent
        self._asked_wall = 0.0  # the same moment by the wall clock
        self._due = 0.0  # when to ask next
        self._lease = 0.0  # that the last answer gave
        self.until = 0.0  # ephemeral entries stay at least so long
        self._until_wall = 0.0  # the same moment by the wall clock
        self.withheld = 0.0  # when the daemon last withheld the lease because the data is new; 0: it gives leases

        self._handlers: dict[int, Callable[[_Fields], None]] = {
            _PING: self._on_ping,
            _CLOSE: self._on_close,
            _MESSAGE: self._on_message,
            _REJECT: self._on_reject,
            _DATA: self._on_data,
            _ANSWERED: self._on_answer,
            _COPY: self._on_copy,
            _CHANGED: self._on_changed,
            _READY: self._on_ready,
            _KEPT: self._on_kept,
            _GRANT: self._on_grant,
        }

    @property
    def epoch(self) -> int:
        return self._identity.epoch

    @abc.abstractmethod
    def start(self, patient: bool = True) -> None:
        """Begins to connect, or raises why the space has ended."""

    def _is_running(self) -> bool:
        """Reports whether the space has a thread that reads."""
        return False

    async def wait(self, bell: _Bell, ready: Callable[[], object], until: Optional[float]) -> None:
        """Waits until ready is true, the time has come, or calls fail."""
        await self._wait(bell, lambda: ready() or self.is_over(), until)

    def is_over(self) -> bool:
        """Reports whether calls fail, because the space is closed or reaches only other data."""
        return self.closed or self.is_astray

    async def _wait(self, bell: _Bell, ready: Callable[[], object], until: Optional[float]) -> None:
        try:
            while True:
                left = None if until is None else until - time.monotonic()
                if ready() or left is not None and not left > 0:
                    return
                bell.armed = True
                self._bells.add(bell)
                await bell.wait(left)
        finally:
            self._bells.discard(bell)

    def _ring_all(self) -> None:
        """Wakes all callers. Only rare events do that, so that a waiter costs the same however many wait."""
        for bell in list(self._bells):
            bell.ring()

    def _push(self, kind: int, body: bytes) -> None:
        if self._link is not None:
            self._link.push(kind, body)

    def _ask_daemon(self, body: bytes) -> None:
        """Sends a request as a message (4), unless the daemon may have other data."""
        if self._link is not None and (self._usable or not self.epoch):
            self._link.push(
                _MULTICAST, struct.pack("<IIIHH", 0, Service.FIFO, _MARK, 1, 0) + _native_name(self._link.data) + body
            )

    def open(self, copy: _Copy) -> None:
        """Begins a copy."""
        self.start()
        copy.number = next(self._numbers)
        self._copies[copy.number] = copy
        copy.whole = False
        if self._usable:
            self._push(_OPEN, copy.request(self._name, self.epoch))

    def _open_again(self, copy: _Copy) -> None:
        """Replaces a copy. The old copy of a lock may lack a break, so the daemon must get its OPEN before a KEEP."""
        copy.whole = False
        if not self._usable or self._link is None:
            return
        request = copy.request(self._name, self.epoch)
        if isinstance(copy, _Roster):
            self._link.push_barrier(_OPEN, request)
        else:
            self._link.push(_OPEN, request)

    def drop(self, copy: _Copy) -> None:
        """Ends a copy."""
        if self._copies.pop(copy.number, None) is not None:
            self._push(_DROP, struct.pack("<I", copy.number))

    def has_lease(self) -> bool:
        """Reports whether the lease lasts by both clocks. The monotonic one stops while the machine is suspended. It
        needs no mutex."""
        return time.monotonic() < self.until and time.time() < self._until_wall

    def _needs_session(self) -> bool:
        return len(self.rosters) > 0 or len(self._ephemerals) > 0

    def _needed_lease(self) -> float:
        """Returns the lease, or zero if the program needs no session. No lease is shorter than a second."""
        return max(self._lease, 1.0) if self._needs_session() else 0.0

    def _keep(self, now: float) -> None:
        """Asks how long ephemeral entries stay, or repeats the question (7.5)."""
        self._due = now + _ASK
        if self.updates.client == 0:
            self.updates.register()
            return
        if self._asked is None:
            self._question += 1
            self._asked, self._asked_wall = now, time.time()
        self._push(_KEEP, struct.pack("<IQ", self._question, self.updates.client))

    def _on_ping(self, f: _Fields) -> None:
        self._push(_PONG, f.take(8))

    def _on_close(self, f: _Fields) -> None:
        raise _closed(f)

    def _on_message(self, f: _Fields) -> None:
        """Takes an answer to a read (6)."""
        _, _, groups, _ = f.numbers("IIHB")
        for _ in range(1 + groups):
            f.name()
        answer = _decode_answer(f.rest())
        found = self._reads.get(answer.get("id", ""))
        if found is not None and self._foreign is None:
            found[0].answer = answer
            found[2].ring()

    def _on_data(self, f: _Fields) -> None:
        """Handles DATA, the state of the daemon's data (7.1)."""
        report, identity = _Report.parse(f), self._identity
        began, had_data = report.epoch, self.epoch != 0
        if self._link is not None:
            self.updates.most_update = self._link.most_update
        is_foreign = began != 0 and not identity.is_own(report) and not identity.is_successor(report)
        if began and not is_foreign and began != self.epoch and (began > self.epoch or report.commits):
            if had_data:
                self._lose_data()
            identity.epoch, self._usable = began, False
        self._set_foreign(report if is_foreign else None)
        usable = began != 0 and began == self.epoch
        if usable and not self._usable:
            self._usable = True
            self._send_terms()
            for copy in list(self._copies.values()):
                self._open_again(copy)
            if had_data:  # otherwise the reads are already under way
                self._repeat_reads()
        self._usable, self.updates.commits = usable, usable and report.commits
        if is_foreign:
            self._why = _OTHER_DATA % (self._link.daemon if self._link else "it")
        else:
            self._why = report.why or "the daemon does not have the data yet"
            identity.note(report)
        if self.updates.commits:
            self.updates.send_all()
            self._due = 0.0
        else:
            self.updates.doubt_all()
        self._reported = True
        self._ring_all()

    def _repeat_reads(self) -> None:
        for _, body, _ in list(self._reads.values()):
            self._ask_daemon(body)

    def _set_foreign(self, report: Optional[_Report]) -> None:
        """Takes the report of a daemon with other data, or None for any other daemon."""
        self._foreign = report
        self.is_astray = self.is_astray and report is not None and report.commits

    def _refuse_calls(self) -> None:
        """Fails all calls, locks and watches. Ephemeral entries return with the space's data."""
        self.is_astray = True
        for copy in self._copies.values():
            if not isinstance(copy, _Tracker):
                copy.fault = DataError("other data", self._why)
        self._ring_all()

    def _send_terms(self) -> None:
        """Tells the daemon the options. They must come before the first KEEP (7.6). A space without options asks too,
        because the lease in the answer shows how slow the ring is."""
        if self._link is not None:
            self._push(_TERMS, self.negotiation.request(self._link.address))

    def _on_grant(self, f: _Fields) -> None:
        self.negotiation.take_grant(f, self._link.process_error if self._link else "")
        self._ring_all()

    def _lose_data(self) -> None:
        """Goes on with other data. The daemons have lost those that the program knows."""
        for copy in list(self._copies.values()):
            copy.lose_data()
        self.updates.commits = False  # until DATA is handled
        self._register_again()

    def _register_again(self) -> None:
        """Begins another registration, because the daemons have dropped this one, and its entries with it."""
        for op in self.updates.sent:
            if op.answered:
                self._ephemerals.note(op)
            elif op.sends > 1 and op.outcome in ("", "unknown"):
                self._ephemerals.note_unknown(op)
        self.updates.forget_registration()
        self._asked, self.until = None, 0.0
        self._ephemerals.lose()
        self._ring_all()

    def _on_answer(self, f: _Fields) -> None:
        client, number, _, version, outcome = f.numbers("QQQQB3x")
        if number == 0:
            if self.updates.registered(version, client):
                self._due = 0.0
            return
        op = self.updates.unanswered(client, number)
        if op is None:
            return
        if outcome == _GONE:
            self._register_again()
            return
        if outcome == _EARLY:  # each operation after the missing one gets this answer
            if time.monotonic() - self.updates.moved > _TICK:
                self.updates.send_all()
            return
        if op.outcome in ("", "unknown"):  # after a refused retransmission, the first copy may have taken effect
            op.take_answer(outcome, version, f.rest())
        if op.ephemeral:
            self._due = 0.0
        self.updates.confirm(op, self._ephemerals.note)

    def _on_reject(self, f: _Fields) -> None:
        request, code, kind = f.numbers("IbB")
        f.name()
        text = f.rest().decode()
        if kind == _OPEN and request in self._copies:
            self._copies[request].fault = DataError("wrong kind" if code == -24 else "refused", text)
            self._ring_all()
        elif kind == _UPDATE:
            self.updates.reject(request, text)

    def _on_copy(self, f: _Fields) -> None:
        number, flags, _, position = f.numbers("IB3xQQ")
        copy, entries = self._copies.get(number), []
        while f.at < len(f.body):
            version, key, value = f.numbers("QHI")
            entries.append((_key(f.take(key)), version, f.take(value)))
        if copy is not None:
            copy.part(flags, position, entries)
            if not flags & 2:
                self._push(_MORE, struct.pack("<I", number))

    def _on_changed(self, f: _Fields) -> None:
        number, _ = f.numbers("IB3x")
        copy = self._copies.get(number)
        while f.at < len(f.body):
            position, flags, size, length = f.numbers("QBHI")
            key, value = _key(f.take(size)), f.take(length)
            if copy is not None:
                copy.change(key, position, None if flags & 1 else value, bool(flags & 2))

    def _on_ready(self, f: _Fields) -> None:
        bell = self._barriers.pop(f.numbers("I")[0], None)
        if bell is not None:
            bell.ring()

    def _on_kept(self, f: _Fields) -> None:
        question, duration, _ = f.numbers("IIQ")
        if question != self._question or self._asked is None:
            return
        asked, self._asked = self._asked, None
        self._due = min(self._due, asked + (self.negotiation.renewal_interval() or _ASK))
        if duration == 0:
            self._register_again()
            return
        self.withheld = time.monotonic() if duration == _NO_LEASE else 0.0
        if self.withheld:
            return
        now, lease, rosters = time.monotonic(), duration / 1000, list(self.rosters.values())
        if not self.has_lease():
            # Entries may be gone, though old copies still have them.
            if any(r.versions and not r.whole and r.fault is None for r in rosters):
                self._due = 0.0
                return
            self._ephemerals.doubt(now if self.until else now - lease)
            for roster in rosters:
                roster.ring(roster.first())
        self._lease = lease
        if asked + lease > self.until:
            self.until, self._until_wall = asked + lease, self._asked_wall + lease
