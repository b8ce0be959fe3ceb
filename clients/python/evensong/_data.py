# SPDX-License-Identifier: Apache-2.0
"""The calls of replicated data, as JSON requests over a session."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import os
import time
from collections.abc import Iterable, Iterator
from typing import Any, Callable, Optional, TypeVar, Union

from ._arguments import _TTL, _number, _text, _ttl, _wrong
from ._bells import _finish, _ThreadBell
from ._drafts import _Ask, _Draft, _Lacks, _result, _retry, _update
from ._errors import Code, DataError, Error, UnknownOutcome, _is_interrupt
from ._roamer import Roamer
from ._session import Session, _Unanswered
from ._turns import _Lines, _Turn
from ._values import _STORE, _answered, _key, _key_field, _plain, _plain_value, _stored

# How long a daemon may take to answer, in seconds. It gives up itself after ten.
_ANSWER = 15.0

# The most entries that a daemon returns in one page of a list.
_PAGE = 1000

# How often a list begins before it fails, if it loses its snapshot each time.
_LIST_TRIES = 3


@dataclasses.dataclass(frozen=True)
class Entry:
    """A key of a map with its value."""

    key: str
    value: Any
    version: int
    """Changes with each put. Pass it to put or delete to change the key only if no other program has."""
    deleted: bool = False
    """The key is gone. Only Space.watch returns such entries."""

    # Programs unpack the four fields with dataclasses.astuple, so all else is a property.

    @property
    def ttl(self) -> Optional[float]:
        """The seconds that the entry had left when entry or entries read it. None: it has no time to live, or it comes
        from watch."""
        return vars(self).get("_ttl")

    @property
    def synced(self) -> bool:
        """This is no entry, but the mark with which watch(synced=True) ends the first entries. Its key is empty."""
        return self.key == ""

    def __repr__(self) -> str:
        text = "Entry(key=%r, value=%r, version=%r, deleted=%r" % (self.key, self.value, self.version, self.deleted)
        if self.ttl is not None:
            text += ", ttl=%r" % self.ttl
        return text + (", synced=True)" if self.synced else ")")


_Result = TypeVar("_Result")


def _decode_entry(key: str, answer: dict[str, Any]) -> Entry:
    entry = Entry(key, _answered(answer), answer["version"])
    if "ttl" in answer:
        vars(entry)["_ttl"] = float(answer["ttl"])
    return entry


def _checked(space: str, request: dict[str, Any]) -> dict[str, Any]:
    """Checks the types in a request, and completes it."""
    for field in ("map", "key", "counter"):
        _text(field, request.get(field, ""))
    if request.get("version", 0) is None:
        del request["version"]
    _number("version", request.get("version", 0))
    if not request.get("raw", True):
        del request["raw"]
    if (space, request.get("map")) == _STORE:
        request = dict(request)
        name = {"get": "key", "list": "after"}.get(request["do"])
        if name is not None and name in request:
            request.update(_key_field(name, request.pop(name)), raw=True)
    if request["do"] == "transact":
        request = {**request, "then": [_for_map(space, step) for step in request["then"]]}
    return {**_for_map(space, request), "space": space}


def _for_map(space: str, change: dict[str, Any]) -> dict[str, Any]:
    """Gives the value of a change the form that its map stores."""
    return _plain(change) if (space, change.get("map")) == _STORE else change


def _with_texts(space: str, request: dict[str, Any], answer: dict[str, Any]) -> dict[str, Any]:
    """Decodes the values of etcd's clients in an answer, unless the caller wants them raw."""
    if (space, request.get("map")) == _STORE and not request.get("raw"):
        for entry in (answer, *answer.get("entries", ())):
            if "bytes" in entry:
                entry["value"] = _plain_value(base64.b64decode(entry.pop("bytes")))
    return answer


def _range(map: str, prefix: Optional[str] = None) -> dict[str, Any]:
    """Returns the request that deletes the keys with a prefix, or the whole map."""
    if not _text("map", map):
        raise ValueError("map: the name is empty; to delete the whole space, call delete_all")
    if prefix == "":
        raise ValueError("prefix: it is empty; to delete all keys, call delete_map")
    if prefix is None:
        return {"do": "delete", "map": map, "all": True}
    return {"do": "delete", "map": map, "prefix": prefix}


def _everything(named: bool) -> dict[str, Any]:
    """Returns the request that deletes the space. An empty name means "main", but may come from an unset variable."""
    if not named:
        raise ValueError('space: the name is empty; to delete "main", open it by that name')
    return {"do": "delete", "all": True}


def _done(answer: dict[str, Any]) -> dict[str, Any]:
    """Returns an answer, or raises its refusal."""
    outcome = answer.get("outcome", "")
    if outcome == "done":
        return answer
    if answer.get("reason") == "unsupported":
        raise DataError(outcome, "the daemon does not know this request; upgrade the daemons")
    raise (UnknownOutcome if outcome == "unknown" else DataError)(outcome, answer.get("text", ""))


@contextlib.contextmanager
def _tolerate(outcome: str) -> Iterator[None]:
    """Ends a with block quietly at a DataError with this outcome."""
    try:
        yield
    except DataError as e:
        if e.outcome != outcome:
            raise


async def _list(ask: _Ask, space: str, map: str, prefix: str, raw: bool) -> list[Entry]:
    """Returns the entries of a map at one moment. It serves threads and asyncio alike."""
    if not _text("map", map):  # the daemon would list the maps of the space
        raise DataError("invalid", "the name of the map is empty")
    options = {"prefix": _text("prefix", prefix), "raw": bool(raw), "binary": (space, map) == _STORE}
    request: dict[str, Any] = {"do": "list", "map": map, "after": "", "limit": _PAGE}
    request.update((name, value) for name, value in options.items() if value)
    for _ in range(_LIST_TRIES):
        with _tolerate("not found"):  # the snapshot has ended, as with the loss of its daemon
            return await _pages(ask, request)
    raise DataError("conflict", "the list has lost its snapshot %d times; list the map again" % _LIST_TRIES)


async def _pages(ask: _Ask, request: dict[str, Any]) -> list[Entry]:
    """Reads all pages before the caller sees one, so that a slow loop does not outlast the snapshot."""
    page = await ask(request)
    if page.get("more"):  # only a long list needs a daemon that knows snapshots
        page = await ask({**request, "snapshot": "new"})
    found: list[Entry] = []
    while True:
        for e in page["entries"]:
            key = _key(base64.b64decode(e["key_bytes"])) if "key_bytes" in e else e["key"]
            if "size" in e:  # the value is too large for the list
                whole = await ask({"do": "get", "map": request["map"], "key": key, "raw": "raw" in request})
                if whole["version"] != e["version"]:
                    raise DataError("not found", "the value of the snapshot has been replaced")
                found.append(_decode_entry(key, whole))
            else:
                found.append(_decode_entry(key, e))
        if not page.get("more"):
            return found
        page = await ask({**request, "after": found[-1].key, "snapshot": page["snapshot"]})


class Transaction(_Draft):
    """Reads and changes of Data.transact. Changes become visible at its end, for all programs at once."""

    def __init__(self, data: Data) -> None:
        super().__init__(data._ask_blocking, data._owns, data._lacks())
        self._space = data._space

    def get(self, map: str, key: str, default: Any = None) -> Any:
        """Returns the value of a key, or default if there is none. It includes the changes of this transaction."""
        return _finish(self._get(map, key, default))

    def get_many(self, map: str, keys: Iterable[str]) -> dict[str, Any]:
        """Returns those of the keys that exist, with their values, as get does. It reads up to 1,000 keys with one
        request, which needs daemons that are newer than 0.8.0."""
        return _finish(self._get_many(map, keys))

    def count(self, counter: str) -> int:
        """Returns the value of a counter. It includes the changes of this transaction."""
        return _finish(self._count(counter))


class Data:
    """Replicated data: maps and counters that the daemons keep.

        with evensong.connect("4803@localhost") as session:
            data = evensong.Data(session)
            data.put("limits", "eu", {"PerSecond": 100})
            print(data.get("limits", "eu"))

    Each call waits for its answer, up to 15 seconds and one more for each 256 KiB that it sends. Several threads may
    call the same Data, also while others receive from the session. With asyncio use AsyncSpace.

    With a Roamer, calls go on at the next daemon after one is lost. A change that the lost daemon has not answered
    raises UnknownOutcome. It is never sent twice.

    A value is anything that json.dumps accepts, or bytes. Bytes that are valid JSON are read back as what they say.
    JSON that Python cannot decode, such as a list nested thousands deep, is read as bytes. With raw=True,
    every value is read as its stored bytes. Keys of a dict are read back as strings, so a dict with both 7 and "7"
    raises ValueError.

    The keys of etcd's clients are the map "keys" in the space "etcd". Their values are never JSON: put takes str or
    bytes, and a read returns str, or bytes if the value is not UTF-8. If such a key is not UTF-8,
    key.encode(errors="surrogateescape") returns its bytes."""

    def __init__(self, session: Union[Session, Roamer], space: str = "main") -> None:
        if not isinstance(session, (Session, Roamer)):
            raise _wrong("session", session, "a session of connect or roam")
        self._session = session
        self._space = _text("space", space) or "main"
        self._named = bool(space)
        self._all_lines: dict[int, _Lines] = {}  # by process: a forked child must not wait for its parent's threads

    @property
    def _lines(self) -> _Lines:
        return self._all_lines.get(os.getpid()) or self._all_lines.setdefault(os.getpid(), _Lines())

    def get(self, map: str, key: str, default: Any = None, *, raw: bool = False) -> Any:
        """Returns the value of a key, or default if there is none. It includes all changes that were done before."""
        entry = self.entry(map, key, raw=raw)
        return default if entry is None else entry.value

    def entry(self, map: str, key: str, *, raw: bool = False) -> Optional[Entry]:
        """Returns the value of a key with its version, or None if there is none."""
        with _tolerate("not found"):
            return _decode_entry(key, self._ask(do="get", map=map, key=key, raw=bool(raw)))
        return None

    def put(self, map: str, key: str, value: Any, version: Optional[int] = None, *, ttl: _TTL = None) -> int:
        """Sets a key, and returns its new version. With version, it does so only if the key has this version. Zero
        means that the key does not exist. Otherwise the outcome of the DataError is "conflict".

        With ttl, in seconds or as a timedelta, the daemons delete the entry after that time: never early, and at
        most 1 s plus a few commits late. Time without a majority does not count.

        Another put with ttl renews the entry. Any other put makes it permanent, whereas update keeps its end."""
        return int(self._ask(do="put", map=map, key=key, version=version, **_stored(value), **_ttl(ttl))["version"])

    def delete(self, map: str, key: str, version: Optional[int] = None) -> None:
        """Removes a key. Version has the same meaning as in put. Without it, a key may be missing."""
        self._ask(do="delete", map=map, key=key, version=version)

    def delete_prefix(self, map: str, prefix: str) -> int:
        """Removes all keys that begin with prefix in one step, and returns their number. prefix must not be empty."""
        return int(self._ask(**_range(map, _text("prefix", prefix)))["deleted"])

    def delete_map(self, map: str) -> int:
        """Removes all keys of a map in one step, and returns their number."""
        return int(self._ask(**_range(map))["deleted"])

    def delete_all(self) -> int:
        """Removes all maps and counters of the space in one step, and returns the number of keys and counters. While
        the space has a held lock or a state machine, the outcome of the DataError is "refused". Raises ValueError if
        the space was opened with an empty name."""
        return int(self._ask(**_everything(self._named))["deleted"])

    def update(self, map: str, key: str, change: Callable[[Any], Any]) -> Any:
        """Replaces the value of a key with the result of change, and returns it. change gets the present value, or
        None. It runs again if that value proves to be outdated, so it must have no other effect.
        If it raises, the key stays as it is. Callers of this object take turns on a key, as in transact.

        The entry keeps its time to live, and an ephemeral entry of this Space stays ephemeral. For an entry that ends
        with another program, the outcome of the DataError is "refused". An expired entry counts as missing, and a new
        entry is permanent."""
        turn = _Turn(self._lines, _ThreadBell)
        return _result(_finish(_update(turn, self._ask_blocking, self._owns, map, key, change)))

    def transact(self, change: Callable[[Transaction], _Result]) -> _Result:
        """Makes all changes of the function change, or none, and returns its result. It runs again if another program
        changes a key that it has read, so it must have no other effect.

            def pay(tx: evensong.Transaction) -> int:
                rest = tx.get("accounts", "ann", 0) - 10
                tx.put("accounts", "ann", rest)
                tx.put("accounts", "bob", tx.get("accounts", "bob", 0) + 10)
                return rest

            print(data.transact(pay))

        A run can see old values, and values of different moments. Its result or exception counts only if a quorum then
        confirms all of its reads. Interrupts pass at once. If a read fails, transact raises that error, even if change
        catches it.

        Callers of this object that change the same key take turns. A function that blocks loses its turn after 1 s."""
        turn = _Turn(self._lines, _ThreadBell)
        result: _Result = _result(_finish(_retry(turn, {}, lambda: Transaction(self), change)))
        return result

    def entries(self, map: str, *, prefix: str = "", raw: bool = False) -> Iterator[Entry]:
        """Returns the entries of a map whose keys begin with prefix, sorted by key. They are all of one moment,
        and the first step of the loop reads them all into memory."""
        yield from _finish(_list(self._ask_blocking, self._space, map, prefix, raw))

    def add(self, counter: str, delta: int = 1) -> int:
        """Adds to a counter, and returns its new value. A new counter begins at 0."""
        return int(self._ask(do="add", counter=counter, value=_number("delta", delta))["value"])

    def count(self, counter: str) -> int:
        """Returns the value of a counter: 0 if no program has added to it."""
        with _tolerate("not found"):
            return int(self._ask(do="get", counter=counter)["value"])
        return 0

    async def _owns(self, place: tuple[str, str], version: int) -> bool:
        """Reports whether an entry is an ephemeral one of this program. A session has none."""
        return False

    def _lacks(self) -> Optional[_Lacks]:
        """Returns the check for missing keys. It needs copies, which a session does not have."""
        return None

    async def _ask_blocking(self, request: dict[str, Any]) -> dict[str, Any]:
        """Sends a request as _ask does. It blocks, so only _finish may run this coroutine."""
        return _done(self._send(request))

    def _ask(self, **request: Any) -> dict[str, Any]:
        """Sends a request and returns its answer, or raises its refusal."""
        return _done(self._send(request))

    def _send(self, request: dict[str, Any]) -> dict[str, Any]:
        answer = self._answer(_checked(self._space, request), time.monotonic() + _ANSWER)
        return _with_texts(self._space, request, answer)

    def _answer(self, request: dict[str, Any], until: float) -> dict[str, Any]:
        """Asks one daemon after the other, unless the one that was lost has perhaps made the change."""
        while True:
            try:
                session = self._session._present(until)
            except TimeoutError as e:
                if _is_interrupt(e):
                    raise
                raise DataError("unanswered", "nothing was changed: %s" % e) from e
            try:
                return session._request(request, until)
            except _Unanswered as e:
                goes_on = self._session._give_up(session, e.why or Error(Code.CONNECTION_CLOSED, str(e)))
                if request["do"] not in ("get", "list"):
                    raise UnknownOutcome("unknown", "%s; the change may have taken effect" % e) from e
                if e.why is None:
                    raise DataError("unanswered", str(e)) from e
                if not goes_on:
                    raise e.why from e
            except Error as e:  # it was sent only in part, which a daemon ignores
                if e.code != Code.CONNECTION_CLOSED or not self._session._give_up(session, e):
                    raise
