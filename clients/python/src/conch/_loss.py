"""Tells a holder that it has lost its lock: on_lost and cancel_on_loss."""

import asyncio
import contextvars
import functools
import inspect
import math
import os
from collections.abc import Callable
from typing import Any

from ._callers import _Caller, _current_caller
from ._clock import _now
from ._errors import Lost, _invalid, _log
from ._events import _call_in_loop
from ._hold import _Hold
from ._holds import _enclosing
from ._options import _accepts
from ._workers import _workers

_callback_tasks: set[asyncio.Future[Any]] = set()  # the event loop keeps only weak references to them


def _listener_context() -> contextvars.Context:
    """Return a copy of the caller's context without the client's variables, through which each hold would keep the one before it."""
    context = contextvars.copy_context()
    context.run(_enclosing.set, ())
    context.run(_current_caller.set, None)
    return context


class _LossHandler:
    """Runs on_lost on a worker thread for a thread's hold, and in the event loop for a task's hold, in the context of the lock call.

    It has no reference to its hold, because a cycle would leave every hold of async with to the garbage collector.
    """

    def __init__(self, hold: _Hold, caller: _Caller, blocking: bool) -> None:
        options = hold.options
        if blocking and options.cancel_on_loss:
            raise _invalid(options.name, "cancel_on_loss requires async with or AsyncClient: a thread cannot be cancelled, so use on_lost")
        if blocking and inspect.iscoroutinefunction(options.on_lost):
            raise TypeError(f"{options.name}: on_lost is a coroutine function: use async with or AsyncClient")
        self._runner = caller.runner
        self.cancels = (hold.scoped and not blocking) if options.cancel_on_loss is None else options.cancel_on_loss
        self._loop = hold.loop
        self._context = _listener_context() if options.on_lost else contextvars.Context()
        if blocking:
            _workers().bind_loop()
        self._cancelled: asyncio.Task[Any] | None = None
        self.work: asyncio.Future[Any] | None = None  # the task that a loss cancels in place of the holder's task

    def __call__(self, hold: _Hold, error: Lost) -> None:
        handle = functools.partial(self._context.run, self._handle, hold, error)
        if self._loop:
            _call_in_loop(self._loop, handle)
        else:
            _workers().callbacks.submit(handle)

    def _handle(self, hold: _Hold, error: Lost) -> None:
        if hold.process != os.getpid():  # a child has inherited the greenlet that runs this
            return
        options, task = hold.options, self._runner()
        if self.cancels and not hold.given_back:
            hold.note_cancellation()
            if self.work:
                self.work.cancel()
            elif isinstance(task, asyncio.Task):
                self._cancelled = task
                task.cancel()
        callback: Callable[..., object] | None = options.on_lost
        if not callback:
            return
        try:
            result = callback(error) if _accepts(callback, 1) else callback()
            if self._loop and inspect.isawaitable(result):
                running = asyncio.ensure_future(result)
                _callback_tasks.add(running)
                running.add_done_callback(_callback_tasks.discard)
        except Exception:
            _log.exception("on_lost of %r failed", options.name)

    def take_back_cancellation(self) -> bool:
        """Report whether the loss, and nothing else, has cancelled the task."""
        task, self._cancelled = self._cancelled, None
        return task is not None and not task.uncancel()


def _is_cancelled_by_loss(hold: _Hold) -> bool:
    """Report whether the hold is lost, and its loss cancels its work."""
    return hold.is_lost() and isinstance(hold.on_loss, _LossHandler) and hold.on_loss.cancels


def _delay_if_cancelled(hold: _Hold, was_cancelled: bool) -> None:
    """Delay the handover of a hold whose work has ended with an exception, if a loss or anything else has cancelled that work.

    The loss of an outer or inner hold cancels the same work, whatever the options of this hold are. A loss also counts if the work
    has found it before the cancellation arrived. asyncio does not tell the time of other cancellations, so their delay begins now.
    """
    cancels = isinstance(hold.on_loss, _LossHandler) and hold.on_loss.cancels
    if cancels or hold.inner_lost_at > -math.inf or any([_is_cancelled_by_loss(outer) for outer in hold.outer]):
        hold.note_cancellation()
        hold.delay_confirmation(hold.last_loss_at())
    if was_cancelled and not _is_cancelled_by_loss(hold):
        hold.delay_confirmation(_now())
