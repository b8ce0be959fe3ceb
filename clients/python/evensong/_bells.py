# SPDX-License-Identifier: Apache-2.0
"""Lets one implementation of a call serve threads and asyncio.

A call that waits is a coroutine, and awaits only a bell. The bell of a task suspends the coroutine. The bell of a
thread blocks instead, so _finish runs the coroutine in one step, without an event loop. An interrupt and a cancellation
are then the same to a call: an exception from the bell. The third kind of bell is a job of _Worker."""

from __future__ import annotations

import asyncio
import contextlib
import queue
import threading
import time
from collections.abc import Coroutine
from typing import Any, Callable, Optional, TypeVar

_Outcome = TypeVar("_Outcome")


class _Bell:
    """Wakes one caller. The mutex of the worker guards armed."""

    armed = False

    def ring(self) -> None:
        """Wakes the caller, if it waits."""
        if self.armed:
            self.armed = False
            self.wake()

    def wake(self) -> None:
        """Ends the present wait, or the next one."""
        raise NotImplementedError

    async def wait(self, seconds: Optional[float]) -> None:
        """Returns after a ring or after the time. It may return earlier."""
        raise NotImplementedError


class _ThreadBell(_Bell):
    def __init__(self) -> None:
        # Unlike threading.Event, this queue stays sound if an interrupt ends a call.
        self._rings: queue.SimpleQueue[None] = queue.SimpleQueue()

    def wake(self) -> None:
        self._rings.put(None)

    async def wait(self, seconds: Optional[float]) -> None:
        try:
            self._rings.get(timeout=None if seconds is None else min(seconds, threading.TIMEOUT_MAX / 2))
        except queue.Empty:
            pass


class _TaskBell(_Bell):
    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._rung = asyncio.Event()

    def wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._rung.set)

    async def wait(self, seconds: Optional[float]) -> None:
        timer = None if seconds is None else self._loop.call_later(seconds, self._rung.set)
        try:
            await self._rung.wait()
        finally:
            self._rung.clear()
            if timer is not None:
                timer.cancel()


def _finish(call: Coroutine[Any, Any, _Outcome]) -> _Outcome:
    """Runs a call that has the bell of a thread."""
    try:
        call.send(None)
    except StopIteration as end:
        result: _Outcome = end.value
        return result
    raise AssertionError("the call has awaited more than the bell of a thread")


class _Waiters:
    """Replaces threading.Condition, whose lock an interrupt can leave locked. It has no lock."""

    def __init__(self) -> None:
        self._bells: set[_Bell] = set()

    def wake(self) -> None:
        for bell in self._bells.copy():
            bell.wake()

    def wait(self, ready: Callable[[], object], until: Optional[float]) -> bool:
        """Reports whether ready has become true in time."""
        bell = _ThreadBell()
        try:
            self._bells.add(bell)
            while not ready():
                left = None if until is None else until - time.monotonic()
                if left is not None and not left > 0:
                    return False
                _finish(bell.wait(left))
            return True
        finally:
            self._bells.discard(bell)


def _locked(lock: Any, run: Callable[..., _Outcome], *arguments: Any) -> _Outcome:
    """Calls a function under an RLock. On Python 3.9 and 3.14, an interrupt can make a with statement skip its end."""
    if lock._is_owned():  # a signal handler has interrupted the holder
        return run(*arguments)
    try:
        with lock:
            return run(*arguments)
    except BaseException:
        if lock._is_owned():
            lock.release()
        raise
