# SPDX-License-Identifier: Apache-2.0
"""Replicated data over a connection of its own, for threads."""

from __future__ import annotations

import contextlib
import ssl
from collections.abc import Iterator, Sequence
from typing import Any, Optional, Union

from ._arguments import _TTL
from ._bells import _finish, _ThreadBell
from ._data import Data, Entry
from ._drafts import _Lacks
from ._engine import _Engine
from ._handshake import NULL, Auth
from ._locks import Leader, Lock, _Hold, _leader, _roster_name
from ._terms import Terms
from ._turns import _Lines
from ._worker import _Handle


class Space(Data):
    """Replicated data over a connection of its own.

        with evensong.Space(["4803@db1", "4803@db2"], "shop") as space:
            space.put_ephemeral("services", "db1:8080", {"version": 7})  # for as long as the program runs
            with space.lock("report") as lock:
                write_report(lock.token)
            for entry in space.watch("limits"):
                print(entry.key, entry.value)

    It has all calls of Data. If its daemon is lost, it connects to another one and goes on, and each change counts
    once. UnknownOutcome is rare: a change was sent, and no quorum of the daemons has answered for 15 s. A large
    change also gets twice the time that its bytes need.

    The space stays with the data that it has first reached, also through a recovery, an import or a new name of the
    cluster. If it finds only other data, as after a new bootstrap, calls raise DataError with the outcome "other data".
    To use that data, open a new space. Otherwise the space continues when a daemon with its own data returns.

    addresses are those of one daemon or of several, as for connect, or only the names of hosts. The program learns the
    others by itself. The first argument can also be one address. Any thread may call all methods.

    Two options let the locks and ephemeral entries of a failed program pass on sooner. If the first daemon refuses
    one, the outcome of the DataError is "unsupported". The method terms returns the answer of the present daemon.

    lease is a shorter lease, of at least 1 s. The daemon gives at least twice the longest expected pause of its ring,
    and at most the usual lease. It costs six writes in each lease. A pause of the interpreter can end a lock if it
    lasts for three quarters of the lease, and so can slow commits.

    With release_on_exit, locks and entries end as soon as the kernel reports the end of the process. That needs Linux,
    and the Unix socket of a daemon. A child process, or a request on its way to a database, can outlive the process.
    While the local daemon is down, only the lease counts. The space returns to that daemon by itself.

    A forked child connects anew at its first call. Locks, watches and ephemeral entries stay with the parent. In
    uWSGI's master, the space is connected only during calls, so those three need the option lazy-apps.

    A signal handler may raise, and may make calls. If an interrupt ends a change, the change is not sent afterwards.
    If it was on its way, it may take effect."""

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
        self._space = self._latest.space
        self._named = bool(space)
        _finish(self._latest.connect(_ThreadBell()))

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

    def __enter__(self) -> Space:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the connection. Ephemeral entries and locks of the program end, too. It may be called more than once."""
        _finish(self._engine.close(_ThreadBell()))

    def watch(self, map: str, *, prefix: str = "", synced: bool = False, raw: bool = False) -> Iterator[Entry]:
        """Returns the entries of a map, sorted by key, and then each change, in an order that is the same for all
        programs. deleted marks a key that is gone. After a lost connection, several changes of a key can come as one.

        With prefix, the loop gets only the keys that begin with it. With synced, it also gets one mark between the
        first entries and the changes, even in an empty map: an Entry whose synced is true. With raw, values are bytes.

        The loop ends when the space is closed. It raises DataError if it is more than 8 MiB of changes behind."""
        engine, handle = self._engine, _Handle()
        feed = engine.feed(handle, map, prefix, synced)
        try:
            while entry := _finish(engine.next_entry(_ThreadBell, feed, raw)):
                yield entry
        finally:
            engine.end_feed(feed)

    def put_ephemeral(self, map: str, key: str, value: Any) -> int:
        """Sets a key for as long as this program runs, and returns its version. The entry is deleted when the program
        closes the space, ends, or has no connection to the daemons for a lease: 3 s with default timers. When it is
        back after that, it sets the key again, unless another program has set it. Any later put of the key makes the
        entry an ordinary one. Only this program can update the entry, which then stays ephemeral.

        If another program replaces the entry with an ephemeral one, this program sets the key again when it is free.
        So the entry outlasts a second instance of a service that starts and ends. For that, this program must be
        connected when its entry is replaced.

        After UnknownOutcome, the put may have taken effect. If it has, the program keeps the entry."""
        return _finish(self._engine.put_ephemeral(_ThreadBell(), map, key, value))

    def lock(self, name: str, timeout: Optional[float] = None) -> contextlib.AbstractContextManager[Lock]:
        """Waits until the program holds the lock of this name, and holds it until the end of the with block. Programs
        get it in the order in which they asked. It is the same lock as in Go and in "evensong lock". Raises
        TimeoutError after timeout seconds. With 0, it takes a free lock and does not wait for a holder. That attempt
        gives up after about 2 s if the daemon is silent, and after 5 s without a majority. In new or recovered data,
        the daemons give no lock for the length of one lease. The attempt waits until that time is over. Without a
        timeout, a call inside the with statement of the same lock raises DataError, because it would wait for ever.

        If the program has no connection to a majority of the daemons for a lease, another program can get the lock.
        So call held in long work, and use the token. If the lock is lost before the block ends, the end raises
        DataError."""
        return _Hold(lambda: self._engine, "lock", name, timeout, "")

    def lead(
        self, name: str, timeout: Optional[float] = None, *, holder: str = ""
    ) -> contextlib.AbstractContextManager[Lock]:
        """Waits until the program leads the election of this name, and leads until the end of the with block. It is the
        same election as in Go and in "evensong elect". In all else it is like lock. To stand again after a loss, call
        it again.

        holder is the name that leader returns, such as an address. The default is the host and the process ID."""
        return _Hold(lambda: self._engine, "lead", name, timeout, holder)

    def leader(self, name: str) -> Optional[Leader]:
        """Returns the program that leads an election, or None. The leader can change at any moment."""
        entries = list(self.entries(_roster_name("lead", name)))
        return _leader(entries, self._ask(do="status"), self._engine)

    async def _owns(self, place: tuple[str, str], version: int) -> bool:
        return await self._engine.owns(_ThreadBell, place, version)

    def _lacks(self) -> _Lacks:
        return lambda places: self._engine.lacks(_ThreadBell(), places)

    def _answer(self, request: dict[str, Any], until: float) -> dict[str, Any]:
        return _finish(self._engine.answer(_ThreadBell(), request, until))
