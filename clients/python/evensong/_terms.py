# SPDX-License-Identifier: Apache-2.0
"""The options that end the session of a program sooner: a short lease, and the release on exit.

Numbers in comments are sections of docs/wire/evensong-protocol.md."""

from __future__ import annotations

import array
import dataclasses
import datetime
import os
import socket
import struct
import sys
from collections.abc import Sequence
from typing import Optional

from ._address import _parse_address
from ._arguments import _TTL, _wrong
from ._errors import DataError
from ._native import _Fields

_SHORTEST = 1.0  # seconds of a lease
_USUAL = 3.0
_LONGEST = 86400.0
_RENEWALS = 6  # KEEPs during a short lease
_SYS_PIDFD_OPEN = 434  # the number of the system call
_OTHER_NUMBERING = ("alpha", "ia64", "mips")  # architectures where that number means something else

_NEEDS_LOCAL = "the release on exit needs the Unix socket of a daemon on this machine"


@dataclasses.dataclass(frozen=True)
class Terms:
    """The present daemon's answer to the options lease and release_on_exit of a space."""

    lease: float = 0.0
    """The program's lease, in seconds."""
    release_on_exit: bool = False
    """The daemon watches the program's process."""
    fallback: str = ""
    """Why an option has no effect at this daemon. Locks are safe as without it."""


def _is_local(address: str) -> bool:
    """Reports whether an address names a Unix socket."""
    return bool(_parse_address(address).path)


def _open_process() -> int:
    """Returns a pidfd of this process, or raises OSError."""
    if sys.platform != "linux":
        raise OSError("only Linux has it")
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(os.getpid())
    if os.uname().machine.startswith(_OTHER_NUMBERING):
        raise OSError("this build of Python lacks os.pidfd_open")
    try:  # builds for old systems lack that function, such as those of conda-forge and uv
        import ctypes

        syscall = ctypes.CDLL(None, use_errno=True).syscall
    except (ImportError, AttributeError, OSError) as e:
        raise OSError("this build of Python has neither os.pidfd_open nor a working ctypes") from e
    handle: int = syscall(ctypes.c_long(_SYS_PIDFD_OPEN), ctypes.c_long(os.getpid()), ctypes.c_long(0))
    if handle < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return handle


def _send_with_process(sock: socket.socket, data: bytes) -> tuple[int, str]:
    """Sends bytes with a pidfd of this process, and returns their number. If it cannot pass a pidfd, it sends nothing,
    and also returns the reason. The daemon then reports that it does not watch the process."""
    try:
        handle = _open_process()
    except OSError as e:
        return 0, "pidfd_open: %s" % e
    try:
        return sock.sendmsg([data], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [handle]))]), ""
    except OSError as e:
        return 0, "sendmsg: %s" % e
    finally:
        os.close(handle)


class _Negotiation:
    """The options of a space, and the answer of its daemon (7.6). The mutex of the engine guards it."""

    def __init__(self, lease: _TTL, on_exit: bool, addresses: Sequence[str]) -> None:
        if isinstance(lease, datetime.timedelta):
            lease = lease.total_seconds()
        is_number = isinstance(lease, (int, float)) and not isinstance(lease, bool)
        if lease is not None and not is_number:
            raise _wrong("lease", lease, "a number of seconds or a timedelta")
        if lease is not None and not lease >= _SHORTEST:  # this form refuses NaN
            raise ValueError("lease: %r; use at least 1 s" % lease)
        if on_exit and not any(map(_is_local, addresses)):
            raise DataError("unsupported", _NEEDS_LOCAL + "; give its address, or use lease")
        self.lease = lease
        self.on_exit = bool(on_exit)
        self.is_asked = lease is not None or self.on_exit
        self.granted: Optional[Terms] = None  # None: the present daemon has not answered
        self.pause = 0.0  # seconds for which a request may wait in a slow ring; 0: the ring is not slow
        self.is_accepted = not self.is_asked  # the first daemon has granted all options

    def request(self, address: str) -> bytes:
        """Returns the body of TERMS."""
        milliseconds = round(1000 * min(self.lease or 0, _LONGEST))
        return struct.pack("<IB3x", milliseconds, self.on_exit and _is_local(address))

    def take_grant(self, f: _Fields, process_error: str) -> None:
        """Raises DataError if the first daemon refuses an option. At later ones the space continues without it."""
        milliseconds, flags = f.numbers("IB3x")
        fallback = f.rest().decode()
        if fallback and process_error:  # the daemon sees only that the pidfd is missing
            fallback = "the release on exit cannot work: %s; ask for a short lease instead" % process_error
        terms = Terms(milliseconds / 1000, bool(flags & 1), fallback)
        self.pause = terms.lease / 4 if terms.lease > _USUAL else 0.0
        if not self.is_asked:
            return
        if terms.fallback and not self.is_accepted:
            raise DataError("unsupported", terms.fallback)
        is_away = self.on_exit and not terms.release_on_exit
        if is_away and not terms.fallback:
            terms = dataclasses.replace(terms, fallback=_NEEDS_LOCAL + "; the program returns to it when it works")
        self.granted = terms
        self.is_accepted = True

    def renewal_interval(self) -> Optional[float]:
        """Returns the seconds between two KEEPs of a short lease, or None without such a lease."""
        if self.lease is None or self.granted is None or not self.granted.lease:
            return None
        return self.granted.lease / _RENEWALS
