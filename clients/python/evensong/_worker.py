# SPDX-License-Identifier: Apache-2.0
"""Runs the calls of the program in a thread of the package.

Python runs signal handlers in the main thread, between almost any two steps. A handler can raise, or call the package
again. So the calling thread owns no shared state: it passes a job on with one put, and waits with one get."""

from __future__ import annotations

import _thread
import functools
import heapq
import itertools
import queue
import sys
import threading
import time
import types
import weakref
from collections import deque
from collections.abc import Coroutine, Generator
from typing import TYPE_CHECKING, Any, Callable, Optional, TypeVar

from ._bells import _Bell
from ._fork import _new_thread, _Owner
from ._uwsgi import _before_fork

_Outcome = TypeVar("_Outcome")
# A call that runs in the worker. Its first argument is the bell that it may await.
_Run = Callable[..., Coroutine[Any, Any, _Outcome]]

_LONGEST_SLEEP = 1.0  # seconds


class _Mutex:
    """The lock of the package's own threads. The thread that rings a job also resumes it, just before it unlocks."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._depth = 0
        self.rung: deque[_Job] = deque()

    def __enter__(self) -> None:
        self._lock.acquire()
        self._depth += 1

    def __exit__(self, *_: object) -> None:
        try:
            while self.rung and self._depth == 1:
                self.rung.popleft().resume()
        finally:
            self._depth -= 1
            self._lock.release()


@types.coroutine
def _suspend(seconds: Optional[float]) -> Generator[Optional[float], None, None]:
    yield seconds


class _Job(_Bell):
    """One call in the worker, and the bell that it awaits. Its steps run under the mutex."""

    def __init__(self, worker: _Worker, caller: _Bell, run: _Run[Any], arguments: tuple[Any, ...]) -> None:
        self._worker, self._caller = worker, caller
        self._run, self._arguments = run, arguments
        self._call: Optional[Coroutine[Any, Any, Any]] = None
        self.ending: Optional[tuple[Any, Optional[BaseException]]] = None  # the result, or the exception

    async def wait(self, seconds: Optional[float]) -> None:
        await _suspend(seconds)

    def wake(self) -> None:
        self._worker.mutex.rung.append(self)

    def begin(self) -> None:
        if self.ending is None:  # the caller still waits
            self._call = self._run(self, *self._arguments)
            self.resume()

    def resume(self) -> None:
        if self._call is None:
            return
        try:
            self._worker.suspend(self, self._call.send(None))
        except StopIteration as end:
            self._end(end.value, None)
        except BaseException as e:
            self._end(None, e)

    def withdraw(self) -> None:
        """Ends the call at its present await. It has no effect on a call that has ended."""
        if self._call is not None:
            self._call.close()
            self._end(None, None)

    def _end(self, result: Any, error: Optional[BaseException]) -> None:
        self._call, self._arguments, self.armed = None, (), False
        self._worker.forget(self)
        self.ending = result, error
        self._caller.wake()


class _Handle:
    """Lives in a local variable of a generator, so that a finalizer notices the end of that generator."""


class _Finalizer(weakref.ref):  # type: ignore[type-arg]
    """A weak reference that the interpreter passes to a worker. No Python code runs for that, and so no handler."""

    action: Callable[[], object]

    def __call__(self) -> None:
        self.action()


class _Worker:
    """A thread that runs jobs and actions in the order of their arrival. It ends when it has had no job for linger
    seconds and is_needed is false. The next call starts another one.

    Any thread may use call, post, finalizer and can_wait. The caller of another method holds the mutex."""

    def __init__(self, is_needed: Callable[[], object], linger: float = 0.0) -> None:
        self._is_needed, self._linger = is_needed, linger
        self.owner = _Owner()
        self.mutex = _Mutex()
        self._actions: queue.SimpleQueue[Callable[[], object]] = queue.SimpleQueue()
        self.post = self._actions.put
        """Lets the worker run a function under the mutex, and does not wait. It starts no thread."""
        self._serving = threading.Lock()  # the thread holds it
        self.threads: weakref.WeakSet[threading.Thread] = weakref.WeakSet()
        self.insiders: set[int] = set()  # the IDs of the threads that run jobs
        self.jobs: dict[_Job, int] = {}  # those that wait, with the numbers of their timers
        self._timers: list[tuple[float, int, _Job]] = []  # a heap; a timer with an old number is void
        self._numbers = itertools.count(1)
        self._due = 0.0  # when the thread wakes by itself

    def can_wait(self) -> bool:
        """Reports whether a job would run while the caller waits. The garbage collector can run the program's code in
        a thread of the package, and after the interpreter has stopped all threads."""
        return threading.get_ident() not in self.insiders and not sys.is_finalizing()

    async def call(self, bell: _Bell, run: _Run[_Outcome], *arguments: Any) -> _Outcome:
        """Runs a coroutine in the worker, and waits for its end. An interrupt or a cancellation withdraws it."""
        self.owner.check()
        if not self.can_wait():
            raise RuntimeError("a finalizer cannot wait for replicated data; make the call earlier")
        job = _Job(self, bell, run, arguments)
        try:
            self.post(job.begin)
            if not self._serving.locked():
                self._start()
            while job.ending is None:
                await bell.wait(None)
        except BaseException:
            job.ending = None, None
            self.post(job.withdraw)
            raise
        result: _Outcome
        (result, error), job.ending = job.ending, (None, None)
        if error is None:
            return result
        try:
            raise error
        finally:
            del error  # its traceback has this frame

    def _start(self) -> None:
        if _before_fork():  # uWSGI's master has to join the thread
            thread = _new_thread("evensong.worker", self._serve)
            self.threads.add(thread)
            thread.start()
        else:
            _thread.start_new_thread(self._serve, ())  # one step, whereas Thread.start takes locks

    def finalizer(self, handle: object, action: Callable[[], object]) -> object:
        """Posts an action when the program drops a handle. Keep the result for as long as that is needed."""
        finalizer = _Finalizer(handle, self.post)
        finalizer.action = action
        return finalizer

    def suspend(self, job: _Job, seconds: Optional[float]) -> None:
        self.jobs[job] = number = next(self._numbers)
        if seconds is not None:
            due = time.monotonic() + seconds
            heapq.heappush(self._timers, (due, number, job))
            if due < self._due:
                self.nudge()

    def forget(self, job: _Job) -> None:
        self.jobs.pop(job, None)
        if len(self._timers) > 2 * len(self.jobs):
            self._timers = [timer for timer in self._timers if self.jobs.get(timer[2]) == timer[1]]
            heapq.heapify(self._timers)

    def nudge(self) -> None:
        """Makes the thread check its timers, and whether it is still needed."""
        self._due = 0.0
        self.post(int)

    def _serve(self) -> None:
        """Several callers can each start a thread, and one of those takes the work. The caller holds no mutex."""
        while not self._actions.empty() and self._serving.acquire(blocking=False):
            self.insiders.add(threading.get_ident())
            try:
                while self._step():
                    pass
            finally:
                self.insiders.discard(threading.get_ident())
                self._serving.release()

    def _step(self) -> bool:
        """Waits for an action or a timer, and reports whether to continue. The caller holds no mutex."""
        with self.mutex:
            now = time.monotonic()
            is_idle = not self.jobs and not self._is_needed()
            self._due = due = min(self._timers[0][0] if self._timers else now + _LONGEST_SLEEP, now + _LONGEST_SLEEP)
        try:
            action = self._actions.get(timeout=self._linger if is_idle else max(due - now, 0))
        except queue.Empty:
            if is_idle:
                return False
            action = int
        with self.mutex:
            self._due, now = 0.0, time.monotonic()
            action()
            while self._timers and self._timers[0][0] <= now:
                _, number, job = heapq.heappop(self._timers)
                if self.jobs.get(job) == number:
                    job.armed = True
                    job.ring()
        return True


class _Exit:
    """The __exit__ of a _Block. Each lookup returns a new object, which only the with statement refers to."""

    def __get__(self, block: Optional[_Block], owner: type) -> Callable[..., None]:
        if block is None:  # as ExitStack asks
            return lambda block, *ending: block.leave(*ending)
        handle = functools.partial(block.leave)
        block._handle = weakref.ref(handle)
        return handle


class _Block:
    """A context manager whose end the worker notices even if an interrupt prevents __exit__.

    The traceback of that interrupt can keep the block alive, but the with statement always drops its __exit__."""

    if TYPE_CHECKING:

        def __exit__(self, *ending: object) -> None: ...

    else:
        __exit__ = _Exit()
    _handle: Optional[Callable[[], object]] = None

    def handle(self) -> object:
        """Returns the object for a finalizer. Call it in __enter__."""
        return self._handle and self._handle() or self

    def leave(self, kind: Optional[type], *_: object) -> None:
        """Ends the block. kind is the class of its exception."""
        raise NotImplementedError
