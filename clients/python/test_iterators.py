# SPDX-License-Identifier: Apache-2.0
"""Long lists beside a writer, and the iterators of AsyncSpace under timeouts, against real daemons."""

from __future__ import annotations

import asyncio
import unittest
import unittest.mock
from typing import Any

import evensong
import test_ranges
from test_evensong import DAEMONS, WAIT


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestIterators(test_ranges.Doors):
    def test_list_is_of_one_moment(self) -> None:
        """Each answer is followed by a change of the first and the last key."""
        self.fill("m", ["%02d" % i for i in range(10)])
        writer, done = self.space(), evensong._data._done

        def change(tx: evensong.Transaction) -> None:
            for key in ("00", "09"):
                tx.put("m", key, len(answers))

        def write_after(answer: dict[str, Any]) -> dict[str, Any]:
            if "entries" in answer:
                answers.append(answer)
                writer.transact(change)
            return done(answer)

        for data in self.doors():
            answers: list[dict[str, Any]] = []
            with unittest.mock.patch.multiple(evensong._data, _PAGE=3, _done=write_after):
                with unittest.mock.patch.object(evensong._async_space, "_done", write_after):
                    values = [e.value for e in data.entries("m")]
            self.assertEqual((len(answers), len(values), values[0], values[-1]), (5, 10, 1, 1))

    def test_timeout_ends_no_iterator(self) -> None:
        async def run() -> None:
            async with evensong.AsyncSpace(DAEMONS[0], self.group, timeout=WAIT) as s:
                watch = s.watch("m")
                for value in range(3):
                    with self.assertRaises(asyncio.TimeoutError):
                        await asyncio.wait_for(watch.__anext__(), 0.02)
                    await s.put("m", "k", value)
                    self.assertEqual((await asyncio.wait_for(watch.__anext__(), WAIT)).value, value)

                entries = s.entries("m")
                step = asyncio.ensure_future(entries.__anext__())
                await asyncio.sleep(0)
                step.cancel()
                (first,) = await asyncio.gather(step, return_exceptions=True)
                seen = [first] if isinstance(first, evensong.Entry) else []  # the answer was faster
                self.assertEqual([e.value for e in seen + [e async for e in entries]], [2])

        asyncio.run(run())

    def test_closed_watch(self) -> None:
        async def run() -> None:
            async with evensong.AsyncSpace(DAEMONS[0], self.group, timeout=WAIT) as s:
                watch: Any = s.watch("m", synced=True)
                await watch.__anext__()
                step = asyncio.ensure_future(watch.__anext__())
                await asyncio.sleep(0)
                with self.assertRaisesRegex(RuntimeError, "one task at a time"):
                    await watch.__anext__()
                await s.put("m", "k", 1)
                self.assertEqual((await step).value, 1)
                await watch.aclose()
                await s.get("m", "k")  # the worker handles it after the end of the watch
                self.assertEqual((s._engine._copies, [e async for e in watch]), ({}, []))

        asyncio.run(run())
