"""Runs a job once per period."""

from __future__ import annotations

import contextlib
import functools
import inspect
from dataclasses import dataclass
from typing import Any, Callable, Dict, Optional, Tuple, cast

from ._claim import _Claim, _Section
from ._clock import _datetime, _now, _wall_clock
from ._errors import ConchError, Lost, NotGranted, _log
from ._events import _wait_for
from ._hold import _Hold
from ._job_record import _JobRecord, _Run
from ._job_result import JobResult, JobRun, _JobOutcome
from ._limits import _OPENING
from ._messages import _text_of
from ._options import _accepts, _labels
from ._retry_log import _RetryLog
from ._schedule import _MAX_SKEW, _Schedule

_MAX_WRITE_ATTEMPTS = 10  # while operators keep changing a record


def _job_run(run: _Run) -> JobRun:
    begin, end, started = _datetime(run["begin"]), _datetime(run["end"]), _datetime(run["started"])
    return JobRun(begin, end, run["attempt"], run["missed"], run.get("host", ""), started, run.get("exit"))


def _exit_code(error: Optional[BaseException]) -> int:
    """Return the exit code that a program has if it ends with an exception."""
    if isinstance(error, SystemExit) and (error.code is None or isinstance(error.code, int)):
        return int(error.code or 0)
    return 0 if error is None else 1 if isinstance(error, (Exception, SystemExit)) else 130


def _check_job(name: str, job: Callable[..., Any]) -> None:
    """Reject a job whose body a call would not run. The call would still use up the period's run."""
    if not callable(job):
        raise TypeError(f"{name}: the job is {type(job).__name__}, not a function")
    if inspect.isgeneratorfunction(job) or inspect.isasyncgenfunction(job):
        raise TypeError(f"{name}: the job is a generator function, so calling it runs nothing: pass a function without yield")
    if not _accepts(job, 2):
        raise TypeError(f"{name}: the job must accept the two arguments lock and run, but its signature is {inspect.signature(job)}")


async def _invoke(name: str, job: Callable[[JobRun], Any], run: JobRun, blocking: bool) -> Any:
    value = job(run)
    if not inspect.isawaitable(value):
        return value
    if blocking:
        raise TypeError(f"{name}: the job returned an awaitable: use AsyncClient.once")
    return await value


def _conflict_error(name: str) -> ConchError:
    problem = f"key once/{name} changed during each of {_MAX_WRITE_ATTEMPTS} attempts to record the run"
    return ConchError("UNAVAILABLE", f"{problem}: stop what writes it")


def _warn_not_recorded(name: str, error: ConchError) -> None:
    _log.warning("job %r finished, but its result could not be recorded, so the run counts as lost: %s", name, error)


def _clock_skew_error(name: str, skew: int, ran: bool) -> ConchError:
    """Return the error for a clock that is skew milliseconds ahead of the cluster's clock."""
    problem = f"this machine's clock is {abs(skew) // 1000} s {'ahead of' if skew > 0 else 'behind'} the cluster's clock"
    effect = f"the call counted for another period; the job {'ran' if ran else 'was skipped'}"
    return ConchError("CLOCK_SKEW", f"{name}: {problem}, so {effect}: correct the clock that is wrong", {"ran": ran})


class _NothingToRun(Exception):
    """Ends a call's wait for the lock, because the job was paused or another call has started the period's run.

    Its argument is the state or plan that shows this.
    """


@dataclass
class _JobState:
    """A job's record and both clocks, as one read has found them."""

    record: _JobRecord
    revision: int  # at which the record was last changed; 0 if there is none
    called: int  # the time on this machine's clock
    now: int  # the time on the cluster's clock, or called if that is unknown
    moved: int  # the sum of the corrections of the cluster's clock


class _JobCall:
    """One call of once that works with nodes of every version: it acquires the lock, and records the run that is due and its result."""

    _hold: _Hold  # of the present attempt

    def __init__(self, claim: _Claim, schedule: _Schedule, retry: bool, blocking: bool) -> None:
        self._claim, self._schedule, self._retry, self._blocking = claim, schedule, retry, blocking
        self._runtime = claim._lock.runtimes.current
        self._key = f"once/{claim.name}"
        self._failure: Optional[BaseException] = None  # of the last attempt, if it may be retried
        self._attempt = 0  # the number of that attempt in its period
        self._retry_log = _RetryLog()

    async def call(self, job: Callable[[Any, JobRun], Any]) -> _JobOutcome[Any]:
        _check_job(self._claim.name, job)
        result, wait = None, 0.0
        while result is None:
            self._claim._lock.wait_check = self._check_still_due if self._failure is None else None
            section = _Section(self._claim, wait, self._blocking)
            try:
                async with section as held:
                    self._hold = cast(_Hold, section.hold)
                    self._hold.needs_release = True
                    result = await self._run_if_due(functools.partial(job, held))
            except NotGranted as e:
                if wait or section.hold:
                    raise
                result = await self._skip_for_holder(str(e.details.get("token")))
            except _NothingToRun as e:
                result = self._skip(e.args[0])
            if result is None and section.hold:
                delay = min(2.0 ** min(max(self._attempt - 1, 0), 10), 300, self._schedule.every / 10_000)
                await _wait_for((self._runtime.transport.closed,), delay, self._blocking)
            wait = self._schedule.every / 1000
        return cast("_JobOutcome[Any]", result)

    async def _skip_for_holder(self, token: str) -> Optional[JobResult[Any]]:
        """Return the result of the call if the job is paused, or if the lock's holder or an earlier call has this period's run."""
        state = await self._read(None)
        last = state.record.runs[-1] if state.record.runs else None
        running = last and str(last.get("token")) == token and self._schedule.call_time(state.called, state.now) < last["end"]
        if (running and not self._retry) or not self._due_run(state):  # with retry, the call may have to take over from the holder
            return self._skip(state)
        return None

    def _skip(self, state: _JobState) -> JobResult[Any]:
        """Return the result of a call that has nothing to run."""
        if state.record.is_paused(state.now):
            return JobResult(False, None, None, paused=True)
        return self._result(state, state.record.runs[-1], ran=False)

    async def _check_still_due(self) -> None:
        with contextlib.suppress(ConchError):  # the call keeps its place, and reads the record again once it has the lock
            state = await self._read(None)
            if not self._due_run(state):
                raise _NothingToRun(state)

    def _due_run(self, state: _JobState) -> Optional[_Run]:
        """Return the run that the call may start, or None if the job is paused or already ran in this period."""
        if state.record.is_paused(state.now):
            return None
        return state.record.next_run(self._schedule, self._schedule.call_time(state.called, state.now), self._retry)

    async def _run_if_due(self, job: Callable[[JobRun], Any]) -> Optional[JobResult[Any]]:
        """Run the job under its lock, if this period needs a run. None: the attempt has failed, and may be retried."""
        try:
            state, run = await self._record_start()
        except Lost as e:
            return self._fail(e)
        if not run:
            return self._skip(state)
        self._attempt, began, value, error = run["attempt"], _now(), None, None
        try:
            value = await _invoke(self._claim.name, job, _job_run(run), self._blocking)
        except BaseException as e:
            error = e
        lost, elapsed = self._hold.over(), int((_now() - began) * 1000)
        run.update(ended=run["started"] + elapsed, exit=_exit_code(error))
        record_error = None
        if not lost and not isinstance(error, GeneratorExit):
            try:
                await self._record_end(state, elapsed, run["exit"])
            except ConchError as e:
                record_error = e
                _warn_not_recorded(self._claim.name, e)
        failure = error if error is not None else lost
        if failure is None:
            return self._result(state, run, ran=True, value=value, record_error=record_error)
        if skew := self._skew_error(state, ran=True):  # the caller gets the job's own exception
            _log.warning("%s", skew)
        return self._fail(failure)

    async def _record_start(self) -> Tuple[_JobState, Optional[_Run]]:
        """Record and return the run that is due, if any. It raises the last failure if that cannot be retried any more."""
        labels = {**_labels(), **self._hold.options.fields["labels"]}
        for _ in range(_MAX_WRITE_ATTEMPTS):
            state = await self._read(self._hold)
            paused = state.record.is_paused(state.now)
            run = self._due_run(state)
            if self._failure is not None and (paused or run and run["attempt"] == 1):
                self._retry = False
                raise self._failure
            if not run:
                return state, None
            run.update(token=self._hold.token, host=labels.get("host", ""), user=labels.get("user", ""))
            run.update(started=state.now, ended=None, exit=None, called=state.called, moved_ms=state.moved)
            state.record.put(self._schedule, run)
            if await self._write(state):
                return state, run
        raise _conflict_error(self._claim.name)

    async def _record_end(self, state: _JobState, elapsed: int, exit_code: int) -> None:
        for _ in range(_MAX_WRITE_ATTEMPTS):
            if not state.record.runs or state.record.runs[-1].get("token") != self._hold.token:
                return  # the job was removed while it ran
            last = state.record.runs[-1]
            last.update(ended=last["started"] + elapsed, exit=exit_code)
            if await self._write(state):
                return
            state = await self._read(self._hold)
        raise _conflict_error(self._claim.name)

    def _fail(self, failure: BaseException) -> Optional[JobResult[Any]]:
        """Raise a failure, unless the job is to be retried. Cancellation, Ctrl-C and sys.exit end the call."""
        if not self._retry or not isinstance(failure, Exception):
            raise failure
        self._failure = failure
        self._retry_log.warn("job %r: %s; this attempt has failed", self._claim.name, failure)
        return None

    def _result(
        self, state: _JobState, run: _Run, ran: bool, value: Any = None, record_error: Optional[ConchError] = None
    ) -> JobResult[Any]:
        """Return the result of the call, or raise CLOCK_SKEW."""
        if skew := self._skew_error(state, ran):
            raise skew
        return JobResult(ran, value, _job_run(run), record_error=record_error)

    def _skew_error(self, state: _JobState, ran: bool) -> Optional[ConchError]:
        """Return the error CLOCK_SKEW if the call has counted for another period than its caller meant."""
        schedule, skew = self._schedule, state.called - state.now
        if abs(skew) <= _MAX_SKEW or schedule.period(state.called) == schedule.period(schedule.call_time(state.called, state.now)):
            return None
        return _clock_skew_error(self._claim.name, skew, ran)

    async def _read(self, hold: Optional[_Hold]) -> _JobState:
        transport, began = self._runtime.transport, _now()

        def read() -> Dict[str, Any]:
            try:
                return transport.call("Range", {"key": self._key, "clock": True}, began, _OPENING)
            except ConchError as e:
                if e.code != "NOT_ENABLED":
                    raise
                return transport.call("Range", {"key": self._key}, began, _OPENING)

        response = await self._runtime.request(read, self._blocking)
        kvs, clock, called = response.get("kvs"), response.get("clock", {}), _wall_clock()
        record = _JobRecord(self._key, _text_of(self._key, kvs) or "")
        granted = hold.grant.get("sinceUnixMs") if hold else None  # for nodes that do not report their clock
        now, moved = int(clock.get("unixMs") or granted or 0), int(clock.get("movedMs", 0))
        if now:
            record.correct(self._schedule.zone, now, moved)
        return _JobState(record, int(kvs[0]["modRevision"]) if kvs else 0, called, now or called, moved)

    async def _write(self, state: _JobState) -> bool:
        """Write the record. False: it has changed since it was read, because conch jobs pause and rm do not take the lock."""
        write = functools.partial(self._hold.put_if_unchanged, self._key, state.record.encode(), state.revision)
        state.revision = await self._runtime.request(write, self._blocking)
        return state.revision != 0
