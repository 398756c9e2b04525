"""A singleton worker: it runs while this process leads, and campaigns again after a loss or a failure."""

import asyncio
import inspect
import logging
import math
import os
import sys
import weakref
from collections.abc import Callable
from typing import Any

from ._callers import _caller
from ._cancellation import _CancellationCheck
from ._claim import _Claim, _Section
from ._clock import _jitter, _now
from ._errors import _LATE_START, _UNHEALTHY, ConchError, Lost, NotGranted, _forked
from ._events import _wait_for
from ._health import _HealthMonitor, _HealthOptions
from ._loss import _delay_if_cancelled, _LossHandler
from ._messages import _is_transient
from ._options import _accepts
from ._retry_log import _describe_error, _log_failed_cleanup, _RetryLog
from ._workers import _log_later, _workers

# Seconds. The pause between campaigns doubles as long as the terms are short.
_MIN_CAMPAIGN_PAUSE, _MAX_CAMPAIGN_PAUSE, _LONG_TERM = 0.1, 15.0, 30.0
_PERMANENT_CAMPAIGN_ERRORS = {"CLOSED", "DEADLOCK", "INVALID_ARGUMENT", "AGING_MISMATCH", "CELL_NOT_FOUND", _UNHEALTHY}


def _check_leader_function(name: str, function: Callable[..., Any], blocking: bool) -> None:
    if not callable(function) or not _accepts(function, 1):
        raise TypeError(f"{name}: lead needs a function that takes the leadership as its argument, got {function!r}")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{name}: the function is a generator function, so calling it runs nothing: pass a function without yield")
    if blocking and inspect.iscoroutinefunction(function):
        raise TypeError(f"{name}: the function is a coroutine function: use AsyncClient.lead")


async def _lead(candidate: _Claim, function: Callable[[Any], Any], retry: bool, health: _HealthOptions, blocking: bool) -> Any:
    """Return the result of the first call of function that ends while this process still leads."""
    process = os.getpid()
    try:
        _check_leader_function(candidate.name, function, blocking)
        if health.check is not None:
            _workers().bind_loop()
            candidate._lock.health = _HealthMonitor(candidate.name, health)
        return await _campaign_until_done(candidate, function, retry, blocking)
    except Exception as e:
        timed_out = isinstance(e, NotGranted) and candidate._lock.options.wait is not None
        closed = isinstance(e, ConchError) and e.code == "CLOSED" and candidate._lock.engines.closed.is_set
        if process == os.getpid() and not timed_out and not closed:  # nobody sees the exception of a background task
            _log_later(logging.ERROR, "election %r: %s; no longer campaigning", candidate.name, _describe_error(e), error=e)
        raise


async def _campaign_until_done(candidate: _Claim, function: Callable[[Any], Any], retry: bool, blocking: bool) -> Any:
    name, wait, closed = candidate.name, candidate._lock.options.wait, candidate._lock.engines.closed
    pause, process, retry_log = _MIN_CAMPAIGN_PAUSE, os.getpid(), _RetryLog()
    handled = sys.exc_info()[1]  # the caller may be in an except clause
    time_left, deadline = wait, _deadline_after(wait)  # the timeout counts across the campaigns that fail
    while process == os.getpid():  # a forked child must not campaign in its parent's place
        section, lost = _Section(candidate, time_left, blocking), False
        shutdown: BaseException | None = None
        try:
            async with section as leader:
                assert section.hold
                elected, section.hold.runs_leader_function = _now(), True
                try:
                    result = function(leader) if blocking else await _run_as_task(function, leader)
                    if blocking and inspect.isawaitable(result):
                        retry = False
                        raise TypeError(f"{name}: the function returned an awaitable: use AsyncClient.lead")
                except BaseException as e:
                    shutdown = _find_shutdown(e, handled) if isinstance(e, Exception) else e
                    if shutdown is None or shutdown is e:
                        raise
                    _log_failed_cleanup("election", name, e)
                    raise shutdown from None
                finally:
                    lost = not leader.locked()
                    pause = _MIN_CAMPAIGN_PAUSE if _now() - elected >= _LONG_TERM else pause
                leader.check()
                return result
        except Exception as e:
            if shutdown is not None:  # the resignation has failed
                raise shutdown from e
            if process != os.getpid():
                raise
            if not section.hold:
                if not _may_repeat_campaign(e, retry, wait is None) or _now() >= deadline:
                    raise
                retry_log.warn("election %r: %s; campaigning again", name, e)
            elif isinstance(e, ConchError) and (lost or str(e) == str(section.hold.over())):  # not an error about another lock
                _log_later(logging.INFO, "election %r: %s; campaigning again", name, str(e))
            elif retry:
                retry_log.warn("election %r: %s; campaigning again", name, e, traceback=True)
            else:
                raise
        seconds = _jitter(pause)
        if section.hold:  # after a term, the timeout starts again with the next campaign
            deadline = _deadline_after(wait) + seconds
        await _wait_for((closed,), min(seconds, max(0.0, deadline - _now())), blocking)
        time_left = wait and max(0.0, deadline - _now())
        pause = min(2 * pause, _MAX_CAMPAIGN_PAUSE)
    raise _forked()


def _deadline_after(wait: float | None) -> float:
    return math.inf if wait is None else _now() + wait


async def _run_as_task(function: Callable[[Any], Any], leader: _Claim) -> Any:
    """Return the result of function, which runs as a task of its own. Raise CancelledError only if the calling task was cancelled.

    Within one task, a shutdown would look like a loss, or like the cancellation of something that function awaits.
    """
    hold = leader._pinned
    assert hold

    async def run() -> tuple[Any, BaseException | None]:
        if hold.is_too_late_to_start():  # other tasks have run since the grant was taken
            hold.end("CLAIM_EXPIRED", _LATE_START)
            return None, hold.over()
        hold.waiter = weakref.ref(_caller())  # so that a campaign in the same election is still recognized as a deadlock
        cancellation = _CancellationCheck()
        try:
            result = function(leader)
            return (await result if inspect.isawaitable(result) else result), None
        except BaseException as e:
            _delay_if_cancelled(hold, cancellation.was_cancelled(e))
            if not isinstance(e, (Exception, SystemExit, KeyboardInterrupt)):
                raise
            return None, e  # from a task, the last two would stop the loop before the resignation

    task = asyncio.ensure_future(run())
    if isinstance(hold.on_loss, _LossHandler):
        hold.on_loss.work = task
    try:
        await asyncio.gather(task, return_exceptions=True)  # it forwards a cancellation, and raises it once the task has ended
    except asyncio.CancelledError:
        cleanup_error = None if task.cancelled() else task.result()[1]
        if isinstance(cleanup_error, Exception):
            _log_failed_cleanup("election", leader.name, cleanup_error)
        elif cleanup_error is not None:
            raise cleanup_error from None
        raise
    try:
        result, error = task.result()
    except asyncio.CancelledError as e:
        leader.check()
        raise RuntimeError("the function has awaited a task or future that was cancelled") from e
    if error is not None:
        raise error
    return result


def _find_shutdown(error: Exception, handled: BaseException | None) -> BaseException | None:
    """Return the exception of a shutdown that a failing cleanup has replaced with error. handled is older than the call of lead.

    CancelledError does not count here, because it is also the context of every asyncio timeout.
    """
    shutdowns = SystemExit, KeyboardInterrupt, getattr(sys.modules.get("greenlet"), "GreenletExit", SystemExit)
    seen: list[int] = [id(handled)]
    context = error.__context__
    while context is not None and id(context) not in seen:
        if isinstance(context, shutdowns):
            return context
        seen.append(id(context))
        context = context.__context__
    return None


def _may_repeat_campaign(error: Exception, retry: bool, waits_forever: bool) -> bool:
    """Report whether to campaign again after a campaign that has ended without a term. Lost is about an enclosing lock."""
    if not isinstance(error, ConchError) or isinstance(error, (NotGranted, Lost)) or error.code in _PERMANENT_CAMPAIGN_ERRORS:
        return False
    if _is_transient(error) or error.code == "UNAUTHENTICATED":
        return retry or waits_forever
    return retry or error.code.startswith(("SESSION_", "CLAIM_"))
