# SPDX-License-Identifier: Apache-2.0
"""Lets the callers of one space take turns on a key, in the order in which they asked.

Callers that read and write the same key would only fail each other's conditions. Turns only save that work: the
conditions at the daemons keep updates atomic. So a caller may always run without a turn."""

from __future__ import annotations

import contextvars
import itertools
import math
import time
from collections import OrderedDict
from typing import Any, Callable, Optional

from ._bells import _Bell
from ._errors import DataError, _is_interrupt
from ._uwsgi import _before_fork
from ._worker import _Block, _Job, _Run, _Worker

_Place = tuple[str, str]  # a map and a key, or a counter and an empty key
_Wants = dict[_Place, bool]  # the places that a caller reads; True: it also writes there

# These times are in seconds.
_TURN = 1.0  # the longest that a blocked function, or a call that keeps failing, delays the next caller
_REQUEST = 20.0  # the same limit for a request, which times out earlier unless its event loop has stopped
_OUTAGE = 4.0  # if a request fails after this time, the callers in line fail with it
_NEAR, _FAR = 0.1, 5.0  # the intervals at which the next caller, and those further back, check the holder's time
_LINGER = 5.0  # for which the worker of a Data waits for further calls

# The turn of the function that runs in this thread or task.
_enclosing: contextvars.ContextVar[Optional[_Turn]] = contextvars.ContextVar("evensong.turn", default=None)


class _Line:
    """The callers that want a place. The first one has it."""

    def __init__(self) -> None:
        self.turns: OrderedDict[_Turn, None] = OrderedDict()
        self.writers: set[_Turn] = set()

    def first(self) -> Optional[_Turn]:
        return next(iter(self.turns), None)

    def front(self) -> list[_Turn]:
        """Returns the first caller, and the one that watches its time."""
        return list(itertools.islice(self.turns, 2))


class _Lines:
    """The lines of one space in one process. Only the worker changes them."""

    def __init__(self, worker: Optional[_Worker] = None) -> None:
        self.at: dict[_Place, _Line] = {}  # none is empty
        self.worker = worker or _Worker(self.at.__len__, _LINGER)


class _Turn(_Block):
    """The seats of one call. Its turn begins when it is first in all of its lines.

    Turns cannot wait for each other in a cycle. A call takes all seats at once, so two calls have the same order in all
    lines. A call from a function that has seats takes none. The time limit ends waits that pass through other threads.

    The program's thread calls the public methods, which pass the private ones to the worker."""

    def __init__(self, lines: _Lines, new_bell: Callable[[], _Bell]) -> None:
        self._lines, self._new_bell = lines, new_bell
        self._seats: _Wants = {}
        self._bells: list[_Bell] = []  # several, if a function reads concurrently
        self._has_asked = False  # the worker knows of the call
        self._has_queued = False  # it has had seats, even if it has lost them
        self._asked = 0.0  # when it took its seats
        self._began = self._until = math.inf  # infinite while it waits
        self._failure: Optional[DataError] = None
        self._outer = _enclosing.get()
        self._finalizer: object = None

    def __enter__(self) -> _Turn:
        self._finalizer = self._lines.worker.finalizer(self.handle(), self._leave)
        _enclosing.set(self)
        return self

    def leave(self, kind: Optional[type], *_: object) -> None:
        _enclosing.set(self._outer)
        if self._has_asked:
            self._lines.worker.post(self._leave)
        self._finalizer = None

    async def take(self, wants: _Wants) -> None:
        """Waits for the turn of the next run. A young turn continues if it has the seats."""
        if wants or self._has_asked:
            await self._ask(self._take, wants)

    async def before_read(self, places: list[_Place]) -> None:
        """Lets a call without seats wait for the writers of some places, which would make its read stale."""
        if self._began == math.inf if self._seats else not self._lines.at.keys().isdisjoint(places):
            await self._ask(self._before_read, places)

    async def may_commit(self, wants: _Wants) -> bool:
        """Reports whether to send a change. A call must queue before it passes the callers that wait. One that has
        outlasted its turn may pass them, because slow functions would otherwise end each other's turns for ever."""
        return not wants or await self._ask(self._may_commit, wants) is not False

    async def _ask(self, run: _Run[Any], argument: object) -> Any:
        """Runs a step in the worker. Where no thread can run, the call continues without a turn."""
        worker = self._lines.worker
        if _before_fork() or worker.owner.forked():
            return None
        self._has_asked = True
        try:
            return await worker.call(self._new_bell(), run, argument)
        except RuntimeError as e:
            if _is_interrupt(e):
                raise
            return None

    async def _take(self, bell: _Bell, wants: _Wants) -> None:
        if self._seats:
            needed = self._needed(wants).items()
            is_young = 0 <= time.monotonic() - self._began < _TURN
            if is_young and all(self._seats.get(place, -1) >= writes for place, writes in needed):
                return
            self._vacate(list(self._seats))
        if not self._enter(self._needed(wants)):
            await self._wait(bell)

    async def _before_read(self, bell: _Bell, places: list[_Place]) -> None:
        if not (self._has_begun() if self._seats else self._enter(self._needed(dict.fromkeys(places, False)))):
            await self._wait(bell)

    async def _may_commit(self, _: _Bell, wants: _Wants) -> bool:
        if self._has_queued:
            self._vacate([place for place in self._seats if not wants.get(place)])
            return True
        needed = self._needed(wants)
        return not any(place in self._lines.at for place in needed) and self._enter(needed)

    def _leave(self) -> None:
        for bell in self._bells[:]:
            if isinstance(bell, _Job):
                bell.withdraw()
        self._vacate(list(self._seats))
        self._outer = None

    async def pause(self, seconds: float) -> None:
        """Lets the thread or the task of the call sleep."""
        await self._new_bell().wait(seconds)

    def extend(self, for_request: bool) -> None:
        """Sets the time limit anew, before or after a request."""
        if self._began != math.inf:
            self._until = time.monotonic() + (_REQUEST if for_request else _TURN)

    def share(self, failure: DataError, sent: float) -> None:
        """Passes a timeout on to the callers in line, so that they do not each wait for one in turn."""
        now = time.monotonic()
        if now - sent < _OUTAGE or failure.outcome not in ("no majority", "unanswered", "unknown"):
            return
        outcome, text = failure.outcome, str(failure)
        if outcome == "unknown":
            outcome, text = "unanswered", "nothing was done: no quorum has confirmed an earlier change of the key"
        self._lines.worker.post(lambda: self._fail_others(outcome, text, now))

    def _fail_others(self, outcome: str, text: str, now: float) -> None:
        for turn in {turn for place in self._seats for turn in self._lines.at[place].turns}:
            if turn is not self and now - turn._asked >= _TURN:
                turn._failure = DataError(outcome, text)
                turn._ring()

    async def _wait(self, bell: _Bell) -> None:
        """Waits until the turn begins."""
        self._bells.append(bell)
        try:
            while True:
                failure, self._failure = self._failure, None
                if failure is not None:
                    raise failure
                self._end_overdue()
                if self._has_begun():
                    return
                is_near = any(self in self._lines.at[place].front() for place in self._seats)
                bell.armed = True
                await bell.wait(_NEAR if is_near else _FAR)
        finally:
            self._bells.remove(bell)

    def _needed(self, wants: _Wants) -> _Wants:
        """Returns the wants that need a seat. Readers do not delay each other."""
        outer, at = self._outer, self._lines.at
        while outer is not None:
            if outer._seats:
                return {}
            outer = outer._outer
        return {place: writes for place, writes in wants.items() if writes or place in at and at[place].writers}

    def _enter(self, seats: _Wants) -> bool:
        """Takes seats at the ends of their lines, and reports whether the turn has begun."""
        self._began = self._until = math.inf
        self._seats, self._asked, self._failure = seats, time.monotonic(), None
        for place, writes in seats.items():
            self._has_queued = True
            line = self._lines.at.setdefault(place, _Line())
            line.turns[self] = None
            if writes:
                line.writers.add(self)
        return self._has_begun()

    def _has_begun(self) -> bool:
        """Reports whether the call is first in all of its lines. The first such answer starts its time."""
        if self._began == math.inf:
            for place in self._seats:
                line = self._lines.at.get(place)
                if line is not None and line.first() is not self:
                    return False
            now = time.monotonic()
            self._began, self._until = now, now + _TURN
        return True

    def _end_overdue(self) -> None:
        for place in list(self._seats):
            first = self._lines.at[place].first()
            if first is not None and first is not self and first._has_begun() and time.monotonic() >= first._until:
                first._vacate(list({**first._seats, place: False}))

    def _vacate(self, places: list[_Place]) -> None:
        """Leaves lines."""
        for place in places:
            self._seats.pop(place, None)
            line = self._lines.at.get(place)
            if line is not None:
                line.writers.discard(self)
                line.turns.pop(self, None)
                if not line.turns:
                    del self._lines.at[place]
                    continue
                for turn in line.front():
                    turn._ring()

    def _ring(self) -> None:
        for bell in list(self._bells):
            bell.ring()
