# SPDX-License-Identifier: Apache-2.0
"""The callers of promises.txt for Space or AsyncSpace.

The arguments are that class, the daemon's address, and its address for programs that may only read. Each line of input
is "SPACE CALLER COMMAND", and each line of output is "SPACE CALLER REPLY"."""

import asyncio
import inspect
import json
import os
import queue
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import evensong
from evensong._bells import _finish

ASYNC, ADDRESS = sys.argv[1] == "AsyncSpace", sys.argv[2]
WORDS = {"$text": "\udc9f", "$nan": float("nan"), "$large": "x" * (10 << 20), "$empty": "", "$long": "k" * 1025}
CONTENDERS, ROUNDS = 16, 5


class Failed(Exception):
    """The function's own error."""


async def done(call):
    return await call if inspect.isawaitable(call) else call


def value_of(word):
    return WORDS[word] if word in WORDS else json.loads(word)


def text_of(value):
    return json.dumps(value, separators=(",", ":"))


def spoil(value):
    if isinstance(value, list):
        value[0] = "spoiled"


def start(coroutine):
    """Runs a caller in a task or a thread, and returns what waits for its end."""
    if ASYNC:
        task = asyncio.run_coroutine_threadsafe(coroutine, LOOP)
        return lambda: asyncio.wrap_future(task)
    thread = threading.Thread(target=_finish, args=(coroutine,), daemon=True)
    thread.start()
    return thread.join


class Caller:
    def __init__(self, name, space, awaits):
        self.name, self.space, self.awaits = name, space, awaits
        self.commands = queue.SimpleQueue()
        self.tx = self.last_tx = self.lock = None

    def reply(self, text):
        os.write(1, ("%s %s\n" % (self.name, text)).encode())

    async def serve(self):
        """Takes commands until the present function ends."""
        while True:
            verb, *args = await asyncio.to_thread(self.commands.get) if self.awaits else self.commands.get()
            if verb == "return":
                return value_of(args[0]) if args else None
            if verb == "fail":
                raise Failed
            if verb == "outlast":
                while self.lock.held():
                    await done((asyncio if self.awaits else time).sleep(0.01))
                return None
            try:
                self.reply(await getattr(self, "do_" + verb)(*args) or "ok")
            except Failed:
                self.reply("failed")
            except TimeoutError:
                self.reply("held")
            except (evensong.DataError, evensong.Error, ValueError, RuntimeError) as e:
                self.reply("lost" if getattr(e, "outcome", "") == "lost" else "error %r" % e)

    async def write(self, put, key, word, **options):
        value = value_of(word)
        await done(put("m", WORDS.get(key, key), value, **options))
        spoil(value)

    async def do_put(self, key, word):
        await self.write((self.tx or self.space).put, key, word)

    async def do_ttl(self, key, word):
        await self.write(self.space.put, key, word, ttl=0.2)

    async def do_ephemeral(self, key, word):
        await self.write(self.space.put_ephemeral, key, word)

    async def do_late(self, key, word):
        await self.write(self.last_tx.put, key, word)

    async def do_raw(self, key, word):
        await done(self.space.put("m", key, word.encode()))

    async def do_rawget(self, key):
        return (await done(self.space.get("m", key, raw=True))).decode()

    async def do_get(self, key):
        value = await done((self.tx or self.space).get("m", key, self))
        return "missing" if value is self else text_of(value)

    async def do_spoil(self, key):
        spoil(await done((self.tx or self.space).get("m", key)))

    async def do_misread(self):
        await done(self.tx.get("counter", "k"))

    async def do_delete(self, key):
        await done((self.tx or self.space).delete("m", key))

    async def do_add(self, counter, delta):
        total = await done((self.tx or self.space).add(counter, int(delta)))
        return None if total is None else str(total)

    async def do_close(self):
        await done(self.space.close())

    async def do_touch(self, key):
        await done(self.space.update("m", key, lambda old: old))

    async def do_update(self, key):
        def change(old):
            self.reply(text_of(old))
            inner = Caller(self.name, SPACES["plain", self.name.split()[0]] if self.awaits else self.space, False)
            inner.commands = self.commands
            return _finish(inner.serve())

        if self.awaits:  # change is a plain function, so it blocks its event loop
            await asyncio.to_thread(lambda: asyncio.run(self.space.update("m", key, change)))
        else:
            self.space.update("m", key, change)

    async def do_transact(self):
        async def change(tx):
            self.tx = self.last_tx = tx
            self.reply("runs")
            try:
                await self.serve()
            finally:
                self.tx = None

        await self.transact(change)

    async def transact(self, change):
        await done(self.space.transact(change if self.awaits else lambda tx: _finish(change(tx))))

    async def do_increase(self, call, runs=None):
        def more(old):
            if runs is not None:
                runs.append(old)
            return (old or 0) + 1

        async def change(tx):
            tx.put("m", "n", more(await done(tx.get("m", "n"))))

        await (done(self.space.update("m", "n", more)) if call == "update" else self.transact(change))

    async def do_contend(self, call):
        runs = []

        async def work():
            for _ in range(ROUNDS):
                await self.do_increase(call, runs)

        for wait in [start(work()) for _ in range(CONTENDERS)]:
            await done(wait())
        total = await done(self.space.get("m", "n"))
        return "fair" if total == CONTENDERS * ROUNDS and len(runs) <= 3 * total else "%d runs" % len(runs)

    async def do_lock(self, name, timeout=None):
        block = self.space.lock(name, timeout)
        if self.awaits:
            async with block as lock:
                await self.hold(lock)
        else:
            with block as lock:
                await self.hold(lock)

    async def hold(self, lock):
        self.lock = lock
        self.reply("runs")
        await self.serve()

    async def do_try(self, name):
        await self.do_lock(name, 0)

    async def do_hurry(self, name):
        await self.do_lock(name, 0.1)

    async def do_token(self):
        return "token %d" % self.lock.token


LOOP = asyncio.new_event_loop()
LOOP.set_default_executor(ThreadPoolExecutor(1000))  # each caller waits in a thread for its commands
threading.Thread(target=LOOP.run_forever, daemon=True).start()
SPACES, CALLERS = {}, {}
for line in sys.stdin:
    space, caller, *command = line.split()
    name, program = space + " " + caller, caller[0]
    if (program, space) not in SPACES:
        SPACES[program, space] = getattr(evensong, sys.argv[1])(sys.argv[3] if program == "r" else ADDRESS, space)
    if ASYNC and command[0] == "update" and ("plain", space) not in SPACES:
        SPACES["plain", space] = evensong.Space(ADDRESS, space)
    if name not in CALLERS:
        CALLERS[name] = Caller(name, SPACES[program, space], ASYNC)
        start(CALLERS[name].serve())
    CALLERS[name].commands.put(command)
os._exit(0)  # callers may be inside their functions
