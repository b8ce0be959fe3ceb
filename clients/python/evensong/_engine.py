# SPDX-License-Identifier: Apache-2.0
"""Keeps the connection of a space, and carries out its calls.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import contextlib
import itertools
import os
import ssl
import struct
import threading
import time
import warnings
from collections.abc import Iterator, Sequence
from typing import Any, Callable, Optional, Union

from ._address import _COMMAS, _SCHEME, _Address
from ._arguments import _TTL, _patience, _text
from ._bells import _Bell
from ._codec import _MARK
from ._copies import _Copy, _Feed, _Roster
from ._data import _ANSWER, Entry
from ._ephemerals import _Ephemerals, _put_ephemeral
from ._errors import Code, DataError, Error, UnknownOutcome
from ._events import Service
from ._fork import _Owner
from ._handshake import Auth, Handshake
from ._link import (
    _ALONE,
    _ASK,
    _DEAF,
    _FORGET,
    _MOST_FORMER,
    _MUTE,
    _QUIET,
    _QUIET_WATCH,
    _SEARCH_TICK,
    _SILENT,
    _STALLED,
    _TICK,
    _UNSENT,
    _Link,
    _Search,
)
from ._native import (
    _ADD,
    _ANSWERED,
    _BYE,
    _CHANGED,
    _CLOSE,
    _COPY,
    _DAEMONS,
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
    _REJECT,
    _TERMS,
    _UPDATE,
    _closed,
    _Fields,
    _native_name,
)
from ._roamer import _LASTING, _LONGEST_PAUSE, _PAUSE, _Route
from ._session import _CALL, _Call
from ._sockets import _CLOSE_TIMEOUT, _SILENCE, _context
from ._terms import _is_local, _Wish
from ._updates import _change, _Operation, _Updates
from ._values import _decode_answer, _key, _raw, _stored, _value


def _is_host(address: object) -> bool:
    """Reports whether an address has neither a port nor a path."""
    return (
        isinstance(address, str)
        and bool(address.strip())
        and not address.strip().isdecimal()
        and not set(address) & set("@:/")
    )


class _Engine:
    """The state behind Space and AsyncSpace, for one process. A thread of its own reads from the daemon. So leases hold
    while the program's threads or its event loop are busy.

    The caller of a coroutine does not hold the mutex. The caller of another method does, unless that says otherwise."""

    def __init__(
        self,
        addresses: Union[str, Sequence[str]],
        space: str,
        auth: Sequence[Auth],
        timeout: Optional[float],
        ssl_context: Optional[ssl.SSLContext],
        lease: _TTL = None,
        release_on_exit: bool = False,
    ) -> None:
        """Checks the arguments, and does not connect."""
        self.space = _text("space", space) or "main"
        self._name = _native_name(self.space)
        Handshake(auth=auth)  # checks the methods
        _context(_Address(), ssl_context)  # checks its type
        if isinstance(addresses, str) and "," in addresses and "unix:" not in addresses:
            raise Error(Code.ILLEGAL_SPREAD, "%r: %s" % (addresses, _COMMAS))
        given = [addresses] if isinstance(addresses, str) else addresses
        if isinstance(given, (list, tuple)):
            given = [_SCHEME + a if _is_host(a) else a for a in given]  # the scheme makes the port optional
        self._route = _Route(given)
        self._options = tuple(auth), _patience(timeout), ssl_context
        self.wish = _Wish(lease, release_on_exit, self._route.addresses)
        self.owner = _Owner()
        self._heirs: dict[int, _Engine] = {}  # in a forked child: its own engine

        # It guards what follows. It is reentrant, because the garbage collector can end a watch in any thread.
        self.mutex = threading.RLock()
        self._bells: set[_Bell] = set()  # of all callers that wait
        self._thread: Optional[threading.Thread] = None
        self._connected = self._ended = False  # the thread has had a connection; it has returned
        self._reported = False  # a daemon has said whether it takes changes
        self._link: Optional[_Link] = None
        self.closed = False
        self._dropped = False  # the program has no reference to the space any more
        self._refusal: Union[Error, DataError, None] = None  # ends the space
        self._why = "the program has no connection to a daemon"  # updates wait
        self._pinged: Optional[float] = None  # when the oldest ping without an answer was sent
        self._last_ping = 0.0
        self._silent = False  # the oldest unanswered ping is older than _SILENT
        self._served = 0.0  # when the daemon last had a majority
        self._waited = 0.0  # since when requests wait without any answer
        self._search: Optional[_Search] = None  # for a better daemon
        self._return: Optional[_Search] = None  # for the local daemon, which alone can watch the process
        self._deaf = False  # the daemon was silent at the last check of that search
        self._spare: Optional[_Link] = None  # the connection that follows this one
        self._unanswered = False  # the program has left a silent daemon, and has got no answer to a change since
        self._slow = False  # it has left two in a row: probably its own link is slow
        self._former: list[str] = []  # addresses that the daemon no longer lists, the newest first
        self._listed = 0.0  # when the last list came
        self._end = 0.0  # after close
        self.epoch = 0  # the data that the program knows
        self._usable = False  # the daemon has this data
        self._outdated = True  # the daemon does not know the flags of OPEN: it runs 0.1.0
        self._numbers = itertools.count(1)
        self._reads: dict[str, tuple[_Call, bytes, _Bell]] = {}

        self.updates = _Updates(self._name, self._push)
        self._copies: dict[int, _Copy] = {}
        self.rosters: dict[str, _Roster] = {}  # of the locks that callers hold or wait for, by map
        self._ephemerals = _Ephemerals(self.updates, self.open, self.drop)
        self._question = 0
        self._asked: Optional[float] = None  # when the unanswered request was sent
        self._due = 0.0  # when to ask next
        self._lease = 0.0  # that the last answer gave
        self.until = 0.0  # ephemeral entries stay at least so long
        self.withheld = 0.0  # when the daemon last withheld the lease because the data is new; 0: it gives leases

        self._handlers: dict[int, Callable[[_Fields], None]] = {
            _PING: self._on_ping,
            _CLOSE: self._on_close,
            _DAEMONS: self._on_daemons,
            _MESSAGE: self._on_message,
            _REJECT: self._on_reject,
            _DATA: self._on_data,
            _ANSWERED: self._on_answer,
            _COPY: self._on_copy,
            _CHANGED: self._on_changed,
            _KEPT: self._on_kept,
            _GRANT: self._on_grant,
        }

    def here(self) -> _Engine:
        """Returns the engine of the calling process. The caller does not hold the mutex."""
        if not self.owner.forked():
            return self
        heir = _Engine(self._route.addresses, self.space, *self._options, self.wish.lease, self.wish.on_exit)
        heir.closed = self.closed and self._refusal is None
        return self._heirs.setdefault(os.getpid(), heir)  # threads that race get the same one

    def start(self, patient: bool = True) -> None:
        """Begins to connect, or raises why the space has ended. Unless patient, each address gets one attempt."""
        if self.closed:
            raise self.over()
        if self._thread is None:
            thread = threading.Thread(target=self._run, args=(patient,), name="evensong.Space", daemon=True)
            thread.start()
            self._thread = thread  # last, so that the next call tries again after a failure

    def over(self) -> Union[Error, DataError]:
        return self._refusal or Error(Code.ILLEGAL_SESSION)

    def stalls(self) -> bool:
        """Reports whether changes are known to wait."""
        return self._silent or self._reported and not self.updates.commits

    async def wait(self, bell: _Bell, ready: Callable[[], object], until: Optional[float]) -> None:
        """Waits until ready is true, the time has come, or the space is closed. ready runs under the mutex."""
        await self._wait(bell, lambda: ready() or self.closed, until)

    async def _wait(self, bell: _Bell, ready: Callable[[], object], until: Optional[float]) -> None:
        try:
            while True:
                with self.mutex:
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

    async def connect(self, bell: _Bell) -> None:
        """Waits for the first connection. Without one, the space ends."""
        try:
            with self.mutex:
                self.start(patient=False)
            await self.wait(bell, lambda: self._connected, None)
            if not self._connected:
                raise self.over()
            await self.wait(bell, lambda: self.wish.is_accepted, time.monotonic() + _UNSENT)
            if not self.wish.is_accepted:
                raise self.over() if self.closed else DataError("no majority", "nothing was done: " + self._why)
        except BaseException:
            self._stop()
            raise

    async def close(self, bell: _Bell) -> None:
        self._stop()
        if self._thread not in (None, threading.current_thread()):
            await self._wait(bell, lambda: self._ended, self._end + 1)

    def abandon(self, space: object) -> None:
        """Notes that the program has dropped the space. The garbage collector calls it at any time, in any thread."""
        if self._thread is not None and not self.closed and not self.owner.forked():
            self._dropped = True
            warnings.warn("unclosed evensong." + type(space).__name__, ResourceWarning, stacklevel=1, source=space)

    def _stop_if_dropped(self) -> None:
        """Ends a dropped space, unless it has ephemeral entries or locks. Those last as long as the program."""
        if self._dropped and not self.closed and not self._needs_session():
            self._stop()

    def _stop(self) -> None:
        """Ends the registration and the connection. The caller does not hold the mutex."""
        with self.mutex:
            if not self.closed:
                self.updates.leave()
                self._push(_BYE, b"")
            self._end = time.monotonic() + _CLOSE_TIMEOUT
            self.closed = True
            self._ring_all()

    async def answer(self, bell: _Bell, request: dict[str, Any], until: float) -> dict[str, Any]:
        """Carries out a request of Data."""
        op = _change(request)
        if op is None:
            return await self._read(bell, request, until)
        await self.do(bell, op, until)
        number = struct.unpack(">q", op.value)[0] if op.verb == _ADD or op.range else None
        return {"outcome": "done", "version": op.version, "deleted" if op.range else "value": number}

    async def put_ephemeral(self, bell: _Bell, map: str, key: str, value: Any) -> int:
        op = _put_ephemeral(map, key, _raw(_stored(value)))
        await self.do(bell, op, time.monotonic() + _ANSWER)
        return op.version

    async def do(self, bell: _Bell, op: _Operation, until: float) -> None:
        """Carries out a change. If the caller leaves early, the change is not sent afterwards."""
        op.bell, unsent = bell, min(time.monotonic() + _UNSENT, until)
        try:
            with self.mutex:
                self.start()
                if op.ephemeral is not None:
                    self._ephemerals.track(*op.writes[0])
                self.updates.submit(op)
            await self.wait(bell, lambda: op.outcome, unsent)
            await self.wait(bell, lambda: op.outcome or op.number == 0, until)
        finally:
            with self.mutex:
                self.updates.withdraw(op)
        if op.outcome == "done":
            return
        if op.outcome:
            raise op.failure()
        if op.number:
            raise UnknownOutcome("unknown", "no majority has confirmed the change, and it may have taken effect")
        raise self.over() if self.closed else DataError("no majority", "nothing was done: " + self._why)

    async def _read(self, bell: _Bell, request: dict[str, Any], until: float) -> dict[str, Any]:
        """Asks a daemon, and the next one if it is lost."""
        call = _Call(_CALL + str(next(self._numbers)))
        body = call.encode(request)
        try:
            with self.mutex:
                self.start()
                self._reads[call.number] = call, body, bell
                self._ask_daemon(body)
            await self.wait(bell, lambda: call.answer, time.monotonic() + _UNSENT)
            if not call.answer and self.updates.commits:
                await self.wait(bell, lambda: call.answer, until)
        finally:
            with self.mutex:
                self._reads.pop(call.number, None)
        if call.answer:
            return call.answer
        if self.closed:
            raise self.over()
        if self.updates.commits:
            raise DataError("unanswered", "the daemon did not answer in time")
        raise DataError("no majority", "no daemon could answer: " + self._why)

    @contextlib.contextmanager
    def feed(self, bell: _Bell, map: str, prefix: str, synced: bool) -> Iterator[_Feed]:
        """Follows a map for a with block. The caller does not hold the mutex."""
        feed = _Feed(_text("map", map), bell, _text("prefix", prefix), synced)
        try:
            with self.mutex:
                self.open(feed)
            yield feed
        finally:
            if not self.owner.forked():
                with self.mutex:
                    self.drop(feed)

    async def next_entry(self, feed: _Feed, raw: bool) -> Optional[Entry]:
        """Waits for the next change of a map. It returns None when the space is closed."""
        self.owner.check()
        await self.wait(feed.bell, lambda: feed.changes or feed.fault, None)
        with self.mutex:
            if not feed.changes:
                if feed.fault:
                    raise feed.fault
                return None
            key, version, value = feed.take()
        return Entry(key, value if raw or value is None else _value(value), version, value is None)

    def _push(self, kind: int, body: bytes) -> None:
        if self._link is not None:
            self._link.push(kind, body)

    def _ask_daemon(self, body: bytes) -> None:
        """Sends a request as a message (4)."""
        if self._link is not None:
            self._link.push(
                _MULTICAST, struct.pack("<IIIHH", 0, Service.FIFO, _MARK, 1, 0) + _native_name(self._link.data) + body
            )

    def open(self, copy: _Copy) -> None:
        """Begins a copy."""
        self.start()
        copy.number = next(self._numbers)
        self._copies[copy.number] = copy
        self._open_again(copy)

    def _open_again(self, copy: _Copy) -> None:
        copy.whole = False
        if self._usable and not (copy.marks and self._outdated):
            self._push(_OPEN, copy.request(self._name, self.epoch, self._outdated))

    def drop(self, copy: _Copy) -> None:
        """Ends a copy."""
        if self._copies.pop(copy.number, None) is not None:
            self._push(_DROP, struct.pack("<I", copy.number))

    # Methods of the reading thread.

    def _run(self, patient: bool) -> None:
        """Follows one daemon after the other. The caller does not hold the mutex."""
        with self.mutex:
            if self._thread is not threading.current_thread():
                return  # an interrupt has ended start, and the next call starts another thread
        try:
            # The program prefers the first address.
            self._await_link(
                _Search(self._route.addresses, self._connect, 0.5, _LONGEST_PAUSE if patient else None), patient
            )
            while self._link is not None:
                link = self._link
                try:
                    self._follow(link)
                except (Error, struct.error, ValueError, KeyError) as e:
                    why = e.detail if isinstance(e, Error) else str(e)
                finally:
                    link.close()
                    self._stop_returning()
                with self.mutex:
                    self.wish.granted = None
                    self._stop_searching()
                    self._forget_addresses()
                    self._link, self._spare = self._spare, None
                    self._usable, self.updates.commits, self._why = False, False, why
                    self._ring_all()
                if self._link is None and not self.closed:
                    self._await_link(_Search(self._others(link.address), self._connect, _PAUSE, _LONGEST_PAUSE), True)
        except (Error, DataError) as e:
            self._refusal = e
        finally:
            with self.mutex:
                self._stop_searching()
                self.closed = self._ended = True
                self._ring_all()

    def _connect(self, address: str) -> _Link:
        """The caller does not hold the mutex."""
        return _Link(address, *self._options, self.wish.on_exit)

    def _connect_local(self, address: str) -> _Link:
        """Connects to a daemon that has all data. One that still loads them would let the lease run out. One with
        other data would let two programs hold one lock. The caller does not hold the mutex."""
        link = self._connect(address)
        try:
            if link.has_caught_up(self.epoch, _UNSENT):
                return link
            raise Error(Code.CONNECTION_CLOSED, "the daemon has not caught up")
        except Error:
            link.close()
            raise

    def _connect_better(self, address: str, daemon: str) -> _Link:
        """Connects to a daemon that is a reason to leave the present one. If that one answers and reports a majority,
        changes may wait at all daemons. Then only its absence from the other's ring is a reason. The caller does not
        hold the mutex."""
        link = self._connect(address)
        try:
            if link.has_majority(_UNSENT):
                with self.mutex:
                    if not self.updates.commits or self._is_deaf(time.monotonic()) or not link.lists(daemon):
                        return link
            raise Error(Code.CONNECTION_CLOSED, "the daemon is no better than the present one")
        except Error:
            link.close()
            raise

    def _await_link(self, search: _Search, patient: bool) -> None:
        """Connects to any daemon, unless the space closes. The caller does not hold the mutex."""
        try:
            while self._link is None and not self.closed:
                link, refusal = search.take(_TICK), search.refusal()
                if refusal is not None and (refusal.code in _LASTING or not patient):
                    raise refusal
                with self.mutex:
                    self._link, self._why = link, str(refusal or self._why)
                    self._stop_if_dropped()
        finally:
            search.end()

    def _others(self, here: str) -> list[str]:
        """Returns all addresses in the order in which to try them. The present one is the last."""
        known = self._route.addresses
        i = known.index(here) if here in known else 0
        return [a for a in (*known[i:], *known[:i], *self._former) if a != here] + [here]

    def _learn(self, here: str, daemons: dict[str, list[str]]) -> None:
        """Takes a list of the other daemons. A daemon that is cut off reports the loss of all others, and the program
        needs just their addresses then. So it keeps them for some time."""
        self._forget_addresses()
        before = (*self._route.addresses, *self._former)
        self._route.learn(here, [a for addresses in daemons.values() for a in addresses])
        self._former = [a for a in before if a not in self._route.addresses][:_MOST_FORMER]
        self._listed = time.monotonic()

    def _forget_addresses(self) -> None:
        """Drops the addresses of daemons that have left long ago. Call it before the list or the status changes."""
        if self.updates.commits and time.monotonic() - self._listed >= _FORGET:
            self._former = []

    def _follow(self, link: _Link) -> None:
        """Handles the frames of a daemon until it is lost or useless."""
        with self.mutex:
            self._learn(link.address, link.peers)
            self._pinged, self._asked = None, None
            self._served = self._waited = self._last_ping = time.monotonic()
            for _, body, _ in list(self._reads.values()):
                self._ask_daemon(body)
            if self.closed:
                raise Error(Code.ILLEGAL_SESSION)
            self._connected = True
            self._ring_all()
        while True:
            frames = link.read(self._pause())
            with self.mutex:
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

    def _pause(self) -> float:
        """Returns the longest wait for frames. The caller does not hold the mutex."""
        pause = _TICK if self._search is None else _SEARCH_TICK
        interval, left = self.wish.interval(), self._due - time.monotonic()
        if interval is None or not self._needs_session():
            return pause
        return min(pause, left if left > 0 else interval)

    def _needs_session(self) -> bool:
        return len(self.rosters) > 0 or len(self._ephemerals) > 0

    def _is_deaf(self, now: float) -> bool:
        """Reports whether the daemon does not answer a ping. On a slow link, the ping waits behind the changes."""
        if self._pinged is None or self._slow and self.updates.sent and not self._needs_session():
            return False
        return now - self._pinged >= _DEAF

    def _check_daemon(self, link: _Link, now: float) -> None:
        """Finds out whether the daemon is silent or has no majority, and then searches for a better one."""
        waits = bool(self.updates.sent or self.updates.waiting or self._reads)
        busy = waits or self._needs_session()
        if self._pinged is not None and now - self._pinged > (_MUTE if busy else _SILENCE):
            raise Error(Code.CONNECTION_CLOSED, "the daemon does not answer")
        silent = self._pinged is not None and now - self._pinged >= _SILENT
        if silent and not self._silent:
            self._ring_all()
        self._silent = silent
        quiet = _QUIET if busy else _QUIET_WATCH if self._copies else link.interval
        if self._pinged is None and (now - link.heard >= quiet or now - self._last_ping >= link.interval / 3):
            self._pinged = self._last_ping = now
            link.push(_PING, bytes(8))
        if self.updates.commits:
            self._served = now
        if not waits:
            self._waited = now
        # With slow timers the lease is longer, and so are the usual pauses.
        late = self._needs_session() and self._asked is not None and now - self._asked >= max(self._lease / 4, _STALLED)
        troubled = late or self._is_deaf(now) or now - self._served >= _ALONE or now - self._waited >= _STALLED
        if not troubled or not (busy or self._copies) or self.closed:
            self._stop_searching()
            return
        if self._is_deaf(now) and not self._deaf:
            self._stop_searching()  # begin again, so that the other daemons get their head start
        self._deaf = self._is_deaf(now)
        if self._search is None:
            self._search = _Search(
                self._others(link.address), lambda a: self._connect_better(a, link.daemon), _PAUSE, 2 * _LONGEST_PAUSE
            )
        self._spare = self._search.take(0)
        if self._spare is not None:
            if self._deaf:
                self._slow, self._unanswered = (
                    self._slow or self._unanswered and bool(self.updates.sent),
                    bool(self.updates.sent),
                )
            raise Error(Code.CONNECTION_CLOSED, "the daemon does not answer" if self.updates.commits else self._why)

    def _stop_searching(self) -> None:
        if self._search is not None:
            self._search.end()
            self._search = None

    def _return_if_possible(self, link: _Link) -> None:
        """Moves to the local daemon when that works again, so that it watches the process."""
        if not self.wish.on_exit or self.closed or _is_local(link.address):
            return
        if self._return is None:
            local = [a for a in self._route.addresses if _is_local(a)]
            self._return = _Search(local, self._connect_local, _PAUSE, 1.0)
        self._spare = self._return.take(0)
        if self._spare is not None:
            raise Error(Code.CONNECTION_CLOSED, "the program returns to the daemon on its machine")

    def _stop_returning(self) -> None:
        """The caller does not hold the mutex."""
        if self._return is not None:
            self._return.end()
            self._return = None

    def _advance(self, link: _Link, now: float) -> None:
        """Checks the daemon, retransmits changes, and renews the lease. It raises Error to end the connection."""
        self._stop_if_dropped()
        if self.closed and now > self._end:
            raise Error(Code.ILLEGAL_SESSION)
        needs = self._needs_session()
        if not needs:
            self.until = self._due = 0.0
        self._check_daemon(link, now)
        self._return_if_possible(link)
        if not self.updates.commits or self.closed:
            return
        if self.updates.is_stuck(now):
            self.updates.send_all()
        self._ephemerals.review(now)
        if needs and now >= self._due:
            self._keep(now)

    def _keep(self, now: float) -> None:
        """Asks how long ephemeral entries stay, or repeats the question (7.5)."""
        self._due = now + _ASK
        if self.updates.client == 0:
            self.updates.register()
            return
        if self._asked is None:
            self._question += 1
            self._asked = now
        self._push(_KEEP, struct.pack("<IQ", self._question, self.updates.client))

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
        answer = _decode_answer(f.rest())
        found = self._reads.get(answer.get("id", ""))
        if found is not None:
            found[0].answer = answer
            found[2].ring()

    def _on_data(self, f: _Fields) -> None:
        """Handles DATA, the state of the daemon's data (7.1)."""
        flags, began = f.numbers("B3xQ")
        self._outdated = not flags & 4
        self._forget_addresses()
        if began and began != self.epoch and (began > self.epoch or flags & 1):
            if self.epoch:
                self._lose_data()
            self.epoch, self._usable = began, False
        usable = began != 0 and began == self.epoch
        if usable and not self._usable:
            self._usable = True
            self._send_terms(knows_terms=bool(flags & 16))
            for copy in list(self._copies.values()):
                self._open_again(copy)
        self._usable, self.updates.commits = usable, usable and bool(flags & 1)
        self._why = f.rest().decode() or "the daemon does not have the data yet"
        if self.updates.commits:
            self.updates.send_all()
            self._due = 0.0
        else:
            self.updates.doubt_all()
        self._reported = True
        self._ring_all()

    def _send_terms(self, knows_terms: bool) -> None:
        """Tells the daemon the options. They must come before the first KEEP (7.6)."""
        if not self.wish.is_asked or self._link is None:
            return
        if knows_terms:
            self._push(_TERMS, self.wish.request(self._link.address))
        else:
            self.wish.take_old_daemon()

    def _on_grant(self, f: _Fields) -> None:
        self.wish.take_grant(f)
        self._ring_all()

    def _lose_data(self) -> None:
        """Goes on with other data. The daemons have lost those that the program knows."""
        for copy in list(self._copies.values()):
            copy.lose_data()
        self.updates.commits = False  # until DATA is handled
        self._register_again()

    def _register_again(self) -> None:
        """Begins another registration, because the daemons have dropped this one, and its entries with it."""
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
        self._unanswered = False
        if not op.outcome:
            op.take_answer(outcome, version, f.rest(), self._outdated)
            self._ephemerals.note(op)
            if op.ephemeral is not None:
                self._due = 0.0
        self.updates.confirm(op)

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

    def _on_kept(self, f: _Fields) -> None:
        question, duration, _ = f.numbers("IIQ")
        if question != self._question or self._asked is None:
            return
        asked, self._asked = self._asked, None
        self._due = min(self._due, asked + (self.wish.interval() or _ASK))
        if duration == 0:
            self._register_again()
            return
        self.withheld = time.monotonic() if duration == _NO_LEASE else 0.0
        if self.withheld:
            return
        now, lease, rosters = time.monotonic(), duration / 1000, list(self.rosters.values())
        if now >= self.until:
            # Entries may be gone, though old copies still have them.
            if any(r.versions and not r.whole and r.fault is None for r in rosters):
                self._due = 0.0
                return
            self._ephemerals.doubt(now if self.until else now - lease)
            for roster in rosters:
                roster.ring(roster.first())
        self._lease = lease
        self.until = max(self.until, asked + lease)
