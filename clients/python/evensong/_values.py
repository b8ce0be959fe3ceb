# SPDX-License-Identifier: Apache-2.0
"""Converts between Python values and those that the daemons store."""

from __future__ import annotations

import base64
import json
import re
from typing import Any

# The strings and the punctuation of JSON.
_TOKENS = re.compile(rb'"[^"\\]*(?:\\.[^"\\]*)*":?|[\[\]{},]')


def _stored(value: Any) -> dict[str, Any]:
    """Returns the fields of a request that have a value."""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return {"bytes": base64.b64encode(value).decode()}
    return {"value": value}


def _raw(stored: dict[str, Any]) -> bytes:
    """Returns a value as the daemons store it: JSON, or the bytes themselves."""
    if "bytes" in stored:
        return base64.b64decode(stored["bytes"])
    return json.dumps(stored["value"], ensure_ascii=False, allow_nan=False).encode()


def _key(raw: bytes) -> str:
    """Decodes a key. Those of etcd's clients can have any bytes, which become surrogates as in file names."""
    return raw.decode(errors="surrogateescape")


def _key_field(name: str, key: str) -> dict[str, str]:
    """Returns the field of a request that has a key of etcd's clients. JSON carries only short keys in UTF-8."""
    raw = key.encode(errors="surrogateescape")
    if len(raw) <= 1024 and raw.decode(errors="ignore") == key:
        return {name: key}
    return {name + "_bytes": base64.b64encode(raw).decode()}


def _value(raw: bytes) -> Any:
    """Decodes a stored value. It stays bytes if it is no JSON, or if it is too deep or too long for Python."""

    def wrong(word: str) -> Any:
        raise ValueError(word)

    try:
        return json.loads(raw.decode(), parse_constant=wrong)
    except (ValueError, RecursionError):
        return raw


def _decode_answer(message: bytes) -> dict[str, Any]:
    """Decodes the answer to a JSON request. A value that Python cannot decode stays bytes, and harms no other one."""
    line = message.partition(b"\n")[0]
    answer: dict[str, Any]
    try:
        answer = json.loads(line)
    except (ValueError, RecursionError):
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
