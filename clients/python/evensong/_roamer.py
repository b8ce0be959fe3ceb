# SPDX-License-Identifier: Apache-2.0
"""A session that moves to another daemon when its daemon is lost."""

from __future__ import annotations

import _thread
import contextlib
import dataclasses
import functools
import random
import ssl
import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Callable, Optional, Union

from ._address import _SECURE_SCHEME, _parse_address
from ._arguments import _until, _wrong
from ._bells import _locked, _Waiters
from ._codec import _group
from ._errors import Code, Error, _is_interrupt
from ._events import Event, Service
from ._fork import _Owner
from ._handshake import NULL, Auth
from ._session import Session, _receive_all, connect
from ._uwsgi import _warn_without_threads

# Pauses between rounds of attempts to connect, in seconds: the first, and the longest.
_PAUSE, _LONGEST_PAUSE = 0.05, 2.0

# Another attempt would not change these refusals.
_LASTING = (Code.REJECT_NO_NAME, Code.REJECT_ILLEGAL_NAME, Code.REJECT_VERSION, Code.REJECT_AUTH)


def _jitter(pause: float) -> float:
    """Shortens a pause by up to a quarter, so that programs do not retry together. The program's seed has no effect."""
    return pause * random.SystemRandom().uniform(0.75, 1)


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
    rejoins: tuple[str, ...]
    """The groups that the Roamer joins again. Their views follow."""

    def __str__(self) -> str:
        return "now %s at %s, joining %s again" % (
            self.private_group,
            self.address,
            " ".join(self.rejoins) or "no group",
        )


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
        self.cluster = b""  # the name of the cluster that has announced the other addresses
        self._at = -1
        self._refusals = 0  # of this round
        self._pause = 0.0  # before the next round
        self.why = ""  # the last daemon that refused, and its reason, after a semicolon

    def next(self) -> tuple[str, float]:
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

    def admits(self, address: str, cluster: bytes) -> bool:
        """Reports whether an address is given, or still belongs to the cluster that has announced it."""
        return address in self._given or cluster == self.cluster

    def enter(self, cluster: bytes) -> None:
        """Forgets the learned addresses, because the cluster has another name."""
        self.addresses = self._given
        self.cluster = cluster

    def learn(self, here: str, others: Sequence[str]) -> None:
        """Replaces the addresses that the program has not given."""
        scheme = _SECURE_SCHEME if here.strip().startswith(_SECURE_SCHEME) else ""  # TLS stays on
        known = [here, *(scheme + a for a in others)]
        # They keep their order, so that rounds reach all daemons.
        kept = [a for a in self.addresses[len(self._given) :] if a in known]
        self.addresses = tuple(dict.fromkeys((*self._given, *kept, *known)))
        self._at = self.addresses.index(here)


class Roamer:
    """Keeps a session with one of several daemons. roam opens it.

    If the daemon is lost, receive returns Lost. The next call of receive opens a session with another daemon, joins the
    same groups, and returns Moved. So a program must receive, even if it only sends.

    A thread notices a hung daemon or a dead host within 35 s. A quiet session sends itself a probe, which receive never
    returns. It is lost only if the daemon answers neither the probe nor a new handshake, so give the daemons' own
    addresses, and not a load balancer's.

    The new session is another member: it has another private group, and misses what happened in between. A message that
    was sent shortly before the loss may or may not have been delivered. A Roamer never sends it again.

    One thread may receive. Any thread may call the other methods, and those of Data. After a fork, the Roamer
    belongs to the process that has its Session."""

    def __init__(self, route: _Route, connect: Callable[[str], Session], first: Session) -> None:
        self._route = route
        self._owner = _Owner(self._inherit)
        self._connect = connect
        # No field needs a lock that an interrupt could leave locked, or for which a signal handler could wait.
        self._changed = _Waiters()
        self._latest = first
        self._line: deque[Union[Moved, Session]] = deque([first])  # for receive, in this order, up to the latest
        self._moving = threading.Lock()  # the thread that connects holds it
        self._attempt = object()  # that thread replaces it at its end
        self._refusal: Optional[Exception] = None  # the reason for giving up
        self._closed = False
        self._joining = threading.RLock()  # of _groups; joins and leaves reach the daemon in their order
        self._groups: dict[str, None] = {}

    def __enter__(self) -> Roamer:
        return self

    def __exit__(self, *_: object) -> None:
        self.disconnect()

    def __repr__(self) -> str:
        return "<evensong.Roamer %s>" % ("closed" if self._closed else self.session or "without a session")

    @property
    def session(self) -> Optional[Session]:
        """The present session, or None while there is none. Do not close it or receive from it."""
        session = self._latest
        return None if self._closed or session._is_abandoned else session

    @property
    def private_group(self) -> str:
        """The name of the present session, or an empty string while there is none."""
        session = self.session
        return session.private_group if session else ""

    def join(self, group: str) -> None:
        """Joins a group, and joins it again after each move. While there is no session, the next one joins it."""
        self._owner.check()
        _locked(self._joining, self._change, Session.join, _group(group))

    def leave(self, group: str) -> None:
        """Leaves a group. The Roamer does not join it again after a move."""
        self._owner.check()
        _locked(self._joining, self._change, Session.leave, _group(group))

    def multicast(self, data: bytes, *groups: str, service: int = Service.AGREED, type: int = 0) -> None:
        """Sends a message, as Session.multicast does. If there is no session, or it is lost meanwhile, the message is
        not delivered, and the code of the Error is CONNECTION_CLOSED. The program decides whether to send it again
        later."""
        self._owner.check()
        session = self.session
        if session is None:
            raise _no_session(self._closed)
        session.multicast(data, *groups, service=service, type=type)

    def receive(self, timeout: Optional[float] = None) -> RoamerEvent:
        """Returns the next event, as Session.receive does. If the session is lost, it returns Lost. The following call
        connects to the next daemon and returns Moved. It tries all addresses, with growing pauses of up to 2 s.

        If all daemons refuse the session for a reason that lasts, such as a wrong password, it raises that Error."""
        self._owner.check()
        until = _until(timeout)
        while True:
            first = self._first()
            if isinstance(first, Moved):
                return first
            if first is None:
                self._present(until)
                self._changed.wait(lambda: self._line or self._closed, None)  # _arrive is about to fill the line
                continue
            try:
                return first.receive(None if until is None else until - time.monotonic())
            except Error as e:
                if _is_interrupt(e):
                    raise
                if self._closed:
                    raise Error(Code.ILLEGAL_SESSION) from e
                self._give_up(first, e)
                self._line.remove(first)
                return Lost(first._address, e)

    def poll(self) -> bool:
        """Reports whether to call receive: an event is there, or receive has to connect to the next daemon."""
        self._owner.check()
        first = next(iter(self._line.copy()), None)
        try:
            return not isinstance(first, Session) or first.poll()
        except Error:
            return True

    def fileno(self) -> int:
        """Returns the socket's file descriptor, for select. It changes when the Roamer moves. Call poll before each
        select, and receive while poll returns True."""
        self._owner.check()
        for first in self._line.copy():
            if isinstance(first, Session):
                return first.fileno()
        raise _no_session(self._closed)

    def __iter__(self) -> Iterator[RoamerEvent]:
        return _receive_all(self.receive, lambda: self._closed)

    def disconnect(self) -> None:
        """Ends the session and the Roamer. It may be called more than once."""
        self._close(Session.disconnect)

    def close(self) -> None:
        """Does the same as disconnect."""
        self.disconnect()

    def kill(self) -> None:
        """Closes the connection at once. Messages may be lost."""
        self._close(Session.kill)

    def _inherit(self) -> bool:
        """Reports whether a forked child has the session. Threads do not survive a fork, so it starts the watchdog."""
        session = self.session
        if session is None or session._owner.forked():
            return False
        session._start_ticking()
        return True

    def _close(self, end: Callable[[Session], None]) -> None:
        if self._owner.forked():
            return
        self._closed = True  # before the next line, so that _arrive ends a later session
        self._changed.wake()
        end(self._latest)

    def _change(self, request: Callable[[Session, str], None], group: str) -> None:
        """Joins or leaves in the present session. If that is lost, the next one joins the right groups."""
        if request is Session.join:
            self._groups[group] = None
        else:
            self._groups.pop(group, None)
        session = self.session
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        if session is not None:
            with _tolerate_loss():
                request(session, group)

    def _first(self) -> Union[Moved, Session, None]:
        """Returns what receive has to look at next. It takes a Moved, and leaves a session."""
        first = self._line[0] if self._line else None
        return self._line.popleft() if isinstance(first, Moved) else first

    def _present(self, until: Optional[float]) -> Session:
        """Returns the present session, or waits for the next one. A thread of its own connects, as that can take longer
        than the caller waits."""
        self._owner.check()
        while True:
            attempt, session = self._attempt, self.session
            if session is not None:
                return session
            if self._closed:
                raise Error(Code.ILLEGAL_SESSION)
            refusal = self._refusal
            if refusal is not None:
                self._refusal = None
                raise refusal
            if not self._moving.locked():
                _thread.start_new_thread(self._move, ())  # one step, whereas Thread.start takes locks
            if not self._changed.wait(functools.partial(self._has_moved, attempt), until):
                raise TimeoutError("no daemon has accepted a session in time" + self._route.why)

    def _has_moved(self, attempt: object) -> bool:
        return self._closed or self._attempt is not attempt

    def _move(self) -> None:
        """Connects to the next daemon. Several callers can each start a thread, and one of those takes the work."""
        if not self._moving.acquire(blocking=False):
            return
        owner = _Owner()
        try:
            while not self._closed and self.session is None and self._refusal is None:
                address, pause = self._route.next()
                self._changed.wait(lambda: self._closed, time.monotonic() + _jitter(pause))
                owner.check()
                try:
                    session = self._connect(address)
                except Error as e:
                    self._route.refuse(e)
                    continue
                owner.check()
                self._route.arrive()
                _locked(self._joining, self._arrive, session)
                return
        except Exception as e:  # for the thread that waits
            self._refusal = e
        finally:
            self._moving.release()
            self._attempt = object()
            self._changed.wake()

    def _arrive(self, session: Session) -> None:
        """Makes a session the present one, and joins the groups."""
        groups = tuple(self._groups)
        self._latest = session  # first, so that a program can send when it has received Moved
        if self._closed:
            session.kill()
            return
        self._line.extend((Moved(session._address, session.private_group, groups), session))
        self._changed.wake()
        for group in groups:
            self._change(Session.join, group)

    def _give_up(self, session: Session, why: Error) -> bool:
        """Gives up a session that is lost. Reports whether another one follows."""
        if not self._closed:
            session._abandon(why)
        return not self._closed


@contextlib.contextmanager
def _tolerate_loss() -> Iterator[None]:
    """Ends a with block quietly if its session is lost."""
    try:
        yield
    except Error as e:
        if e.code != Code.CONNECTION_CLOSED:
            raise


def _no_session(closed: bool) -> Error:
    return (
        Error(Code.ILLEGAL_SESSION) if closed else Error(Code.CONNECTION_CLOSED, "receive connects to the next daemon")
    )


def roam(
    addresses: Sequence[str],
    name: str = "",
    *,
    membership: bool = True,
    priority: int = 0,
    auth: Sequence[Auth] = (NULL,),
    timeout: Optional[float] = 5.0,
    ssl_context: Optional[ssl.SSLContext] = None,
) -> Roamer:
    """Opens a session with the first daemon that accepts it, and moves to another one whenever it is lost.

    It tries each address once, in order, and raises the last Error if all fail. timeout limits the time for each
    daemon. The other arguments are those of connect."""
    route = _Route(addresses)
    _warn_without_threads("a Roamer")

    def open(address: str) -> Session:
        session = connect(
            address, name, membership=membership, priority=priority, auth=auth, timeout=timeout, ssl_context=ssl_context
        )
        session._watch(ssl_context)
        return session

    left = len(route.addresses)
    while True:
        left -= 1
        try:
            return Roamer(route, open, open(route.next()[0]))
        except Error:
            if left == 0:
                raise
