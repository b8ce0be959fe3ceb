# SPDX-License-Identifier: Apache-2.0
"""Measures how fast a program receives. Several versions of the module take turns, so that other work on the machine
slows all of them alike.

    python3 bench.py OTHER_CHECKOUT/clients/python/evensong/__init__.py evensong/__init__.py

The messages come from a made-up daemon over a Unix socket, as fast as the program takes them. Each figure is the median of the
runs: messages a second, and microseconds of CPU time for a message."""

from __future__ import annotations

import asyncio
import importlib.util
import os
import select
import socket
import statistics
import sys
import time
from typing import Any, Callable, Dict, List, Tuple

ROUNDS = 7
MESSAGES = 60000


def loop(e: Any, address: str) -> None:
    """for event in session"""
    with e.connect(address) as s:
        for n, _ in enumerate(s, 1):
            if n == MESSAGES:
                s.kill()


def wait(e: Any, address: str) -> None:
    """receive(timeout)"""
    with e.connect(address) as s:
        for _ in range(MESSAGES):
            s.receive(10)
        s.kill()


def selecting(e: Any, address: str) -> None:
    """select, then receive while poll"""
    with e.connect(address) as s:
        n = 0
        while n < MESSAGES:
            select.select([s], [], [])
            while n < MESSAGES and s.poll():
                s.receive()
                n += 1
        s.kill()


def tasks(e: Any, address: str) -> None:
    """asyncio"""
    async def run() -> None:
        s = await e.connect_async(address)
        for _ in range(MESSAGES):
            await s.receive()
        s._writer.transport.abort()

    asyncio.run(run())


def daemon(listener: socket.socket, frames: bytes) -> None:
    c, _ = listener.accept()
    for answer in (b"\x05NULL ", b"\x01\x04\x04\x00\x04#x#d"):
        c.recv(4096)
        c.sendall(answer)
    try:
        while True:
            c.sendall(frames)
    except OSError:
        os._exit(0)


def measure(path: str, program: Callable[[Any, str], None], size: int) -> Tuple[float, float]:
    """Returns messages a second and processor time for one, of a process of its own."""
    address = "/tmp/evensong-bench-%d" % os.getpid()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(address)
        listener.listen()
        for name in [name for name in sys.modules if name.startswith("evensong.")]:
            del sys.modules[name]  # modules of the previous version
        spec = importlib.util.spec_from_file_location("evensong", path)
        assert spec is not None and spec.loader is not None
        e = sys.modules["evensong"] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(e)
        if os.fork() == 0:
            daemon(listener, e.encode_frame(e.Service.AGREED, "#sender#daemon", ["group"], 0, bytes(size)) * (1 + (1 << 18) // size))
        r, w = os.pipe()
        if os.fork() == 0:
            began, used = time.monotonic(), time.process_time()
            program(e, "unix:" + address)
            took, used = time.monotonic() - began, time.process_time() - used
            os.write(w, b"%f %f" % (MESSAGES / took, used / MESSAGES * 1e6))
            os._exit(0)
        rate, cost = os.read(r, 100).split()
        os.wait()
        os.wait()
        os.close(r)
        os.close(w)
    os.unlink(address)
    return float(rate), float(cost)


def main() -> None:
    modules = sys.argv[1:]
    if not modules or modules[0].startswith("-"):
        sys.exit(__doc__)
    for size in (100, 1350):
        for program in (loop, wait, selecting, tasks):
            runs: Dict[str, List[Tuple[float, float]]] = {m: [] for m in modules}
            for _ in range(ROUNDS):
                for m in modules:
                    runs[m].append(measure(m, program, size))
            print("%d bytes, %s" % (size, program.__doc__))
            for m in modules:
                rates, costs = zip(*runs[m])
                print("  %9.0f messages/s  %6.2f µs  %s" % (statistics.median(rates), statistics.median(costs), m))


if __name__ == "__main__":
    main()
