"""Runs a job whose steps the cluster plans with the request PlanRun, so that the client needs no cron parser.

docs/wire-protocol.md describes the steps.
"""

from __future__ import annotations

import base64
import contextlib
import functools
from typing import Any, Callable, Dict, Mapping, Optional, Tuple, cast

from ._claim import _Claim, _Section
from ._clock import _datetime, _now, _wall_clock
from ._errors import ConchError, Lost, NotGranted, _invalid, _log
from ._events import _wait_for
from ._hold import _Hold
from ._job_result import JobResult, JobRun, _JobOutcome
from ._limits import _OPENING
from ._once import (
    _MAX_WRITE_ATTEMPTS,
    _check_job,
    _clock_skew_error,
    _conflict_error,
    _exit_code,
    _invoke,
    _NothingToRun,
    _warn_not_recorded,
)
from ._options import _Duration, _labels, _seconds
from ._retry_log import _RetryLog
from ._schedule import _HOUR, _MAX_EVERY, _Schedule
from ._zone_name import _machine_zone_name, _Zone, _zone_name

_Plan = Mapping[str, Any]  # a response to PlanRun
_MAX_ATTEMPTS = 1 << 30  # as the cluster allows


def _plan_fields(
    name: str, cron: Optional[str], every: Optional[_Duration], at: str, zone: _Zone, grace: Optional[_Duration], attempts: Optional[int]
) -> Dict[str, Any]:
    """Check the options of once, and return them as fields of PlanRun. Without tz, the job needs this machine's time zone."""
    fields: Dict[str, Any] = {} if zone is None else {"tz": _zone_name(name, zone)}
    if cron is None:
        if every is None:
            raise TypeError(f"{name}: once needs cron or every, such as cron='30 2 * * *'")
        schedule = _Schedule.of(name, every, at, None)
        fields.update(everyMs=schedule.every, atMs=schedule.at)
        if schedule.every <= _HOUR:  # such periods ignore the time zone
            fields.setdefault("tz", "UTC")
    elif not isinstance(cron, str):
        raise TypeError(f"{name}: cron is {cron!r}, not a string such as '30 2 * * *'")
    elif not cron:
        raise _invalid(name, "cron is empty: give an expression such as 30 2 * * *")
    elif every is not None or at != "00:00":
        raise _invalid(name, "cron defines the whole schedule: remove every and at")
    else:
        fields["cron"] = cron
    if grace is not None:
        if not 1 <= _seconds(grace) <= _MAX_EVERY / 1000:
            raise _invalid(name, f"grace must be between 1 s and 366 days, got {_seconds(grace)} s")
        fields["graceMs"] = round(_seconds(grace) * 1000)
    if attempts is not None:
        if type(attempts) is not int or not 1 <= attempts <= _MAX_ATTEMPTS:
            raise _invalid(name, f"attempts must be a whole number between 1 and {_MAX_ATTEMPTS}, got {attempts!r}")
        fields["attempts"] = attempts
    return fields


def _planned_run(run: Mapping[str, Any]) -> JobRun:
    begin, end, started = [_datetime(int(run.get(field, 0))) for field in ("beginUnixMs", "endUnixMs", "startedUnixMs")]
    exit_code = run.get("exitCode", 0) if run.get("exited") else None
    return JobRun(begin, end, run.get("attempt", 0), run.get("missed", 0), run.get("host", ""), started, exit_code)


class _PlannedJobCall:
    """One call of once with cron, grace or attempts."""

    def __init__(self, claim: _Claim, fields: Mapping[str, Any], retry: bool, blocking: bool) -> None:
        self._claim, self._name, self._blocking = claim, claim.name, blocking
        self._runtime = claim._lock.runtimes.current
        self._fields = {**fields, "name": claim.name, "retry": bool(retry)}
        self._retry = retry or "attempts" in fields
        self._state = ""  # of the last plan that was carried out
        self._failure: Optional[BaseException] = None  # of this call's last attempt
        self._retry_log = _RetryLog()

    async def call(self, job: Callable[[Any, JobRun], Any]) -> _JobOutcome[Any]:
        _check_job(self._name, job)
        if "tz" not in self._fields:
            find = functools.partial(_machine_zone_name, self._name, "cron" in self._fields)
            self._fields["tz"] = await self._runtime.request(find, self._blocking)
        result, wait = None, None
        while result is None:
            self._claim._lock.wait_check = self._check_still_due if self._failure is None else None
            section, plan = _Section(self._claim, wait or 0, self._blocking), None
            try:
                async with section as held:
                    hold = cast(_Hold, section.hold)
                    hold.needs_release = True
                    result, plan = await self._run_if_due(hold, functools.partial(job, held))
            except NotGranted:
                if wait is not None or section.hold:
                    raise
            except _NothingToRun as e:
                plan = e.args[0]
            if result is None:
                plan = plan or await self._plan(None, {})
                if plan["action"] == "WAIT":
                    await _wait_for((self._runtime.transport.closed,), int(plan.get("delayMs", 0)) / 1000, self._blocking)
                    wait = int(plan.get("waitMs", 0)) / 1000
                else:
                    result = self._skip(plan)
        return cast("_JobOutcome[Any]", result)

    async def _check_still_due(self) -> None:
        with contextlib.suppress(ConchError):  # the call keeps its place, and asks again once it has the lock
            plan = await self._plan(None, {})
            if plan["action"] != "WAIT":
                raise _NothingToRun(plan)

    async def _run_if_due(self, hold: _Hold, job: Callable[[JobRun], Any]) -> Tuple[Optional[JobResult[Any]], Optional[_Plan]]:
        """Return the result of a run that has succeeded, or else the next step if that is known."""
        try:
            plan = await self._plan(hold, {})
        except Lost as e:
            self._fail(e)
            return None, None
        if plan["action"] != "RUN":
            return None, plan
        run, began, value, error = _planned_run(plan["run"]), _now(), None, None
        try:
            value = await _invoke(self._name, job, run, self._blocking)
        except BaseException as e:
            error = e
        lost, following, record_error = hold.over(), None, None
        if not lost and not isinstance(error, GeneratorExit):
            exit_code = _exit_code(error)
            end = {"ended": True, "exitCode": exit_code if abs(exit_code) < 1 << 31 else 1, "durationMs": int((_now() - began) * 1000)}
            try:
                following = await self._plan(hold, end)
            except ConchError as e:
                record_error = e
                _warn_not_recorded(self._name, e)
        skew = _clock_skew_error(self._name, int(plan["skewMs"]), ran=True) if "skewMs" in plan else None
        failure = error if error is not None else lost
        if failure is None:
            if skew:
                raise skew
            return JobResult(True, value, _planned_run({**plan["run"], "exited": True}), record_error=record_error), None
        if skew:  # the caller gets the job's own exception
            _log.warning("%s", skew)
        self._fail(failure)
        return None, following

    def _fail(self, failure: BaseException) -> None:
        """Raise a failure, unless the job may be retried. Cancellation, Ctrl-C and sys.exit end the call."""
        if not self._retry or not isinstance(failure, Exception):
            raise failure
        self._failure = failure
        self._retry_log.warn("job %r: %s; this attempt has failed", self._name, failure)

    def _skip(self, plan: _Plan) -> JobResult[Any]:
        """Return the result of a call that has nothing more to run. It raises the call's own failure, unless a later run has succeeded."""
        run = _planned_run(plan["run"]) if "run" in plan else None
        if self._failure is not None and not (run and run.exit == 0):
            raise self._failure
        if "skewMs" in plan:
            raise _clock_skew_error(self._name, int(plan["skewMs"]), ran=False)
        return JobResult(False, None, run, paused=plan["action"] == "PAUSED")

    async def _plan(self, hold: Optional[_Hold], end: Mapping[str, Any]) -> _Plan:
        """Request the next step, and write its record. end describes the run that has ended, if any."""
        fields = {**self._fields, **end, "token": hold.token if hold else 0, "state": self._state}
        for _ in range(_MAX_WRITE_ATTEMPTS):
            plan = await self._runtime.request(functools.partial(self._request_plan, fields, _now()), self._blocking)
            record = plan.get("record") or base64.b64decode(plan.get("recordBase64", "")).decode(errors="replace")
            if hold and record:
                write = functools.partial(hold.put_if_unchanged, f"once/{self._name}", record, int(plan.get("modRevision", 0)))
                if not await self._runtime.request(write, self._blocking):
                    continue
            self._state = plan.get("state", "")
            return plan
        raise _conflict_error(self._name)

    def _request_plan(self, fields: Mapping[str, Any], began: float) -> _Plan:
        labels = {**_labels(), **self._claim._lock.options.fields["labels"]}
        fields = {**fields, "host": labels.get("host", ""), "user": labels.get("user", "")}
        try:
            return self._runtime.transport.call("PlanRun", lambda: {**fields, "calledUnixMs": _wall_clock()}, began, _OPENING)
        except ConchError as e:
            if e.code != "NOT_ENABLED":
                raise
            raise ConchError(e.code, f"{self._name}: cron, grace and attempts need Conch 1.2 or later: {e.message}", e.details) from None
