# SPDX-License-Identifier: Apache-2.0
"""The events that a session receives.

Numbers in comments are sections of docs/wire/client-protocol.md."""

from __future__ import annotations

import dataclasses
import enum
from typing import Union

_LEVELS = 0x3F


class Service(enum.IntFlag):
    """The delivery guarantee of a message: one of the six levels, optionally with SELF_DISCARD (3.2)."""

    UNRELIABLE = 0x01
    RELIABLE = 0x02
    FIFO = 0x04
    CAUSAL = 0x08
    AGREED = 0x10
    SAFE = 0x20
    SELF_DISCARD = 0x40

    @property
    def level(self) -> Service:
        """The level without SELF_DISCARD."""
        return Service(self & _LEVELS)


class Cause(enum.IntEnum):
    """Why a group has a new view."""

    JOIN = 0x100
    LEAVE = 0x200
    DISCONNECT = 0x400
    NETWORK = 0x800


class Request(enum.Enum):
    """A kind of request that access rules can refuse."""

    MULTICAST = "multicast"
    JOIN = "join"
    LEAVE = "leave"


@dataclasses.dataclass(frozen=True)
class Message:
    """A message from a session to one or several groups."""

    sender: str
    """The private group of the sending session. Send an answer to it."""
    groups: tuple[str, ...]
    """All destinations that the sender gave."""
    service: Service
    type: int
    """The tag that the sending program chose, from -32768 to 32767."""
    data: bytes
    endian_mismatch: bool = False
    """The sender's machine has another byte order. Data is never converted."""


@dataclasses.dataclass(frozen=True)
class View:
    """The members of a group. A session receives a new View whenever they change."""

    group: str
    id: tuple[int, int, int]
    """Identifies the view. Compare it with == only."""
    members: tuple[str, ...]
    """The private groups of the members. The order is the same in every member's copy."""
    cause: Cause
    changed: str
    """The member that joined, left or disconnected. Empty if the cause is NETWORK."""
    vs_sets: tuple[tuple[str, ...], ...]
    """The virtual synchrony sets of the protocol (5.3). came gives the answer in every case."""
    mine: int
    """The index in vs_sets of the set that holds this session."""
    index: int = -1
    """The index of this session in members, or -1."""

    def came(self, me: str) -> tuple[str, ...]:
        """The members that moved with me from the same previous view, including me. They have received the same
        messages in it."""
        if self.cause is Cause.NETWORK:
            return next((s for s in self.vs_sets if me in s), ())
        if me not in self.members:
            return ()
        if self.cause is Cause.JOIN and self.changed == me:
            return (me,)
        if self.cause is Cause.JOIN:
            return tuple(m for m in self.members if m != self.changed)
        return self.members


@dataclasses.dataclass(frozen=True)
class Transition:
    """Members have become unreachable. Until the next View, a SAFE message is known to have reached only the daemons
    that remain connected."""

    group: str
    id: tuple[int, int, int]
    """The view that ends."""


@dataclasses.dataclass(frozen=True)
class SelfLeave:
    """This session has left the group. No further events of the group follow."""

    group: str


@dataclasses.dataclass(frozen=True)
class Rejected:
    """The daemon's access rules refused a request of this session. No other session has seen it."""

    request: Request
    groups: tuple[str, ...]
    service: Service
    type: int
    data: bytes


Event = Union[Message, View, Transition, SelfLeave, Rejected]
