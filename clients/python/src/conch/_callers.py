"""Identifies the thread or task that uses a lock object."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import threading
from concurrent.futures import Future
from types import FrameType
from typing import Optional


def _caller() -> object:
    """Return the task of asyncio that is running, or else the executor job or thread."""
    try:
        return asyncio.current_task() or _job_or_thread()
    except RuntimeError:  # no event loop runs
        return _job_or_thread()


def _job_or_thread() -> object:
    """Return the future of the running job in a ThreadPoolExecutor with several threads, or else the current thread.

    Such an executor picks any thread for a job, so the thread does not identify the user of a lock. The standard library has
    no call for the running job. If its internals change, this falls back to the thread.
    """
    thread = threading.current_thread()
    if getattr(getattr(thread, "_target", None), "__module__", "") != "concurrent.futures.thread":
        return thread
    with contextlib.suppress(AttributeError, LookupError, TypeError):
        if getattr(vars(thread)["_args"][0](), "_max_workers", 0) != 1:
            frame: Optional[FrameType] = inspect.currentframe()
            while frame:
                if frame.f_code.co_name == "run" and frame.f_globals.get("__name__") == "concurrent.futures.thread":
                    return frame.f_locals["self"].future
                frame = frame.f_back
    return thread


def _has_ended(caller: object) -> bool:
    """Report whether a thread, task or executor job has ended. None stands for one that was garbage collected."""
    if isinstance(caller, threading.Thread):
        return not caller.is_alive()
    return not isinstance(caller, (asyncio.Task, Future)) or caller.done()
