# SPDX-License-Identifier: Apache-2.0
"""Lets one implementation of a call serve threads and asyncio.

A call that waits is a coroutine, and awaits only a bell. The bell of a task suspends the coroutine. The bell of a
thread blocks instead, so _finish runs the coroutine in one step, without an event loop. An interrupt and a cancellation
are then the same to a call: an exception from the bell."""

from __future__ import annotations

import asyncio
import contextlib
import queue
import threading
from collections.abc import Coroutine
from typing import Any, Optional, TypeVar

_Outcome = TypeVar("_Outcome")


class _Bell:
    """Wakes one caller. The mutex of the engine guards armed."""

    armed = False

    def ring(self) -> None:
        """Wakes the caller, if it waits."""
        if self.armed:
            self._wake()
            self.armed = False

    def _wake(self) -> None:
        raise NotImplementedError

    async def wait(self, seconds: Optional[float]) -> None:
        """Returns after a ring or after the time. It may return earlier."""
        raise NotImplementedError


class _ThreadBell(_Bell):
    def __init__(self) -> None:
        # Unlike threading.Event, this queue stays sound if an interrupt ends a call.
        self._rings: queue.SimpleQueue[None] = queue.SimpleQueue()

    def _wake(self) -> None:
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

    def _wake(self) -> None:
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
