# SPDX-License-Identifier: Apache-2.0
"""Carries out the calls of a space."""

from __future__ import annotations

import copy
import dataclasses
import functools
import os
import ssl
import struct
import time
import warnings
from collections.abc import Sequence
from typing import Any, Callable, Optional, Union

from ._address import _COMMAS, _SCHEME, _Address
from ._arguments import _TTL, _patience, _text
from ._bells import _Bell
from ._copies import _Absence, _Feed
from ._data import _ANSWER, Entry, _for_map
from ._ephemerals import _put_ephemeral
from ._errors import Code, DataError, Error, UnknownOutcome
from ._handshake import Auth, Handshake
from ._link import _UNSENT
from ._native import _ADD, _READ, _native_name
from ._reader import _Reader
from ._roamer import _Route
from ._session import _CALL, _Call
from ._sockets import _context
from ._terms import _Negotiation
from ._turns import _Lines, _Place
from ._updates import _change, _Operation
from ._uwsgi import _refuse_without_threads, _warn_without_threads
from ._values import _decoded, _raw, _stored
from ._worker import _Outcome, _Run


def _is_host(address: object) -> bool:
    """Reports whether an address has neither a port nor a path."""
    return (
        isinstance(address, str)
        and bool(address.strip())
        and not address.strip().isdecimal()
        and not set(address) & set("@:/")
    )


class _Engine(_Reader):
    """The calls behind Space and AsyncSpace, for one process.

    The program's thread calls the public methods, apart from do. They prepare a request, and pass it to the worker."""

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
        name = _native_name(self.space)
        Handshake(auth=auth)  # checks the methods
        _context(_Address(), ssl_context)  # checks its type
        if isinstance(addresses, str) and "," in addresses and "unix:" not in addresses:
            raise Error(Code.ILLEGAL_SPREAD, "%r: %s" % (addresses, _COMMAS))
        given = [addresses] if isinstance(addresses, str) else addresses
        if isinstance(given, (list, tuple)):
            given = [_SCHEME + a if _is_host(a) else a for a in given]  # the scheme makes the port optional
        route = _Route(given)
        options = tuple(auth), _patience(timeout), ssl_context
        super().__init__(name, _Negotiation(lease, release_on_exit, route.addresses), route, options)
        self.lines = _Lines(self.worker)
        self._heirs: dict[int, _Engine] = {}  # in a forked child: its own engine

    def here(self) -> _Engine:
        """Returns the engine of the calling process."""
        if not self.owner.forked():
            return self
        asked = self.negotiation
        heir = _Engine(self._route.addresses, self.space, *self._options, asked.lease, asked.on_exit)
        heir._route = copy.copy(self._route)  # learned addresses must not become given ones
        heir._identity = dataclasses.replace(self._identity, was_here=False)
        heir.closed = self.closed and self._refusal is None
        return self._heirs.setdefault(os.getpid(), heir)  # threads that race get the same one

    async def call(self, bell: _Bell, run: _Run[_Outcome], *arguments: Any) -> _Outcome:
        """Runs a coroutine in the worker."""
        try:
            return await self.worker.call(bell, run, *arguments)
        finally:
            self.rest()

    async def connect(self, bell: _Bell) -> None:
        """Waits for the first connection. Without one, the space ends."""
        await self.call(bell, self._await_connection)

    async def _await_connection(self, bell: _Bell) -> None:
        try:
            self.start(patient=False)
            await self.wait(bell, lambda: self._connected, None)
            if not self._connected:
                raise self.over()
            await self._await_grant(bell)
        except BaseException:
            self._stop()
            raise

    async def _await_grant(self, bell: _Bell) -> None:
        """Waits until the daemon has granted the options. A daemon with a majority gets more time to catch up."""
        await self.wait(bell, lambda: self.negotiation.is_accepted, time.monotonic() + _UNSENT)
        if self.updates.commits:
            await self.wait(bell, lambda: self.negotiation.is_accepted, time.monotonic() + _ANSWER)
        if self.negotiation.is_accepted:
            return
        if self.closed:
            raise self.over()
        if self.updates.commits:
            raise DataError("unanswered", "the daemon has not caught up with the data; try again later")
        raise DataError("no majority", "nothing was done: " + self._why)

    async def close(self, bell: _Bell) -> None:
        if self._ended:
            return
        self.worker.post(self._stop)  # an interrupt of the wait does not withdraw it
        if self.worker.can_wait():
            await self.call(bell, self._await_end)

    async def _await_end(self, bell: _Bell) -> None:
        await self._wait(bell, lambda: not self._is_running(), self._end + 1)

    def abandon(self, space: object) -> None:
        """Notes that the program has dropped the space. The garbage collector calls it at any time, in any thread."""
        if self._thread is not None and not self.closed and not self.owner.forked():
            self._dropped = True
            warnings.warn("unclosed evensong." + type(space).__name__, ResourceWarning, stacklevel=1, source=space)

    async def answer(self, bell: _Bell, request: dict[str, Any], until: float) -> dict[str, Any]:
        """Carries out a request of Data."""
        op = _change(request)
        if op is None:
            call = _Call(_CALL + str(next(self._numbers)))
            return await self.call(bell, self._read, call, call.encode(request), until)
        await self.call(bell, self.do, op, until)
        number = struct.unpack(">q", op.value)[0] if op.verb == _ADD or op.range else None
        return {"outcome": "done", "version": op.version, "deleted" if op.range else "value": number}

    async def put_ephemeral(self, bell: _Bell, map: str, key: str, value: Any) -> int:
        _refuse_without_threads("an ephemeral entry")
        op = _put_ephemeral(map, key, _raw(_for_map(self.space, {"map": map, **_stored(value)})))
        await self.call(bell, self.do, op, time.monotonic() + _ANSWER)
        return op.version

    async def owns(self, new_bell: Callable[[], _Bell], place: _Place, version: int) -> bool:
        """Reports whether a key has an ephemeral entry of this program with a version."""
        return place in self._ephemerals and await self.call(new_bell(), self._owns, place, version)

    async def _owns(self, _: _Bell, place: _Place, version: int) -> bool:
        return self._ephemerals.has(place, version)

    async def do(self, bell: _Bell, op: _Operation, until: float) -> None:
        """Carries out a change, in the worker. If the caller leaves early, the change is not sent afterwards."""
        op.bell, began = bell, time.monotonic()
        try:
            self.start()
            for place in op.ephemeral:
                self._ephemerals.track(*place)
            self.updates.submit(op)
            await self.wait(bell, lambda: op.outcome, min(began + _UNSENT, until))
            is_moving = self.updates.moved > began or self.updates.is_traveling(time.monotonic())
            is_queued = bool(self.updates.sent) and is_moving  # it waits for the send window
            if not op.outcome:
                until += self.updates.travel_time(op) if self.updates.commits else 0
                await self.wait(bell, lambda: op.outcome or (op.number == 0 and not is_queued), until)
        finally:
            self.updates.withdraw(op)
        if op.refusal is not None:
            raise op.refusal
        if op.outcome == "done":
            return
        if op.outcome:
            raise op.failure()
        if op.number:
            why = "; " + self._why if self._foreign else ""
            raise UnknownOutcome("unknown", "no quorum has confirmed the change, and it may have taken effect" + why)
        why = "earlier changes of this program are still waiting" if is_queued and self.updates.commits else self._why
        raise self.over() if self.is_over() else DataError("no majority", "nothing was done: " + why)

    async def _read(self, bell: _Bell, call: _Call, body: bytes, until: float) -> dict[str, Any]:
        """Asks a daemon, and the next one if it is lost."""
        try:
            self.start()
            self._reads[call.number] = call, body, bell
            self._ask_daemon(body)
            await self.wait(bell, lambda: call.answer, time.monotonic() + _UNSENT)
            if not call.answer and self.updates.commits:
                await self.wait(bell, lambda: call.answer, until)
        finally:
            self._reads.pop(call.number, None)
        if call.answer:
            return call.answer
        raise self._read_failure()

    def _read_failure(self) -> Union[Error, DataError]:
        if self.is_over():
            return self.over()
        if self.updates.commits:
            return DataError("unanswered", "the daemon did not answer in time")
        return DataError("no majority", "no daemon could answer: " + self._why)

    async def lacks(self, bell: _Bell, places: list[_Place]) -> bool:
        """Reports whether keys and counters are all missing at one moment of this call. It needs no right to write.
        That moment is the position of a READY (7.4). After a lost connection, the result is False."""
        return await self.call(bell, self._lacks, places)

    async def _lacks(self, bell: _Bell, places: list[_Place]) -> bool:
        copies = [_Absence(name, key, bell) for name, key in places]
        request, until = next(self._numbers), time.monotonic() + _ANSWER
        try:
            for each in copies:
                self.open(each)
            await self.wait(bell, lambda: all(each.whole or each.fault for each in copies), until)
            for each in copies:
                if each.fault is not None:
                    raise each.fault
            link, self._barriers[request] = self._link, bell
            self._push(_READ, struct.pack("<I4x", request))
            await self.wait(bell, lambda: request not in self._barriers or self._link is not link, until)
            is_ready = request not in self._barriers
            if self.is_over() or not is_ready and self._link is link:
                raise self._read_failure()
            return is_ready and all(each.lasts() for each in copies)
        finally:
            self._barriers.pop(request, None)
            for each in copies:
                self.drop(each)

    def feed(self, handle: object, map: str, prefix: str, synced: bool) -> _Feed:
        """Returns a feed that begins with next_entry. It ends with end_feed, or when the program drops the handle."""
        _warn_without_threads("a watch")
        feed = _Feed(_text("map", map), _Bell(), _text("prefix", prefix), synced)
        feed.finalizer = self.worker.finalizer(handle, functools.partial(self.drop, feed))
        return feed

    def end_feed(self, feed: _Feed) -> None:
        self.worker.post(functools.partial(self.drop, feed))
        self.rest()

    async def _fill(self, bell: _Bell, feed: _Feed) -> None:
        feed.bell = bell
        if not feed.number:
            self.open(feed)
        await self.wait(bell, lambda: feed.taken or feed.changes or feed.fault, None)
        feed.take()
        if feed.fault and not feed.taken:
            raise feed.fault

    async def next_entry(self, new_bell: Callable[[], _Bell], feed: _Feed, raw: bool) -> Optional[Entry]:
        """Waits for the next change of a map. It returns None when the space is closed."""
        self.owner.check()
        if not feed.taken:
            await self.worker.call(new_bell(), self._fill, feed)
        if not feed.taken:
            return None
        key, version, value = feed.taken.popleft()
        map = feed.name if key else ""  # the marker is JSON in each map: see Entry.synced
        return Entry(key, value if raw or value is None else _decoded(self.space, map, value), version, value is None)
