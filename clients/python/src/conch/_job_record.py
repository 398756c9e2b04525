"""The stored run history of a once-per-period job."""

from __future__ import annotations

import json
from datetime import tzinfo
from typing import Any, Dict, List, Mapping, Optional, Set, Tuple, Union

from ._clock import _format_time, _parse_time
from ._errors import _invalid
from ._schedule import _DAY, _HOUR, _MAX_EVERY, _Schedule

_MAX_RUNS = 50  # in a record
_MAX_COUNTED = 2000  # periods that a count across a schedule change visits
_RUN_TIMES = "begin", "end", "started", "ended", "called"  # the fields of a run that are times

_Run = Dict[str, Any]  # a run as in the record, with its times as numbers
_Periods = Union[_Schedule, int]  # a schedule, or only the length of periods whose times are unknown


def _count_missed(old: _Periods, current: _Periods, start: int, end: int) -> int:
    """Count the periods between two runs. If their schedules differ, return the lowest count for any time of the change."""
    longer = max(periods if isinstance(periods, int) else periods.every for periods in (old, current))
    long_periods = max(0, (end - start) // longer)
    if isinstance(current, int):
        return long_periods
    if isinstance(old, int):
        return min(long_periods, current.count_between(start, end))
    if old == current:
        return current.count_between(start, end)
    old_due, current_due = start, current.period(start - 1)["end"]
    unchanged = changed = 0  # the lowest counts so far, if the change is still to come and if it has happened
    for _ in range(_MAX_COUNTED):
        due = min(old_due, current_due)
        if due >= end:
            break
        if old_due == due:
            unchanged, old_due = unchanged + 1, old.period(due)["end"]
        if current_due == due:
            changed, current_due = min(changed + 1, unchanged), current.period(due)["end"]
    return changed


def _failure_replaced(run: _Run) -> Optional[Dict[str, Any]]:
    """Return the latest failure of a run's period, for the attempt that takes the place of the run."""
    has_failed = run.get("ended") is None if run.get("exit") is None else run["exit"] != 0
    if not has_failed:
        return run.get("replaced")
    failure = {"host": run.get("host", ""), "started": _format_time(run["started"]), "exit": run.get("exit")}
    return {**failure, "stderr": run["stderr"]} if run.get("stderr") else failure


class _JobRecord:
    """The run history of a job, as stored in the key once/NAME. It keeps the fields that it does not know."""

    def __init__(self, key: str, text: str) -> None:
        """Parse a record. A value that another program wrote is an error, so that a run never overwrites it."""
        try:
            self._fields: Dict[str, Any] = {} if text.strip() in ("", "null") else json.loads(text)
            entries = [self._parse_run(run) for run in self._fields.get("runs") or []]
            every, at = self._fields.get("every_ms") or 0, self._fields.get("at_ms")
            empty = not every and not entries and self._fields.keys() <= {"runs", "every_ms", "version"}
            if not empty and not (type(every) is int and 0 < every <= 100 * _MAX_EVERY):
                raise ValueError(f"every_ms {every!r} is not a valid period")
            if at is not None and not (type(at) is int and 0 <= at < _DAY):
                raise ValueError(f"at_ms {at!r} is not a valid time of day")
        except (AttributeError, KeyError, TypeError, ValueError) as e:
            raise _invalid(f"key {key}", f"not a job record: {e}; delete the key with conch kv del") from e
        self._every: int = every
        self._at: Optional[int] = at  # None: each period starts with its run, as under sdk/gocron
        self.runs: List[_Run] = []
        self._pause: Optional[_Run] = None  # stored after the runs, as an entry with an empty period
        for entry in entries:
            if entry["begin"] == entry["end"]:
                self._pause = entry
                continue
            if self._pause:  # a caller that does not know pauses has counted the paused periods as missed
                missed = min(entry["missed"], max(0, (entry["begin"] - self._paused_until()) // every))
                entry.update(paused=entry["missed"] - missed, missed=missed + self._pause["missed"])
                self._pause = None
            self.runs.append(entry)

    @staticmethod
    def _parse_run(run: Mapping[str, Any]) -> _Run:
        times = {field: _parse_time(run[field]) for field in _RUN_TIMES if field in ("begin", "end", "started") or run.get(field)}
        return {"missed": 0, "attempt": 0, **run, **times}

    def encode(self) -> str:
        entries = list(self.runs)
        if self._pause:  # callers that do not know pauses take this entry for the last run, and must not repeat the real one
            end = max([self._pause["end"], *(run["begin"] + 1 for run in self.runs[-1:])])
            entries.append({**self._pause, "begin": end, "end": end})
        runs = [{**run, **{field: _format_time(run[field]) for field in _RUN_TIMES if run.get(field) is not None}} for run in entries]
        fields = {**self._fields, "version": 2, "every_ms": self._every, "runs": runs}
        return json.dumps(fields if self._at is None else {**fields, "at_ms": self._at}, separators=(",", ":"))

    def is_paused(self, t: int) -> bool:
        return self._pause is not None and t < self._paused_until()

    def _paused_until(self) -> int:
        return max(self._pause["end"], self._pause.get("ended") or 0) if self._pause else 0

    def put(self, schedule: _Schedule, run: _Run) -> None:
        """Record a run, and replace any earlier attempt in the same period."""
        self._every, self._at = schedule.every, schedule.at
        if self.runs and self.runs[-1]["begin"] == run["begin"]:
            replaced = _failure_replaced(self.runs[-1])
            self.runs[-1] = {**run, "replaced": replaced} if replaced else run
            return
        self.runs = [*self.runs, run][-_MAX_RUNS:]
        self._pause = {**self._pause, "missed": 0} if self._pause and self.is_paused(run["started"]) else None

    def next_run(self, schedule: _Schedule, t: int, retry: bool) -> Optional[_Run]:
        """Return the run that a call at t may start, or None if the job already ran in that period."""
        period = schedule.period(t)
        if not self.runs:
            return {**period, "missed": 0, "attempt": 1}
        last, end = self.runs[-1], self._earliest_begin(schedule)
        if last["started"] >= period["begin"]:  # even under a changed schedule, this period has had the run
            end = last["end"]
        if period["begin"] >= end:
            missed = skipped = _count_missed(self._periods_of(last, schedule.zone), schedule, last["end"], period["begin"])
            if self._pause:  # a period that overlaps the pause was not missed
                missed = min(skipped, self._pause["missed"] + schedule.count_between(self._paused_until(), period["begin"]))
            return {**period, "missed": missed, "paused": skipped - missed, "attempt": 1}
        if retry and last.get("exit") != 0 and not last.get("done") and t < last["end"]:
            counts = {"missed": last["missed"], "paused": last.get("paused", 0), "attempt": last["attempt"] + 1}
            return {"begin": last["begin"], "end": last["end"], **counts}
        return None

    def _periods_of(self, run: _Run, zone: Optional[tzinfo]) -> _Periods:
        """Reconstruct the schedule of a run. The record has every and at only for the last run."""
        length: int = run["end"] - run["begin"]
        daylight_saving = _HOUR if self._every > _HOUR else 0
        if run is not self.runs[-1] and length > 0 and abs(length - self._every) > daylight_saving:
            return length
        return self._every if self._at is None else _Schedule(self._every, self._at, zone)

    def _earliest_begin(self, schedule: _Schedule) -> int:
        """Return when the next period may start. After a schedule change, that is before the last period's end."""
        begin: int = self.runs[-1]["begin"]
        end: int = self.runs[-1]["end"]
        if schedule.every < self._every:
            return min(end, begin + schedule.every)
        if schedule.every > self._every or self._at is None:
            return end
        if schedule.at != self._at:
            return min(end, begin + (schedule.every + 1) // 2)
        # The time zone has changed. Machines that always differ in their zones may cause only one extra run in seven.
        begins = [run["begin"] for run in self.runs[-7:]]
        steady = all(b - a >= self._every - min(_HOUR, self._every / 8) for a, b in zip(begins, begins[1:]))
        return min(end, begin + schedule.every // 2 + 1) if steady and schedule.period(begin)["begin"] != begin else end

    def correct(self, zone: Optional[tzinfo], now: int, moved: int) -> None:
        """Adjust the runs to the cluster's clock, which shows now and has been corrected by moved in total."""
        schedule, changed = _Schedule(self._every, self._at or 0, zone), set()
        for i, run in enumerate(self.runs):
            located = self._locate(run, schedule, moved - run.get("moved_ms", 0), now)
            if located:
                counted, ran = located
                run["called"] = run.get("called") or run["started"]
                run["moved_ms"] = run.get("moved_ms", 0) + ran - counted
                for field in "begin", "end", "started", "ended":
                    if run.get(field) is not None:
                        run[field] += ran - counted
                if isinstance(self._periods_of(run, zone), _Schedule):
                    run.update(schedule.period(ran))
                changed.add(i)
        if changed and self._at is not None:
            self._recount(zone, changed)

    @staticmethod
    def _locate(run: _Run, schedule: _Schedule, correction: int, now: int) -> Optional[Tuple[int, int]]:
        """Return the time that a run was counted for and the time when it really ran, or None if it stays where it is."""
        future = now + max(10_000, schedule.max_skew)
        started, called, latest = run["started"], run.get("called"), run["started"] + correction
        if called is None:  # the writer did not know the cluster's clock
            return (started, latest) if latest <= future < started else None
        counted, offset = schedule.call_time(called, started), called - latest
        if called <= future < min(started, latest):  # no correction explains it, but no run is in the future
            return counted, called
        if correction == 0 or correction > 0 and (offset > schedule.max_skew or abs(offset) >= abs(called - started)):
            return None  # the cluster's clock was right, and perhaps no node ran for a while
        return counted, counted + correction if offset > schedule.max_skew else called

    def _recount(self, zone: Optional[tzinfo], changed: Set[int]) -> None:
        """Count the missed periods around the changed runs again, and keep the last run of each period."""
        runs: List[_Run] = []
        for i, run in enumerate(self.runs):
            if runs and runs[-1]["begin"] == run["begin"]:
                earlier = runs.pop()
                run.update(missed=earlier["missed"], paused=earlier.get("paused", 0), attempt=earlier["attempt"] + 1)
            elif runs and changed & {i - 1, i}:
                old, current = self._periods_of(runs[-1], zone), self._periods_of(run, zone)
                run["missed"] = max(0, _count_missed(old, current, runs[-1]["end"], run["begin"]) - run.get("paused", 0))
            runs.append(run)
        self.runs = runs
