"""Warns when the event loop of a holder hangs. The lock stays held, because blocked code cannot be told to stop."""

import asyncio
import logging

from ._events import _call_in_loop, _Event
from ._workers import _log_later

_LOOP_CHECK_INTERVAL, _HUNG_LOOP = 5.0, 60.0  # seconds


class _LoopMonitor:
    """Warns once for one hold. Only the engine's thread uses it."""

    def __init__(self, loop: asyncio.AbstractEventLoop, now: float) -> None:
        self._loop, self._asked, self._has_warned = loop, now, False
        self._turned = _Event()  # the event loop has run the last callback
        self._turned.set()

    def inspect(self, name: str, now: float) -> None:
        if self._has_warned:
            return
        if self._turned.is_set:
            if now >= self._asked + _LOOP_CHECK_INTERVAL:
                self._asked, self._turned = now, _Event()
                _call_in_loop(self._loop, self._turned.set)
        elif not self._loop.is_running():  # a program may hold a lock between two calls of run_until_complete
            self._asked = now
        elif now >= self._asked + _HUNG_LOOP:
            self._has_warned = True
            message = "the event loop has been blocked for %.0f s; %r stays held until the work ends or the process exits"
            _log_later(logging.WARNING, message, now - self._asked, name)
