"""The threads that do all I/O of the client, and the pools that limit them. See _events for the rules that callers follow."""

from __future__ import annotations

import _thread
import atexit
import functools
import os
import sys
import threading
import time
from collections import deque
from typing import Any, Callable, Dict, Generic, List, Optional

from ._errors import _log
from ._events import _T, _Event, _on_worker, _wait_for
from ._green import _start_thread
from ._limits import _LEAST, _MAX_CHECKS, _MAX_REQUESTS

_SHORT_LINGER = 0.5  # seconds for which a thread waits for more work after a request
_LONG_LINGER = 5.0  # the same after periodic work, and for the last idle threads
_MIN_IDLE = 2  # threads that a short hold needs: the monitor, and one for its requests
_MAX_LOG_RECORDS = 10_000  # that wait for a slow handler; further records are dropped


class _Job(Generic[_T]):
    """Work that runs at most once, however often it is submitted."""

    _value: _T

    def __init__(self, work: Callable[[], _T]) -> None:
        self._work = work
        self._taken = threading.Lock()  # by the thread that runs or cancels the job
        self._error: Optional[BaseException] = None
        self.was_cancelled = False
        self.done = _Event()

    def run(self) -> bool:
        """Run the job, unless it was taken before. If so, the caller must set done."""
        if not self._taken.acquire(False):
            return False
        try:
            self._value = self._work()
        except BaseException as e:
            self._error = e
        del self._work
        return True

    def cancel(self, error: Optional[BaseException] = None) -> bool:
        """Drop the job if it has not begun, and report whether it was dropped."""
        if not self._taken.acquire(False):
            return False
        self._error, self.was_cancelled = error, True
        self.done.set()
        return True

    def result(self) -> _T:
        if self._error:
            raise self._error
        return self._value


class _Pool:
    """Runs jobs in order, a limited number at a time."""

    def __init__(self, size: int, linger: float = _SHORT_LINGER) -> None:
        self.linger, self._size = linger, size
        self._slots = [None] * size  # only worker threads take and return slots
        self._queue: deque[_Job[Any]] = deque()  # one job for each caller that waits
        self._urgent: deque[_Job[Any]] = deque()  # jobs that run before those of _queue

    def queued(self) -> int:
        return len(self._urgent) + len(self._queue)

    def busy(self) -> int:
        """Return how many jobs are running or queued."""
        return self._size - len(self._slots) + self.queued()

    def has_free_slot(self) -> bool:
        return len(self._slots) > self.queued()

    def submit(self, job: _Job[_T], inline: bool = False, urgent: bool = False) -> _Job[_T]:
        """Queue a job. If the process can start no thread, the job fails, or with inline runs in the calling thread."""
        queue = self._urgent if urgent else self._queue
        queue.append(job)
        if sys.is_finalizing() or (self._slots and not _workers().dispatch(self)):
            if not inline:
                job.cancel(RuntimeError("conch cannot start a thread: the process is at its limit, or is exiting"))
            elif job.run():
                job.done.set()
        return job

    async def run(self, work: Callable[[], _T], blocking: bool) -> _T:
        """Return the result of work. If the caller is interrupted, work that has not begun is dropped."""
        job = _Job(work)
        try:
            await _wait_for((self.submit(job, blocking).done,), None, blocking)
        finally:
            job.cancel()
        return job.result()

    async def run_within(self, work: Callable[[], _T], timeout: Optional[float], urgent: bool, blocking: bool) -> Optional[_T]:
        """Like run, but drop work and return None if it has not begun within the timeout."""
        job = _Job(work)
        try:
            await _wait_for((self.submit(job, blocking, urgent).done,), timeout, blocking)
        finally:
            dropped = job.cancel()
        if dropped:
            return None
        await _wait_for((job.done,), None, blocking)
        return job.result()

    def drain(self, unreported: _Event) -> _Event:
        """Run queued jobs while a slot is free. Each event is set when the next job begins; the last event is returned unset."""
        while self.queued():
            try:
                self._slots.pop()
            except IndexError:
                break  # the holder of a slot looks at the queue again
            try:
                job = (self._urgent or self._queue).popleft()
            except IndexError:
                pass
            else:
                unreported.set()
                if job.run():
                    unreported = job.done
            self._slots.append(None)
        return unreported


class _IdleThread(_Event):
    pool: Optional[_Pool] = None  # that the thread is woken for


class _Workers:
    """The threads of one process, which all clients share."""

    def __init__(self) -> None:
        self._idle: Dict[_IdleThread, bool] = {}
        self._retiring_until = 0.0
        self._background: Dict[_Job[None], _Pool] = {}  # the jobs that a normal exit of the interpreter waits for
        self.callbacks = _Pool(_MAX_REQUESTS)  # runs code of the user, which may block
        self.logs = _Pool(1)
        self.withdrawals = _Pool(_MAX_CHECKS)  # retries them in turns
        self.loss_reasons = _Pool(_MAX_CHECKS)  # reads them from the history
        self._closes = _Pool(_MAX_REQUESTS)

    def dispatch(self, pool: _Pool) -> bool:
        """Have a thread drain a pool. False: no thread is idle, and none can be started."""
        for idle in reversed(list(self._idle)):
            if self._idle.pop(idle, False):
                idle.pool = pool
                idle.set()
                return True
        started, failed = _Event(), _Event()
        try:
            _thread.start_new_thread(self._start, (pool, started, failed))
        except RuntimeError as e:
            if e.__traceback__ and e.__traceback__.tb_next:  # a signal handler has raised it
                raise
            return False
        started.wait()  # until the thread has its slot, so that a burst of jobs starts no more threads than the pool allows
        return not failed.is_set

    def _start(self, pool: _Pool, started: _Event, failed: _Event) -> None:
        """Start a worker thread. Thread.start takes mutexes, so it must not run on a caller's thread."""
        try:
            _start_thread("conch", self._work, pool, started)
        except RuntimeError:
            failed.set()
            started.set()

    def _work(self, pool: Optional[_Pool], unreported: _Event) -> None:
        _on_worker.set(True)
        while pool:
            unreported, idle = pool.drain(unreported), _IdleThread()
            self._idle[idle] = True
            unreported.set()  # only now, so that the caller's next job finds this thread
            if time.monotonic() >= self._retiring_until and not idle.wait(pool.linger) and len(self._idle) <= _MIN_IDLE:
                idle.wait(_LONG_LINGER - pool.linger)
            if not self._idle.pop(idle, False):
                idle.wait(_LONG_LINGER)  # a caller has chosen this thread
            pool = idle.pool

    def retire(self) -> None:
        """End the idle threads, and the threads that are about to become idle."""
        self._retiring_until = time.monotonic() + _SHORT_LINGER
        for idle in list(self._idle):
            if self._idle.pop(idle, False):
                idle.set()

    def run_in_background(self, pool: _Pool, work: Callable[[], None]) -> None:
        def run() -> None:
            try:
                work()
            finally:
                self._background.pop(job, None)

        job = _Job(run)
        self._background[job] = pool
        pool.submit(job, inline=True)

    def close_in_background(self, close: Callable[[], None]) -> bool:
        """Start to close an empty session. False: too many are being closed, so the caller must do it."""
        if not self._closes.has_free_slot():
            return False
        self.run_in_background(self._closes, close)
        return True

    def closing_sessions(self) -> List[_Job[None]]:
        return [job for job in list(self._background) if self._background.get(job) is self._closes]

    def pending_logs(self) -> List[_Job[None]]:
        return [job for job in list(self._background) if self._background.get(job) is self.logs]

    def finish(self) -> None:
        end = time.monotonic() + _LEAST
        for job in list(self._background):
            job.done.wait(end - time.monotonic())


_workers_by_process: Dict[int, _Workers] = {}  # a forked process has none of its parent's threads


def _workers() -> _Workers:
    process = os.getpid()
    return _workers_by_process.get(process) or _workers_by_process.setdefault(process, _Workers())


def _log_later(level: int, message: str, *arguments: object, error: Optional[BaseException] = None) -> None:
    """Log from a thread that no call waits for. A handler may be slow, or its mutex may be held by an interrupted thread."""
    workers = _workers()
    if workers.logs.queued() < _MAX_LOG_RECORDS and _log.getEffectiveLevel() <= level:
        workers.run_in_background(workers.logs, functools.partial(_log.log, level, message, *arguments, exc_info=error))


atexit.register(lambda: _workers().finish())
