# SPDX-License-Identifier: Apache-2.0
"""Converts between Python values and those that the daemons store."""

from __future__ import annotations

import base64
import collections
import decimal
import json
import re
from itertools import chain
from typing import Any, Union

from ._errors import _is_interrupt

# The strings and the punctuation of JSON.
_TOKENS = re.compile(rb'"[^"\\]*(?:\\.[^"\\]*)*":?|[\[\]{},]')
_SCALARS = {str, int, float, bool, type(None)}

_LONG = b"0" * 18  # a float keeps 17 digits
_TINY = re.compile(rb"-[0-9]{3}(?<=[eE]....)")  # an exponent with which a float can become zero
_ZEROS = bytes.maketrans(b"123456789", b"000000000")
_COMMAS = bytes.maketrans(b"[:- ", b",,,,")  # all that can precede the digits of a number

# The space and the map of etcd's clients. Their values are plain text or bytes, and never JSON.
_STORE = "etcd", "keys"

_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False).encode


def _stored(value: Any) -> dict[str, Any]:
    """Encodes a value, and returns the field of a request that has it. JSON stays bytes until the request is sent."""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return {"bytes": base64.b64encode(value).decode()}
    raw = _encode(value).encode()
    if b"{" in raw and _has_converted_key(value):
        json.loads(raw, object_pairs_hook=_refuse_collision)
    return {"value": raw}


def _has_converted_key(value: Any) -> bool:
    """Reports whether a key in a value is no plain string. It takes a level at a time, so that most loops run in C."""
    level = [value]
    while not _SCALARS.issuperset(map(type, level)):
        dicts = [part for part in level if isinstance(part, dict)]
        if not {str}.issuperset(map(type, chain.from_iterable(dicts))):
            return True
        lists = [] if len(dicts) == len(level) else [part for part in level if isinstance(part, (list, tuple))]
        level = [*chain.from_iterable(map(dict.values, dicts)), *chain.from_iterable(lists)]
    return False


def _refuse_collision(pairs: list[tuple[str, Any]]) -> None:
    if len(dict(pairs)) < len(pairs):
        key = collections.Counter(key for key, _ in pairs).most_common(1)[0][0]
        raise ValueError(
            'value: two keys of a dict both become "%s" in JSON, so one would be lost; '
            "keys are read back as strings, so use str(key)" % key
        )


def _refuse_rounding(source: bytes, stored: dict[str, Any]) -> None:
    """Raises ValueError if a value contains a number that Python rounded when it decoded the answer in source."""
    if "value" not in stored or not (_may_have_long_number(source) or _TINY.search(source)):
        return
    before, after = _fractions(source), _fractions(stored["value"])
    for number in before:
        rounded = repr(float(number))
        is_kept = after[rounded] > before[rounded]
        if is_kept and (_is_long(number) or float(number) == 0) and decimal.Decimal(number) != decimal.Decimal(rounded):
            raise ValueError(
                "value: the stored number %s would become %s; store it as a string, or use entry(raw=True) and put"
                % (number, rounded)
            )


def _may_have_long_number(raw: bytes) -> bool:
    """Rules out the usual JSON quickly, also if it has many floats."""
    if _LONG not in raw.translate(_ZEROS, b"."):
        return False
    numbers = raw.translate(_COMMAS, b".").replace(b",000", b",").replace(b",0", b",").replace(b",0", b",")
    return _LONG in numbers.translate(_ZEROS)  # without their leading zeros


def _is_long(number: str) -> bool:
    return len(number.lower().partition("e")[0].replace(".", "").strip("-0")) > 17


def _fractions(raw: bytes) -> collections.Counter[str]:
    """Counts the numbers in JSON that become floats."""
    found: list[str] = []
    json.loads(raw, parse_float=found.append)
    return collections.Counter(found)


def _raw(stored: dict[str, Any]) -> bytes:
    """Returns a result of _stored as the daemons store it: JSON, or the bytes themselves."""
    raw: bytes = base64.b64decode(stored["bytes"]) if "bytes" in stored else stored["value"]
    return raw


def _answered(answer: dict[str, Any]) -> Any:
    """Returns the value in the answer to a read."""
    return base64.b64decode(answer["bytes"]) if "bytes" in answer else answer["value"]


def _plain(stored: dict[str, Any]) -> dict[str, Any]:
    """Converts a result of _stored, or a request that has one, for the map of etcd's clients."""
    if "value" not in stored:
        return stored
    rest = dict(stored)
    value = rest.pop("value")
    if not value.startswith(b'"'):
        raise TypeError("value: etcd's keys take only str or bytes; to store JSON, pass json.dumps(value)")
    return {**rest, **_stored(json.loads(value).encode())}


def _plain_value(raw: bytes) -> Union[str, bytes]:
    """Decodes a value of etcd's clients. It stays bytes if it is not UTF-8."""
    try:
        return raw.decode()
    except UnicodeDecodeError:
        return raw


def _decoded(space: str, map: str, raw: bytes) -> Any:
    """Decodes a value in the form that its map stores."""
    return _plain_value(raw) if (space, map) == _STORE else _value(raw)


def _read_back(space: str, put: dict[str, Any]) -> Any:
    """Returns the value that a read gets after a put."""
    return _plain_value(_raw(_plain(put))) if (space, put["map"]) == _STORE else _value(_raw(put))


def _key(raw: bytes) -> str:
    """Decodes a key. Those of etcd's clients can have any bytes, which become surrogates as in file names."""
    return raw.decode(errors="surrogateescape")


def _key_field(name: str, key: str) -> dict[str, str]:
    """Returns the field of a request that has a key of etcd's clients. JSON carries only short keys in UTF-8."""
    raw = key.encode(errors="surrogateescape")
    if len(raw) <= 1024 and raw.decode(errors="ignore") == key:
        return {name: key}
    return {name + "_bytes": base64.b64encode(raw).decode()}


def _refuse_constant(word: str) -> Any:
    raise ValueError(word)


_decode = json.JSONDecoder(parse_constant=_refuse_constant).decode


def _value(raw: bytes) -> Any:
    """Decodes a stored value. It stays bytes if it is no JSON, or if it is too deep or too long for Python."""
    try:
        return _decode(raw.decode())
    except (ValueError, RecursionError) as e:
        if not isinstance(e, (json.JSONDecodeError, UnicodeDecodeError)) and _is_interrupt(e):
            raise
        return raw


def _decode_answer(message: bytes) -> dict[str, Any]:
    """Decodes the answer to a JSON request. A value that Python cannot decode stays bytes, and harms no other one."""
    line = message.partition(b"\n")[0]
    answer: dict[str, Any]
    try:
        answer = json.loads(line)
        if "value" in answer:
            answer["source"] = line  # for _refuse_rounding
    except (ValueError, RecursionError) as e:
        if _is_interrupt(e):
            raise
        frame, values = _cut_values(line)
        answer = json.loads(frame)
        for entry in (answer, *answer.get("entries", ())):
            if "value" in entry:
                entry["value"] = _value(values[entry["value"]])
    return answer


def _cut_values(line: bytes) -> tuple[bytes, list[bytes]]:
    """Replaces each value in an answer with its index in the returned list."""
    frame, copied = bytearray(), 0
    values: list[bytes] = []
    start = depth = 0  # of the value that is being cut; start is zero between values
    for token in _TOKENS.finditer(line):
        text = token.group()
        if not start:
            start = token.end() if text == b'"value":' else 0
        elif text in (b"[", b"{"):
            depth += 1
        elif depth and text in (b"]", b"}"):
            depth -= 1
        elif not depth and text in (b",", b"}"):
            frame += b"%b%d" % (line[copied:start], len(values))
            values.append(line[start : token.start()])
            copied, start = token.start(), 0
    return bytes(frame) + line[copied:], values
