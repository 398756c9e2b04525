"""A singleton worker: it runs while this process leads, and campaigns again after a loss, or with retry after a failure."""

from __future__ import annotations

import asyncio
import inspect
import logging
import os
from typing import Any, Callable

from ._claim import _Claim, _Section
from ._clock import _jitter, _now
from ._errors import ConchError, Lost, NotGranted, _forked
from ._events import _wait_for
from ._limits import _RENEWED
from ._options import _accepts
from ._retry_log import _describe_error, _RetryLog
from ._workers import _log_later

# Seconds. The pause between campaigns doubles as long as the terms are short.
_MIN_CAMPAIGN_PAUSE, _MAX_CAMPAIGN_PAUSE, _LONG_TERM = 0.1, 15.0, 30.0
_PERMANENT_CAMPAIGN_ERRORS = {"CLOSED", "DEADLOCK", "INVALID_ARGUMENT", "AGING_MISMATCH", "CELL_NOT_FOUND"}


def _check_leader_function(name: str, function: Callable[..., Any], blocking: bool) -> None:
    if not callable(function) or not _accepts(function, 1):
        raise TypeError(f"{name}: lead needs a function that takes the leadership as its argument, got {function!r}")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{name}: the function is a generator function, so calling it runs nothing: pass a function without yield")
    if blocking and inspect.iscoroutinefunction(function):
        raise TypeError(f"{name}: the function is a coroutine function: use AsyncClient.lead")


async def _lead(candidate: _Claim, function: Callable[[Any], Any], retry: bool, blocking: bool) -> Any:
    """Return the result of the first call of function that ends while this process still leads."""
    process = os.getpid()
    try:
        _check_leader_function(candidate.name, function, blocking)
        return await _campaign_until_done(candidate, function, retry, blocking)
    except Exception as e:
        expected = process != os.getpid() or isinstance(e, NotGranted) or (isinstance(e, ConchError) and e.code == "CLOSED")
        if not expected:  # nobody sees the exception of a background task
            _log_later(logging.ERROR, "election %r: %s; no longer campaigning", candidate.name, _describe_error(e))
        raise


async def _campaign_until_done(candidate: _Claim, function: Callable[[Any], Any], retry: bool, blocking: bool) -> Any:
    name, wait, closed = candidate.name, candidate._lock.options.wait, candidate._lock.runtimes.transport.closed
    pause, process, retry_log = _MIN_CAMPAIGN_PAUSE, os.getpid(), _RetryLog()
    while process == os.getpid():  # a forked child must not campaign in its parent's place
        section, lost = _Section(candidate, wait, blocking), False
        try:
            async with section as leader:
                elected = _now()
                try:
                    result = function(leader)
                    if inspect.isawaitable(result):
                        if blocking:
                            retry = False
                            raise TypeError(f"{name}: the function returned an awaitable: use AsyncClient.lead")
                        result = await result
                except asyncio.CancelledError as e:
                    if retry and not blocking and not _may_be_cancelled():
                        raise RuntimeError("the function has awaited a task or future that was cancelled") from e
                    raise
                finally:
                    lost = not leader.locked()
                    pause = _MIN_CAMPAIGN_PAUSE if _now() - elected >= _LONG_TERM else pause
                leader.check()
                return result
        except Exception as e:
            if process != os.getpid():
                raise
            if not section.hold:
                if not _may_repeat_campaign(e, retry, wait is None):
                    raise
                retry_log.warn("election %r: %s; campaigning again", name, e)
            elif isinstance(e, ConchError) and (lost or str(e) == str(section.hold.over())):  # not an error about another lock
                _log_later(logging.INFO, "election %r: %s; campaigning again", name, str(e))
            elif retry:
                retry_log.warn("election %r: %s; campaigning again", name, e, traceback=True)
            else:
                raise
        await _wait_for((closed,), _jitter(pause), blocking)
        pause = min(2 * pause, _MAX_CAMPAIGN_PAUSE)
    raise _forked()


def _may_be_cancelled() -> bool:
    """Report whether the running task itself may have been cancelled. Before Python 3.11, that is unknown."""
    cancelling = getattr(asyncio.current_task(), "cancelling", None)
    return not cancelling or cancelling() > 0


def _may_repeat_campaign(error: Exception, retry: bool, waits_forever: bool) -> bool:
    """Report whether to campaign again after a campaign that has ended without a term."""
    if not isinstance(error, ConchError) or isinstance(error, NotGranted) or error.code in _PERMANENT_CAMPAIGN_ERRORS:
        return False
    if error.code in _RENEWED:
        return retry or waits_forever
    return retry or isinstance(error, Lost) or error.code.startswith(("SESSION_", "CLAIM_"))
