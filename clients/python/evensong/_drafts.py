# SPDX-License-Identifier: Apache-2.0
"""Runs the function of update or transact until its outcome counts. One loop serves threads and tasks."""

from __future__ import annotations

import json
import time
from collections.abc import Awaitable, Coroutine, Iterable
from typing import Any, Callable, Optional

from ._arguments import _TTL, _number, _text, _ttl, _wrong
from ._errors import Code, DataError, Error, UnknownOutcome, _is_interrupt
from ._turns import _OUTAGE, _Place, _Turn, _Wants
from ._values import _STORE, _answered, _decoded, _key_field, _raw, _read_back, _refuse_rounding, _stored

# Sends a request and returns its answer, or raises its refusal.
_Ask = Callable[[dict[str, Any]], Awaitable[dict[str, Any]]]
# Reports whether keys and counters are all missing at one moment.
_Lacks = Callable[[list[_Place]], Awaitable[bool]]
# Reports whether a key has an ephemeral entry of this program with a version. Version 0: one is about to return.
_Owns = Callable[[_Place, int], Awaitable[bool]]
# The result of a function, or its exception. A coroutine cannot raise StopIteration, so the loop returns both.
_Ending = tuple[Any, Optional[Exception]]

# The key of a condition. The puts of the keys in the following conditions keep a time to live, and do not renew it.
_KEEP_MARK = "\0keep"
# The seconds between two reads of an entry that is about to expire.
_EXPIRY_PAUSE = 0.1
# The seconds that an update waits for the return of an ephemeral entry.
_RETURN = 5.0
# The most keys in one request, and their bytes in JSON. A message in the Spread protocol has room for them.
_MOST_KEYS, _MOST_KEY_BYTES = 1000, 128 << 10
# These outcomes depend on the state of the daemons, and not on the values that a function has read.
_OUTAGES = ("unknown", "no majority", "unanswered", "busy", "failed", "other data")


class _Draft:
    """The reads and changes of one run of a function. The subclasses offer the reads, for threads or for tasks."""

    _is_async = False  # the function is a coroutine
    _space = ""  # a transaction sets it

    def __init__(self, ask: _Ask, owns: _Owns, lacks: Optional[_Lacks] = None) -> None:
        self._send, self._owns, self._lacks = ask, owns, lacks
        self._turn: Optional[_Turn] = None
        self._may_lag = False  # the function reads without a quorum, because the end of the run checks each version
        self._read: dict[_Place, tuple[Any, int]] = {}  # values with their versions; version 0: there is none
        self._counts: dict[str, tuple[int, int]] = {}  # the same for counters
        self._answers: dict[_Place, dict[str, Any]] = {}  # to the reads of keys
        self._deleted: set[_Place] = set()  # a later put replaces the entry, although it was read
        self._reread: set[_Place] = set()  # the function has read its own put
        self._kept: list[_Place] = []  # their puts have the time that the entries have left
        self._failed: dict[_Place, Exception] = {}  # reads without an answer
        self._changes: dict[_Place, dict[str, Any]] = {}
        self._sums: dict[str, int] = {}
        self._ended = False

    def put(self, map: str, key: str, value: Any, *, ttl: _TTL = None) -> None:
        """Sets a key to the value as it is at this call. ttl has the same meaning as in Data.put. If the transaction
        has read the key, the entry otherwise keeps its time to live or its owner, as in update. To replace such an
        entry with a permanent one, call delete first."""
        place = self._place(map, key)
        step: dict[str, Any] = {"do": "put", "map": map, "key": key, **_stored(value), **_ttl(ttl)}
        earlier = self._changes.get(place, {})
        if "ttl" in earlier and (self._is_update(place) or place in self._reread):
            step.setdefault("ttl", earlier["ttl"])
        if self._is_update(place):
            _refuse_rounding(self._answers.get(place, {}).get("source", b""), step)
        self._changes[place] = step

    def delete(self, map: str, key: str) -> None:
        """Removes a key. It may be missing."""
        self._changes[self._place(map, key)] = {"do": "delete", "map": map, "key": key}
        self._deleted.add((map, key))
        self._reread.discard((map, key))

    def add(self, counter: str, delta: int = 1) -> None:
        """Adds to a counter. A new counter begins at 0."""
        self._place(_text("counter", counter), "")
        self._sums[counter] = self._sums.get(counter, 0) + _number("delta", delta)

    def _place(self, map: str, key: str) -> _Place:
        """Checks the arguments, and that the function of the transaction is still running."""
        if self._ended:
            raise RuntimeError("the function of this transaction has returned; use a transaction only inside it")
        return _text("map", map), _text("key", key)

    def _is_update(self, place: _Place) -> bool:
        return place in self._read and place not in self._deleted

    async def _get(self, map: str, key: str, default: Any) -> Any:
        place = self._place(map, key)
        if place not in self._changes and place not in self._read:
            names = {"map": map, "key": key}
            # Of two tasks that read the key at once, the first one sets the version for both.
            self._read.setdefault(place, self._note(names, await self._load([place], names)))
        change = self._changes.get(place)
        if change is not None:
            if change["do"] != "put":
                return default
            self._reread.add(place)
            return _read_back(self._space, change)
        value, version = self._read[place]
        return value if version else default

    async def _get_many(self, map: str, keys: Iterable[str]) -> dict[str, Any]:
        if isinstance(keys, (str, bytes)):
            raise _wrong("keys", keys, "a list of str")
        places = list(dict.fromkeys(self._place(map, key) for key in keys))
        unread = [place for place in places if place not in self._changes and place not in self._read]
        unread = [place for place in unread if "key" in _key_field("key", place[1])]
        while unread:
            del unread[: await self._load_page(map, unread[:_MOST_KEYS])]
        values = {key: await self._get(map, key, self) for _, key in places}  # it reads binary keys and large values
        return {key: value for key, value in values.items() if value is not self}

    async def _load_page(self, map: str, places: list[_Place]) -> int:
        """Reads the first keys of a list with one request, and returns their number."""
        keys = [key for _, key in places]
        while len(json.dumps(keys)) > _MOST_KEY_BYTES:
            del keys[len(keys) // 2 :]
        page = await self._load(places[: len(keys)], {"map": map, "keys": keys, "raw": True})
        entries = page["entries"] if page else []
        for place, entry in zip(places, entries):
            if "version" not in entry:
                self._read.setdefault(place, (None, 0))
            elif "size" not in entry and place not in self._read:
                entry["source"] = raw = _raw(entry)
                value = _decoded(self._space, map, raw)
                if value is raw or (self._space, map) == _STORE:
                    del entry["source"]  # it is no JSON
                self._answers[place], self._read[place] = entry, (value, entry["version"])
        return len(entries) or len(keys)

    async def _count(self, counter: str) -> int:
        place = self._place(_text("counter", counter), "")
        if counter not in self._counts:
            value, version = self._note({}, await self._load([place], {"counter": counter}))
            self._counts.setdefault(counter, (value or 0, version))
        return self._counts[counter][0] + self._sums.get(counter, 0)

    async def _load(self, places: list[_Place], names: dict[str, Any]) -> Optional[dict[str, Any]]:
        """Reads for the function. A failure ends the call even if the function catches it, because no condition would
        protect the changes that follow."""
        try:
            if self._turn is not None:
                await self._turn.before_read(places)
            answer = await self._look_up(names)
        except Exception as e:
            self._failed.update(dict.fromkeys(places, e))
            raise
        for place in places if self._failed else ():
            self._failed.pop(place, None)
        return answer

    async def _look_up(self, names: dict[str, Any]) -> Optional[dict[str, Any]]:
        """Makes a read that the end of the run checks. A refusal has no version, so a quorum must repeat it."""
        if self._may_lag:
            began = time.monotonic()
            try:
                return await self._ask({"do": "get", **names, "stale": True}, "not found")
            except DataError as e:
                if _is_interrupt(e) or time.monotonic() - began >= _OUTAGE:
                    raise
        return await self._ask({"do": "get", **names}, "not found")

    async def _fetch(self, names: dict[str, Any]) -> tuple[Any, int]:
        """Reads with a quorum."""
        return self._note(names, await self._ask({"do": "get", **names}, "not found"))

    def _note(self, names: dict[str, Any], answer: Optional[dict[str, Any]]) -> tuple[Any, int]:
        """Keeps the answer to a read, and returns its value and version."""
        if answer is None:
            return None, 0
        if "key" in names:
            self._answers[names["map"], names["key"]] = answer
        return _answered(answer), answer["version"]

    async def _ask(self, request: dict[str, Any], tolerated: str) -> Optional[dict[str, Any]]:
        """Returns the answer to a request, or None after the tolerated outcome."""
        turn, sent = self._turn, time.monotonic()
        try:
            if turn is not None:
                turn.extend(for_request=True)
            return await self._send(request)
        except DataError as e:
            if e.outcome == tolerated:
                return None
            if turn is not None:
                turn.share(e, sent)
            raise
        finally:
            if turn is not None:
                turn.extend(for_request=False)

    async def _prepare(self) -> None:
        """Runs before the function."""

    def _wants(self) -> _Wants:
        wants = {place: place in self._changes for place in self._read}
        for counter in self._counts:
            wants[counter, ""] = counter in self._sums
        return wants

    def _checks(self) -> list[tuple[dict[str, Any], int]]:
        """Returns the keys and counters that the function has read, with their versions."""
        checks = [({"map": map, "key": key}, version) for (map, key), (_, version) in self._read.items()]
        return checks + [({"counter": counter}, version) for counter, (_, version) in self._counts.items()]

    def _transaction(self, steps: list[dict[str, Any]]) -> dict[str, Any]:
        checks: list[dict[str, Any]] = [{**names, "version": version} for names, version in self._checks()]
        if self._kept:
            kept = set(self._kept)
            checks.sort(key=lambda check: (check.get("map"), check.get("key")) in kept)
            checks.insert(-len(kept), {"map": self._kept[0][0], "key": _KEEP_MARK, "version": 0})
        return {"do": "transact", "if": checks, "then": steps}

    def _request(self) -> dict[str, Any]:
        """Returns the request that commits the changes."""
        sums = ({"do": "add", "counter": counter, "value": n} for counter, n in self._sums.items())
        return self._transaction([*self._changes.values(), *sums])

    async def _conclude(self, turn: _Turn, error: Optional[Exception]) -> bool:
        """Reports whether the outcome of the function counts. If it has not raised, this commits its changes."""
        try:
            for failure in self._failed.values():
                raise failure
            if error is None and (self._changes or self._sums):
                return await self._commit(turn)
        except (DataError, Error, TypeError, UnicodeError) as e:
            # An old value can cause a refusal, too.
            if _outcome(e) in _OUTAGES or _is_interrupt(e) or await self._confirm(e):
                raise
            return False
        return await self._confirm(error)

    async def _confirm(self, error: Optional[Exception]) -> bool:
        """Reports whether a result or an error rests on current reads."""
        try:
            return await self._is_current()
        except DataError as e:
            if error is None:
                raise
            raise e from error

    async def _commit(self, turn: _Turn) -> bool:
        if not await self._may_commit(turn):
            return False
        for place, step in self._changes.items():
            if self._is_update(place) and "ttl" not in step and not await self._keep_end(turn, place, step):
                return False
        return await self._ask(self._request(), "conflict") is not None

    async def _keep_end(self, turn: _Turn, place: _Place, step: dict[str, Any]) -> bool:
        """Lets a put keep the end of the entry that the function has read. It returns False if that entry is gone."""
        version = self._read[place][1]
        if not version:
            return await self._stays_missing(turn, place)
        while True:
            answer = self._answers[place]
            if await self._owns(place, version):
                step["ephemeral"] = True
                break
            if "ttl" not in answer and "owned" not in answer:
                break
            # The function has used up some of the time, and an owner may have gone.
            if (await self._fetch({"map": place[0], "key": place[1]}))[1] != version:
                return False
            if await self._owns(place, version):  # the program has just restored the entry
                continue
            keep = _time_left(place, self._answers[place])
            if keep:
                step["ttl"] = keep
                self._kept.append(place)
                break
            await turn.pause(_EXPIRY_PAUSE)  # any put would prolong the entry, so wait for its end
        return True

    async def _stays_missing(self, turn: _Turn, place: _Place) -> bool:
        """Waits while an ephemeral entry of this program is about to return. A put would make the key permanent."""
        until = time.monotonic() + _RETURN
        while await self._owns(place, 0):
            if time.monotonic() > until:
                raise DataError("busy", "nothing was changed: the ephemeral %s/%s is not back yet; try again" % place)
            await turn.pause(_EXPIRY_PAUSE)
            if (await self._fetch({"map": place[0], "key": place[1]}))[1]:
                return False
        return True

    async def _may_commit(self, turn: _Turn) -> bool:
        return await turn.may_commit(self._wants())

    async def _is_current(self) -> bool:
        """Reports whether all reads still have their versions, at one moment."""
        checks = sorted(self._checks(), key=lambda check: check[1])
        if len(checks) > 1:
            try:
                return await self._ask(self._transaction([]), "conflict") is not None
            except UnknownOutcome as e:
                raise DataError("unanswered", "nothing was changed: no quorum has confirmed the reads") from e
            except (DataError, Error) as e:
                # The program may only read, or has read too much for one request. Reading again then proves the moment
                # of the first new read, because versions never return. Only that read may be of a missing key.
                if _outcome(e) not in ("refused", "invalid", "too large"):
                    raise
                if checks[1][1] == 0:
                    if not await self._still_lacks(e):
                        return False
                    checks = [check for check in checks if check[1]]
        for names, version in checks:
            if (await self._fetch(names))[1] != version:
                return False
        return True

    async def _still_lacks(self, refusal: Exception) -> bool:
        """Reads all missing keys and counters at one moment. Single reads cannot, because a key can come and go."""
        if self._lacks is None:
            text = "to confirm several missing keys without a write, use Space: %s" % refusal
            raise DataError(_outcome(refusal), text)
        keys = [place for place, (_, version) in self._read.items() if not version]
        return await self._lacks(keys + [(name, "") for name, (_, version) in self._counts.items() if not version])


class _Replacement(_Draft):
    """One run of the function of update."""

    def __init__(self, ask: _Ask, owns: _Owns, map: str, key: str) -> None:
        super().__init__(ask, owns)
        self._map, self._key = map, key

    async def _prepare(self) -> None:
        names = {"map": self._map, "key": self._key}
        self._read[self._map, self._key] = self._note(names, await self._look_up(names))

    def replace(self, change: Callable[[Any], Any]) -> Any:
        value = change(self._read[self._map, self._key][0])
        self.put(self._map, self._key, value)
        return value

    async def _may_commit(self, turn: _Turn) -> bool:
        return True  # it has waited for its turn before the read

    def _request(self) -> dict[str, Any]:
        place = self._map, self._key
        if self._kept or "ephemeral" in self._changes[place]:
            return super()._request()
        return {**self._changes[place], "version": self._read[place][1]}


def _outcome(e: Exception) -> str:
    """Returns the outcome of a request that has raised."""
    if isinstance(e, Error):
        return "too large" if e.code == Code.MESSAGE_TOO_LONG else "unanswered"
    return e.outcome if isinstance(e, DataError) else "invalid"


def _time_left(place: _Place, answer: dict[str, Any]) -> float:
    """Returns the ttl with which a put keeps the end of an entry that is not permanent. Zero means that it is over."""
    if "keep" in answer:
        return float(answer["keep"])
    if "owned" in answer:
        why = "ends with another program or with a lease of etcd; let its owner update it, or replace it with put"
    else:
        why = "has a time to live, and this daemon is too old to keep it; upgrade the daemons, or put it with ttl"
    raise DataError("refused", "nothing was changed: %s/%s %s" % (*place, why))


async def _retry(turn: _Turn, wants: _Wants, new_draft: Callable[[], _Draft], change: Callable[[Any], Any]) -> _Ending:
    """Runs a function until its reads are current at its end. Cancellations and interrupts pass at once.

    Only the first run reads without a quorum, so that a daemon that lags causes no busy loop."""
    may_lag = True
    with turn:
        while True:
            await turn.take(wants)
            draft = new_draft()
            draft._turn, draft._may_lag, may_lag = turn, may_lag, False
            await draft._prepare()
            ending: _Ending
            try:
                ending = (await change(draft) if draft._is_async else change(draft)), None
            except Exception as e:
                if _is_interrupt(e):
                    raise
                ending = None, e
            finally:
                draft._ended = True
            if await draft._conclude(turn, ending[1]):
                return ending
            wants = draft._wants()  # the next run will probably use the same keys


def _update(
    turn: _Turn, ask: _Ask, owns: _Owns, map: str, key: str, change: Callable[[Any], Any]
) -> Coroutine[Any, Any, _Ending]:
    wants = {(_text("map", map), _text("key", key)): True}
    return _retry(turn, wants, lambda: _Replacement(ask, owns, map, key), lambda draft: draft.replace(change))


def _result(ending: _Ending) -> Any:
    result, error = ending
    if error is not None:
        raise error
    return result
