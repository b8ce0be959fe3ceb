# SPDX-License-Identifier: Apache-2.0
"""Replicated data over a connection of its own.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import secrets
import socket
import ssl
import struct
import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any, Callable, Optional, Union

from ._address import _SCHEME
from ._arguments import _patience, _text, _until
from ._codec import _MARK
from ._copies import _Copy
from ._data import _ANSWER, Data, Entry, _stored
from ._errors import Code, DataError, Error, UnknownOutcome
from ._events import Service
from ._handshake import NULL, Auth, Handshake
from ._link import (
    _ALONE,
    _ASK,
    _DEAF,
    _FORGET,
    _MOST_FORMER,
    _MOST_SENT,
    _MUTE,
    _QUIET,
    _QUIET_WATCH,
    _SEARCH_TICK,
    _STALLED,
    _STUCK,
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
    _DELETE,
    _DROP,
    _EARLY,
    _ENTER,
    _GONE,
    _KEEP,
    _KEPT,
    _LEAVE,
    _MAP,
    _MESSAGE,
    _MORE,
    _MULTICAST,
    _OPEN,
    _OUTCOMES,
    _PING,
    _PONG,
    _PUT,
    _REASONS,
    _REJECT,
    _REMOVE,
    _SWAP,
    _TRANSACT,
    _UPDATE,
    _check,
    _closed,
    _Fields,
    _native_key,
    _native_name,
    _raw,
    _step,
    _value,
    _write,
)
from ._roamer import _LASTING, _LONGEST_PAUSE, _PAUSE, _Route
from ._session import _CALL, _Call
from ._sockets import _CLOSE_TIMEOUT, _SILENCE
from ._updates import _Operation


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
        return (
            self._space._client != self._client or self._copy.fault is not None or self._key not in self._copy.versions
        )

    def _first(self) -> bool:
        """Reports whether the entry is the oldest one, and certainly still there."""
        versions = self._copy.versions
        return (
            time.monotonic() < self._space._until
            and min(versions, key=lambda k: (versions[k], k), default="") == self._key
        )


def _is_host(address: object) -> bool:
    """Reports whether an address has neither a port nor a path."""
    return (
        isinstance(address, str)
        and bool(address.strip())
        and not address.strip().isdecimal()
        and not set(address) & set("@:/")
    )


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

    def __init__(
        self,
        addresses: Union[str, Sequence[str]] = "",
        space: str = "main",
        *,
        auth: Sequence[Auth] = (NULL,),
        timeout: Optional[float] = 5.0,
        ssl_context: Optional[ssl.SSLContext] = None,
    ) -> None:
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
        self._former: list[str] = []  # addresses that the daemon no longer lists, the newest first
        self._listed = 0.0  # when the last list came
        self._end = 0.0  # after close
        self._began = 0  # the data that the program knows
        self._usable = self._commits = False  # the daemon has this data, and takes changes
        self._numbers = itertools.count(1)
        self._reads: dict[str, tuple[_Call, bytes]] = {}

        self._id = self._client = 0  # of the registration; zero: there is none
        self._last = 0  # number given last
        self._sent: deque[_Operation] = deque()  # those without an answer have the numbers up to _last
        self._waiting: deque[_Operation] = deque()

        self._copies: dict[int, _Copy] = {}
        self._ties: dict[tuple[str, str], tuple[bytes, int]] = {}  # with their versions
        self._locks = 0  # that need the session
        self._question = 0
        self._asked: Optional[float] = None  # when the unanswered request was sent
        self._due = 0.0  # when to ask next
        self._lease = 0.0  # that the last answer gave
        self._until = 0.0  # tied entries stay at least so long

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
        asks: list[_Operation] = []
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
                    self._news.wait_for(
                        lambda: bool(remove.outcome) or self._closed, max(min(self._until - time.monotonic(), 3), 0)
                    )
            self._drop(copy)

    def _take(self, copy: _Copy, key: str, asks: list[_Operation], until: Optional[float]) -> Lock:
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
                self._patient(
                    lambda: (
                        lock._first()
                        or op.client != self._client
                        or copy.fault is not None
                        or copy.whole
                        and copy.position >= op.version
                        and lock._ended()
                    ),
                    until,
                )
                if copy.fault is not None:
                    raise copy.fault
                if lock._first() and not lock._ended():
                    lock.token = self._began + copy.versions[key]
                    return lock

    def _patient(self, ready: Callable[[], bool], until: Optional[float]) -> None:
        """Waits for ready, also without a majority. The caller holds the lock of the space."""
        if not self._news.wait_for(
            lambda: ready() or self._closed, None if until is None else max(until - time.monotonic(), 0)
        ):
            raise TimeoutError("another program holds the lock, or no majority of the daemons is connected")
        if self._closed:
            raise self._over()

    # Requests. The caller of a method below holds the lock of the space, unless it says otherwise.

    def _over(self) -> Error:
        return self._refusal or Error(Code.ILLEGAL_SESSION)

    def _answer(self, request: dict[str, Any], until: float) -> dict[str, Any]:
        """Carries out a request of Data. The caller does not hold the lock."""
        do, name, key, version = request["do"], request.get("map", ""), request.get("key", ""), request.get("version")
        if do in ("put", "delete"):
            verbs = (_PUT, _SWAP) if do == "put" else (_DELETE, _REMOVE)
            condition = b"" if version is None else struct.pack(">Q", version)
            op = _Operation(
                verbs[version is not None], name, condition + _native_key(key) + (_raw(request) if do == "put" else b"")
            )
            op.writes = [(name, key)]
        elif do == "add":
            op = _Operation(_ADD, request["counter"], struct.pack(">q", request["value"]))
        elif do == "transact":
            op = self._transaction([_check(c) for c in request["if"]], [_step(s) for s in request["then"]])
            op.writes = [(s["map"], s["key"]) for s in request["then"] if "key" in s]
        else:
            return self._read(request, until)
        return self._do(op, until)

    def _transaction(self, checks: list[bytes], writes: list[bytes]) -> _Operation:
        count = struct.Struct(">H").pack
        return _Operation(_TRANSACT, "", b"".join((count(len(checks)), *checks, count(len(writes)), *writes)))

    def _tie(self, map: str, key: str, raw: bytes, version: Optional[int] = None) -> _Operation:
        """Returns an operation that puts an entry which ends with the program, if the key has the version."""
        checks = [] if version is None else [_check({"map": map, "key": key, "version": version})]
        return self._transaction(checks, [_write(3, map, key, struct.pack(">I", len(raw)) + raw)])

    def _do(self, op: _Operation, until: float) -> dict[str, Any]:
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
                    raise UnknownOutcome(
                        "unknown", "no majority has confirmed the change, and it may have taken effect"
                    )
                self._news.wait((until if op.number else unsent) - now)
            if op.outcome != "done":
                raise self._failure(op)
        return {
            "outcome": "done",
            "version": op.version,
            "value": struct.unpack(">q", op.value)[0] if op.verb == _ADD else None,
        }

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

    def _read(self, request: dict[str, Any], until: float) -> dict[str, Any]:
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
            self._link.push(
                _MULTICAST, struct.pack("<IIIHH", 0, Service.FIFO, _MARK, 1, 0) + _native_name(self._link.data) + body
            )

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
            self._search = _Search(
                self._others(link.address), lambda a: self._connect_better(a, link.daemon), _PAUSE, 2 * _LONGEST_PAUSE
            )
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
                op.outcome, op.text = (
                    "unknown",
                    "the daemons have forgotten this program, and the change may have taken effect",
                )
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

    def _return(self, place: tuple[str, str], version: int) -> None:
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
