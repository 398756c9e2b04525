"""The health check of lead. The engine times it, so a check also fails if the event loop that should run it hangs."""

import asyncio
import inspect
import logging
import math
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from ._clock import _now
from ._errors import _UNHEALTHY, ConchError, _invalid
from ._events import _call_in_loop, _Event
from ._hold import _Hold
from ._loss import _listener_context
from ._options import _accepts, _Duration, _float_seconds
from ._retry_log import _WARNING_INTERVAL, _describe_error
from ._waiting import _Waiting
from ._workers import _log_later, _workers

_HealthCheck = Callable[[], object]


class _HealthOptions(NamedTuple):
    check: _HealthCheck | None
    interval: _Duration  # from the end of one check to the start of the next
    timeout: _Duration
    max_failures: int  # in a row, after which a leader steps down


class _CheckCall:
    """One call of the user's check, in a thread of its own or in an event loop."""

    def __init__(self, check: _HealthCheck, timeout: float, on_done: Callable[[], None]) -> None:
        self._check, self._timeout, self._on_done = check, timeout, on_done
        self._task: asyncio.Task[None] | None = None
        self.is_abandoned = False  # its result no longer counts
        self.is_done = False
        self.failure: str | None = "it was cancelled"  # None: the check has passed
        self.error: BaseException | None = None  # that the check has raised

    def run_in_thread(self) -> None:
        try:
            result = self._check()
            self._judge(asyncio.run(self._await_with_timeout(result)) if inspect.isawaitable(result) else result)
        except BaseException as e:
            self.failure, self.error = _describe_error(e), e
        finally:
            self._finish()

    async def _await_with_timeout(self, result: Awaitable[object]) -> object:
        async with asyncio.timeout(self._timeout):
            return await result

    def start_task(self) -> None:
        # Each turn of a busy event loop can take seconds, so a check that awaits nothing needs only this turn.
        self._task = asyncio.Task(self._run_in_task(), loop=asyncio.get_running_loop(), eager_start=True)
        if self._task.done():
            self._finish()
        else:
            self._task.add_done_callback(self._finish)

    async def _run_in_task(self) -> None:
        try:
            result = self._check()
            self._judge(await result if inspect.isawaitable(result) else result)
        except Exception as e:
            self.failure, self.error = _describe_error(e), e

    def cancel_task(self) -> None:
        if self._task:
            self._task.cancel()

    def _judge(self, result: object) -> None:
        self.failure = "it returned False" if result is False else None

    def _finish(self, _: object = None) -> None:
        self.is_done = True
        self._on_done()


class _HealthMonitor:
    """Runs the checks of one call of lead, as long as that call has a live hold. Except for admit, only the engine's thread uses it.

    A round waits for an abandoned call of the check to return, and then calls the check. It fails if both together exceed the timeout.
    """

    def __init__(self, name: str, options: _HealthOptions) -> None:
        check = options.check
        if not callable(check) or not _accepts(check, 0) or inspect.isgeneratorfunction(check) or inspect.isasyncgenfunction(check):
            raise TypeError(f"{name}: health_check must be a function without arguments and without yield, got {check!r}")
        self._interval, self._timeout = _float_seconds(options.interval), _float_seconds(options.timeout)
        for option, seconds in ("health_interval", self._interval), ("health_timeout", self._timeout):
            if not 0 < seconds < math.inf:
                raise _invalid(name, f"{option} must be a positive number of seconds, got {seconds}")
        if not isinstance(options.max_failures, int) or options.max_failures < 1:
            raise _invalid(name, f"health_failures must be a whole number of at least 1, got {options.max_failures!r}")
        self._name, self._check, self._max_failures = name, check, options.max_failures
        self._context = _listener_context()

        self._hold: _Hold | None = None
        self._passed = _Event()  # a check has passed for that hold
        self._call: _CheckCall | None = None  # until its end has been noticed
        self._next_round = -math.inf
        self._round_deadline: float | None = None  # None: between two rounds
        self._failure: str | None = None  # of the last round
        self._leader_failures = 0  # in a row, in this term
        self._warned_at = -math.inf

    async def admit(self, hold: _Hold, waiting: _Waiting) -> None:
        """Wait until a check passes, so that the hold may be requested. A failed check ends the hold."""
        passed = _Event()
        hold.engine.post(self._watch, hold, passed)
        timeout = None if waiting.seconds == 0 else waiting.time_left()  # even a campaign that does not wait needs one check
        if not await waiting.wait_for((passed, hold.ended), timeout):
            raise ConchError(_UNHEALTHY, f"{self._name}: the health check failed: {self._failure or 'no check has finished yet'}")
        hold.check()

    def _watch(self, hold: _Hold, passed: _Event) -> None:
        if self._failure is None or (self._hold and self._hold.delivered):  # only an unhealthy candidate waits for the interval
            self._next_round = -math.inf
        self._hold, self._passed, self._leader_failures = hold, passed, 0
        hold.health = self
        self.inspect(_now())

    def inspect(self, now: float) -> None:
        """Start or end a round if that is due."""
        hold = self._hold
        if not hold or not hold.is_live():
            return
        if self._round_deadline is None and now >= self._next_round:
            self._round_deadline = now + self._timeout
        if self._round_deadline is not None:
            self._advance_round(hold, now, self._round_deadline)
        dispatcher = hold.engine.dispatcher
        dispatcher.inspect_at = min(dispatcher.inspect_at, self._next_round if self._round_deadline is None else self._round_deadline)

    def stop(self, hold: _Hold) -> None:
        """End the checks for a hold that is over."""
        if hold is self._hold:
            self._abandon_round(hold)

    def _advance_round(self, hold: _Hold, now: float, deadline: float) -> None:
        call = self._call
        if call and call.is_done:
            self._call = None
            if not call.is_abandoned:
                self._end_round(hold, now, call.failure, call.error)
                return
        if now >= deadline:
            self._abandon_round(hold)
            self._end_round(hold, now, f"timed out after {self._timeout:g} s", None)
        elif not self._call:
            self._start_call(hold)

    def _start_call(self, hold: _Hold) -> None:
        call = _CheckCall(self._check, self._timeout, lambda: hold.engine.post(lambda: self.inspect(_now())))
        run: Callable[..., Any] = self._context.copy().run
        if hold.loop:
            _call_in_loop(hold.loop, lambda: run(call.start_task))
        elif not _workers().start_worker(lambda: run(call.run_in_thread)):
            return  # the next inspection tries again, until the round times out
        self._call = call

    def _abandon_round(self, hold: _Hold) -> None:
        self._round_deadline = None
        if self._call and not self._call.is_abandoned:
            self._call.is_abandoned = True
            if hold.loop:
                _call_in_loop(hold.loop, self._call.cancel_task)

    def _end_round(self, hold: _Hold, now: float, failure: str | None, error: BaseException | None) -> None:
        self._round_deadline, self._next_round, self._failure = None, now + self._interval, failure
        if failure is None:
            self._leader_failures = 0
            self._passed.set()
            return
        why = f"the health check failed: {failure}"
        if now >= self._warned_at + _WARNING_INTERVAL:  # whatever the cause, because its text may differ each time
            self._warned_at = now
            _log_later(logging.WARNING, "election %r: %s", self._name, why, error=error)
        if not hold.decide_delivery(False):
            hold.end(_UNHEALTHY, why)
            hold.give_back()  # its caller may hang
            return
        self._leader_failures += 1
        if self._leader_failures >= self._max_failures:
            hold.step_down(why)
