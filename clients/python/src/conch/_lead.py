"""A singleton worker: it runs while this process leads, and campaigns again after a loss."""

from __future__ import annotations

import inspect
import logging
import os
from typing import Any, Callable

from ._claim import _Claim, _Section
from ._clock import _jitter, _now
from ._errors import ConchError, Lost, _forked
from ._events import _wait_for
from ._limits import _RENEWED
from ._options import _accepts
from ._retry_log import _RetryLog
from ._workers import _log_later

# Seconds. The pause between campaigns doubles as long as the terms are short.
_MIN_CAMPAIGN_PAUSE, _MAX_CAMPAIGN_PAUSE, _LONG_TERM = 0.1, 15.0, 30.0


def _check_leader_function(name: str, function: Callable[..., Any], blocking: bool) -> None:
    if not callable(function) or not _accepts(function, 1):
        raise TypeError(f"{name}: lead needs a function that takes the leadership as its argument, got {function!r}")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{name}: the function is a generator function, so calling it runs nothing: pass a function without yield")
    if blocking and inspect.iscoroutinefunction(function):
        raise TypeError(f"{name}: the function is a coroutine function: use AsyncClient.lead")


async def _lead(candidate: _Claim, function: Callable[[Any], Any], blocking: bool) -> Any:
    """Return the result of the first call of function that ends while this process still leads."""
    name, closed = candidate.name, candidate._lock.runtimes.transport.closed
    _check_leader_function(name, function, blocking)
    pause, process, retry_log = _MIN_CAMPAIGN_PAUSE, os.getpid(), _RetryLog()
    while process == os.getpid():  # a forked child must not campaign in its parent's place
        section, lost = _Section(candidate, candidate._lock.options.wait, blocking), False
        try:
            async with section as leader:
                elected = _now()
                try:
                    result = function(leader)
                    if inspect.isawaitable(result):
                        if blocking:
                            raise TypeError(f"{name}: the function returned an awaitable: use AsyncClient.lead")
                        result = await result
                finally:
                    lost = not leader.locked()
                    pause = _MIN_CAMPAIGN_PAUSE if _now() - elected >= _LONG_TERM else pause
                leader.check()
                return result
        except ConchError as e:
            if process != os.getpid() or not _may_campaign_again(e, section, lost, candidate._lock.options.wait is None):
                raise
            if section.hold:
                _log_later(logging.INFO, "election %r: %s; campaigning again", name, str(e))
            else:
                retry_log.warn("election %r: %s; campaigning again", name, e)
        await _wait_for((closed,), _jitter(pause), blocking)
        pause = min(2 * pause, _MAX_CAMPAIGN_PAUSE)
    raise _forked()


def _may_campaign_again(error: ConchError, section: _Section, lost: bool, waits_forever: bool) -> bool:
    if section.hold:  # an error about another lock belongs to the function
        return lost or str(error) == str(section.hold.over())
    if error.code in _RENEWED:
        return waits_forever
    return isinstance(error, Lost) or error.code.startswith(("SESSION_", "CLAIM_"))
