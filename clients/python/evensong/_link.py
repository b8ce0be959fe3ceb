# SPDX-License-Identifier: Apache-2.0
"""Connects to daemons in the Evensong protocol.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import contextlib
import functools
import queue
import socket
import ssl
import struct
import threading
import time
import weakref
from collections import deque
from collections.abc import Sequence
from typing import Callable, Optional, Union

from ._address import _parse_address
from ._arguments import _until
from ._errors import _LOST, Code, Error
from ._fork import _close_in_child, _new_thread, _Owner
from ._handshake import Auth, _refusal
from ._identity import _Report
from ._native import (
    _CHOICE,
    _CLOSE,
    _CREDENTIALS,
    _DATA,
    _FRAME,
    _KEEP,
    _PIECE,
    _READ,
    _READY,
    _SLACK,
    _WELCOME,
    _closed,
    _Fields,
    _native_frame,
    _native_name,
    _NativeDecoder,
)
from ._roamer import _PAUSE, _jitter
from ._sockets import _close, _context, _dial, _limit_unsent, _opening, _readable, _Secure, _watch
from ._terms import _send_with_process
from ._version import __version__

# Seconds:
_TICK = 0.25  # between checks of the time
_SEARCH_TICK = 0.02  # the same while the program searches for a better daemon
_QUIET, _QUIET_WATCH = 0.2, 1.5  # of silence until a ping; the second while the program only watches
_DEAF = 0.45  # without an answer to it, until the program searches for a better daemon
_SILENT = 1.5  # the same, until a single attempt at a lock gives up
_MUTE = 3.0  # the same, until it gives up the connection in any case
_ALONE = 0.2  # without a majority, until it searches
_STALLED = 0.7  # without an answer to a request, until it searches
_STUCK = 2.0  # the same, until it sends its changes again
_FORGET = 10.0  # for which a majority works without a daemon, until the program forgets its addresses
_UNSENT = 5.0  # until a call fails if no daemon accepts its change
_ASK = 0.45  # between requests about the session
_TURN = 0.5  # for which a retry delays the next one at most
_SILENT_ATTEMPT = 2.0  # of a failed attempt, from which its address counts as silent
# The most addresses of daemons that have left.
_MOST_FORMER = 256
# Bytes of one read. The allocator maps new memory for each large buffer, which is too slow for a short answer.
_SMALL_READ, _LARGE_READ = 1 << 16, 1 << 18
_LONGEST_FRAME = _FRAME.size + _PIECE

_TOO_OLD = "the daemon %s is older than 0.8.0, which this client needs for replicated data; upgrade the daemons"

# The reading thread for which each other thread of a space works.
_origins: weakref.WeakKeyDictionary[threading.Thread, threading.Thread] = weakref.WeakKeyDictionary()


def _start(name: str, run: Callable[[], None]) -> None:
    """Starts a thread of a connection. If the system refuses it, the attempt to connect fails with Error."""
    try:
        thread, parent = _new_thread(name, run), threading.current_thread()
        _origins[thread] = _origins.get(parent, parent)
        thread.start()
    except RuntimeError as e:
        raise Error(Code.COULD_NOT_CONNECT, str(e)) from e


def _family(origin: threading.Thread) -> list[threading.Thread]:
    """Returns a reading thread and the threads of its connections. It omits those that have ended."""
    threads = [origin, *(ref() for ref in _origins.keyrefs())]
    return [thread for thread in threads if thread and _origins.get(thread, thread) is origin and thread.is_alive()]


class _Barrier(bytes):
    """A frame that no KEEP may overtake."""


class _Link:
    """A connection in the Evensong protocol. One thread reads. Another one writes, so that push never waits."""

    def __init__(
        self,
        address: str,
        auth: Sequence[Auth],
        timeout: Optional[float],
        ssl_context: Optional[ssl.SSLContext],
        passes_process: bool = False,
    ) -> None:
        self.address = address
        self._owner = _Owner()
        self.decoder = _NativeDecoder()
        at = _parse_address(address)
        context = _context(at, ssl_context)
        until = _until(timeout)
        sock = _dial(at, timeout)
        _close_in_child(sock)
        self._sock: Union[socket.socket, _Secure] = sock
        self._out: queue.SimpleQueue[bytes] = queue.SimpleQueue()  # frames; an empty one ends the writer
        self.heard = time.monotonic()  # when the last byte came
        self._streams = False  # the last read has filled a small buffer
        self.process_error = ""  # why the hello has no pidfd in spite of passes_process
        try:
            with _opening(sock.close):
                self._owner.check()
                _watch(sock)
                _limit_unsent(sock)
                if context is not None:
                    self._sock = _Secure(sock, context, at.host)
                    self._sock.handshake(lambda: None if until is None else max(until - time.monotonic(), 0.001))
                    sock.settimeout(timeout)
                hello = self._hello(auth)
                sent = 0
                if passes_process and at.path:
                    sent, self.process_error = _send_with_process(sock, hello[:1])
                self._sock.sendall(hello[sent:])
                self.frames: list[tuple[int, bytes]] = []
                self._welcome(until)
                sock.settimeout(None)
        except (struct.error, ValueError, KeyError) as e:
            raise Error(Code.ILLEGAL_MESSAGE, "%s does not speak the Evensong protocol: %s" % (address, e)) from e
        with _opening(sock.close):
            _start("evensong.Space writes", self._write)

    @staticmethod
    def _hello(auth: Sequence[Auth]) -> bytes:
        rest = (
            struct.pack("<BBHI", 0, 1, 0, 5000)
            + b"\0"
            + _native_name("evensong.py " + __version__ + " +ids +cluster")  # it checks the data (7.1) and name (6.4)
            + _native_name("data")
        )
        out = b"EVS\1" + struct.pack("<I", len(rest)) + rest
        out += _native_frame(_CHOICE, bytes((len(auth),)) + b"".join(_native_name(a.name) for a in auth))
        return out + b"".join(
            _native_frame(_CREDENTIALS, _native_name(a.name) + a.credentials) for a in auth if a.credentials
        )

    def _welcome(self, until: Optional[float]) -> None:
        """Reads up to WELCOME (2.4). Frames behind it stay in frames."""
        first = True
        while True:
            if until is not None and not _readable(self._sock, until - time.monotonic()):
                raise Error(Code.CONNECTION_CLOSED, "the daemon did not answer in time")
            data = self._sock.recv(1 << 16)
            if not data:
                raise Error(Code.CONNECTION_CLOSED, "the daemon closed the connection during the handshake")
            if first and len(data) == 1 and data[0] >= 0x80:  # a longer answer is a frame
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
                    self.most_update: int = f.numbers("I12x")[0] + _SLACK
                    self.interval = interval / 1000 or 1e9
                    f.name()
                    f.name()
                    self.daemon = f.name()
                    self.data = "#!data#" + self.daemon
                    f.name()
                    self.cluster = f.take(f.take(1)[0])
                    if "large" not in [f.name() for _ in range(count)]:
                        raise Error(Code.REJECT_VERSION, _TOO_OLD % self.daemon)
                    self.peers = f.daemons()
                    return

    def push(self, kind: int, body: bytes = b"") -> None:
        """Sends a frame soon."""
        self._out.put(_native_frame(kind, body))

    def push_barrier(self, kind: int, body: bytes) -> None:
        """Sends a frame that no KEEP may overtake."""
        self._out.put(_Barrier(_native_frame(kind, body)))

    def read(self, timeout: float) -> list[tuple[int, bytes]]:
        """Returns the frames that arrive, or none after a timeout."""
        self._owner.check()
        frames, self.frames = self.frames, []
        if frames:
            return frames
        try:
            if not _readable(self._sock, timeout):
                return []
            data = self._sock.recv(_LARGE_READ if self._streams else _SMALL_READ)
        except (OSError, ValueError) as e:
            raise Error(Code.CONNECTION_CLOSED, "%s: %s" % (e, _LOST)) from e
        if not data:
            raise Error(Code.CONNECTION_CLOSED, _LOST)
        self.heard, self._streams = time.monotonic(), len(data) >= _SMALL_READ
        return self.decoder.feed(data)

    def await_report(self, timeout: float) -> _Report:
        """Returns report after the first DATA (7.1), or after a timeout. The frames stay for read."""
        until = time.monotonic() + timeout
        frames: list[tuple[int, bytes]] = []
        while time.monotonic() < until and not any(kind == _DATA for kind, _ in frames):
            frames += self.read(_TICK)
        self.frames = frames
        return self.report()

    def has_caught_up(self, timeout: float) -> bool:
        """Reports whether the daemon answers a READ (7.4). The frames stay for read."""
        self.push(_READ, bytes(8))
        until = time.monotonic() + timeout
        frames: list[tuple[int, bytes]] = []
        while time.monotonic() < until:
            frames += self.read(_TICK)
            if any(kind == _READY for kind, _ in frames):
                self.frames = frames
                return True
        return False

    def report(self) -> _Report:
        """Returns the last DATA (7.1) among the frames that wait for read, or a report without data."""
        reports = [body for kind, body in self.frames if kind == _DATA]
        try:
            return _Report.parse(_Fields(reports[-1])) if reports else _Report()
        except (struct.error, ValueError) as e:
            raise Error(Code.ILLEGAL_MESSAGE, "%s has sent a malformed frame: %s" % (self.address, e)) from e

    def lists(self, daemon: str) -> bool:
        """Reports whether a daemon was this one, or in its ring, when the connection began."""
        return daemon == self.daemon or daemon in self.peers

    def _write(self) -> None:
        """Writes the frames in their order, except that a KEEP overtakes the remaining pieces of a long body (7.5)."""
        waiting: deque[bytes] = deque()
        with contextlib.suppress(OSError):
            while True:
                if not waiting:
                    waiting.append(self._out.get())
                waiting += [self._out.get() for _ in range(self._out.qsize())]
                if not all(waiting) or self._owner.forked():
                    return
                if len(waiting[0]) > _LONGEST_FRAME:
                    self._write_pieces(waiting.popleft(), waiting)
                    continue
                short = []
                while waiting and len(waiting[0]) <= _LONGEST_FRAME:
                    short.append(waiting.popleft())
                self._sock.sendall(b"".join(short))

    def _write_pieces(self, pieces: bytes, waiting: deque[bytes]) -> None:
        for at in range(0, len(pieces), _LONGEST_FRAME):
            self._sock.sendall(pieces[at : at + _LONGEST_FRAME])
            later = [*waiting, *(self._out.get() for _ in range(self._out.qsize()))]
            waiting.clear()
            is_barred = False
            for frame in later:
                kind = _FRAME.unpack_from(frame)[1] if frame else None
                is_barred = is_barred or isinstance(frame, _Barrier)
                if kind == _KEEP and not is_barred:
                    self._sock.sendall(frame)
                else:
                    waiting.append(frame)

    def close(self) -> None:
        if not self._owner.forked():
            with contextlib.suppress(OSError):
                self._sock.shutdown(socket.SHUT_RDWR)
        self._out.put(b"")
        _close(self._sock)


class _RedundantError(Error):
    """The program already reaches this daemon in another way, so a search rarely tries the address again."""


class _Turns:
    """Lets retries run one at a time, so that many programs do not flood daemons that are slow."""

    def __init__(self) -> None:
        self._line = threading.Lock()  # the next retry holds it
        self._ended = threading.Event()  # of the present turn
        self._until = 0.0

    def take(self) -> threading.Event:
        """Waits for a turn. The caller sets the result to end it."""
        with self._line:
            self._ended.wait(max(self._until - time.monotonic(), 0))
            self._ended, self._until = threading.Event(), time.monotonic() + _TURN
            return self._ended


class _Search:
    """Connects to daemons one shortly after the other, and takes the first that answers. So daemons that are silent
    cost little time. connect may raise Error. Without a longest pause, each address gets one attempt."""

    def __init__(
        self,
        addresses: Sequence[str],
        connect: Callable[[str], _Link],
        head_start: float,
        longest_pause: Optional[float],
    ) -> None:
        self._connect, self._longest_pause = connect, longest_pause
        self._owner = _Owner()
        self._answering, self._silent = _Turns(), _Turns()  # silent addresses must not delay the others
        self._news = threading.Condition()  # guards what follows
        self._errors: list[Optional[Error]] = [None] * len(addresses)
        self._link: Optional[_Link] = None
        self._over = False
        self._unstarted = {i: functools.partial(self._try, i, a, i * head_start) for i, a in enumerate(addresses)}
        self._start_threads()

    def _start_threads(self) -> None:
        """Starts a thread for each address that has none yet."""
        for i, attempts in list(self._unstarted.items()):
            try:
                _start("evensong.Space connects", attempts)
                del self._unstarted[i]
            except Error as e:
                with self._news:
                    self._errors[i] = e
                    self._news.notify_all()

    def _try(self, i: int, address: str, delay: float) -> None:
        with self._news:
            self._news.wait_for(lambda: self._over or all(self._errors[:i]), delay)
        pause = 2 * _PAUSE
        turn = threading.Event()  # the first attempt waits for none
        while not self._over and not self._owner.forked():
            began = time.monotonic()
            try:
                link = self._connect(address)
            except Error as e:
                turn.set()
                turns = self._silent if time.monotonic() - began >= _SILENT_ATTEMPT else self._answering
                with self._news:
                    self._errors[i] = e
                    self._news.notify_all()
                    if self._longest_pause is None:
                        return
                    if isinstance(e, _RedundantError):
                        pause = self._longest_pause
                    self._news.wait_for(lambda: self._over, _jitter(pause))
                pause = min(1.25 * pause, self._longest_pause)
                turn = turns.take()
                continue
            with self._news:
                if self._over:
                    link.close()
                else:
                    self._link, self._over = link, True
                self._news.notify_all()
        turn.set()

    def take(self, timeout: float) -> Optional[_Link]:
        """Returns the connection, or None after a timeout. It returns early if no attempt is left."""
        if self._longest_pause is not None and not self._over and not self._owner.forked():
            self._start_threads()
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
