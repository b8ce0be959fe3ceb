# SPDX-License-Identifier: Apache-2.0
"""Authenticates a client and opens its session.

Numbers in comments are sections of docs/wire/client-protocol.md."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from typing import Callable, Optional

from ._arguments import _text, _wrong
from ._codec import encode_choice, encode_connect
from ._errors import _ADVICE, Code, Error


@dataclasses.dataclass(frozen=True)
class Auth:
    """An authentication method: its name, and the bytes that the client sends for it."""

    name: str
    credentials: bytes = dataclasses.field(default=b"", repr=False)
    answer: bool = False
    """The daemon answers with one byte whether the credentials are right."""


NULL = Auth("NULL")
IP = Auth("IP")


_LONG = "PWORD-LONG"


def password(user: str, secret: str) -> Auth:
    """Returns the method PWORD (2.3). User and password travel in plain text: use TLS or a Unix socket.

    A user of more than 32 bytes or a password of more than 8 needs a daemon of Evensong."""
    name, word = _text("user", user).encode(), _text("secret", secret).encode()
    if not 0 < len(name) <= 128 or not 0 < len(word) <= 72 or 0 in name or 0 in word:
        raise Error(Code.REJECT_AUTH, "use a user of 1 to 128 bytes and a password of 1 to 72")
    if len(name) > 32 or len(word) > 8:
        return Auth(_LONG, name.ljust(128, b"\0") + word.ljust(72, b"\0"), answer=True)
    return Auth("PWORD", name.ljust(32, b"\0") + word.ljust(8, b"\0"), answer=True)


def _refusal(byte: int) -> Error:
    code = byte - 0x100 if byte >= 0x80 else byte
    return Error(code, next((text for c, text in _ADVICE.items() if c == code), "refused by the daemon"))


class Handshake:
    """Opens a session without a socket of its own.

    Send the result of start. Then pass received bytes to feed and send its result, until done is true. Send nothing
    else in between: a Spread daemon reads each block with one read (2.1, 2.3)."""

    def __init__(
        self, user: str = "", membership: bool = True, priority: int = 0, auth: Sequence[Auth] = (NULL,)
    ) -> None:
        self.private = ""
        """The session's private group. Valid when done is true."""
        self.daemon_version = (0, 0, 0)
        self.done = False
        self._connect = encode_connect(user, membership, priority)
        if not isinstance(auth, Sequence) or not all(isinstance(a, Auth) for a in auth):
            raise _wrong(
                "auth", auth, "a list of methods", "[evensong.NULL] or [evensong.password(user, secret)], for example"
            )
        self._auth = list(auth)
        self._choice = encode_choice([a.name for a in auth])
        self._buffer = bytearray()
        self._step: Callable[[], Optional[bytes]] = self._auth_list
        self._turn = 0

    @property
    def rest(self) -> bytes:
        """Bytes received after the handshake. Pass them to Decoder.feed."""
        return bytes(self._buffer)

    def start(self) -> bytes:
        """Returns the first bytes to send."""
        return self._connect

    def feed(self, data: bytes) -> bytes:
        """Takes received bytes and returns the next bytes to send, often none. If the daemon refuses the session,
        feed raises Error."""
        self._buffer += data
        out = b""
        while not self.done:
            block = self._step()
            if block is None:
                break
            out += block
        return out

    def _take(self, n: int) -> bytes:
        raw = bytes(self._buffer[:n])
        del self._buffer[:n]
        return raw

    def _auth_list(self) -> Optional[bytes]:
        b = self._buffer
        if not b:
            return None
        if b[0] >= 0x80:
            raise _refusal(b[0])
        if len(b) < 1 + b[0]:
            return None
        offered = self._take(1 + b[0])[1:].decode("latin-1").split()
        if not offered:
            self._step = self._accept  # the reason follows
            return b""
        for a in self._auth:
            if a.name == _LONG and _LONG not in offered and "PWORD" in offered:
                raise Error(Code.REJECT_AUTH, "this daemon takes users of up to 32 bytes and passwords of up to 8")
            if a.name not in offered:
                raise Error(Code.REJECT_AUTH, "the daemon offers the methods %s, not %s" % (", ".join(offered), a.name))
        self._step = self._method
        return self._choice + self._credentials()

    def _credentials(self) -> bytes:
        """Returns the bytes of the next method that sends any."""
        while self._turn < len(self._auth) and not self._auth[self._turn].credentials:
            self._turn += 1
        if self._turn == len(self._auth):
            self._step = self._accept
            return b""
        return self._auth[self._turn].credentials

    def _method(self) -> Optional[bytes]:
        a = self._auth[self._turn]
        if a.answer:
            if not self._buffer:
                return None
            if self._buffer[0] > 1:
                raise _refusal(self._buffer[0])
            if self._take(1) == b"\0":
                raise Error(Code.REJECT_AUTH, "%s: wrong user or password" % a.name)
        self._turn += 1
        return self._credentials()

    def _accept(self) -> Optional[bytes]:
        b = self._buffer
        if not b:
            return None
        if b[0] != 1:
            raise _refusal(b[0])
        if len(b) < 5 or len(b) < 5 + b[4]:
            return None
        raw = self._take(5 + b[4])
        self.daemon_version = (raw[1], raw[2], raw[3])
        self.private = raw[5:].decode("latin-1")
        self.done = True
        return b""
