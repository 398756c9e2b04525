"""Runs blocking work for threads and for asyncio tasks, within limits."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections import Counter, OrderedDict, deque
from concurrent.futures import Future
from typing import Any, Callable, Coroutine, Dict, Hashable, Optional, Tuple, TypeVar

_T = TypeVar("_T")

# Threads and tasks of asyncio run the same coroutines. With blocking=True a coroutine blocks its thread and never suspends.


def _complete(coroutine: Coroutine[Any, Any, _T]) -> _T:
    """Run a coroutine that was created with blocking=True, and return its result."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: _T = stop.value
        return result
    raise RuntimeError("a blocking call was suspended")


async def _wait_for(future: Future[Any], timeout: Optional[float], blocking: bool) -> None:
    """Wait until a future is done or the timeout has passed. A task needs no thread for this."""
    if future.done():
        return
    if blocking:
        done = threading.Event()
        future.add_done_callback(lambda _: done.set())
        done.wait(None if timeout is None else min(timeout, threading.TIMEOUT_MAX))
        return
    loop, woken = asyncio.get_running_loop(), asyncio.Event()

    def wake(_: object) -> None:
        with contextlib.suppress(RuntimeError):  # the event loop has ended
            loop.call_soon_threadsafe(woken.set)

    future.add_done_callback(wake)
    timer = None if timeout is None else loop.call_later(timeout, woken.set)
    try:
        await woken.wait()
    finally:
        if timer:
            timer.cancel()


class _Pool:
    """Runs blocking jobs in order, a limited number at a time. Its threads end when no job is queued."""

    def __init__(self, size: int, name: str) -> None:
        self._name = name
        self._lock = threading.RLock()
        self.free = size  # above 0 only while the queues are empty
        self._queue: deque[Tuple[Future[Any], Callable[[], Any]]] = deque()  # one job for each caller that waits
        self._urgent: deque[Tuple[Future[Any], Callable[[], Any]]] = deque()  # jobs that run before those of _queue

    def queued(self) -> int:
        return len(self._urgent) + len(self._queue)

    async def run(self, work: Callable[[], _T], blocking: bool) -> _T:
        """Return the result of work. If the caller is cancelled first, work that has not begun is dropped."""
        future = self.submit(work, inline=blocking)
        try:
            await _wait_for(future, None, blocking)
        finally:
            future.cancel()
        return future.result()

    async def run_within(self, work: Callable[[], _T], timeout: Optional[float], urgent: bool, blocking: bool) -> Optional[_T]:
        """Like run, but drop work and return None if it has not begun within the timeout."""
        future = self.submit(work, inline=blocking, urgent=urgent)
        try:
            await _wait_for(future, timeout, blocking)
        finally:
            dropped = future.cancel()
        if dropped:
            return None
        await _wait_for(future, None, blocking)
        return future.result()

    def submit(self, work: Callable[[], _T], inline: bool = False, queue: bool = True, urgent: bool = False) -> Future[_T]:
        """Start work, with inline in the calling thread. A full pool queues it, or without queue returns a cancelled future."""
        future: Future[_T] = Future()
        with self._lock:
            if not self.free:
                if queue:
                    (self._urgent if urgent else self._queue).append((future, work))
                else:
                    future.cancel()
                return future
            self.free -= 1
        job = self._execute(future, work) if inline else (future, work)
        if job:
            try:
                threading.Thread(target=self._drain, args=job, name=self._name, daemon=True).start()
            except RuntimeError as e:  # the process may start no more threads
                with self._lock:
                    self.free += 1
                if job[0].set_running_or_notify_cancel():
                    job[0].set_exception(e)
        return future

    def _drain(self, future: Future[Any], work: Callable[[], Any]) -> None:
        while job := self._execute(future, work):
            future, work = job

    def _execute(self, future: Future[Any], work: Callable[[], Any]) -> Optional[Tuple[Future[Any], Callable[[], Any]]]:
        """Run a job and return the next one, or free its place in the pool."""
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(work())
            except BaseException as e:
                future.set_exception(e)
        with self._lock:
            if self.queued():
                return (self._urgent or self._queue).popleft()
            self.free += 1
            return None


class _Gate:
    """Admits per_key callers for each key, and more while fewer than total are inside. The others wait in order."""

    def __init__(self, per_key: int, total: int = 0) -> None:
        self._per_key, self._total = per_key, total
        self._lock = threading.RLock()
        self._inside: Counter[Hashable] = Counter()
        self._count = 0  # the sum of _inside
        self._queues: Dict[Hashable, OrderedDict[Future[None], None]] = {}  # never empty ones

    async def enter(self, key: Hashable, timeout: Optional[float], blocking: bool) -> bool:
        """Report whether the caller was admitted in time. If so, it must call leave."""
        with self._lock:
            if key not in self._queues and (self._inside[key] < self._per_key or self._count < self._total):
                self._inside[key] += 1
                self._count += 1
                return True
            ticket: Future[None] = Future()
            self._queues.setdefault(key, OrderedDict())[ticket] = None
        try:
            await _wait_for(ticket, timeout, blocking)
        except BaseException:
            if not self._dequeue(key, ticket):
                self.leave(key)
            raise
        return not self._dequeue(key, ticket)

    def leave(self, key: Hashable) -> None:
        with self._lock:
            if key in self._queues:
                ticket = next(iter(self._queues[key]))
                self._dequeue(key, ticket)
                ticket.set_result(None)
                return
            self._count -= 1
            self._inside[key] -= 1
            if not self._inside[key]:
                del self._inside[key]

    def _dequeue(self, key: Hashable, ticket: Future[None]) -> bool:
        """Remove a ticket from its queue. False: it has been admitted."""
        with self._lock:
            queue = self._queues.get(key)
            if not queue or ticket not in queue:
                return False
            del queue[ticket]
            if not queue:
                del self._queues[key]
            return True
