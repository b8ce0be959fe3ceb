# SPDX-License-Identifier: Apache-2.0
"""The iterators of AsyncSpace. They are no generators, because a timeout would end a generator without an error."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Iterator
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
        self._holder = _hold_feed(engine, map, prefix, synced)
        self._raw = raw

    async def _next(self) -> Optional[Entry]:
        held = await self._holder.__anext__()
        return await held[0].next_entry(held[1], self._raw)

    async def _close(self) -> None:
        await super()._close()
        await self._holder.aclose()


async def _hold_feed(
    present: Callable[[], _Engine], map: str, prefix: str, synced: bool
) -> AsyncGenerator[tuple[_Engine, _Feed], None]:
    """Yields the same feed at each step. It never waits, so no cancellation reaches it. It is a generator because the
    event loop closes a dropped one, whereas __del__ could run while its thread holds the engine's mutex."""
    engine = present()
    with engine.feed(_TaskBell(), map, prefix, synced) as feed:
        while True:
            yield engine, feed
