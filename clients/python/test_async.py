# SPDX-License-Identifier: Apache-2.0
"""Tests of AsyncSpace, against real daemons."""

from __future__ import annotations

import asyncio
import inspect
import random
import time
import unittest
import unittest.mock
from typing import Any, Callable, Coroutine

import evensong
import test_space
from evensong import AsyncSpace, Code, DataError, Error
from evensong._copies import _Copy
from evensong._native import _KEPT
from evensong._worker import _Job
from test_evensong import DAEMONS, NOWHERE, WAIT
from test_roamer import Proxy


async def until(ready: Callable[[], object]) -> None:
    end = time.monotonic() + WAIT
    while not ready():
        assert time.monotonic() < end, "the condition has not come true"
        await asyncio.sleep(0.002)


async def cancel(*tasks: asyncio.Future[Any]) -> None:
    """Cancels tasks, which must end by that."""
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)
    assert all(task.cancelled() for task in tasks), tasks


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestAsyncSpace(test_space.Spaces):
    def play(self, test: Callable[[AsyncSpace], Coroutine[Any, Any, None]], address: str = "") -> None:
        """Runs a test with a space. It must leave no task, no copy and no waiter behind."""

        async def main() -> None:
            async with AsyncSpace(address or DAEMONS[0], self.group, timeout=WAIT) as space:
                await asyncio.wait_for(test(space), 4 * WAIT)
                engine = space._engine
                await until(lambda: len(asyncio.all_tasks()) == 1 and not engine._copies and not engine._bells)

        asyncio.run(main())

    def test_all_calls(self) -> None:
        """It has each call of Space, with the same parameters."""
        pairs: list[tuple[type, type]] = [
            (evensong.Space, AsyncSpace),
            (evensong.Transaction, evensong.AsyncTransaction),
        ]
        for plain, twin in pairs:
            for name in (name for name in dir(plain) if not name.startswith("_")):
                want, got = (list(inspect.signature(getattr(c, name)).parameters) for c in (plain, twin))
                self.assertEqual(got, want, name)

    def test_data(self) -> None:
        async def test(s: AsyncSpace) -> None:
            self.assertEqual((await s.get("m", "k", 7), await s.count("c")), (7, 0))
            version = await s.put("m", "k", b"\xff")
            self.assertEqual(await s.entry("m", "k"), evensong.Entry("k", b"\xff", version))
            with self.assertRaises(DataError) as e:
                await s.delete("m", "k", version + 1)
            self.assertEqual(e.exception.outcome, "conflict")
            await s.put("m", "large", "x" * 200000)
            await s.put_ephemeral("m", "mine", 1)
            self.assertEqual([e.key async for e in s.entries("m")], ["k", "large", "mine"])
            await s.delete("m", "mine")

            async def move(tx: evensong.AsyncTransaction) -> int:
                tx.put("m", "n", await tx.get("m", "n", 0) + 1)
                tx.delete("m", "k")
                tx.add("c", 2)
                return await tx.count("c")

            self.assertEqual(sorted(await asyncio.gather(*(s.transact(move) for _ in range(3)))), [2, 4, 6])
            self.assertEqual((await s.get("m", "n"), await s.get("m", "k"), await s.add("c")), (3, None, 7))

        self.play(test)

    def test_updates_take_turns(self) -> None:
        seen = []

        def change(old: Any) -> Any:
            seen.append(old)
            return (old or 0) + 1

        async def test(s: AsyncSpace) -> None:
            await asyncio.gather(*(s.update("m", "k", change) for _ in range(30)))
            self.assertEqual(seen, [None, *range(1, 30)])

        self.play(test)

    def test_connecting(self) -> None:
        """async with reports a missing daemon. Without it, the first call connects, in any event loop."""

        async def refused() -> None:
            async with AsyncSpace(NOWHERE):
                self.fail("a space without a daemon")

        with self.assertRaises(Error) as e:
            asyncio.run(refused())
        self.assertEqual(e.exception.code, Code.COULD_NOT_CONNECT)
        s = AsyncSpace(DAEMONS[0], self.group)
        self.assertEqual([asyncio.run(s.add("c")) for _ in range(2)], [1, 2])
        asyncio.run(s.close())
        with self.assertRaises(Error):
            asyncio.run(s.add("c"))

    def test_thousand_tasks(self) -> None:
        """1,000 tasks want one lock, and a third is canceled: while they ask, wait, hold or release. The work for a
        task, counted in wake-ups and in changes of copies, does not grow with their number."""
        order: list[int] = []
        inside: set[int] = set()
        tokens: list[int] = []

        async def work(s: AsyncSpace, i: int) -> None:
            async with s.lock("l") as lock:
                self.assertEqual(inside, set())
                inside.add(i)
                try:
                    order.append(i)
                    tokens.append(lock.token)
                    if i % 12 == 6:
                        tasks[i].cancel()
                    if i % 12 == 1 and i + 8 < len(tasks):
                        tasks[i + 8].cancel()
                    await asyncio.sleep(0)
                    if i % 12 == 3:
                        asyncio.get_running_loop().call_soon(tasks[i].cancel)
                finally:
                    inside.remove(i)

        tasks: list[asyncio.Future[None]] = []

        async def test(s: AsyncSpace) -> None:
            async with s.lock("l"):
                tasks.extend(asyncio.ensure_future(work(s, i)) for i in range(1000))
                await asyncio.sleep(0)
                await cancel(*tasks[::12])
            results = await asyncio.gather(*tasks, return_exceptions=True)
            self.assertEqual([r for r in results if isinstance(r, Exception)], [])
            self.assertEqual(order, [i for i in range(1000) if i % 12 not in (0, 9)])
            self.assertEqual(tokens, sorted(set(tokens)))
            self.assertTrue(all(task.cancelled() for i, task in enumerate(tasks) if i % 12 in (0, 6, 9)))
            self.assertTrue(not any(task.cancelled() for i, task in enumerate(tasks) if i % 3))
            async with s.lock("l", timeout=0):
                self.assertEqual(len([e async for e in s.entries("lock:l")]), 1)

        wakes = unittest.mock.patch.object(_Job, "wake", autospec=True, side_effect=_Job.wake)
        changes = unittest.mock.patch.object(_Copy, "change", autospec=True, side_effect=_Copy.change)
        with wakes as woken, changes as changed:
            self.play(test)
        self.assertLess(woken.call_count, 20 * 1000)
        self.assertLess(changed.call_count, 3 * 1000)

    def test_waiter_that_gave_up(self) -> None:
        """A waiter that has timed out does not take the lock later."""
        other = self.space(i=1)

        async def test(s: AsyncSpace) -> None:
            async def take(timeout: Any) -> None:
                async with s.lock("l", timeout):
                    self.fail("two programs have the lock")

            with other.lock("l"):
                with self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(take(None), 0.05)
                with self.assertRaises(TimeoutError):
                    await take(0)
            with other.lock("l", timeout=WAIT):
                self.assertEqual(len(list(other.entries("lock:l"))), 1)

        self.play(test)

    def test_canceled_watch(self) -> None:
        async def test(s: AsyncSpace) -> None:
            seen = []

            async def follow() -> None:
                async for entry in s.watch("m"):
                    seen.append((entry.key, entry.deleted))

            await s.put("m", "a", 1)
            following = asyncio.ensure_future(follow())
            await until(lambda: seen)
            await s.delete("m", "a")
            await until(lambda: seen == [("a", False), ("a", True)])
            await cancel(following)

        self.play(test)

    def test_canceled_without_daemon(self) -> None:
        """Calls that are canceled while no daemon is connected do not happen when one is back."""
        proxy = Proxy(self, DAEMONS[0], random.Random(), 0)

        async def test(s: AsyncSpace) -> None:
            async def take() -> None:
                async with s.lock("l"):
                    self.fail("a lock without a daemon")

            await s.put("m", "k", "old")
            proxy.pause()
            await until(s._engine.stalls)
            calls: list[Coroutine[Any, Any, Any]] = [
                s.put("m", "k", "new"),
                s.put_ephemeral("m", "e", 1),
                s.get("m", "k"),
                take(),
            ]
            tasks = [asyncio.ensure_future(call) for call in calls]
            await asyncio.sleep(0)
            await cancel(*tasks)
            proxy.paused = False
            await s.add("c")
            self.assertEqual([e.value async for e in s.entries("m")], ["old"])
            self.assertEqual([e async for e in s.entries("lock:l")], [])

        self.play(test, proxy.address)

    def test_loss_cancels_block(self) -> None:
        """A leader whose lease ends stops working. Its task goes on, and can stand again."""

        async def test(s: AsyncSpace) -> None:
            with self.assertRaises(DataError) as e:
                async with s.lead("e") as lead:
                    with unittest.mock.patch.dict(s._engine._handlers, {_KEPT: lambda f: None}):
                        with s._engine.mutex:
                            s._engine.until = time.monotonic() + 0.05
                        await asyncio.sleep(3 * WAIT)
            self.assertEqual(e.exception.outcome, "lost")
            self.assertEqual(getattr(asyncio.current_task(), "cancelling", int)(), 0)
            async with s.lead("e", holder="here:80") as again:
                self.assertEqual(await s.leader("e"), evensong.Leader("here:80", again.token))
                self.assertGreater(again.token, lead.token)

        self.play(test)

    def test_resume_ends_tenure(self) -> None:
        """Only the wall clock passes while a machine is suspended. Both held and a waiting block notice that."""

        async def test(s: AsyncSpace) -> None:
            wall = time.time
            for asks in (True, False):
                with self.assertRaises(DataError) as e:
                    async with s.lead("e") as lead:
                        with unittest.mock.patch.dict(s._engine._handlers, {_KEPT: lambda f: None}):
                            with s._engine.mutex:
                                s._engine.until += 3600
                            await asyncio.sleep(0)  # the guard begins to wait
                            with unittest.mock.patch("time.time", lambda: wall() + 7200):
                                self.assertFalse(asks and lead.held())
                                await asyncio.sleep(WAIT)
                self.assertEqual(e.exception.outcome, "lost")
                with s._engine.mutex:
                    s._engine.until = 0.0

        self.play(test)

    def test_waiter_copies_own_entries(self) -> None:
        async def take(s: AsyncSpace) -> int:
            async with s.lock("l") as lock:
                return lock.token

        async def test(s: AsyncSpace) -> None:
            async with AsyncSpace(DAEMONS[0], s._engine.space) as other:
                async with s.lock("l") as lock:
                    waiter = asyncio.ensure_future(take(other))
                    await until(lambda: any(len(r.versions) == 2 for r in other._engine.rosters.values()))
                    roster = other._engine.rosters["lock:l"]
                    self.assertEqual(set(roster.versions), {"", *roster.bells})
                    self.assertFalse(waiter.done())
                self.assertGreater(await waiter, lock.token)

        self.play(test)


if __name__ == "__main__":
    unittest.main()
