# SPDX-License-Identifier: Apache-2.0
"""The iterators of AsyncSpace. They are no generators, because a timeout would end a generator without an error."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Iterator
from typing import Callable, Optional

from ._bells import _TaskBell
from ._copies import _Feed
from ._data import Entry
from ._engine import _Engine


class _Iterator(AsyncIterator[Entry]):
    """Behaves as an async generator does, but continues after a canceled step."""

    _is_waiting = False
    _is_closed = False

    async def __anext__(self) -> Entry:
        self._check_idle()
        self._is_waiting = True
        try:
            entry = None if self._is_closed else await self._next()
        except Exception:  # a cancellation is none
            await self._close()
            raise
        finally:
            self._is_waiting = False
        if entry is None:
            await self._close()
            raise StopAsyncIteration
        return entry

    async def aclose(self) -> None:
        """Ends the iteration."""
        self._check_idle()
        await self._close()

    def _check_idle(self) -> None:
        if self._is_waiting:
            raise RuntimeError("another task is waiting for the next entry; use the iterator in one task at a time")

    async def _close(self) -> None:
        self._is_closed = True

    async def _next(self) -> Optional[Entry]:
        """Returns the next entry, or None at the end. It must lose none if it is canceled."""
        raise NotImplementedError


class _Entries(_Iterator):
    def __init__(self, read: Callable[[], Awaitable[list[Entry]]]) -> None:
        self._read = read
        self._rest: Optional[Iterator[Entry]] = None

    async def _next(self) -> Optional[Entry]:
        if self._rest is None:
            self._rest = iter(await self._read())
        return next(self._rest, None)


class _Watch(_Iterator):
    def __init__(self, engine: Callable[[], _Engine], map: str, prefix: str, synced: bool, raw: bool) -> None:
        self._present, self._arguments, self._raw = engine, (map, prefix, synced), raw
        self._opened: Optional[tuple[_Engine, _Feed]] = None

    async def _next(self) -> Optional[Entry]:
        if self._opened is None:
            engine = self._present()
            self._opened = engine, engine.feed(self, *self._arguments)
        return await self._opened[0].next_entry(_TaskBell, self._opened[1], self._raw)

    async def _close(self) -> None:
        await super()._close()
        if self._opened is not None:
            self._opened[0].end_feed(self._opened[1])
