# SPDX-License-Identifier: Apache-2.0
"""Connects a Python program to an Evensong daemon, or to a daemon of the Spread toolkit.

    import evensong

    with evensong.connect("4803@localhost", "alice") as session:
        session.join("chat")
        session.multicast(b"hello", "chat")
        for event in session:
            print(event)

A Session is a connection to a daemon. It joins groups, sends messages, and receives events: Message, View, Transition,
SelfLeave and Rejected. All members of a group receive them in the same order. AsyncSession is the same for asyncio.

A member must receive, even if it only sends. Otherwise the daemon closes the session.

Space reads and changes replicated data, which the daemons keep. It also has locks and elections. AsyncSpace is the same
for asyncio, and Data makes the basic calls over a session.

Errors of the daemon and of the network raise Error. Its code is the protocol's number. A wrong argument raises
TypeError or ValueError before anything is sent.

To use another event loop, take Handshake and Decoder. They convert between bytes and events and open no socket.

The package needs Python 3.9 and only the standard library. Install it with pip, or copy its folder beside your program.
"""

from typing import Any

from ._address import DEFAULT_PORT
from ._async_session import AsyncRoamer, AsyncSession, connect_async, roam_async
from ._async_space import AsyncSpace, AsyncTransaction
from ._codec import LOCAL_BIG, MAX_BODY, Decoder
from ._codec import encode_choice as encode_choice
from ._codec import encode_connect as encode_connect
from ._codec import encode_frame as encode_frame
from ._data import Data, Entry, Transaction
from ._errors import Code, DataError, Error, UnknownOutcome
from ._events import Cause, Event, Message, Rejected, Request, SelfLeave, Service, Transition, View
from ._handshake import IP, NULL, Auth, Handshake, password
from ._locks import Leader, Lock
from ._roamer import Lost, Moved, Roamer, RoamerEvent, roam
from ._session import Session, connect
from ._space import Space
from ._terms import Terms
from ._version import __version__

__all__ = [
    "connect",
    "connect_async",
    "Session",
    "AsyncSession",
    "Service",
    "Cause",
    "Request",
    "Message",
    "View",
    "Transition",
    "SelfLeave",
    "Rejected",
    "Event",
    "Auth",
    "NULL",
    "IP",
    "password",
    "Error",
    "Code",
    "Handshake",
    "Decoder",
    "roam",
    "roam_async",
    "Roamer",
    "AsyncRoamer",
    "Lost",
    "Moved",
    "RoamerEvent",
    "Data",
    "Space",
    "AsyncSpace",
    "AsyncTransaction",
    "Lock",
    "Leader",
    "Terms",
    "Entry",
    "Transaction",
    "DataError",
    "UnknownOutcome",
    "LOCAL_BIG",
    "DEFAULT_PORT",
    "MAX_BODY",
    "__version__",
]


def _publish(value: Any) -> None:
    """Gives a class or function the path evensong.NAME. Pickles store that path, and other releases must find it."""
    if getattr(value, "__module__", "").startswith(__name__ + "._") and hasattr(value, "__qualname__"):
        value.__module__ = __name__


for _value in list(globals().values()):
    _publish(_value)
