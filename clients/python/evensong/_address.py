# SPDX-License-Identifier: Apache-2.0
"""Parses the addresses of daemons.

Numbers in comments are sections of docs/wire/client-protocol.md."""

from __future__ import annotations

import dataclasses
import socket

from ._arguments import _text
from ._errors import Code, Error

DEFAULT_PORT = 4803

# Schemes of addresses. The second one selects TLS.
_SCHEME = "evensong://"
_SECURE_SCHEME = "evensongs://"

_COMMAS = 'an address has no comma; for several daemons, pass a list to Space or roam: ["4803@db1", "4803@db2"]'


@dataclasses.dataclass(frozen=True)
class _Address:
    """The address of a daemon: the path of a Unix socket, or host and port."""

    path: str = ""
    host: str = ""
    port: int = DEFAULT_PORT
    secure: bool = False
    """The address asks for TLS."""


def _parse_address(text: str, given: str = "") -> _Address:
    """Parses the addresses of connect (1.3). Errors quote given, if text was derived from it."""
    if _text("address", text, 'write "4803" or "4803@host"').strip().startswith(_SECURE_SCHEME):
        at = _parse_address(_SCHEME + text.strip()[len(_SECURE_SCHEME) :], text)
        return dataclasses.replace(at, secure=True)

    def wrong(hint: str) -> Error:
        return Error(Code.ILLEGAL_SPREAD, "%r: %s" % (given or text, _COMMAS if "," in text else hint))

    def is_port(word: str) -> bool:
        return word.isascii() and word.isdigit() and 0 < int(word) < 1 << 16

    def port(word: str) -> int:
        if not is_port(word):
            raise wrong("the port is not a number from 1 to 65535")
        return int(word)

    def here(word: str) -> str:
        """Returns the address of the daemon on this machine. TLS needs TCP, not the Unix socket."""
        return (
            scheme + ("localhost:" if scheme == _SECURE_SCHEME else "") + (word if is_port(word) else str(DEFAULT_PORT))
        )

    name = _text("address", text, 'write "4803" or "4803@host"').strip()
    scheme = _SECURE_SCHEME if given else ""  # the advice uses the same scheme
    if name.startswith(_SCHEME):
        name = name[len(_SCHEME) :]  # the ports serve both protocols
        scheme = scheme or _SCHEME
    name = name or str(DEFAULT_PORT)
    if name.startswith("unix:"):
        if name == "unix:":
            raise wrong("no path after unix:")
        return _Address(path=name[len("unix:") :])
    if "://" in name:
        raise wrong("unknown scheme; use PORT, PORT@HOST, HOST:PORT or unix:PATH, or evensongs://HOST:PORT for TLS")
    if "@" in name:
        number, _, host = name.partition("@")
        if not host:
            raise wrong("no host after the @; for this machine, use %s" % here(number))
        return _Address(host=host.strip("[]"), port=port(number))
    if name.isdigit():
        if hasattr(socket, "AF_UNIX"):
            return _Address(path="/tmp/%d" % port(name))
        return _Address(host="localhost", port=port(name))
    if name.startswith("/"):
        raise wrong("for a socket file, use unix:%s" % name)
    if name.count(":") > 1 and not name.startswith("["):
        raise wrong(
            "the port is missing, or the brackets around an IPv6 address; use %s[::1]:%d or %s%d@::1"
            % (scheme, DEFAULT_PORT, scheme, DEFAULT_PORT)
        )
    host, colon, number = name.rpartition(":")
    if colon and not host:
        raise wrong("no host before the colon; for this machine, use %s" % here(number))
    if not host or not number or ":" in host and not (host.startswith("[") and host.endswith("]")):
        if not scheme:
            raise wrong("the port is missing; use %d@%s" % (DEFAULT_PORT, name.rstrip(":")))
        host, number = name.rstrip(":/"), str(DEFAULT_PORT)  # as in other URLs, the port is optional
    return _Address(host=host.strip("[]"), port=port(number))
