# SPDX-License-Identifier: Apache-2.0
"""Checks the arguments of calls."""

from __future__ import annotations

import datetime
import time
from typing import Optional, Union

_TTL = Union[float, datetime.timedelta, None]
_LONGEST_TTL = 9_000_000_000  # seconds


def _wrong(what: str, value: object, want: str, hint: str = "") -> TypeError:
    return TypeError("%s: want %s, not %s%s" % (what, want, type(value).__name__, "; " + hint if hint else ""))


def _text(what: str, value: object, hint: str = "") -> str:
    if not isinstance(value, str):
        raise _wrong(what, value, "str", hint)
    return value


def _number(what: str, value: object, hint: str = "") -> int:
    if not isinstance(value, int):
        raise _wrong(what, value, "int", hint)
    return value


def _bytes(what: str, value: object) -> bytes:
    """Accepts any buffer, but no number: bytes(5) would be five zeros."""
    if isinstance(value, bytes):
        return value
    if isinstance(value, str):
        raise _wrong(what, value, "bytes", "encode it: text.encode()")
    try:
        raw: bytes = memoryview(value).tobytes()  # type: ignore[arg-type]
        return raw
    except TypeError:
        raise _wrong(what, value, "bytes") from None


def _seconds(value: object) -> Optional[float]:
    if value is None:
        return None
    if not isinstance(value, (int, float)):
        raise _wrong("timeout", value, "seconds as a number, or None to wait forever")
    return float(value)


def _ttl(value: object) -> dict[str, float]:
    """Checks a time to live, and returns its field for a request, in seconds. None gives no field."""
    if value is None:
        return {}
    seconds = value.total_seconds() if isinstance(value, datetime.timedelta) else value
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)):
        raise _wrong("ttl", value, "seconds as a number, or a timedelta")
    if not 0 < seconds <= _LONGEST_TTL:
        raise ValueError("ttl: %r: want seconds above 0 and up to %d, or None for no end" % (value, _LONGEST_TTL))
    return {"ttl": float(seconds)}


def _until(timeout: object) -> Optional[float]:
    """Returns the time at which a wait ends."""
    return None if timeout is None else time.monotonic() + (_seconds(timeout) or 0)


def _patience(value: object) -> Optional[float]:
    """Checks the timeout for connecting, which must be positive."""
    seconds = _seconds(value)
    if seconds is not None and not seconds > 0:
        raise ValueError("timeout: %r: want a positive number of seconds, or None to wait forever" % (value,))
    return seconds
