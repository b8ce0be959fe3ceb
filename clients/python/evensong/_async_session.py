# SPDX-License-Identifier: Apache-2.0
"""Sessions for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Sequence
from typing import Any, Callable, Optional, Union

from ._address import _Address, _parse_address
from ._arguments import _patience
from ._codec import _Frames, _group
from ._errors import Code, Error
from ._events import Event, Service
from ._fork import _Owner
from ._handshake import NULL, Auth, Handshake
from ._roamer import Lost, Moved, RoamerEvent, _jitter, _no_session, _Route, _tolerate_loss
from ._session import _Inbox
from ._sockets import _CLOSE_TIMEOUT, _context, _no_daemon, _opening, _tls_error
from ._watchdog import _STOPPED, _TICK, _Watchdog


async def _async_events(source: Union[AsyncSession, AsyncRoamer]) -> AsyncIterator[Any]:
    while True:
        try:
            event = await source.receive()
        except Error:
            if source._closed:
                return
            raise
        yield event


class AsyncSession(_Frames):
    """A connection to a daemon for asyncio. connect_async opens it. Use it only in the event loop that opened it.

    Several tasks may send and receive at the same time. Each event goes to one of them."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, handshake: Handshake) -> None:
        self._owner = _Owner()
        self._reader = reader
        self._writer = writer
        self.private_group = handshake.private
        """The name of this session, "#name#daemon". A message to it reaches only this session."""
        self.daemon_version = handshake.daemon_version
        self._inbox = _Inbox(handshake)
        self._turn: Optional[asyncio.Event] = None  # a task reads, for all that wait
        self._address = ""
        self._closed = False

    async def __aenter__(self) -> AsyncSession:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.disconnect()

    async def join(self, group: str) -> None:
        """Joins a group, as Session.join does."""
        await self._send(self._join(group))

    async def leave(self, group: str) -> None:
        """Leaves a group, as Session.leave does."""
        await self._send(self._leave(group))

    async def multicast(self, data: bytes, *groups: str, service: int = Service.AGREED, type: int = 0) -> None:
        """Sends a message, as Session.multicast does."""
        await self._send(self._multicast(data, groups, service, type))

    async def receive(self) -> Event:
        """Returns the next event. To limit the wait use asyncio.wait_for. No event is lost."""
        while True:
            event = self._inbox.event()
            if event is not None:
                return event
            await self._wait()

    async def _wait(self) -> None:
        """Waits until there is something new."""
        self._owner.check()
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        if self._inbox.fault is not None:
            raise Error(self._inbox.fault.code, self._inbox.fault.detail)
        if self._turn is not None:
            await self._turn.wait()
            return
        self._turn = turn = asyncio.Event()
        try:
            data = await self._reader.read(1 << 16)
            if not data and not self._closed:
                self._inbox.fault = Error(Code.CONNECTION_CLOSED, self._inbox.why_lost)
            self._inbox.take(data)
        except OSError as e:
            self._inbox.fault = Error(Code.CONNECTION_CLOSED, "%s: %s" % (e, self._inbox.why_lost))
        finally:
            self._turn = None
            turn.set()

    def __aiter__(self) -> AsyncIterator[Event]:
        return _async_events(self)

    async def disconnect(self) -> None:
        """Ends the session. The end of an async with block calls it. It may be called more than once."""
        if self._closed or self._owner.forked():
            return
        self._closed = True
        with contextlib.suppress(OSError, RuntimeError, asyncio.TimeoutError):
            self._writer.write(self._kill())
            if self._writer.can_write_eof():
                self._writer.write_eof()
            await asyncio.wait_for(self._drain(), _CLOSE_TIMEOUT)  # as in Session.disconnect
        self._writer.close()
        with contextlib.suppress(OSError):
            try:
                await asyncio.wait_for(self._writer.wait_closed(), _CLOSE_TIMEOUT)
            except asyncio.TimeoutError:  # the daemon does not read the unsent bytes
                self._abort()

    async def close(self) -> None:
        """Does the same as disconnect."""
        await self.disconnect()

    def _abort(self) -> None:
        self._closed = True
        self._writer.transport.abort()

    def _watch(self, context: Optional[ssl.SSLContext]) -> None:
        """Makes the session end if its daemon is silent."""
        if not self._writer.is_closing():
            sock = self._writer.get_extra_info("socket")
            self._inbox.watchdog = _Watchdog(sock, self.private_group, self._address, context)
            self._tick(self._inbox.watchdog)

    def _tick(self, watchdog: _Watchdog) -> None:
        if self._closed or self._writer.is_closing() or self._owner.forked():
            return
        if watchdog.tick(self._offer, reads=self._turn is not None):
            asyncio.get_running_loop().call_later(_TICK, self._tick, watchdog)
        else:
            self._inbox.why_lost = _STOPPED
            self._writer.transport.abort()

    def _offer(self, frame: bytes) -> bool:
        self._writer.write(frame)
        return True

    async def _drain(self) -> None:
        while await self._reader.read(1 << 16):
            pass

    async def _send(self, frame: bytes) -> None:
        self._owner.check()
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        if self._inbox.why_lost == _STOPPED:  # an aborted transport can discard a frame without an error
            raise Error(Code.CONNECTION_CLOSED, _STOPPED)
        try:
            self._writer.write(frame)
            await self._writer.drain()
        except OSError as e:
            raise Error(Code.CONNECTION_CLOSED, "%s: %s" % (e, self._inbox.why_lost)) from e


async def connect_async(
    address: str = "",
    name: str = "",
    *,
    membership: bool = True,
    priority: int = 0,
    auth: Sequence[Auth] = (NULL,),
    timeout: Optional[float] = 5.0,
    ssl_context: Optional[ssl.SSLContext] = None,
) -> AsyncSession:
    """Opens a session for asyncio. The arguments are those of connect."""
    at = _parse_address(address)
    handshake = Handshake(name, membership, priority, auth)
    timeout = _patience(timeout)
    context = _context(at, ssl_context)
    try:
        session = await asyncio.wait_for(_open(at, handshake, context), timeout)
        session._address = address
        return session
    except asyncio.TimeoutError as e:
        raise Error(Code.CONNECTION_CLOSED, "the daemon did not answer in time") from e


async def _open(at: _Address, handshake: Handshake, context: Optional[ssl.SSLContext]) -> AsyncSession:
    try:
        if at.path:
            reader, writer = await asyncio.open_unix_connection(at.path)
        else:
            reader, writer = await asyncio.open_connection(at.host, at.port, ssl=context)
            sock = writer.get_extra_info("socket")
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    except ssl.SSLError as e:
        raise _tls_error(e) from e
    except (OSError, ValueError) as e:
        raise _no_daemon(at, e) from e
    with _opening(writer.close):
        writer.write(handshake.start())
        while not handshake.done:
            data = await reader.read(1 << 12)
            if not data:
                raise Error(Code.CONNECTION_CLOSED, "the daemon closed the connection during the handshake")
            writer.write(handshake.feed(data))
        return AsyncSession(reader, writer, handshake)


class AsyncRoamer:
    """Keeps a session with one of several daemons, as Roamer does. roam_async opens it. Use it only in the event loop
    that opened it. One task may receive."""

    def __init__(self, route: _Route, connect: Callable[[str], Awaitable[AsyncSession]], first: AsyncSession) -> None:
        self._owner = _Owner()
        self._route = route
        self._connect = connect
        self._session: Optional[AsyncSession] = first
        self._moving: Optional[asyncio.Task[Moved]] = None
        self._groups: dict[str, None] = {}
        self._closed = False

    async def __aenter__(self) -> AsyncRoamer:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.disconnect()

    @property
    def session(self) -> Optional[AsyncSession]:
        """The present session, or None while there is none. Do not close it or receive from it."""
        return self._session

    @property
    def private_group(self) -> str:
        """The name of the present session, or an empty string while there is none."""
        return self._session.private_group if self._session else ""

    async def join(self, group: str) -> None:
        """Joins a group, as Roamer.join does."""
        self._groups[_group(group)] = None
        await self._try(AsyncSession.join, group)

    async def leave(self, group: str) -> None:
        """Leaves a group, as Roamer.leave does."""
        self._groups.pop(_group(group), None)
        await self._try(AsyncSession.leave, group)

    async def multicast(self, data: bytes, *groups: str, service: int = Service.AGREED, type: int = 0) -> None:
        """Sends a message, as Roamer.multicast does."""
        if self._session is None:
            raise _no_session(self._closed)
        await self._session.multicast(data, *groups, service=service, type=type)

    async def receive(self) -> RoamerEvent:
        """Returns the next event, as Roamer.receive does. To limit the wait use asyncio.wait_for. No event is lost."""
        self._owner.check()
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        if self._session is None and self._moving is None:
            self._moving = asyncio.ensure_future(self._move())
        if self._moving is not None:
            return await self._moved(self._moving)
        assert self._session is not None
        session = self._session
        try:
            return await session.receive()
        except Error as e:
            if self._closed:
                raise Error(Code.ILLEGAL_SESSION) from e
            self._session = None
            session._abort()
            return Lost(session._address, e)

    def __aiter__(self) -> AsyncIterator[RoamerEvent]:
        return _async_events(self)

    async def disconnect(self) -> None:
        """Ends the session and the Roamer. It may be called more than once."""
        if self._owner.forked():
            return
        self._closed = True
        session, self._session = self._session, None
        if self._moving is not None:
            self._moving.cancel()
            await asyncio.wait([self._moving])
        if session is not None:
            await session.disconnect()

    async def close(self) -> None:
        """Does the same as disconnect."""
        await self.disconnect()

    async def _try(self, request: Callable[[AsyncSession, str], Awaitable[None]], group: str) -> None:
        """Joins or leaves in the present session. If that is lost, the next one joins the right groups."""
        if self._closed:
            raise Error(Code.ILLEGAL_SESSION)
        if self._session is not None:
            with _tolerate_loss():
                await request(self._session, group)

    async def _moved(self, moving: asyncio.Task[Moved]) -> Moved:
        """Waits for the next session. The task goes on if the caller does not wait until its end."""
        try:
            moved = await asyncio.shield(moving)
        except asyncio.CancelledError:
            if self._closed and moving.cancelled():
                raise Error(Code.ILLEGAL_SESSION) from None
            raise
        except Exception:
            self._moving = None  # the next call tries again
            raise
        self._moving = None
        return moved

    async def _move(self) -> Moved:
        """Connects to the next daemon, and joins the groups."""
        while True:
            address, pause = self._route.next()
            await asyncio.sleep(_jitter(pause))
            try:
                session = await self._connect(address)
            except Error as e:
                self._route.refuse(e)
                continue
            self._route.arrive()
            self._session, groups = session, tuple(self._groups)
            for group in groups:
                if group in self._groups:  # the program may leave it meanwhile
                    await self._try(AsyncSession.join, group)
            return Moved(address, session.private_group, groups)


async def roam_async(
    addresses: Sequence[str],
    name: str = "",
    *,
    membership: bool = True,
    priority: int = 0,
    auth: Sequence[Auth] = (NULL,),
    timeout: Optional[float] = 5.0,
    ssl_context: Optional[ssl.SSLContext] = None,
) -> AsyncRoamer:
    """Opens a session for asyncio that moves to another daemon when it is lost. The arguments are those of roam."""
    route = _Route(addresses)

    async def open(address: str) -> AsyncSession:
        session = await connect_async(
            address, name, membership=membership, priority=priority, auth=auth, timeout=timeout, ssl_context=ssl_context
        )
        session._watch(ssl_context)
        return session

    left = len(route.addresses)
    while True:
        left -= 1
        try:
            return AsyncRoamer(route, open, await open(route.next()[0]))
        except Error:
            if left == 0:
                raise
