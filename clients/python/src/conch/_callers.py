"""Identifies who calls a lock object, for the methods that are not told which acquisition they mean."""

import asyncio
import sys
import threading
import weakref
from concurrent.futures import Future
from contextvars import ContextVar
from types import FrameType
from typing import Any, Protocol

from ._green import _green


class _Greenlet(Protocol):
    dead: bool


type _Runner = asyncio.Task[Any] | Future[Any] | threading.Thread | _Greenlet


class _Caller:
    """A task, a thread, a greenlet, or one job of a thread pool.

    The pools of web frameworks run each job in a copy of the request's context. A caller lives in a context variable, so each such
    job is a caller of its own, which is collected when the job ends.
    """

    def __init__(self, runner: _Runner) -> None:
        self.runner = weakref.ref(runner)


_current_caller: ContextVar[_Caller | None] = ContextVar("conch caller", default=None)


def _running_task() -> asyncio.Task[Any] | None:
    loop = asyncio._get_running_loop()  # get_running_loop raises RuntimeError, which a signal handler may raise too
    return asyncio.current_task(loop) if loop else None


def _caller() -> _Caller:
    runner: _Runner = _running_task() or _executor_job() or _thread_or_greenlet()
    caller = _current_caller.get()
    if caller is None or caller.runner() is not runner:
        caller = _Caller(runner)
        _current_caller.set(caller)
    return caller


def _thread_or_greenlet() -> threading.Thread | _Greenlet:
    green = _green()
    return green.current() if green else threading.current_thread()


def _executor_job() -> Future[Any] | None:
    """Return the future of the running job in a ThreadPoolExecutor with several threads.

    Such jobs count as separate callers, so that one can release() for another. This executor gives its jobs no context of their own,
    and has no call for the running job. If its internals change, its threads count as callers instead.
    """
    thread = vars(threading.current_thread())
    if getattr(thread.get("_target"), "__module__", "") != "concurrent.futures.thread":
        return None
    executor = (thread.get("_args") or [None])[0]
    if not isinstance(executor, weakref.ref) or getattr(executor(), "_max_workers", 0) == 1:
        return None
    frame: FrameType | None = sys._getframe()
    while frame:
        if frame.f_code.co_name == "run" and frame.f_globals.get("__name__") == "concurrent.futures.thread":
            future = getattr(frame.f_locals.get("self"), "future", None)
            if isinstance(future, Future):
                return future
        frame = frame.f_back
    return None


def _is_stranded(caller: _Caller | None) -> bool:
    """Report whether a caller is an unfinished task of a closed event loop."""
    runner = caller.runner() if caller else None
    return isinstance(runner, asyncio.Task) and not runner.done() and runner.get_loop().is_closed()


def _has_ended(caller: _Caller | None) -> bool:
    """Report whether a caller has ended. None stands for one that was garbage collected."""
    runner = caller.runner() if caller else None
    if isinstance(runner, threading.Thread):
        return not runner.is_alive()
    if isinstance(runner, (asyncio.Future, Future)):
        return runner.done()
    return runner is None or runner.dead
