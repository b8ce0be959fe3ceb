# SPDX-License-Identifier: Apache-2.0
"""A program for TestStaysWithItsData. It answers each line of its input with the outcomes of some calls."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import evensong

outcomes: set[str] = set()


@contextmanager
def noted() -> Iterator[None]:
    try:
        yield
        outcomes.add("done")
    except evensong.DataError as e:
        outcomes.add(e.outcome if "reopen the space" in str(e) else repr(e))


def report() -> None:
    print(*sorted(outcomes), sep=", ", flush=True)
    outcomes.clear()


def call(space: evensong.Space) -> None:
    with noted():
        space.put("m", "k", 1)
    with noted():
        space.get("m", "k")
    with noted():
        next(space.watch("m"))


def with_threads(address: str) -> None:
    with evensong.Space(address) as space:
        for line in sys.stdin:
            call(space)
            if "other" in line:
                with noted(), space.lock("l"):
                    pass
                if os.fork() == 0:  # the child connects anew
                    call(space)
                    report()
                    os._exit(0)
                os.wait()
                outcomes.clear()
            else:
                report()


async def with_tasks(address: str) -> None:
    async with evensong.AsyncSpace(address) as space:
        for line in sys.stdin:
            with noted():
                await space.put("m", "k", 1)
            with noted():
                await space.get("m", "k")
            with noted():
                async for _ in space.watch("m"):
                    break
            if "other" in line:
                with noted():
                    async with space.lock("l"):
                        pass
            report()


if sys.argv[1] == "tasks":
    asyncio.run(with_tasks(sys.argv[2]))
else:
    with_threads(sys.argv[2])
