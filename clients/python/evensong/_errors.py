# SPDX-License-Identifier: Apache-2.0
"""The errors that calls raise.

Numbers in comments are sections of docs/wire/client-protocol.md."""

from __future__ import annotations

import enum
import inspect
import signal
import traceback
from types import FrameType
from typing import Any


class Code(enum.IntEnum):
    """The error numbers of the Spread protocol (2.5)."""

    ILLEGAL_SPREAD = -1
    COULD_NOT_CONNECT = -2
    REJECT_QUOTA = -3
    REJECT_NO_NAME = -4
    REJECT_ILLEGAL_NAME = -5
    REJECT_NOT_UNIQUE = -6
    REJECT_VERSION = -7
    CONNECTION_CLOSED = -8
    REJECT_AUTH = -9
    ILLEGAL_SESSION = -11
    ILLEGAL_SERVICE = -12
    ILLEGAL_MESSAGE = -13
    ILLEGAL_GROUP = -14
    MESSAGE_TOO_LONG = -17


_CODE_TEXT: dict[int, str] = {
    Code.ILLEGAL_SPREAD: "invalid daemon address",
    Code.COULD_NOT_CONNECT: "cannot connect",
    Code.REJECT_QUOTA: "the daemon accepts no more sessions",
    Code.REJECT_NO_NAME: "the daemon requires a name",
    Code.REJECT_ILLEGAL_NAME: "invalid name: use 1 to 10 characters from '$' to '~'",
    Code.REJECT_NOT_UNIQUE: "the name is in use at this daemon",
    Code.REJECT_VERSION: "the daemon does not support this version",
    Code.CONNECTION_CLOSED: "the connection is closed",
    Code.REJECT_AUTH: "access denied",
    Code.ILLEGAL_SESSION: "the session is closed",
    Code.ILLEGAL_SERVICE: "invalid service",
    Code.ILLEGAL_MESSAGE: "malformed message",
    Code.ILLEGAL_GROUP: "invalid group",
    Code.MESSAGE_TOO_LONG: "the message is too long",
}


# Advice for a program, or its user, after a refusal.
_ADVICE = {
    Code.REJECT_QUOTA: "connect to another daemon; the log of this one has the reason",
    Code.REJECT_NO_NAME: "pass one to connect",
    Code.REJECT_ILLEGAL_NAME: "choose another",
    Code.REJECT_NOT_UNIQUE: "choose another, or pass none; a name is free again shortly after its session ends",
    Code.REJECT_AUTH: "select a method that the daemon allows with auth=[...]; "
    "if the daemon requires TLS, use evensongs://host:port",
}
# A killed daemon leaves no line in its log.
_LOST = 'the session is lost; "evensong status" shows whether the daemon runs, and its log has the reason'


class Error(Exception):
    """An error of the daemon or the network. code is one of Code, or an unknown number that the daemon sent."""

    def __init__(self, code: int, detail: str = "") -> None:
        self.code: int = Code(code) if code in _CODE_TEXT else code
        text = _CODE_TEXT.get(code) or "refused with code %d" % code
        self.detail = detail
        super().__init__(text + (": " + detail if detail else ""))

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.code, self.detail), self.__dict__


class DataError(Exception):
    """A request for replicated data was refused, and changed nothing. outcome is the reason as a fixed word, such as
    "conflict" or "no majority"."""

    def __init__(self, outcome: str, text: str) -> None:
        self.outcome = outcome
        super().__init__(text or outcome)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.outcome, str(self)), self.__dict__


class UnknownOutcome(DataError):
    """Perhaps the change is done. Read the value before you try again. All other errors mean that it is not done."""


def _is_interrupt(e: BaseException) -> bool:
    """Reports whether an exception comes from a signal handler, or ends the caller as KeyboardInterrupt does.

    A handler can raise any class, such as TimeoutError, so only the traceback tells."""
    if not isinstance(e, Exception):
        return True
    frames = [frame for frame, _ in traceback.walk_tb(e.__traceback__)]
    if len(frames) < 2:
        return False
    handlers = [getattr(signal.getsignal(number), "__code__", None) for number in signal.valid_signals()]
    return any(frames[i].f_code in handlers or _handles(frames[i], frames[i - 1]) for i in range(1, len(frames)))


def _handles(frame: FrameType, caller: FrameType) -> bool:
    """Recognizes a signal handler by its arguments: a number, and the frame that it has interrupted."""
    names, rest, _, values = inspect.getargvalues(frame)
    arguments = [values.get(name) for name in names[: frame.f_code.co_argcount]]
    if rest is not None and isinstance(values.get(rest), tuple):
        arguments += values[rest]
    return any(isinstance(number, int) and second is caller for number, second in zip(arguments, arguments[1:]))
