# SPDX-License-Identifier: Apache-2.0
"""Notices that the daemon of a Roamer is silent. The Go client has the same rules and numbers."""

from __future__ import annotations

import contextlib
import socket
import ssl
import struct
import sys
import threading
import time
from typing import Callable, Optional, Union

from ._address import _parse_address
from ._codec import encode_connect, encode_frame
from ._errors import Code, Error
from ._events import Event, Message, Rejected, Service
from ._fork import _new_thread
from ._sockets import _SILENCE, _context, _keep_alive, _opening, _Secure

# The watchdog counts ticks without a sign of life. Ticks do not pass while the program is paused.
_TICK = 1.0  # seconds
_PROBE_TICKS = 10  # until the session sends a probe
_HANDSHAKE_TICKS = 13  # until new handshakes begin
_LATE_PROBE_TICKS = 27  # until the session sends a probe that has side effects
_LOST_TICKS = 31  # until the session is lost
_HANDSHAKE_PATIENCE = 15.0  # seconds

# A probe is a message from a session to itself, with this type and data.
_PROBE_TYPE, _PROBE_DATA = 0x7EAE, b"evensong: probe"

_STOPPED = "the daemon stopped answering"

_TCP_INFO = struct.Struct("=2xB21xI28xI8xI")  # Linux: retransmits, unacked, last_ack_recv, rtt
_BROKEN_RETRANSMITS = 4
_CONGESTED_ROUND_TRIP_MICROS, _CONGESTED_ACK_MILLIS = 1_000_000, 3_000


def _link_state(sock: socket.socket) -> tuple[bool, bool]:
    """Asks the kernel whether a connection is broken, and whether it is congested. A handshake misjudges both: another
    host may have taken over the address, or a long queue delays the answer."""
    if sys.platform == "linux":
        with contextlib.suppress(OSError, struct.error):
            info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            retransmits, unacked, ack_millis, round_trip = _TCP_INFO.unpack(info)
            broken = retransmits >= _BROKEN_RETRANSMITS and ack_millis >= 1000 * _SILENCE
            moving = unacked > 1 and ack_millis < _CONGESTED_ACK_MILLIS
            return broken, moving and round_trip >= _CONGESTED_ROUND_TRIP_MICROS
    return False, False


class _Watchdog:
    """Decides whether a session in the Spread protocol, which has no pings, has lost its daemon.

    A probe needs the ring, and waits behind the session's messages, so a healthy daemon can return it late. A daemon
    answers the first message of a handshake at once. The session is therefore lost only if both stay unanswered."""

    def __init__(self, sock: socket.socket, private: str, address: str, context: Optional[ssl.SSLContext]) -> None:
        self.sock = sock  # of the session, below TLS
        self.heard = False  # the session has received bytes since the last tick
        # In these two cases the handshake comes first, because the probe has side effects.
        self.selected = False  # the program may wait in select, which a probe would wake
        self._denied = False  # the access rules refuse probes, which the daemon reports to its operator
        self._private = private
        self._at = _parse_address(address)
        self._context = _context(self._at, context)
        self._quiet = 0  # ticks since the last sign of life
        self._probed = False  # the session has received nothing since its last probe
        self._handshake: Optional[threading.Thread] = None
        self._answered = self._failed_early = False  # the result of the last handshake
        with contextlib.suppress(OSError):  # the session reports a connection that has ended already
            _keep_alive(sock)

    def take_probe(self, event: Event) -> bool:
        """Reports whether an event is a probe of this session, delivered or refused. The session then drops it."""
        if not isinstance(event, (Message, Rejected)) or event.type != _PROBE_TYPE or event.data != _PROBE_DATA:
            return False
        if event.groups != (self._private,) or (isinstance(event, Message) and event.sender != self._private):
            return False
        self._denied = isinstance(event, Rejected)
        return True

    def tick(self, offer: Callable[[bytes], bool], reads: bool) -> bool:
        """Takes the step that is due, and reports whether the session continues. offer sends a frame unless it would
        have to wait. reads is false if received bytes may be waiting for the program."""
        if self.heard:
            self.heard = self._probed = False
            self._quiet = 0
            return True
        broken, congested = _link_state(self.sock)
        if broken:
            return False
        self._quiet += 1
        if self._answered or congested:
            self._answered, self._quiet = False, 0
        if self._quiet >= _LOST_TICKS:
            self._quiet = 0
            # A session that does not read cannot see its probe, and a failure such as a deleted socket proves nothing.
            return self._failed_early and not reads
        due = _LATE_PROBE_TICKS if self.selected or self._denied else _PROBE_TICKS
        if self._quiet >= due and not self._probed:
            me = self._private
            self._probed = offer(encode_frame(Service.RELIABLE, me, [me], _PROBE_TYPE, _PROBE_DATA))
        if self._quiet >= _HANDSHAKE_TICKS and not (self._handshake and self._handshake.is_alive()):
            self._handshake = _new_thread("evensong.handshake", self._confirm)
            with contextlib.suppress(RuntimeError):  # no thread is available; the next tick tries again
                self._handshake.start()
        return True

    def _confirm(self) -> None:
        """Tries one handshake. A refusal is an answer, too."""
        until = time.monotonic() + _HANDSHAKE_PATIENCE
        try:
            answered = self._greet(lambda: max(until - time.monotonic(), 0.001))
        except Error as e:
            answered = e.code != Code.CONNECTION_CLOSED
        except OSError:
            answered = False
        self._failed_early = not answered and time.monotonic() < until
        if answered:
            self._answered = True

    def _greet(self, left: Callable[[], float]) -> bool:
        """Begins a handshake, and hangs up at the first answer. So it needs no password, and opens no session."""
        with socket.socket(self.sock.family) as sock, _opening(sock.close):
            sock.settimeout(left())
            sock.connect(self._at.path or self.sock.getpeername())  # a host name can lead to several daemons
            talk: Union[socket.socket, _Secure] = sock
            if self._context is not None:
                secure = _Secure(sock, self._context, self._at.host)
                secure.handshake(left)
                talk = secure
            with contextlib.suppress(OSError):  # a full daemon answers and closes before it reads
                talk.sendall(encode_connect("", membership=False))
            talk.settimeout(left())
            return bool(talk.recv(1 << 12))
