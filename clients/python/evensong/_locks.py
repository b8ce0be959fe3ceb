# SPDX-License-Identifier: Apache-2.0
"""Locks and elections, in the form that Go programs and the commands use.

Each caller puts an ephemeral entry with a random key into the map lock:NAME or lead:NAME. The oldest entry wins."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import dataclasses
import inspect
import json
import os
import secrets
import socket
import time
from collections.abc import Iterable
from types import FrameType
from typing import Any, Callable, Optional

from ._arguments import _text, _until
from ._bells import _Bell, _finish, _TaskBell, _ThreadBell
from ._copies import _Roster
from ._data import Entry
from ._engine import _Engine
from ._errors import DataError, Error
from ._link import _UNSENT
from ._native import _CANCEL
from ._updates import _ephemeral_change, _Operation
from ._uwsgi import _warn_without_threads
from ._worker import _Block, _Job

# The longest wait for the removal of an entry, in seconds: of a holder, and of a caller that has given up.
_RELEASE, _RETREAT = 3.0, 0.25
# A shorter timeout leaves no time for an answer, so it asks for one attempt.
_INSTANT = 0.01
# Timers stand still while the machine is suspended, so a holder reads the wall clock after so many seconds.
_RESUME = 0.8

_ENTER = frozenset(("__enter__", "__aenter__"))


class Lock:
    """A lock that the program holds, or an election that it has won. Space.lock and Space.lead return it."""

    def __init__(self, claim: _Claim, token: int) -> None:
        self._claim = claim
        self.token = token
        """A number that is higher for each later holder. Store it with the data that the lock protects, and refuse
        writes with a lower one: a program that was paused can write once more before it calls held."""

    def held(self) -> bool:
        """Reports whether the program still holds the lock. It loses the lock after a lease without a majority of the
        daemons: by default about 3 s, or longer with slow timers. That includes time in which its machine was
        suspended. A forked child does not hold its parent's locks."""
        return self._claim.held()


@dataclasses.dataclass(frozen=True)
class Leader:
    """The program that leads an election."""

    name: str
    """The name that it gave, or its host and process ID."""
    term: int
    """Its fencing token."""


def _leader(entries: Iterable[Entry], status: dict[str, Any], engine: _Engine) -> Optional[Leader]:
    """Returns the leader among the entries of an election. There is none while locks wait in new data. A daemon that
    lags answers a status at once, so the caller asks for it after the entries."""
    first = min(entries, key=lambda e: (e.version, e.key), default=None)
    if first is None or status.get("lock_wait"):
        return None
    return Leader(first.value if isinstance(first.value, str) else "", engine.epoch + first.version)


def _roster_name(kind: str, name: str) -> str:
    """Checks the name of a lock or an election, and returns the name of its map."""
    if "/" in _text("name", name):
        raise DataError("invalid", "%r: a name cannot contain '/'; use another separator, such as '.'" % name)
    return kind + ":" + name


def _is_wrapper(frame: FrameType) -> bool:
    """Reports whether a function runs between a with statement and a claim."""
    scope = frame.f_globals
    return scope.get("__package__") == __package__ or scope is vars(contextlib) and frame.f_code.co_name in _ENTER


def _block_frame() -> Optional[FrameType]:
    """Returns the function whose with statement has called the package. None: the function can enter a block by hand,
    as ExitStack does, and so pass the lock to another thread or task."""
    frame = inspect.currentframe()
    while frame is not None and _is_wrapper(frame):
        frame = frame.f_back
    return frame if frame is not None and _ENTER.isdisjoint(frame.f_code.co_names) else None


def _current_task() -> object:
    with contextlib.suppress(RuntimeError):  # no event loop runs
        return asyncio.current_task()
    return None


class _Claim:
    """One call of lock or lead. The program's thread calls the public methods, and the worker the others."""

    def __init__(self, engine: _Engine, bell: _Bell, kind: str, name: str, holder: str) -> None:
        self._engine, self._caller, self._kind, self._name = engine, bell, kind, name
        self._value = json.dumps(_text("holder", holder) or "%s %d" % (socket.gethostname(), os.getpid())).encode()
        self._roster = _Roster(_roster_name(kind, name))  # until the call finds one to share
        self._bell = _Bell()  # of the job that waits for the lock
        self._key = ""
        self._put = _Operation(_CANCEL, "", b"")  # of the entry; this one is never sent
        self._removal: Optional[_Operation] = None
        self._patience = 0.0  # until when the caller waits for the removal
        self._taken = False
        self._block: Optional[FrameType] = None  # the function with the holder's block
        self._task = _current_task() if isinstance(bell, _TaskBell) else None
        self._finalizer: object = None
        self.lost = False  # the program has learned of the loss, so the lock never comes back

    async def take(self, timeout: Optional[float], handle: object) -> Lock:
        """Waits for the lock. If the program drops the handle, the worker gives the lock up."""
        _warn_without_threads("a lock" if self._kind == "lock" else "an election")
        engine, until = self._engine, _until(timeout)
        if until is None:
            self._refuse_nesting()
        self._block, self._finalizer = _block_frame(), engine.worker.finalizer(handle, self._give_up)
        token = await engine.worker.call(self._caller, self._take, until, timeout is not None and timeout < _INSTANT)
        return Lock(self, token)

    async def _take(self, bell: _Bell, until: Optional[float], once: bool) -> int:
        """Waits until the entry is the first one, and returns its token. A single attempt outlasts until."""
        engine, began, self._bell = self._engine, time.monotonic(), bell
        grace = began + _UNSENT if once else until
        self._join()
        while True:
            await engine.wait(bell, self._is_settled, until)
            await engine.wait(bell, lambda: self._is_settled() or self._is_blocked(), grace)
            engine.owner.check()
            if engine.is_over():
                raise engine.over()
            if self._put.outcome not in ("", "done", "unknown"):
                raise self._put.failure()
            if self._put.outcome and self._roster.fault is not None:
                raise self._roster.fault
            if self._holds():
                self._taken = True
                self._roster.blocks[self._key] = self._encloses_caller
                return engine.epoch + self._roster.versions[self._key]
            now = time.monotonic()
            if once and grace is not None and engine.withheld:  # the attempt waits out the leases of earlier data
                grace = max(grace, engine.withheld + _UNSENT)
            if once and grace is not None:  # the attempt takes several commits
                grace = max(grace, began + _UNSENT + engine.negotiation.pause)
            if until is not None and grace is not None and now >= (until if self._is_blocked() else grace):
                raise TimeoutError(self._obstacle())
            if self._is_gone():
                self._leave()
                self._join()

    def held(self) -> bool:
        if self._engine.owner.forked():
            return False
        if not self._holds():
            self.lost = True
        return not self.lost

    async def await_loss(self, bell: _Bell) -> None:
        """Returns when the lock is lost. Another task calls it, with a bell of its own."""
        await self._engine.worker.call(bell, self._await_loss)

    async def _await_loss(self, bell: _Bell) -> None:
        while self.held():
            self._roster.bells[self._key] = bell
            until = min(self._engine.until, time.monotonic() + _RESUME)
            await self._engine.wait(bell, lambda: not self._holds(), until)

    async def release(self, is_done: bool) -> None:
        """Removes the entry, and waits a short time for that. After a block that is done, it raises DataError unless
        the program has held the lock all the time."""
        engine = self._engine
        try:
            if not engine.owner.forked() and engine.worker.can_wait():
                await engine.call(self._caller, self._release, is_done)
        finally:
            self.abandon()

    def abandon(self) -> None:
        """Removes the entry, without waiting. It may be repeated."""
        self.lost = True
        if self._finalizer is not None:
            self._engine.worker.post(self._give_up)

    async def _release(self, bell: _Bell, is_done: bool) -> None:
        kept = not is_done or not self.lost and self._holds()
        if not kept and not self.lost and not self._is_gone():
            # Only the lease is over, perhaps because the interpreter was busy. If the daemons still have the entry,
            # no other program has had the lock.
            proof = _ephemeral_change(self._roster.name, self._key, None, self._put.version)
            with contextlib.suppress(DataError, Error):
                await self._engine.do(bell, proof, time.monotonic() + _RELEASE)
                kept = True
        self._give_up()
        removal = self._removal
        if removal is not None:  # the engine repeats it until it is done
            removal.bell = bell
            await self._engine.wait(bell, lambda: removal and removal.outcome, self._patience)
        if not kept:
            raise self.loss()

    def loss(self) -> DataError:
        return DataError("lost", "the %s %r was lost; another program may have taken over" % (self._kind, self._name))

    def _give_up(self) -> None:
        if isinstance(self._bell, _Job):
            self._bell.withdraw()
        self._leave()
        self._block = self._task = self._finalizer = None

    def _encloses_caller(self) -> bool:
        """Reports whether the program's thread is inside the block of this claim, and so prevents its release.

        The thread does not tell, because a pool's thread can take a lock for one request, and then wait for it for
        another one. Nor does the stack alone, because an eager task starts on the stack of its creator."""
        if not self._holds() or self._task is not None and self._task is not _current_task():
            return False
        frame = inspect.currentframe()
        while frame is not None and frame is not self._block:
            frame = frame.f_back
        return frame is not None

    def _refuse_nesting(self) -> None:
        """Raises DataError if the program's thread is inside the block of the same lock."""
        blocks = self._engine.rosters.get(self._roster.name, self._roster).blocks
        if any(encloses_caller() for encloses_caller in blocks.copy().values()):
            text = "%s %r: this call is inside a block that has it; it would wait for itself"
            raise DataError("invalid", text % (self._kind, self._name))

    def _join(self) -> None:
        """Puts a new entry at the end of the roster."""
        engine, name = self._engine, self._roster.name
        engine.start()
        shared = engine.rosters.get(name)
        if shared is None or shared.fault is not None:
            self._roster = _Roster(name)
            engine.open(self._roster)
            engine.rosters[name] = self._roster
        else:
            self._roster = shared
        unique = self._roster.own_prefix + secrets.token_hex(11)
        self._key = "%s@%d" % (unique, time.time())  # "evensong locks" shows the time as an age
        self._put, self._removal = _ephemeral_change(name, self._key, self._value), None
        self._put.bell = self._bell
        self._roster.bells[self._key] = self._bell
        engine.updates.submit(self._put)

    def _leave(self) -> None:
        engine, roster = self._engine, self._roster
        self.lost = self._taken
        engine.updates.withdraw(self._put)
        if self._put.number and self._removal is None and not engine.closed:
            now = time.monotonic()  # the engine forgets its lease as soon as the last roster is gone
            retreat = 0 if engine.stalls() else _RETREAT
            self._patience = min(engine.until, now + _RELEASE) if self._taken else now + retreat
            removal = _ephemeral_change(roster.name, self._key, None)
            removal.insists = True
            engine.updates.submit(removal)
            self._removal = removal
        roster.blocks.pop(self._key, None)
        roster.bells.pop(self._key, None)
        if not roster.bells:
            if engine.rosters.get(roster.name) is roster:
                del engine.rosters[roster.name]
            engine.drop(roster)

    def _holds(self) -> bool:
        """Reports whether the entry is the oldest one, and certainly still there.

        It needs no mutex, because it reads the lease first: the reader handles all earlier changes before a renewal."""
        is_first = self._engine.has_lease() and self._put.outcome == "done" and self._roster.first() == self._key
        return is_first and not self._is_gone()

    def _is_gone(self) -> bool:
        """Reports whether the entry has ended. It belongs to the registration that has put it."""
        put, roster = self._put, self._roster
        if put.outcome != "done":
            return bool(put.outcome)
        if self._engine.closed or roster.fault is not None:
            return True
        deleted = roster.whole and roster.position >= put.version and self._key not in roster.versions
        return deleted or put.client != self._engine.updates.client

    def _obstacle(self) -> str:
        """Says why the program does not have the lock, as far as it knows."""
        held = "another program " + ("holds the lock" if self._kind == "lock" else "leads")
        if self._engine.stalls():
            return "no quorum of the daemons is reachable"
        if self._engine.withheld and not self._is_blocked():
            return "the data is new, and the daemons give no lock until the leases of earlier data are over"
        return held if self._is_blocked() else held + ", or no quorum of the daemons is connected"

    def _is_settled(self) -> bool:
        return self._holds() or self._is_gone()

    def _is_blocked(self) -> bool:
        """Reports whether the lock is known not to be available."""
        return self._engine.stalls() or self._key in self._roster.versions and self._roster.first() != self._key


class _Hold(_Block, contextlib.ContextDecorator):
    """The with block of Space.lock and Space.lead."""

    def __init__(
        self, engine: Callable[[], _Engine], kind: str, name: str, timeout: Optional[float], holder: str
    ) -> None:
        self._engine, self._names, self._timeout = engine, (kind, name, holder), timeout
        self._claim: Optional[_Claim] = None

    def _recreate_cm(self) -> _Hold:
        """Gives each call of a decorated function its own block."""
        return copy.copy(self)

    def __enter__(self) -> Lock:
        if self._claim is not None:
            raise RuntimeError("this block was entered before; call %s again" % self._names[0])
        self._claim = claim = _Claim(self._engine(), _ThreadBell(), *self._names)
        try:
            return _finish(claim.take(self._timeout, self.handle()))
        except BaseException:
            _finish(claim.release(is_done=False))
            raise

    def leave(self, kind: Optional[type], *_: object) -> None:
        if self._claim is not None:
            _finish(self._claim.release(is_done=kind is None))
