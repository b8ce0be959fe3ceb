# SPDX-License-Identifier: Apache-2.0
"""Turns, retries and values of update and transact, beyond the promises that Python shares with Go."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import os
import threading
import unittest
import unittest.mock
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Callable

import evensong
import test_space
from evensong import AsyncSpace, DataError
from evensong._bells import _finish, _TaskBell, _ThreadBell
from evensong._native import _READ
from evensong._turns import _Lines, _Turn
from evensong._values import _raw, _refuse_rounding, _stored
from test_async import cancel, until
from test_evensong import DAEMONS, WAIT
from test_process import fork

# Without the time limit, a caller that waits for itself fails the test.
unlimited = unittest.mock.patch("evensong._turns._TURN", 10 * WAIT)


def more(old: Any) -> Any:
    return (old or 0) + 1


def settled(lines: _Lines) -> dict[Any, Any]:
    """Returns the lines when the worker has handled all that was passed to it before."""

    async def copy(_: object) -> dict[Any, Any]:
        return dict(lines.at)

    return _finish(lines.worker.call(_ThreadBell(), copy))


class TestValues(unittest.TestCase):
    def test_colliding_keys(self) -> None:

        keys = {7: "7", -7: "-7", 1.5: "1.5", 1e100: "1e+100", True: "true", False: "false", None: "null"}
        for key, text in (*keys.items(), (evensong.Code.REJECT_AUTH, "-9")):
            for value in ({key: 1, text: 2}, [({"a": {text: 1, "b": 2, key: 3}},)]):
                with self.assertRaises(ValueError) as e:
                    _stored(value)
                self.assertIn('"%s"' % text, str(e.exception))
                self.assertIn("str(key)", str(e.exception))

    def test_rounding(self) -> None:
        """Only a number beyond 17 digits is refused, and only if the new value has its rounded form."""
        for number in (
            "0.123456789012345678",
            "-0.000123456789012345678",
            "10.0000000000000001",
            "123456789012345678e9",
        ):
            source = b'{"value":[%b]}' % number.encode()
            self.assertRaisesRegex(ValueError, number, _refuse_rounding, source, _stored([float(number)]))
            _refuse_rounding(source, _stored([7.5]))
        for number in ("0.10000000000000001", "0.00012345678901234567", "0.500000000000000000000", "1" * 30):
            _refuse_rounding(b'{"value":%b}' % number.encode(), _stored(json.loads(number)))

    def test_accepted(self) -> None:
        self.assertEqual(_raw(_stored({7: (1, 2), "8": {"7": "é"}})), '{"7": [1, 2], "8": {"7": "é"}}'.encode())


class TestLines(unittest.TestCase):
    def test_outage(self) -> None:
        """The callers in line fail with the holder's timeout, unless they have just come."""

        async def main() -> None:
            lines, wants = _Lines(), {("m", "k"): True}
            holder, early, late = (_Turn(lines, _TaskBell) for _ in range(3))

            async def call(turn: _Turn) -> None:
                with turn:
                    await turn.take(wants)

            await holder.take(wants)
            holder.extend(for_request=True)
            first, second = (asyncio.ensure_future(call(turn)) for turn in (early, late))
            await until(lambda: len(lines.at["m", "k"].turns) == 3)
            early._asked -= 5
            late._asked += WAIT
            with holder:
                holder.share(evensong.UnknownOutcome("unknown", ""), holder._asked - 5)
            with self.assertRaises(DataError) as e:
                await first
            await second
            self.assertEqual((type(e.exception), e.exception.outcome, settled(lines)), (DataError, "unanswered", {}))

        asyncio.run(main())


@unittest.skipUnless(DAEMONS, "EVENSONG_DAEMONS names no daemon")
class TestTurns(test_space.Spaces):
    def together(self, *calls: Callable[[], object]) -> None:
        pool = ThreadPoolExecutor(len(calls))
        self.addCleanup(pool.shutdown, wait=False)
        for future in [pool.submit(call) for call in calls]:
            future.result(4 * WAIT)

    def test_threads(self) -> None:
        s, runs = self.space(), []

        def change(old: Any) -> Any:
            runs.append(old)
            return more(old)

        def in_transaction(tx: evensong.Transaction) -> None:
            tx.get("m", "setting")
            tx.put("m", "t", change(tx.get("m", "t")))

        def repeat(call: Callable[[], object]) -> None:
            for _ in range(10):
                call()

        for key, call in (("u", lambda: s.update("m", "u", change)), ("t", lambda: s.transact(in_transaction))):
            runs.clear()
            self.together(*[functools.partial(repeat, call)] * 16)
            self.assertEqual((s.get("m", key), settled(s._lines)), (160, {}))
            self.assertLessEqual(len(runs), 250)

    @unittest.skipUnless(os.environ.get("EVENSONG_MINORITY"), "EVENSONG_MINORITY names no daemon")
    def test_no_majority(self) -> None:
        """Callers in line do not time out one after the other."""
        s = self.space(os.environ["EVENSONG_MINORITY"])
        with unittest.mock.patch.object(s, "_send", wraps=s._send) as send:
            self.together(*[lambda: self.assertRaises(DataError, s.update, "m", "k", more)] * 8)
        self.assertEqual((send.call_count < 8, settled(s._lines)), (True, {}))

    @unlimited
    def test_shared_read(self) -> None:
        """Transactions that only read a common key run concurrently."""
        s, both = self.space(), threading.Barrier(2)

        def change(tx: evensong.Transaction, key: str) -> None:
            tx.put("m", key, [tx.get("m", "setting"), tx.get("m", key)])
            both.wait(WAIT)

        self.together(lambda: s.transact(lambda tx: change(tx, "a")), lambda: s.transact(lambda tx: change(tx, "b")))

    @unlimited
    def test_nested_calls(self) -> None:
        """A function updates its own key, or two functions update each other's keys."""
        s, both = self.space(), threading.Barrier(2)

        def nest(outer: str, inner: str, meet: Callable[[], object]) -> None:
            pending = [inner]

            def change(old: Any) -> Any:
                if pending:
                    meet()
                    s.update("m", pending.pop(), more)
                return more(old)

            s.update("m", outer, change)

        self.together(lambda: nest("k", "k", int))
        self.together(lambda: nest("a", "b", both.wait), lambda: nest("b", "a", both.wait))
        self.assertEqual(([s.get("m", key) for key in "kab"], settled(s._lines)), ([2, 2, 2], {}))

    def test_call_through_another_thread(self) -> None:
        s, pending = self.space(), [more]

        def change(old: Any) -> Any:
            if pending:
                self.together(lambda: s.update("m", "k", pending.pop()))
            return more(old)

        self.assertEqual((s.update("m", "k", change), settled(s._lines)), (2, {}))

    @unlimited
    def test_fork_in_a_turn(self) -> None:
        s, inside, forked = self.space(), threading.Event(), threading.Event()

        def change(old: Any) -> Any:
            inside.set()
            forked.wait(4 * WAIT)
            return more(old)

        def child() -> None:
            inside.wait(WAIT)
            self.assertEqual(os.waitpid(fork(lambda: s.update("m", "k", more)), 0)[1], 0)
            forked.set()

        holder = threading.Thread(target=s.update, args=("m", "k", change))
        holder.start()
        child()
        holder.join()
        self.assertEqual(s.get("m", "k"), 2)

    def test_exceptions(self) -> None:
        """An interrupt passes in spite of a stale read. Each other exception passes unchanged, after another run."""
        s = self.space()
        for error, want in (
            (KeyboardInterrupt(), 1),
            (SystemExit(), 1),
            (StopIteration(), 2),
            (DataError("conflict", ""), 2),
        ):
            runs: list[object] = []

            def change(old: object, error: BaseException = error, runs: list[object] = runs) -> None:
                runs.append(old)
                if len(runs) == 1:
                    s.put("m", "k", 1)
                raise error

            with self.assertRaises(type(error)) as e:
                s.update("m", "k", change)
            self.assertEqual((e.exception, len(runs), settled(s._lines)), (error, want, {}))

    def refuse_transactions(self, data: evensong.Data) -> None:
        """Treats a program as one that may only read."""
        send, refusal = data._send, {"outcome": "refused", "text": "no right"}
        patch = unittest.mock.patch.object(data, "_send", lambda r: refusal if r["do"] == "transact" else send(r))
        patch.start()
        self.addCleanup(patch.stop)

    def test_missing_keys_of_a_reader(self) -> None:
        """The function runs again if a key or a counter appears between the opening of its copy and the READ."""
        s, writer = self.space(), self.space(i=1)
        self.refuse_transactions(s)
        writes: list[Callable[[], object]] = [lambda: writer.put("m", "k", 1), lambda: writer.add("c")]
        push = s._engine._push

        def write_first(kind: int, body: bytes) -> None:
            if kind == _READ and writes:
                writes.pop()()
            push(kind, body)

        with unittest.mock.patch.object(s._engine, "_push", write_first):
            found = s.transact(lambda tx: [tx.count("c"), tx.get("m", "k"), tx.get("other", "k"), tx.count("d")])
        self.assertEqual((found, s._engine._copies), ([1, 1, None, 0], {}))

    def test_missing_keys_of_a_session(self) -> None:
        """A session has no copies. Its error names the remedy, and keeps the function's exception."""
        data, own = evensong.Data(self.open(), self.group), KeyError()
        self.refuse_transactions(data)

        def change(tx: evensong.Transaction) -> None:
            if tx.get("m", "a") is tx.get("m", "b"):
                raise own

        with self.assertRaisesRegex(DataError, "use Space") as e:
            data.transact(change)
        self.assertIs(e.exception.__cause__, own)

    def test_get_many(self) -> None:
        """It sees what get sees, also across pages, with one request for each page."""
        s = self.space()
        want: dict[str, Any] = {"k" * 1000 + str(i): [i] for i in range(150)}
        want.update({"null": None, "bytes": b"\xff", "empty": b"", "a": "a" * 100_000, "b": "b" * 100_000})

        def fill(tx: evensong.Transaction) -> None:
            for key, value in {**want, "gone": 1}.items():
                tx.put("m", key, value)

        def read(tx: evensong.Transaction) -> None:
            tx.delete("m", "gone")
            tx.put("m", "own", 1)
            self.assertRaises(TypeError, tx.get_many, "m", "key")
            self.assertEqual(tx.get_many("m", []), {})
            self.assertTrue(tx.get_many("m", ["missing", "gone", "own", *want, "null"]) == {"own": 1, **want})
            self.assertLess(send.call_count, 10)
            raise KeyError  # the reads are too long for one message of a session, and still get confirmed

        s.transact(fill)
        for data in (s, evensong.Data(self.open(), self.group)):
            with unittest.mock.patch.object(data, "_send", wraps=data._send) as send:
                self.assertRaises(KeyError, data.transact, read)

    def test_get_many_is_a_read(self) -> None:
        """Its keys are conditions, and their puts keep a time to live, an owner and a long number."""
        s, other = self.space(), self.space(i=1)
        s.put("m", "expiring", 1, ttl=1000)
        s.put("m", "long", b"0.12345678901234567890123")
        s.put_ephemeral("m", "owned", 1)

        def increase(tx: evensong.Transaction) -> dict[str, Any]:
            found = tx.get_many("m", ["expiring", "late"])
            if "late" not in found:
                other.put("m", "late", 1)
            tx.put("m", "expiring", found["expiring"] + 1)
            return found

        def touch(key: str) -> None:
            other.transact(lambda tx: tx.put("m", key, tx.get_many("m", [key]).get(key)))

        self.assertEqual(s.transact(increase), {"expiring": 1, "late": 1})
        self.assertEqual([(e.value, e.ttl is None) for e in s.entries("m", prefix="expiring")], [(2, False)])
        self.assertRaisesRegex(ValueError, "would become", touch, "long")
        self.assertRaisesRegex(DataError, "ends with another program", touch, "owned")

    def test_lagging_daemon(self) -> None:
        """No result and no error rests on a read that a quorum has not confirmed."""
        s = self.space()
        s.put("m", "k", "old")
        old, send = s._send({"do": "get", "map": "m", "key": "k"}), s._send
        s.put("m", "k", "new")
        s.add("counter")

        def only_if_old(mistake: Callable[[evensong.Transaction], object]) -> Callable[[evensong.Transaction], Any]:
            def change(tx: evensong.Transaction) -> Any:
                if tx.get("m", "k") == "old":
                    mistake(tx)
                return tx.get("m", "k")

            return change

        mistakes: list[Callable[[evensong.Transaction], object]] = [
            lambda tx: None,
            lambda tx: 1 // 0,
            lambda tx: tx.put("m", "other", 1),
            lambda tx: tx.put("m", "", 1),
            lambda tx: tx.get("counter", "k"),
        ]
        for answer in (old, {"outcome": "not found"}, {"outcome": "wrong kind"}):

            def lag(request: dict[str, Any], answer: dict[str, Any] = answer) -> dict[str, Any]:
                return answer if request.get("stale") and request["map"] == "m" else send(request)

            with unittest.mock.patch.object(s, "_send", side_effect=lag) as sent:
                self.assertEqual([s.transact(only_if_old(m)) for m in mistakes], ["new"] * len(mistakes))
                self.assertEqual(s.update("m", "k", lambda value: value), "new")
            self.assertTrue(sent.call_args_list[0].args[0]["stale"])
        self.assertIsNone(s.get("m", "other"))

    def test_repeated_reads(self) -> None:
        def change(tx: evensong.Transaction) -> None:
            self.assertIs(tx.get("m", "k"), tx.get("m", "k"))
            tx.put("m", "k", {1: (2,)})
            self.assertEqual(tx.get("m", "k"), {"1": [2]})

        for data in (self.space(), evensong.Data(self.open(), self.group)):
            data.put("m", "k", [1])
            data.transact(change)
            self.assertEqual(data.get("m", "k"), {"1": [2]})

    @unlimited
    def test_canceled_tasks(self) -> None:
        """A task leaves the line at its deadline or cancellation, and so does the holder."""

        async def main() -> None:
            async with AsyncSpace(DAEMONS[0], self.group, timeout=WAIT) as s:
                runs: list[object] = []

                async def block(tx: evensong.AsyncTransaction) -> None:
                    runs.append(await asyncio.gather(tx.get("m", "k"), tx.get("m", "other")))
                    tx.put("m", "k", 100)
                    if len(runs) == 1:
                        await s.put("m", "k", 1)
                    else:
                        await asyncio.Event().wait()  # in its turn

                holder = asyncio.ensure_future(s.transact(block))
                await until(lambda: len(runs) == 2)
                waiters = [asyncio.ensure_future(s.update("m", "k", more)) for _ in range(3)]
                with self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(s.update("m", "k", more), 0.05)
                await cancel(waiters[0])
                self.assertEqual(len(settled(s._lines)["m", "k"].turns), 3)
                await cancel(holder)
                self.assertEqual((await asyncio.gather(*waiters[1:]), settled(s._lines)), ([2, 3], {}))

        asyncio.run(main())

    def test_lock_of_a_pooled_thread(self) -> None:
        """A thread that has taken a lock for another caller may wait for it."""
        s = self.space()
        first, second = s.lock("l"), s.lock("l")
        with ThreadPoolExecutor(1) as pool:
            pool.submit(first.__enter__).result()
            waiting = pool.submit(second.__enter__)
            asyncio.run(until(lambda: waiting.done() or len(list(s.entries("lock:l"))) == 2))
            first.__exit__(None, None, None)
            self.assertTrue(waiting.result().held())
            second.__exit__(None, None, None)

    def test_lock_that_another_thread_releases(self) -> None:
        """A function that has passed its lock on may wait for it."""
        s = self.space()

        def release(leave: Callable[[], object]) -> None:
            asyncio.run(until(lambda: len(list(s.entries("lock:l"))) == 2))
            leave()

        def with_stack() -> None:
            stack = contextlib.ExitStack()
            stack.enter_context(s.lock("l"))
            released = pool.submit(release, stack.close)
            with s.lock("l"):
                released.result()

        def by_hand() -> None:
            block = s.lock("l")
            block.__enter__()
            released = pool.submit(release, lambda: block.__exit__(None, None, None))
            with s.lock("l"):
                released.result()

        with ThreadPoolExecutor(1) as pool:
            with_stack()
            by_hand()

    def test_lock_inside_a_lost_one(self) -> None:
        s = self.space()
        with self.assertRaises(DataError) as e, s.lock("l") as outer:
            self.take_away("lock:l", next(s.entries("lock:l")).key)
            asyncio.run(until(lambda: not outer.held()))
            with s.lock("l") as inner:
                self.assertGreater(inner.token, outer.token)
        self.assertEqual(e.exception.outcome, "lost")

    def test_lock_of_a_task_from_the_block(self) -> None:
        """A new task waits for the lock. From Python 3.12 on, it can start on the stack of the block."""

        async def take(s: AsyncSpace) -> int:
            async with s.lock("l") as lock:
                return lock.token

        async def main() -> None:
            asyncio.get_running_loop().set_task_factory(getattr(asyncio, "eager_task_factory", None))
            async with AsyncSpace(DAEMONS[0], self.group, timeout=WAIT) as s:
                async with s.lock("l") as lock:
                    task = asyncio.ensure_future(take(s))
                self.assertGreater(await task, lock.token)

        asyncio.run(main())


if __name__ == "__main__":
    unittest.main()
