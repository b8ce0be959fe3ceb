# SPDX-License-Identifier: Apache-2.0
"""The thread that reads from the daemon of a space, and moves the space to another daemon."""

from __future__ import annotations

import functools
import itertools
import ssl
import struct
import threading
import time
from collections.abc import Sequence
from typing import Optional, Union

from ._bells import _Bell, _finish, _ThreadBell
from ._copies import _Feed
from ._errors import Code, DataError, Error
from ._fork import _new_thread
from ._handshake import Auth
from ._identity import _Report
from ._link import (
    _ALONE,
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
    _family,
    _Link,
    _RedundantError,
    _Search,
)
from ._local import _Return
from ._native import _ANSWERED, _BYE, _DAEMONS, _MESSAGE, _PING, _Fields
from ._roamer import _LASTING, _LONGEST_PAUSE, _PAUSE, _Route
from ._sockets import _CLOSE_TIMEOUT, _SILENCE
from ._state import _State
from ._terms import _is_local, _Negotiation
from ._uwsgi import _before_fork

# The longest wait for the end of the threads, in seconds. One may still be connecting to a silent address.
_JOIN_TIMEOUT = 10.0

_LinkOptions = tuple[Sequence[Auth], Optional[float], Optional[ssl.SSLContext]]


class _Reader(_State):
    """Keeps a space connected. A thread of its own reads from the daemon. So leases hold while the program's threads or
    its event loop are busy. The rules of _State for the mutex apply."""

    def __init__(self, name: bytes, negotiation: _Negotiation, route: _Route, options: _LinkOptions) -> None:
        super().__init__(name, negotiation)
        self.owner = self.worker.owner
        self._preloaded = _before_fork()  # the space was opened in uWSGI's master
        self._resting = False  # the thread must end, and the next call starts another one
        self._route = route
        self._options = options
        self._thread: Optional[threading.Thread] = None
        self._connected = self._ended = False  # the thread has had a connection; it has returned
        self._dropped = False  # the program has no reference to the space any more
        self._refusal: Union[Error, DataError, None] = None  # ends the space
        self._pinged: Optional[float] = None  # when the oldest ping without an answer was sent
        self._last_ping = 0.0
        self._silent = False  # the oldest unanswered ping is older than _SILENT
        self._served = 0.0  # when the daemon last had a majority
        self._waited = 0.0  # since when requests wait without any answer
        self._search: Optional[_Search] = None  # for a better daemon
        self._deaf = False  # the daemon was silent at the last check of that search
        self._spare: Optional[_Link] = None  # the connection that follows this one
        self._former: list[str] = []  # addresses that the daemon no longer lists, the newest first
        self._offered: dict[str, list[str]] = {}  # the last list of the present daemon
        self._listed = 0.0  # when the last list came
        self._end = 0.0  # after close
        self._return = _Return([a for a in route.addresses if _is_local(a)], self._connect)
        self._handlers[_DAEMONS] = self._on_daemons

    def start(self, patient: bool = True) -> None:
        """Begins to connect, or raises why the space has ended. Unless patient, each address gets one attempt."""
        if self.is_over():
            raise self.over()
        self._resting = False
        if self._thread is None:
            thread = _new_thread("evensong.Space", functools.partial(self._run, patient))
            thread.start()
            self._thread = thread  # last, so that the next call tries again after a failure

    def _is_running(self) -> bool:
        return self._thread is not None and not self._ended

    def rest(self) -> None:
        """Ends all threads after a call in uWSGI's master, which can fork at any time. Other calls, locks and watches
        keep them until their own end. The program's thread calls it."""
        if not self._preloaded or not _before_fork() or self.owner.forked() or not self.worker.can_wait():
            return
        readers = _finish(self.worker.call(_ThreadBell(), self._begin_rest))
        until = time.monotonic() + _JOIN_TIMEOUT
        while self._resting and time.monotonic() < until:
            threads = [thread for origin in (*readers, *self.worker.threads) for thread in _family(origin)]
            if not threads or threading.current_thread() in threads:
                return
            threads[0].join(_TICK)

    async def _begin_rest(self, _: _Bell) -> list[threading.Thread]:
        """Tells the reading thread to end unless the space is in use, and returns that thread."""
        is_watched = any(isinstance(copy, _Feed) for copy in self._copies.values())
        self._resting = self.closed or not (self.worker.jobs or self.rosters or is_watched)
        if self._resting:
            self._push(_PING, bytes(8))  # the answer wakes the reader
        return [] if self._thread is None else [self._thread]

    def over(self) -> Union[Error, DataError]:
        """Returns the error of calls while is_over is true."""
        if self.is_astray and not self.closed:
            return DataError("other data", self._why)
        return self._refusal or Error(Code.ILLEGAL_SESSION)

    def stalls(self) -> bool:
        """Reports whether changes are known to wait."""
        return self._silent or self._reported and not self.updates.commits

    def _stop_if_dropped(self) -> None:
        """Ends a dropped space, unless it has ephemeral entries or locks. Those last as long as the program."""
        if self._dropped and not self.closed and not self._needs_session():
            self._stop()

    def _stop(self) -> None:
        """Ends the registration and the connection."""
        if not self.closed:
            if self._foreign is None:
                self.updates.leave()
            self._push(_BYE, b"")
        self._end = time.monotonic() + _CLOSE_TIMEOUT
        self.closed = True
        self._ring_all()

    def _run(self, patient: bool) -> None:
        """Follows one daemon after the other. The caller does not hold the mutex."""
        self.worker.insiders.add(threading.get_ident())
        has_failed = True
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
                    self._return.stop()
                self.owner.check()
                with self.mutex:
                    self.negotiation.granted = None
                    self._stop_searching()
                    self._forget_addresses()
                    self._set_foreign(None)
                    self._identity.was_here = False
                    self._link, self._spare = self._spare, None
                    self._usable, self.updates.commits, self._why = False, False, why
                    self._ring_all()
                if self._link is None and not self.closed and not self._resting:
                    self._await_link(_Search(self._others(link.address), self._connect, _PAUSE, _LONGEST_PAUSE), True)
            has_failed = False
        except (Error, DataError) as e:
            if not (self.closed and self.owner.forked()):  # a closed space stays closed in the child
                self._refusal = e
        finally:
            with self.mutex:
                self._stop_searching()
                if has_failed or self.closed:
                    self.closed = self._ended = True
                    self._ring_all()
                else:
                    self._end_for_rest()
                self.worker.nudge()
            self.worker.insiders.discard(threading.get_ident())

    def _end_for_rest(self) -> None:
        self._thread, self._reported, self._silent = None, False, False
        if not self._resting:  # another call has begun meanwhile
            self.start()

    def _connect(self, address: str) -> _Link:
        """The caller does not hold the mutex."""
        link = _Link(address, *self._options, self.negotiation.on_exit)
        try:
            if self._route.admits(address, link.cluster):
                return link
            if self.epoch and self._identity.is_own(link.await_report(_UNSENT)):  # the cluster has a new name
                return link
            raise Error(Code.COULD_NOT_CONNECT, "the learned address %s belongs to another cluster" % address)
        except Error:
            link.close()
            raise

    def _connect_better(self, address: str, daemon: str, polled: dict[str, str]) -> _Link:
        """Connects to a daemon that is a reason to leave the present one. It needs the space's data, and a majority
        unless the present daemon has other data. If that one answers and reports a majority, changes may wait at all
        daemons. Then only its absence from the other's ring is a reason. The caller does not hold the mutex. For each
        daemon that was no better, polled has the address at which the search polls it."""
        link = self._connect(address)
        try:
            report = link.await_report(_UNSENT)
            with self.mutex:
                is_troubled = not self.updates.commits or self._is_deaf(time.monotonic()) or not link.lists(daemon)
                if self._identity.is_own(report) and (self._foreign is not None or report.commits and is_troubled):
                    return link
            kind = Error if polled.setdefault(link.daemon, address) == address else _RedundantError
            raise kind(Code.CONNECTION_CLOSED, "the daemon is no better than the present one")
        except Error:
            link.close()
            raise

    def _await_link(self, search: _Search, patient: bool) -> None:
        """Connects to any daemon, unless the space closes. The caller does not hold the mutex."""
        try:
            while self._link is None and not self.closed and not self._resting:
                self.owner.check()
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

    def _take_list(self, link: _Link, daemons: dict[str, list[str]]) -> None:
        """Takes the present daemon's list. A cluster with another name must first show that it has the space's data."""
        self._offered = daemons
        if link.cluster != self._route.cluster:
            if self.epoch and not self._usable:
                return
            self._route.enter(link.cluster)
            self._former = []
        self._learn(link.address, daemons)

    def _learn(self, here: str, daemons: dict[str, list[str]]) -> None:
        """Takes a list of the other daemons. A daemon that is cut off reports the loss of all others, and the program
        needs just their addresses then. So it keeps them for some time."""
        self._forget_addresses()
        before = (*self._route.addresses, *self._former)
        # The first address of each daemon comes first, so that a silent daemon delays the next daemon only once.
        self._route.learn(here, [a for rank in itertools.zip_longest(*daemons.values()) for a in rank if a])
        self._former = [a for a in before if a not in self._route.addresses][:_MOST_FORMER]
        self._listed = time.monotonic()

    def _forget_addresses(self) -> None:
        """Drops the addresses of daemons that have left long ago. Call it before the list or the status changes."""
        if self.updates.commits and time.monotonic() - self._listed >= _FORGET:
            self._former = []

    def _on_daemons(self, f: _Fields) -> None:
        if self._link is not None:
            self._take_list(self._link, f.daemons())

    def _on_data(self, f: _Fields) -> None:
        self._forget_addresses()
        super()._on_data(f)
        if self._link is not None and self._link.cluster != self._route.cluster:
            self._take_list(self._link, self._offered)

    def _set_foreign(self, report: Optional[_Report]) -> None:
        if (report is None) != (self._foreign is None):
            self._stop_searching()  # it has judged the other daemons against the previous state
        super()._set_foreign(report)

    def _follow(self, link: _Link) -> None:
        """Handles the frames of a daemon until it is lost or useless."""
        with self.mutex:
            self._take_list(link, link.peers)
            self._pinged, self._asked = None, None
            self.updates.doubt_pace()
            self._served = self._waited = self._last_ping = time.monotonic()
            self._repeat_reads()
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
        pause = _TICK if self._search is None or self.is_astray else _SEARCH_TICK
        interval = self.negotiation.renewal_interval()
        if interval is None or not self._needs_session():
            return pause
        left = self._due - time.monotonic()
        return min(pause, left if left > 0 else interval)

    def _silence(self, now: float) -> float:
        """Returns for how long a ping has had no answer. It waits behind a large change, and that time does not count.
        While a lease holds, half of it remains for a move."""
        if self._pinged is None:
            return 0.0
        delay = self.updates.ping_delay()
        if self._needs_session() and self.has_lease():
            delay = min(delay, self._lease / 2 - _QUIET)
        return now - self._pinged - max(delay - _DEAF, 0)

    def _is_deaf(self, now: float) -> bool:
        """Reports whether the daemon does not answer a ping."""
        return self._silence(now) >= _DEAF

    def _check_daemon(self, link: _Link, now: float) -> None:
        """Finds out whether the daemon is silent or has no majority, and then searches for a better one."""
        waits = bool(self.updates.sent or self.updates.waiting or self._reads)
        busy = waits or self._needs_session()
        if self._silence(now) > (_MUTE if busy else _SILENCE):
            raise Error(Code.CONNECTION_CLOSED, "the daemon does not answer")
        silent = self._silence(now) >= _SILENT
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
        stalled = max(self.negotiation.pause, _STALLED)
        late = self._needs_session() and self._asked is not None and now - self._asked >= max(self._lease / 4, stalled)
        troubled = late or self._is_deaf(now) or now - self._served >= _ALONE or now - self._waited >= stalled
        if self.closed or self._foreign is None and not (troubled and (busy or self._copies)):
            self._stop_searching()
            return
        if self._is_deaf(now) and not self._deaf:
            self._stop_searching()  # begin again, so that the other daemons get their head start
        self._deaf = self._is_deaf(now)
        if self._search is None:
            polled = {} if self._deaf else {link.daemon: ""}  # it reports its majority in the present session
            connect = functools.partial(self._connect_better, daemon=link.daemon, polled=polled)
            self._search = _Search(self._others(link.address), connect, _PAUSE, 2 * _LONGEST_PAUSE)
        self._spare = self._search.take(0)
        if self._spare is not None:
            raise Error(Code.CONNECTION_CLOSED, "the daemon does not answer" if self.updates.commits else self._why)
        if self._foreign is not None and self._foreign.commits and not self.is_astray and self._search.refusal():
            self._refuse_calls()

    def _stop_searching(self) -> None:
        if self._search is not None:
            self._search.end()
            self._search = None

    def _maybe_return(self, link: _Link, now: float) -> None:
        """Moves to the local daemon when it works again, so that it watches the process."""
        if not self.negotiation.on_exit or self.closed or _is_local(link.address):
            return
        self._spare = self._return.take(self.epoch, now)
        if self._spare is not None:
            raise Error(Code.CONNECTION_CLOSED, "the program returns to the daemon on its machine")

    def _advance(self, link: _Link, now: float) -> None:
        """Checks the daemon, retransmits changes, and renews the lease. It raises Error to end the connection."""
        self._stop_if_dropped()
        if self.closed and now > self._end:
            raise Error(Code.ILLEGAL_SESSION)
        if self._resting and not self.closed:
            raise Error(Code.CONNECTION_CLOSED, "the program has no connection to a daemon")
        needs = self._needs_session()
        if not needs:
            self.until = self._due = 0.0
        self._check_daemon(link, now)
        self._maybe_return(link, now)
        if not self.updates.commits or self.closed:
            return
        if self.updates.is_stuck(now):
            self.updates.send_all()
        self._ephemerals.review(now)
        if needs and now >= self._due:
            self._keep(now)
