# SPDX-License-Identifier: Apache-2.0
"""Returns a space to the daemon on its machine, which alone can watch the process."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Callable, Optional

from ._errors import Code, Error
from ._link import _UNSENT, _Link, _Search
from ._roamer import _PAUSE

# Seconds:
_RETRY = 1.0  # the shortest pause before a return, and the longest one between two attempts
_STEADY = 60.0  # the longest pause before a return, and the stay after which the local daemon counts as steady


class _Return:
    """Searches for the local daemon while the space uses another one. Only the reading thread calls its methods."""

    def __init__(self, addresses: Sequence[str], connect: Callable[[str], _Link]) -> None:
        self._addresses = addresses
        self._connect = connect
        self._search: Optional[_Search] = None
        self._due: Optional[float] = None  # when the search begins; None: no return is planned
        self._returned = -math.inf  # when the space last returned
        self._pause = 0.0  # before that return

    def take(self, epoch: int, now: float) -> Optional[_Link]:
        """Returns a connection to a local daemon with the data of an epoch, or None. It does not wait."""
        if self._due is None:
            self._due = now + self._next_pause(now)
        if now < self._due:
            return None
        if self._search is None:
            self._search = _Search(self._addresses, self._connect_caught_up, _PAUSE, _RETRY)
        link = self._search.take(0)
        if link is None:
            return None
        self.stop()
        if link.report().epoch != epoch:  # the daemon may have begun alone, and two programs would hold one lock
            link.close()
            self._due = now + _RETRY
            return None
        self._returned = now
        return link

    def stop(self) -> None:
        """Ends the search. The next call of take begins with a pause."""
        if self._search is not None:
            self._search.end()
        self._search = None
        self._due = None

    def _next_pause(self, now: float) -> float:
        """Doubles the pause while the space soon leaves the local daemon again. Each move copies all maps, and each
        stall can end a short lease."""
        if now - self._returned > _STEADY:
            self._pause = 0.0
        self._pause = min(max(2 * self._pause, _RETRY), _STEADY)
        return self._pause

    def _connect_caught_up(self, address: str) -> _Link:
        """Refuses a daemon that still loads the data, because the lease would run out there. The search calls it."""
        link = self._connect(address)
        try:
            if link.has_caught_up(_UNSENT):
                return link
            raise Error(Code.CONNECTION_CLOSED, "the daemon has not caught up")
        except Error:
            link.close()
            raise
