# SPDX-License-Identifier: Apache-2.0
"""Keeps a forked child away from the connections of its parent."""

from __future__ import annotations

import _socket
import contextlib
import os
import socket
import sys
import threading
import time
import weakref
from typing import Callable

from ._errors import Code, Error, _is_interrupt

_parent_sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()


def _close_in_child(sock: socket.socket) -> None:
    """Makes each child close its copy of a socket. Otherwise the connection would outlive the parent."""
    _parent_sockets.add(sock)


def _close_inherited() -> None:
    for sock in list(_parent_sockets):
        with contextlib.suppress(OSError):
            if isinstance(sock, _socket.socket):
                sock.close()
            else:
                _detach(sock)


def _detach(sock: socket.socket) -> None:
    """Disconnects a socket of gevent, whose event loop can abort if a descriptor is closed under it. The descriptor
    becomes an ended pipe. That wakes the greenlets that have survived the fork, so that they end and close it."""
    ended, writer = os.pipe()
    try:
        os.close(writer)
        os.dup2(ended, sock.fileno(), inheritable=False)
    finally:
        os.close(ended)


if hasattr(os, "register_at_fork"):  # Windows has no fork
    os.register_at_fork(after_in_child=_close_inherited)


def _new_thread(name: str, run: Callable[[], None]) -> threading.Thread:
    """Returns a thread that ends quietly in a forked child, where it still runs if it is a greenlet."""

    def run_and_register() -> None:
        try:
            run()
        finally:
            threading.current_thread()  # the fork has unregistered it, so its end would print a KeyError

    return threading.Thread(target=run_and_register, name=name, daemon=True)


_EXIT_TIME = 0.25  # seconds that a child waits for the exit of its parent, in a program that daemonizes


def _claim(fd: int, wait: float = _EXIT_TIME) -> bool:
    """Takes the lock of a socket, which no child inherits, and which ends with its process. Only Linux has it."""
    if sys.platform != "linux":
        return False
    import fcntl

    until = time.monotonic() + wait
    while True:
        try:
            fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return True
        except (OSError, ValueError) as e:
            if _is_interrupt(e):
                raise
            if time.monotonic() >= until:
                return False
            time.sleep(0.005)


class _Owner:
    """The process that uses a connection. Ask it before you take a mutex: a child can inherit a locked one.

    With gevent, threads are greenlets, and survive a fork. So each loop of the package's own threads asks it, too.

    It compares process IDs, because servers that fork in C do not run the hooks of Python. At its first call, another
    process becomes the owner if inherit returns True."""

    def __init__(self, inherit: Callable[[], bool] = lambda: False) -> None:
        self._pid = self._asked = os.getpid()
        self._inherit = inherit

    def forked(self) -> bool:
        """Reports whether the caller is another process."""
        pid = os.getpid()
        if pid != self._asked:
            if self._inherit():
                self._pid = pid
            self._asked = pid
        return pid != self._pid

    def check(self) -> None:
        """Raises Error in another process."""
        if self.forked():
            text = "it belongs to process %d, from which this one was forked; open another one after the fork"
            raise Error(Code.ILLEGAL_SESSION, text % self._pid)
