# SPDX-License-Identifier: Apache-2.0
"""A session with one daemon, for threads."""

from __future__ import annotations

import contextlib
import itertools
import json
import socket
import ssl
import threading
import time
import weakref
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any, Callable, Optional, TypeVar, Union

from ._address import _parse_address
from ._arguments import _patience, _until
from ._bells import _locked, _Waiters
from ._codec import Decoder, _Frames
from ._errors import _LOST, Code, Error, _is_interrupt
from ._events import Event, Message, Service
from ._fork import _claim, _new_thread, _Owner
from ._handshake import NULL, Auth, Handshake
from ._sockets import (
    _CLOSE_TIMEOUT,
    _bare,
    _close,
    _context,
    _dial,
    _is_cut,
    _opening,
    _readable,
    _Secure,
    _send_frame,
    _tolerate_broken,
    _writable,
)
from ._values import _decode_answer
from ._watchdog import _STOPPED, _TICK, _Watchdog

# For so many bytes of a request, the daemon takes up to a further second.
_SLOW_BYTES = 256 << 10

_INTERRUPTED = "a signal handler has raised an exception in the middle of a message, so messages may be lost"
_REENTERED = "a signal handler has interrupted %s of this session; in the handler, only disconnect it"

# Bytes in a request are a value that is already JSON.
_encode_request = json.JSONEncoder(ensure_ascii=False, allow_nan=False, default=json.loads).encode


class _Call:
    """A request for replicated data that waits for its answer."""

    def __init__(self, number: str) -> None:
        self.number = number
        self.answer: dict[str, Any] = {}

    def encode(self, request: dict[str, Any]) -> bytes:
        return _encode_request({"id": self.number, **request}).encode()


class _Unanswered(Exception):
    """A request for replicated data was sent, and no answer came. why is the loss of the session, if that is the
    reason."""

    def __init__(self, why: Optional[Error]) -> None:
        self.why = why
        super().__init__(str(why or "the daemon did not answer in time"))


# The IDs of these requests begin with this prefix. Programs may send requests of their own, and receive their answers
# as messages.
_CALL = "Data "


class _Inbox:
    """What a session has received: events for the program, and answers to requests for replicated data."""

    def __init__(self, handshake: Handshake) -> None:
        self.events: deque[Event] = deque()
        self.fault: Optional[Error] = None  # the reason for the end of events
        self.why_lost = _LOST  # explains the end of the connection
        self.watchdog: Optional[_Watchdog] = None  # only the session of a Roamer has one
        self.data = "#!data#" + handshake.private.rpartition("#")[2]  # the daemon's address for requests
        self._decoder = Decoder(handshake.private)
        self._numbers = itertools.count(1)
        self._calls: dict[str, _Call] = {}
        self.take(handshake.rest)

    def take(self, data: bytes) -> None:
        """Decodes received bytes."""
        if not data:
            return
        if self.watchdog is not None:
            self.watchdog.heard = True
        self._decoder.feed(data)
        try:
            event = self._decoder.next()
            while event is not None:
                if not self._is_internal(event):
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

    def _is_internal(self, event: Event) -> bool:
        if isinstance(event, Message) and event.sender == self.data:
            return self._is_answer(event.data)
        return self.watchdog is not None and self.watchdog.take_probe(event)

    def _is_answer(self, data: bytes) -> bool:
        answer = _decode_answer(data)
        number = answer.get("id", "")
        call = self._calls.get(number)
        if call is not None:
            call.answer = answer
        return bool(number.startswith(_CALL))  # the others were abandoned


_Received = TypeVar("_Received")


def _receive_all(receive: Callable[[], _Received], closed: Callable[[], bool]) -> Iterator[_Received]:
    """Returns events until the program closes their source. It raises Error if the source is lost."""
    while True:
        try:
            yield receive()
        except Error as e:
            if closed() and not _is_interrupt(e):
                return
            raise


class Session(_Frames):
    """A connection to a daemon. connect opens it.

    Several threads may send and receive at the same time. Each event goes to one of them. Iterating over a session
    returns its events. The loop ends after disconnect, and raises Error if the session is lost. A lost session is not
    opened again: see Roamer.

    A signal handler may disconnect the session, and may raise. The call then passes that exception on, and can lose the
    event that it was about to return. If it was in the middle of a message, the session is lost as well.

    A session belongs to its process. In a forked child, calls raise Error, and disconnect does nothing. On
    Linux, one child inherits the session if that process has exited, as in a program that daemonizes."""

    def __init__(self, sock: Union[socket.socket, _Secure], handshake: Handshake) -> None:
        self._sock = sock
        _claim(sock.fileno(), 0)
        self._owner = _Owner(lambda: _claim(sock.fileno()))
        self.private_group = handshake.private
        """The name of this session, "#name#daemon". A message to it reaches only this session."""
        self.daemon_version = handshake.daemon_version
        self._inbox = _Inbox(handshake)
        # The program's threads use the socket themselves. A thread in between would hide events from select, and
        # would not survive a fork. Each field below therefore stays valid if an interrupt comes between any two steps.
        self._send_lock = threading.RLock()
        self._progress: list[int] = []  # of the frame that is being sent
        self._reader: dict[None, int] = {}  # the ID of the thread that reads for all waiting ones
        self._is_decoding = False  # the reader has bytes that are not in the inbox yet
        self._waiters = _Waiters()
        self._address = ""
        self._ticker = _Waiters()  # the thread of the watchdog
        self._is_lost = False  # the connection is shut down
        self._is_abandoned = False  # a Roamer has given the session up
        self._closed = False

    def __enter__(self) -> Session:
        return self

    def __exit__(self, *_: object) -> None:
        self.disconnect()

    def __repr__(self) -> str:
        return "<evensong.Session %s%s>" % (self.private_group, ", closed" if self._closed else "")

    def fileno(self) -> int:
        """Returns the socket's file descriptor, for select. One read takes many events from the socket, so select does
        not know of those in memory: receive while poll returns True, and only then select."""
        if self._inbox.watchdog is not None:
            self._inbox.watchdog.selected = True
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
            if not self._wait(self._inbox.events.__len__, until):
                raise TimeoutError("no event in time")

    def poll(self) -> bool:
        """Reports whether receive would return at once."""
        return bool(self._inbox.events) or self._wait(self._inbox.events.__len__, time.monotonic())

    def __iter__(self) -> Iterator[Event]:
        return _receive_all(self.receive, lambda: self._closed)

    def disconnect(self) -> None:
        """Ends the session. Messages sent before are still delivered. The end of a with block calls disconnect. It
        may be called more than once."""
        if self._owner.forked():
            return
        try:
            _locked(self._send_lock, self._say_goodbye)
        finally:
            self.kill()

    def _say_goodbye(self) -> None:
        if self._closed:
            return
        self._closed = True  # first, so that a receiver knows which side has closed
        sock = _bare(self._sock)
        with _tolerate_broken():
            # A handler cannot complete the frame that it has interrupted. The end of the stream has the same effect.
            if self._progress:
                sock.shutdown(socket.SHUT_WR)
            else:
                self._write(self._kill())
                self._sock.shutdown(socket.SHUT_WR)
        with _tolerate_broken():
            # A close with unread bytes would be a reset, which can destroy bytes that the daemon has not read.
            until = time.monotonic() + _CLOSE_TIMEOUT
            while _readable(sock, until - time.monotonic()) and sock.recv(1 << 16):
                pass

    def close(self) -> None:
        """Does the same as disconnect."""
        self.disconnect()

    def kill(self) -> None:
        """Closes the connection at once. Messages may be lost. Any thread may call it, more than once."""
        if self._owner.forked():
            return
        self._closed = True
        self._shut_down()
        _close(self._sock)

    def _shut_down(self) -> None:
        """Ends the connection, and so wakes receivers, senders, select and the watchdog."""
        with _tolerate_broken():
            self._sock.shutdown(socket.SHUT_RDWR)
        self._is_lost = True
        self._ticker.wake()

    def _watch(self, context: Optional[ssl.SSLContext]) -> None:
        """Makes the session end if its daemon is silent."""
        self._inbox.watchdog = _Watchdog(_bare(self._sock), self.private_group, self._address, context)
        self._start_ticking()

    def _start_ticking(self) -> None:
        """Runs the watchdog in a thread, because the program may be blocked in select or in multicast."""
        ticker = self._ticker
        session = weakref.proxy(self)  # the thread must not keep a forgotten session open
        owner = _Owner()

        def run() -> None:
            with contextlib.suppress(ReferenceError, OSError, ValueError, RuntimeError):  # the session has ended
                while not ticker.wait(lambda: session._is_lost, time.monotonic() + _TICK) and not owner.forked():
                    session._tick()

        _new_thread("evensong.watchdog", run).start()

    def _tick(self) -> None:
        watchdog = self._inbox.watchdog
        assert watchdog is not None
        sock = watchdog.sock

        def offer(frame: bytes) -> bool:
            if not self._send_lock.acquire(blocking=False):
                return False
            try:
                fits = _writable(sock)
                if fits:
                    self._write(frame)
                return fits
            finally:
                self._send_lock.release()

        if not watchdog.tick(offer, reads=not _readable(sock, 0)):
            self._inbox.why_lost = _STOPPED
            self._shut_down()

    def _send(self, frame: bytes) -> None:
        self._owner.check()
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        try:
            _locked(self._send_lock, self._write, frame)
        except OSError as e:
            if _is_interrupt(e):
                raise
            raise self._loss(e) from e

    def _write(self, frame: bytes) -> None:
        """The caller holds the lock for sending. If it is a signal handler, another frame can be under way."""
        outer = self._progress
        if outer and _is_cut(outer):
            raise RuntimeError(_REENTERED % "a message")
        try:
            self._progress = []
            _send_frame(self._sock, frame, self._progress)
        except BaseException as e:
            if _is_cut(self._progress) and _is_interrupt(e):
                self._inbox.why_lost = _INTERRUPTED
            raise
        finally:
            self._progress = outer

    def _loss(self, cause: object = None) -> Error:
        if self._closed:  # by another thread or by a handler
            return Error(Code.ILLEGAL_SESSION)
        why = self._inbox.why_lost
        return Error(Code.CONNECTION_CLOSED, why if cause is None else "%s: %s" % (cause, why))

    def _refuse_reentry(self) -> None:
        self._owner.check()
        if self._reader.get(None) == threading.get_ident():
            raise RuntimeError(_REENTERED % "a read")

    def _wait(self, ready: Callable[[], object], until: Optional[float]) -> bool:
        """Reads until ready is true, and reports whether that was in time. One waiting thread reads for all."""
        self._refuse_reentry()
        me = threading.get_ident()
        try:
            while self._reader.setdefault(None, me) != me:
                if not self._waiters.wait(lambda: ready() or not self._reader, until):
                    return False
                if ready():
                    return True
            is_ready = self._read_until(ready, until)
            self._stop_reading(me)
            return is_ready
        except BaseException:
            try:
                self._stop_reading(me)
            finally:
                self._stop_reading(me)  # an interrupt can also come after an error
            raise

    def _stop_reading(self, me: int) -> None:
        if self._reader.get(None) == me:
            if self._is_decoding:
                self._fail_closed()
            self._reader.clear()
        self._waiters.wake()

    def _fail_closed(self) -> None:
        """Ends the session, because an interrupt may have lost received bytes. The daemon still reads what was sent."""
        self._inbox.why_lost = _INTERRUPTED
        self._inbox.fault = self._inbox.fault or self._loss()
        with _tolerate_broken():
            _bare(self._sock).shutdown(socket.SHUT_WR)

    def _read_until(self, ready: Callable[[], object], until: Optional[float]) -> bool:
        while not ready():
            fault = Error(Code.ILLEGAL_SESSION) if self._closed else self._inbox.fault
            if fault is not None:
                raise Error(fault.code, fault.detail)
            try:
                if not self._await_bytes(until):
                    return False
                self._read()
            except (OSError, ValueError) as e:  # a TimeoutError here can be that of the connection
                if _is_interrupt(e):
                    raise
                self._inbox.fault, self._is_decoding = self._loss(e), False
            self._waiters.wake()
        return True

    def _await_bytes(self, until: Optional[float]) -> bool:
        """Waits without taking any bytes, so that an interrupt does no harm. Senders share the socket's timeout."""
        if isinstance(self._sock, _Secure) and not self._sock.is_drained:
            return True
        if until is not None:
            return _readable(_bare(self._sock), until - time.monotonic())
        _bare(self._sock).recv(1, socket.MSG_PEEK)  # unlike poll, it notices that a handler has closed the socket
        return True

    def _read(self) -> None:
        self._is_decoding = True
        if not isinstance(self._sock, _Secure) or self._sock.wait(0):
            data = self._sock.recv(1 << 16)
            self._inbox.take(data)
            if not data:
                self._inbox.fault = self._loss()
        self._is_decoding = False

    def _request(self, request: dict[str, Any], until: float) -> dict[str, Any]:
        """Sends a request for replicated data, and returns the answer."""
        self._refuse_reentry()
        call = self._inbox.begin()
        try:
            body = call.encode(request)
            until += len(body) // _SLOW_BYTES
            self.multicast(body, self._inbox.data, service=Service.FIFO)
            try:
                if self._wait(lambda: call.answer, until):
                    return call.answer
            except Error as e:
                if _is_interrupt(e):
                    raise
                raise _Unanswered(e) from e
            raise _Unanswered(None)
        finally:
            self._inbox.end(call)

    def _present(self, until: Optional[float]) -> Session:
        return self

    def _give_up(self, session: Session, why: Error) -> bool:
        """Reports whether another session follows. A Roamer has others."""
        return False

    def _abandon(self, why: Error) -> None:
        """Ends a session whose daemon is lost. receive still returns what has arrived, and then raises the reason."""
        self._shut_down()
        self._is_abandoned = True
        if self._sock.fileno() >= 0:
            with contextlib.suppress(Error):
                self._wait(lambda: False, time.monotonic() + _CLOSE_TIMEOUT)
            self._inbox.fault = why
            _close(self._sock)


def connect(
    address: str = "",
    name: str = "",
    *,
    membership: bool = True,
    priority: int = 0,
    auth: Sequence[Auth] = (NULL,),
    timeout: Optional[float] = 5.0,
    ssl_context: Optional[ssl.SSLContext] = None,
) -> Session:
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
    with _opening(sock.close):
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
