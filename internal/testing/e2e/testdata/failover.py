# SPDX-License-Identifier: Apache-2.0
"""Runs the Python clients of TestSilentDaemon. Arguments: the authority, then NAME,KIND,LOAD,FIRST,SPARE for each."""

import asyncio
import contextlib
import os
import select
import ssl
import sys
import threading
import time
from typing import Callable, Optional

import evensong

# The size of the messages, and the pause after each.
LOADS = {"idle": (0, 3600.0), "sending": (10, 0.5), "flooding": (100_000, 0.5)}


class Client:
    def __init__(self, row: str) -> None:
        self.name, self.kind, load, *self.addresses = row.split(",")
        self.size, self.pause = LOADS[load]
        self.context: Optional[ssl.SSLContext] = None
        if self.addresses[0].startswith("evensongs:"):
            self.context = ssl.create_default_context(cafile=sys.argv[1])

    def report(self, event: object) -> None:
        os.write(1, ("%s %s\n" % (self.name, event.address if isinstance(event, evensong.Moved) else event)).encode())

    def send(self, call: Callable[[bytes], object]) -> None:
        def run() -> None:
            while True:
                with contextlib.suppress(evensong.Error, evensong.DataError):
                    call(bytes(self.size))
                time.sleep(self.pause)

        threading.Thread(target=run).start()

    def roamer(self) -> None:
        roamer = evensong.roam(self.addresses, ssl_context=self.context, timeout=60)
        roamer.multicast(b"ready", self.name)
        self.send(lambda data: roamer.multicast(data, "nobody"))
        while True:
            if self.kind != "select" or roamer.poll():
                self.report(roamer.receive())
            else:
                select.select([roamer], [], [])

    select = roamer

    def space(self) -> None:
        space = evensong.Space(self.addresses, "s")
        self.send(lambda data: space.put("load", self.name, len(data)))
        for entry in space.watch("m"):
            self.report(entry.value)

    def asyncio(self) -> None:
        async def send(roamer: evensong.AsyncRoamer) -> None:
            await roamer.multicast(b"ready", self.name)
            while True:
                with contextlib.suppress(evensong.Error):
                    await roamer.multicast(bytes(self.size), "nobody")
                await asyncio.sleep(self.pause)

        async def run() -> None:
            roamer = await evensong.roam_async(self.addresses, ssl_context=self.context, timeout=60)
            sender = asyncio.ensure_future(send(roamer))
            async for event in roamer:
                self.report(event)
            await sender

        asyncio.run(run())


for client in map(Client, sys.argv[2:]):
    threading.Thread(target=getattr(client, client.kind)).start()
threading.Event().wait()
