"""Events and gates on which threads and asyncio tasks wait.

Threads and tasks run the same coroutines. With blocking=True a coroutine blocks its thread and never suspends.

A signal handler can raise an exception between any two lines that a caller runs, or call the client again there. Code that runs
on a caller's thread therefore holds no mutex and does no I/O. It changes shared state only by single operations on built-in
containers, and its steps can be repeated. threading.Event and concurrent.futures do not meet these rules.
"""

import asyncio
import functools
import math
import os
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from ._clock import _now
from ._green import _green, _Sleeper, _unpatched

_MAX_BLOCK = 1.0  # seconds; Windows delivers Ctrl-C only between two waits, and a wake-up may have been interrupted

# The garbage collector runs finalizers on any thread, also on an engine's. If one waited there, all renewals would stop for good.
_this_thread = _unpatched("_thread", "_local")()


def _mark_engine_thread() -> None:
    _this_thread.is_engine = True


def _is_engine_thread() -> bool:
    return hasattr(_this_thread, "is_engine")


def _complete[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that was created with blocking=True, and return its result."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    raise RuntimeError("a blocking call was suspended")


def _call_in_loop(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    """Schedule a callback from any thread, unless the event loop has ended."""
    try:
        loop.call_soon_threadsafe(callback)
    except RuntimeError:
        if not loop.is_closed():
            raise


class _Event:
    """A flag that is set once."""

    def __init__(self) -> None:
        self.is_set = False
        self.wakers: dict[Callable[[], None], None] = {}  # one for each waiter; it may be called repeatedly

    def set(self) -> None:
        self.is_set = True
        for wake in list(self.wakers):
            wake()

    def wait(self, timeout: float | None = None) -> bool:
        return _block((self,), timeout)


def _any_set(events: Sequence[_Event]) -> bool:
    for event in events:  # the finalizer of a generator expression would swallow a signal handler's exception
        if event.is_set:
            return True
    return False


class _ThreadSleeper:
    def __init__(self) -> None:
        new_lock = _unpatched("_thread", "allocate_lock")
        self._asleep, self._first = new_lock(), new_lock()
        self._asleep.acquire()

    def sleep(self, seconds: float) -> None:
        self._asleep.acquire(True, seconds)

    def wake(self) -> None:
        if self._first.acquire(False):
            self._asleep.release()


def _new_sleeper() -> _Sleeper:
    """Return a sleeper that lets the other greenlets of a caller's thread run."""
    green = _green()
    return (green and green.new_sleeper()) or _ThreadSleeper()


def _block(events: Sequence[_Event], timeout: float | None) -> bool:
    if _is_engine_thread():
        raise RuntimeError("conch cannot wait for the cluster in a finalizer: only release and close work there")
    end = math.inf if timeout is None else _now() + timeout
    sleeper, process = _new_sleeper(), os.getpid()
    wake = sleeper.wake
    try:
        for event in events:
            event.wakers[wake] = None
        while not _any_set(events) and process == os.getpid():  # a forked child may have inherited the greenlet that waits
            left = end - _now()
            if left <= 0:
                return False
            sleeper.sleep(min(left, _MAX_BLOCK))
        return True
    finally:
        for event in events:
            event.wakers.pop(wake, None)


async def _wait_for(events: Sequence[_Event], timeout: float | None, blocking: bool) -> bool:
    """Wait until one of the events is set. False: the timeout has passed. In a forked child, the wait also ends.

    A task needs no thread for this.
    """
    if _any_set(events):
        return True
    if blocking:
        return _block(events, timeout)
    loop, woken = asyncio.get_running_loop(), asyncio.Event()
    wake = functools.partial(_call_in_loop, loop, woken.set)
    timer = None if timeout is None or timeout == math.inf else loop.call_later(timeout, woken.set)
    try:
        for event in events:
            event.wakers[wake] = None
        if not _any_set(events):
            await woken.wait()
        return _any_set(events)
    finally:
        for event in events:
            event.wakers.pop(wake, None)
        if timer:
            timer.cancel()


async def _wait_for_cleanup(done: _Event, timeout: float | None, blocking: bool) -> None:
    """Wait for a step of release or close. Such a step goes on by itself, so a finalizer on an engine's thread does not wait."""
    if not _is_engine_thread():
        await _wait_for((done,), timeout, blocking)


class _Gate:
    """Admits one ticket at a time, in order."""

    def __init__(self) -> None:
        self.tickets: dict[_Ticket, None] = {}  # one for each caller


class _Ticket(_Event):
    """A place at a gate. The event is set when the ticket is admitted."""

    def __init__(self, gate: _Gate) -> None:
        super().__init__()
        self._tickets = gate.tickets

    def join(self) -> None:
        self._tickets[self] = None
        self._admit()

    def leave(self) -> None:
        self._tickets.pop(self, None)
        self._admit()

    def _admit(self) -> None:
        for first in list(self._tickets)[:1]:
            first.set()
