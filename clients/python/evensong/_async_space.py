# SPDX-License-Identifier: Apache-2.0
"""Replicated data for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Iterable, Iterator, Sequence
from typing import Any, Callable, Optional, Union

from ._arguments import _TTL, _number, _text, _ttl
from ._async_iterators import _Entries, _Watch
from ._bells import _TaskBell
from ._data import (
    _ANSWER,
    Entry,
    _checked,
    _decode_entry,
    _done,
    _everything,
    _list,
    _range,
    _Result,
    _tolerate,
    _with_texts,
)
from ._drafts import _Draft, _result, _retry, _update
from ._engine import _Engine
from ._handshake import NULL, Auth
from ._locks import Leader, Lock, _Claim, _leader, _roster_name
from ._terms import Terms
from ._turns import _Lines, _Turn
from ._values import _stored
from ._worker import _Handle


class AsyncTransaction(_Draft):
    """Reads and changes of AsyncSpace.transact, as those of Transaction. Await the reads."""

    _is_async = True

    def __init__(self, space: AsyncSpace) -> None:
        super().__init__(space._carry_out, space._owns, lambda places: space._engine.lacks(_TaskBell(), places))
        self._space = space._engine.space

    async def get(self, map: str, key: str, default: Any = None) -> Any:
        """Returns the value of a key, or default if there is none. It includes the changes of this transaction."""
        return await self._get(map, key, default)

    async def get_many(self, map: str, keys: Iterable[str]) -> dict[str, Any]:
        """Returns those of the keys that exist, with their values, as Transaction.get_many does."""
        return await self._get_many(map, keys)

    async def count(self, counter: str) -> int:
        """Returns the value of a counter. It includes the changes of this transaction."""
        return await self._count(counter)


class AsyncSpace:
    """Replicated data for asyncio, with the arguments and the calls of Space.

        async with evensong.AsyncSpace(["4803@db1", "4803@db2"], "shop") as space:
            await space.put("limits", "eu", 100)
            async with space.lock("report") as lock:
                await write_report(lock.token)
            async for entry in space.watch("limits"):
                print(entry.key, entry.value)

    async with connects, and raises Error if no daemon accepts. Without it, the first call connects. So a module can
    create the space before it has an event loop, and before a fork.

    A canceled call ends at once. A task that waits for a lock leaves the queue. A change is not sent afterwards, but
    if it was on its way, it may take effect."""

    def __init__(
        self,
        addresses: Union[str, Sequence[str]] = "",
        space: str = "main",
        *,
        auth: Sequence[Auth] = (NULL,),
        timeout: Optional[float] = 5.0,
        ssl_context: Optional[ssl.SSLContext] = None,
        lease: _TTL = None,
        release_on_exit: bool = False,
    ) -> None:
        self._latest = _Engine(addresses, space, auth, timeout, ssl_context, lease, release_on_exit)
        self._named = bool(space)

    def __del__(self) -> None:
        if hasattr(self, "_latest"):  # the arguments were valid
            self._latest.abandon(self)

    def terms(self) -> Optional[Terms]:
        """Returns the daemon's answer to lease and release_on_exit. It is None without these options or a daemon."""
        return self._engine.negotiation.granted

    @property
    def _engine(self) -> _Engine:
        self._latest = self._latest.here()
        return self._latest

    @property
    def _lines(self) -> _Lines:
        return self._engine.lines

    async def __aenter__(self) -> AsyncSpace:
        await self._engine.connect(_TaskBell())
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Ends the connection. Ephemeral entries and locks of the program end, too. It may be called more than once."""
        await self._engine.close(_TaskBell())

    async def get(self, map: str, key: str, default: Any = None, *, raw: bool = False) -> Any:
        """Returns the value of a key, or default if there is none."""
        entry = await self.entry(map, key, raw=raw)
        return default if entry is None else entry.value

    async def entry(self, map: str, key: str, *, raw: bool = False) -> Optional[Entry]:
        """Returns the value of a key with its version, or None if there is none."""
        with _tolerate("not found"):
            return _decode_entry(key, await self._ask(do="get", map=map, key=key, raw=bool(raw)))
        return None

    async def put(self, map: str, key: str, value: Any, version: Optional[int] = None, *, ttl: _TTL = None) -> int:
        """Sets a key, as Data.put does, and returns its new version."""
        answer = await self._ask(do="put", map=map, key=key, version=version, **_stored(value), **_ttl(ttl))
        return int(answer["version"])

    async def delete(self, map: str, key: str, version: Optional[int] = None) -> None:
        """Removes a key, as Data.delete does."""
        await self._ask(do="delete", map=map, key=key, version=version)

    async def delete_prefix(self, map: str, prefix: str) -> int:
        """Removes all keys that begin with prefix, as Data.delete_prefix does, and returns their number."""
        return int((await self._ask(**_range(map, _text("prefix", prefix))))["deleted"])

    async def delete_map(self, map: str) -> int:
        """Removes all keys of a map in one step, and returns their number."""
        return int((await self._ask(**_range(map)))["deleted"])

    async def delete_all(self) -> int:
        """Removes all maps and counters of the space, as Data.delete_all does."""
        return int((await self._ask(**_everything(self._named)))["deleted"])

    async def update(self, map: str, key: str, change: Callable[[Any], Any]) -> Any:
        """Replaces the value of a key, as Data.update does. change is a plain function. Tasks on one key take turns."""
        turn = _Turn(self._lines, _TaskBell)
        return _result(await _update(turn, self._carry_out, self._owns, map, key, change))

    async def transact(self, change: Callable[[AsyncTransaction], Awaitable[_Result]]) -> _Result:
        """Makes all changes of the async function change, or none, as Data.transact does."""
        turn = _Turn(self._lines, _TaskBell)
        result: _Result = _result(await _retry(turn, {}, lambda: AsyncTransaction(self), change))
        return result

    def entries(self, map: str, *, prefix: str = "", raw: bool = False) -> AsyncIterator[Entry]:
        """Returns the entries of a map for async for, as Data.entries does."""
        return _Entries(lambda: _list(self._carry_out, self._engine.space, map, prefix, raw))

    async def add(self, counter: str, delta: int = 1) -> int:
        """Adds to a counter, and returns its new value. A new counter begins at 0."""
        return int((await self._ask(do="add", counter=counter, value=_number("delta", delta)))["value"])

    async def count(self, counter: str) -> int:
        """Returns the value of a counter: 0 if no program has added to it."""
        with _tolerate("not found"):
            return int((await self._ask(do="get", counter=counter))["value"])
        return 0

    def watch(self, map: str, *, prefix: str = "", synced: bool = False, raw: bool = False) -> AsyncIterator[Entry]:
        """Returns the entries of a map and then each change for async for, as Space.watch does. If a wait for the next
        entry times out or is canceled, the watch continues and loses nothing. It ends with its method aclose, or when
        the program drops it."""
        return _Watch(lambda: self._engine, map, prefix, synced, raw)

    async def put_ephemeral(self, map: str, key: str, value: Any) -> int:
        """Sets a key for as long as this program runs, as Space.put_ephemeral does."""
        return await self._engine.put_ephemeral(_TaskBell(), map, key, value)

    def lock(self, name: str, timeout: Optional[float] = None) -> contextlib.AbstractAsyncContextManager[Lock]:
        """Holds a lock for an async with block, as Space.lock does. If the lock is lost, the block is canceled at its
        present await, and its end raises DataError."""
        return self._hold("lock", name, timeout, "")

    def lead(
        self, name: str, timeout: Optional[float] = None, *, holder: str = ""
    ) -> contextlib.AbstractAsyncContextManager[Lock]:
        """Leads an election for an async with block, as Space.lead does. A loss cancels the block, as in lock."""
        return self._hold("lead", name, timeout, holder)

    async def leader(self, name: str) -> Optional[Leader]:
        """Returns the program that leads an election, or None. The leader can change at any moment."""
        entries = [entry async for entry in self.entries(_roster_name("lead", name))]
        return _leader(entries, await self._ask(do="status"), self._engine)

    @contextlib.asynccontextmanager
    async def _hold(self, kind: str, name: str, timeout: Optional[float], holder: str) -> AsyncIterator[Lock]:
        claim, handle = _Claim(self._engine, _TaskBell(), kind, name, holder), _Handle()
        try:
            lock = await claim.take(timeout, handle)
            with _cancel_at_loss(claim):
                yield lock
        except Exception:
            await claim.release(is_done=False)
            raise
        else:
            await claim.release(is_done=True)
        finally:
            claim.abandon()  # a canceled task does not wait for the removal

    async def _owns(self, place: tuple[str, str], version: int) -> bool:
        return await self._engine.owns(_TaskBell, place, version)

    async def _carry_out(self, request: dict[str, Any]) -> dict[str, Any]:
        return _done(await self._send(request))

    async def _ask(self, **request: Any) -> dict[str, Any]:
        return _done(await self._send(request))

    async def _send(self, request: dict[str, Any]) -> dict[str, Any]:
        engine = self._engine
        answer = await engine.answer(_TaskBell(), _checked(engine.space, request), time.monotonic() + _ANSWER)
        return _with_texts(engine.space, request, answer)


@contextlib.contextmanager
def _cancel_at_loss(claim: _Claim) -> Iterator[None]:
    """Cancels the calling task if it loses the lock in the with block, and turns that cancellation into DataError."""
    task = asyncio.current_task()
    assert task is not None
    # From Python 3.11 on, a task counts its cancellations. So the cancellation by another task is not swallowed.
    before, uncancel = getattr(task, "cancelling", int)(), getattr(task, "uncancel", int)
    canceled = False

    async def guard(task: asyncio.Task[Any]) -> None:
        nonlocal canceled
        await claim.await_loss(_TaskBell())
        canceled = task.cancel()

    guarding = asyncio.ensure_future(guard(task))
    try:
        yield
    except asyncio.CancelledError:
        if canceled:
            canceled = False
            if uncancel() <= before:
                raise claim.loss() from None
        raise
    finally:
        guarding.cancel()
        if canceled:  # the block has caught the cancellation
            uncancel()
