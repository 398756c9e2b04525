"""The threads for what the engine must not do itself: logging, the user's callbacks, and other work that may block.

If gevent or eventlet has patched threads, the workers are greenlets in the main event loop, because the user's code expects that.
Until the main thread has called the client, they are native threads.
"""

import atexit
import functools
import os
import sys
import threading
from collections import deque
from collections.abc import Callable
from typing import Any

from ._errors import _log
from ._events import _complete, _Event, _wait_for, _wait_for_cleanup
from ._green import _green, _unpatched

_EXIT_TIMEOUT = 5.0  # seconds for which a normal exit of the interpreter waits for work in the background
_MAX_CALLBACK_THREADS = 32
_MAX_LOG_RECORDS = 10_000  # that wait for a slow handler; further records are dropped


def _start_native_thread(function: Callable[..., object], *arguments: object) -> bool:
    """Start a thread without taking a mutex. False: the process is at its limit, or is exiting."""
    if sys.is_finalizing():
        return False
    start = _unpatched("_thread", "start_new_thread")
    try:
        start(function, arguments)
    except RuntimeError as e:
        if e.__traceback__ and e.__traceback__.tb_next:  # a signal handler has raised it
            raise
        return False
    return True


class _Job[T]:
    _value: T

    def __init__(self, work: Callable[[], T]) -> None:
        self._work = work
        self._error: BaseException | None = None
        self.done = _Event()

    def run(self) -> None:
        try:
            self._value = self._work()
        except BaseException as e:
            self._error = e
        del self._work
        self.done.set()

    async def result(self, blocking: bool) -> T:
        await _wait_for((self.done,), None, blocking)
        if self._error:
            raise self._error
        return self._value


class _Pool:
    """Runs jobs in order, on a limited number of threads, which end when there is no work."""

    def __init__(self, size: int, start_worker: Callable[[Callable[[], None]], bool]) -> None:
        self._start_worker = start_worker
        self._slots = [None] * size  # only workers take and return slots
        self._queue: deque[_Job[Any]] = deque()
        self._newest_worker_runs = [True]  # until it does, a burst of jobs starts no further worker
        self.last: _Job[Any] | None = None

    def queued(self) -> int:
        return len(self._queue)

    def submit[T](self, work: Callable[[], T]) -> _Job[T]:
        """Queue a job. If the process can start no thread, the job runs in the calling thread."""
        job = _Job(work)
        self._queue.append(job)
        self.last = job
        self._add_worker()
        return job

    def _add_worker(self) -> None:
        if self._slots and self._newest_worker_runs[0]:
            runs = [False]
            if self._start_worker(functools.partial(self._drain, runs)):
                self._newest_worker_runs = runs
            else:
                self._drain(runs)

    def _drain(self, runs: list[bool]) -> None:
        runs[0] = True
        while self._queue:
            try:
                self._slots.pop()
            except IndexError:
                return  # the holder of a slot looks at the queue again
            try:
                job = self._queue.popleft()
            except IndexError:
                pass
            else:
                if self._queue:
                    self._add_worker()
                job.run()
            self._slots.append(None)


class _Workers:
    """The pools of one process, which all clients share."""

    def __init__(self) -> None:
        self.callbacks = _Pool(_MAX_CALLBACK_THREADS, self.start_worker)
        self.files = _Pool(1, self.start_worker)  # reads them for callers, whose code does no I/O
        self.logs = _Pool(1, self.start_worker)
        self._spawn: Callable[[Callable[[], None]], None] | None = None  # starts a greenlet; any thread may call it

    def bind_loop(self) -> None:
        """If threads are patched, let the workers run in the event loop of the main thread. That of a pool's thread may never run."""
        green = None if self._spawn else _green()
        if green and green.threads and green.is_main_thread():
            self._spawn = green.spawner()

    def start_worker(self, work: Callable[[], None]) -> bool:
        """Run work in a new thread or greenlet. False: the process is at its limit, or is exiting."""
        if self._spawn and not sys.is_finalizing():
            self._spawn(work)
            return True
        green = _green()
        if green and green.threads:  # a Thread would be a greenlet, which ends with the native thread that starts it
            return _start_native_thread(work)
        return _start_native_thread(_start_daemon, work)


def _start_daemon(work: Callable[[], None]) -> None:
    """Run work in a Thread, as the user's code expects. Thread.start takes mutexes, so it must not run on a caller's thread."""
    try:
        threading.Thread(target=work, name="conch", daemon=True).start()
    except RuntimeError:
        work()


_workers_by_process: dict[int, _Workers] = {}  # a forked process has none of its parent's threads


def _workers() -> _Workers:
    process = os.getpid()
    return _workers_by_process.get(process) or _workers_by_process.setdefault(process, _Workers())


def _log_later(level: int, message: str, *arguments: object, error: BaseException | None = None) -> None:
    """Log from a thread that no call waits for. A handler may be slow, or its mutex may be held by an interrupted thread."""
    logs = _workers().logs
    if logs.queued() < _MAX_LOG_RECORDS and _log.getEffectiveLevel() <= level:
        logs.submit(functools.partial(_log_in_process, os.getpid(), level, message, arguments, error))


def _log_in_process(process: int, level: int, message: str, arguments: Any, error: BaseException | None) -> None:
    if process == os.getpid():  # a forked child may have inherited the greenlet that runs this
        _log.log(level, message, *arguments, exc_info=error)


async def _wait_for_logs(timeout: float, blocking: bool) -> None:
    last = _workers().logs.last
    if last:
        await _wait_for_cleanup(last.done, timeout, blocking)


atexit.register(lambda: _complete(_wait_for_logs(_EXIT_TIMEOUT, blocking=True)))
