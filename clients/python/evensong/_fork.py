# SPDX-License-Identifier: Apache-2.0
"""Keeps a forked child away from the connections of its parent."""

from __future__ import annotations

import contextlib
import os
import socket
import weakref

from ._errors import Code, Error

_parent_sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()


def _close_in_child(sock: socket.socket) -> None:
    """Makes each child close its copy of a socket. Otherwise the connection would outlive the parent."""
    _parent_sockets.add(sock)


def _close_inherited() -> None:
    for sock in list(_parent_sockets):
        with contextlib.suppress(OSError):
            sock.close()


if hasattr(os, "register_at_fork"):  # Windows has no fork
    os.register_at_fork(after_in_child=_close_inherited)


class _Owner:
    """The process that has opened a connection. Ask it before you take a mutex: a child can inherit a locked one.

    It compares process IDs, because servers that fork in C do not run the hooks of Python."""

    def __init__(self) -> None:
        self._pid = os.getpid()

    def forked(self) -> bool:
        """Reports whether the caller is another process."""
        return os.getpid() != self._pid

    def check(self) -> None:
        """Raises Error in another process."""
        if os.getpid() != self._pid:
            text = "it belongs to process %d, from which this one was forked; open another one after the fork"
            raise Error(Code.ILLEGAL_SESSION, text % self._pid)
