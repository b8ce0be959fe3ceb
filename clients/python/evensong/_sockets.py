# SPDX-License-Identifier: Apache-2.0
"""Opens sockets to daemons, with or without TLS."""

from __future__ import annotations

import contextlib
import math
import select
import socket
import ssl
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any, Callable, Optional, Union

from ._address import _Address
from ._arguments import _wrong
from ._bells import _locked
from ._errors import Code, Error, _is_interrupt
from ._handshake import _refusal

# How long disconnect waits for the daemon to close the connection, in seconds.
_CLOSE_TIMEOUT = 2.0

# For a Roamer, a daemon is lost if its machine acknowledges nothing for so many seconds.
_SILENCE = 30

# The option that macOS has in place of TCP_KEEPIDLE. Python 3.9 has no name for it.
_TCP_KEEPALIVE = 0x10

# OpenSSL's X509_V_ERR_CA_CERT_MISSING_KEY_USAGE.
_NO_KEY_USAGE = 92


def _context(at: _Address, given: Optional[ssl.SSLContext]) -> Optional[ssl.SSLContext]:
    """Returns the TLS settings, or None for a connection without TLS."""
    if given is not None and not isinstance(given, ssl.SSLContext):
        raise _wrong("ssl_context", given, "ssl.SSLContext", 'ssl.create_default_context(cafile="ca.crt"), for example')
    if not at.secure and given is None:
        return None
    if at.path:
        raise Error(
            Code.ILLEGAL_SPREAD, "TLS does not work over the Unix socket %s; use host:port, or do not use TLS" % at.path
        )
    return given or ssl.create_default_context()


def _tls_error(e: OSError) -> Error:
    """Explains why TLS failed. The daemon rejects a client certificate only after the handshake (TLS 1.3)."""
    if isinstance(e, ssl.SSLCertVerificationError):
        hint = (
            "pass the authority that signed it: ssl_context=ssl.create_default_context(cafile=...); "
            "the certificate must name the host of the address"
        )
        if e.verify_code == _NO_KEY_USAGE:
            hint = (
                "Python 3.13 and later require keyUsage in an authority; "
                "create its certificate again with the same key and -addext keyUsage=critical,keyCertSign"
            )
        return Error(Code.REJECT_AUTH, "the daemon's certificate is not valid: %s; %s" % (e.verify_message, hint))
    reason = str(getattr(e, "reason", "") or "")
    for part, code, text in (
        (
            "ALERT_HANDSHAKE_FAILURE",
            Code.CONNECTION_CLOSED,
            "the daemon does not offer TLS; connect without TLS, or set TLSCertificate and TLSKey at the daemon",
        ),
        (
            "ALERT_PROTOCOL_VERSION",
            Code.CONNECTION_CLOSED,
            "the daemon requires TLS 1.3; allow it in ssl_context, and use a Python that has it, unlike Apple's",
        ),
        (
            "WRONG_VERSION_NUMBER",
            Code.CONNECTION_CLOSED,
            "the server does not speak TLS; connect without TLS, or set TLSCertificate and TLSKey at the daemon",
        ),
        (
            "CERTIFICATE_REQUIRED",
            Code.REJECT_AUTH,
            "the daemon requires a client certificate; load it with ssl_context.load_cert_chain(certfile, keyfile)",
        ),
        (
            "CERTIFICATE",
            Code.REJECT_AUTH,
            "the daemon rejected this certificate; an authority in its TLSClientCA must have signed it",
        ),
        (
            "UNKNOWN_CA",
            Code.REJECT_AUTH,
            "the daemon rejected this certificate; an authority in its TLSClientCA must have signed it",
        ),
    ):
        if part in reason:
            return Error(code, "%s (%s)" % (text, e))
    return Error(Code.CONNECTION_CLOSED, str(e))


@contextlib.contextmanager
def _opening(close: Callable[[], None]) -> Iterator[None]:
    """Surrounds a handshake. If that fails, it closes the connection, and turns an error of the socket into Error."""
    try:
        yield
    except BaseException as e:
        close()
        if _is_interrupt(e):
            raise
        if isinstance(e, socket.timeout):
            raise Error(Code.CONNECTION_CLOSED, "the daemon did not answer in time") from e
        if isinstance(e, OSError):
            raise _tls_error(e) from e
        raise


@contextlib.contextmanager
def _tolerate_broken() -> Iterator[None]:
    """Ends a with block quietly if its socket is broken or closed."""
    try:
        yield
    except (OSError, ValueError) as e:
        if _is_interrupt(e):
            raise


class _Secure:
    """TLS on a socket, with the methods of a socket that a session uses.

    ssl.SSLSocket does not support one thread that receives while another one sends. So TLS works in memory here, under
    a lock that no thread holds while it waits for the network."""

    def __init__(self, sock: socket.socket, context: ssl.SSLContext, host: str) -> None:
        self._sock = sock
        self._in, self._out = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._in, self._out, server_hostname=host)
        self._lock = threading.RLock()  # of the three above
        self._write_lock = threading.RLock()  # locked before the other one: keeps the order of TLS records
        self._plain = b""  # decrypted, not received; only for the receiving thread
        self._ended = False
        self._failure: Optional[ssl.SSLError] = None  # of the record after those in _plain
        self.is_drained = False  # the next data has to come from the socket

    def handshake(self, left: Callable[[], Optional[float]]) -> None:
        """Runs the handshake. left returns the remaining seconds."""
        first = True
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                pass
            else:
                self._flush()
                return
            finally:
                with _tolerate_broken():
                    self._flush()  # an alert, too
            self._sock.settimeout(left())
            data = self._sock.recv(1 << 16)
            if first and data and data[0] >= 0x80:
                raise _refusal(data[0])  # before it reads our data, or without support for TLS
            first = False
            if not data:
                raise Error(Code.CONNECTION_CLOSED, "the daemon closed the connection during the TLS handshake")
            self._in.write(data)

    def _flush(self) -> None:
        self.sendall(b"")

    def wait(self, timeout: Optional[float]) -> bool:
        """Reports whether data or the end of the stream arrives within timeout seconds."""
        until = None if timeout is None else time.monotonic() + max(timeout, 0)
        while not self._plain and not self._ended:
            if _locked(self._lock, self._decrypt):
                self._flush()
            if self._plain or self._ended:
                break
            if until is not None and not _readable(self._sock, until - time.monotonic()):
                return False
            data = self._sock.recv(1 << 16)
            self._ended = not data  # without a close message of TLS, as from a killed daemon
            _locked(self._lock, self._in.write, data)
        return True

    def _decrypt(self) -> bool:
        """Takes all complete records, because a busy daemon sends many small ones. It reports whether TLS has an answer
        to send."""
        self.is_drained = False
        if self._failure is not None:
            raise self._failure
        records: list[bytes] = []
        try:
            while not self._ended and (not records or self._in.pending):
                records.append(self._tls.read(1 << 16))
                self._ended = not records[-1]
        except ssl.SSLWantReadError:
            self.is_drained = not records
        except ssl.SSLZeroReturnError:
            self._ended = True
        except ssl.SSLError as e:
            if not records or _is_interrupt(e):
                raise
            self._failure = e
        self._plain = b"".join(records)
        return self._out.pending > 0

    def recv(self, size: int) -> bytes:
        self.wait(self._sock.gettimeout())
        data, self._plain = self._plain[:size], self._plain[size:]
        if not data and not self._ended:
            raise socket.timeout("timed out")
        return data

    def sendall(self, data: bytes) -> None:
        _locked(self._write_lock, self._write, data)

    def _write(self, data: bytes) -> None:
        records = _locked(self._lock, self._encrypt, memoryview(data))
        if records:
            self._sock.sendall(records)

    def _encrypt(self, data: memoryview) -> bytes:
        while data:
            data = data[self._tls.write(data) :]
        return self._out.read()

    def shutdown(self, how: int) -> None:
        if how == socket.SHUT_WR:
            with contextlib.suppress(ssl.SSLWantReadError):
                _locked(self._lock, self._tls.unwrap)  # sends the close message
            self._flush()
        self._sock.shutdown(how)

    def settimeout(self, seconds: Optional[float]) -> None:
        self._sock.settimeout(seconds)

    def fileno(self) -> int:
        return self._sock.fileno()

    def close(self) -> None:
        self._sock.close()


def _readable(sock: Union[socket.socket, _Secure], timeout: float) -> bool:
    if isinstance(sock, _Secure):
        return sock.wait(timeout)
    if not hasattr(select, "poll"):  # Windows
        return bool(select.select([sock], [], [], max(timeout, 0))[0])
    return _poll(sock, select.POLLIN, max(math.ceil(timeout * 1000), 0))


def _writable(sock: socket.socket) -> bool:
    """Reports whether a small frame can be sent without waiting."""
    if not hasattr(select, "poll"):  # Windows
        return bool(select.select([], [sock], [], 0)[1])
    return _poll(sock, select.POLLOUT, 0)


# gevent can abort the process if a socket is closed while another greenlet polls it. So the last poll closes it.
_polled: list[socket.socket] = []
_to_close: set[socket.socket] = set()


def _poll(sock: socket.socket, event: int, milliseconds: int) -> bool:
    p = select.poll()
    p.register(sock, event)
    if type(p).__module__ == "select":  # not gevent's
        return bool(p.poll(milliseconds))
    _polled.append(sock)
    try:
        return bool(p.poll(milliseconds))
    finally:
        _polled.remove(sock)
        if sock in _to_close:
            _to_close.remove(sock)
            _close(sock)


def _close(sock: Union[socket.socket, _Secure]) -> None:
    """Closes a socket that other threads may use. Shut it down first, which ends their waits."""
    if _bare(sock) in _polled:
        _to_close.add(_bare(sock))
    else:
        sock.close()


def _bare(sock: Union[socket.socket, _Secure]) -> socket.socket:
    """Returns the socket below TLS."""
    return sock._sock if isinstance(sock, _Secure) else sock


def _is_cut(progress: list[int]) -> bool:
    """Reports whether _send_frame has sent only a part of its frame."""
    return len(progress) > 1 and sum(progress) != 0


def _send_frame(sock: Union[socket.socket, _Secure], frame: bytes, progress: list[int]) -> None:
    """Sends a frame. If an interrupt cuts it short, the connection ends: the daemon would take the next frame for the
    rest of this one. progress is an empty list. It gets the negative size of the frame, and then that of each part."""
    try:
        progress.append(-len(frame))
        if isinstance(sock, _Secure):
            progress.append(0)  # the state of TLS can be ahead of the socket
            sock.sendall(frame)
            progress.append(len(frame))
            return
        rest = memoryview(frame)
        while rest:
            progress.extend(map(sock.send, (rest,)))  # one step, so that no interrupt can lose the count
            rest = rest[progress[-1] :]
    except BaseException:
        if _is_cut(progress):
            with _tolerate_broken():
                _bare(sock).shutdown(socket.SHUT_WR)
        raise


def _no_daemon(at: _Address, e: Exception) -> Error:
    """Explains why there is no connection."""
    where = "socket " + at.path if at.path else "%s port %d" % (at.host, at.port)
    if isinstance(e, socket.gaierror):
        return Error(Code.ILLEGAL_SPREAD, "the host %r has no address: %s" % (at.host, e.strerror))
    if not isinstance(e, OSError):
        return Error(Code.ILLEGAL_SPREAD, "%s: %s" % (where, e))  # an invalid host name, a path with zero bytes
    if isinstance(e, FileNotFoundError):
        why = "there is no " + where
    elif isinstance(e, ConnectionRefusedError):
        why = "no daemon listens at " + where
    elif isinstance(e, socket.timeout):
        why = "no answer from %s in time" % where
    else:
        why = "%s: %s" % (where, e.strerror or e)
    return Error(
        Code.COULD_NOT_CONNECT,
        why + '; start a daemon, for example with "evensong dev", or connect to another host: "4803@host"',
    )


def _dial(at: _Address, timeout: Optional[float]) -> socket.socket:
    try:
        if at.path:
            return _connect(socket.AF_UNIX, at.path, timeout)
        *others, last = socket.getaddrinfo(at.host, at.port, type=socket.SOCK_STREAM)
        for family, _, _, _, target in others:
            with _tolerate_broken():  # socket.create_connection would also drop the TimeoutError of a signal handler
                return _connect(family, target, timeout)
        return _connect(last[0], last[4], timeout)
    except (OSError, ValueError) as e:
        if _is_interrupt(e):
            raise
        raise _no_daemon(at, e) from e


def _connect(family: int, target: Any, timeout: Optional[float]) -> socket.socket:
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        sock.settimeout(timeout)
        sock.connect(target)
        if not isinstance(target, str):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    except BaseException:
        sock.close()
        raise
    return sock


def _watch(sock: socket.socket) -> None:
    """Lets the system close the connection if the daemon's machine is silent, or accepts no more data."""
    _keep_alive(sock)
    if sock.family != getattr(socket, "AF_UNIX", None) and hasattr(socket, "TCP_USER_TIMEOUT"):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000 * _SILENCE)


def _limit_unsent(sock: socket.socket) -> None:
    """Lets few bytes wait in a TCP socket, because no KEEP can overtake them. It also works if the system refuses."""
    if hasattr(socket, "TCP_NOTSENT_LOWAT"):
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, 1 << 17)


def _keep_alive(sock: socket.socket) -> None:
    """Lets the system close an idle connection if the daemon's machine is silent."""
    if sock.family == getattr(socket, "AF_UNIX", None):
        return
    if sys.platform == "darwin":
        sock.setsockopt(socket.IPPROTO_TCP, _TCP_KEEPALIVE, _SILENCE // 2)
    for option, value in (
        ("TCP_KEEPIDLE", _SILENCE // 2),
        ("TCP_KEEPINTVL", _SILENCE // 6),
        ("TCP_KEEPCNT", 3),
    ):
        if hasattr(socket, option):  # not every system has all
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)
