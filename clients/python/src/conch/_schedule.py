"""Divides time into the periods of a once-per-period job.

Jobs follow the rules and the record format of the Go package sdk/once, which explains them.
Times are Unix milliseconds, and durations are milliseconds.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import timedelta, tzinfo
from typing import Dict, Optional

from ._clock import _datetime
from ._errors import _invalid
from ._options import _Duration, _seconds

_HOUR, _DAY = 3_600_000, 86_400_000
_MONDAY = 4 * _DAY  # periods are counted from here, so that weeks start on Monday
_MAX_EVERY = 366 * _DAY
_MAX_SKEW = 120_000  # how far the clock of a caller may be from that of the cluster


@dataclass(frozen=True)
class _Schedule:
    """Divides time into periods."""

    every: int
    at: int  # the start of a period, as an offset from midnight
    zone: Optional[tzinfo]  # None is the zone of this machine

    @staticmethod
    def of(name: str, period: _Duration, at: str, zone: object) -> _Schedule:
        """Check the options of once."""
        every = _seconds(period)
        if not 1 <= every <= _MAX_EVERY / 1000:
            raise _invalid(name, f"every must be between 1 s and 366 days, got {every} s")
        found = re.fullmatch(r"([01]?[0-9]|2[0-3]):([0-5][0-9])", at)
        if not found:
            raise _invalid(name, f"at must be a time of day such as 02:30, got {at!r}")
        if zone is not None and not isinstance(zone, tzinfo):
            raise TypeError(f"zone is {zone!r}, not a tzinfo such as zoneinfo.ZoneInfo('Europe/Rome')")
        return _Schedule(round(every * 1000), int(found[1]) * _HOUR + int(found[2]) * 60_000, zone)

    @property
    def max_skew(self) -> int:
        """The limit of clock skew, which is lower for short periods."""
        return min(_MAX_SKEW, max(self.every // 10, 100))

    def call_time(self, caller: int, cluster: int) -> int:
        """Return the effective time of a call: the caller's time, with its skew against the cluster's time capped."""
        return min(max(caller, cluster - self.max_skew), cluster + self.max_skew)

    def period(self, t: int) -> Dict[str, int]:
        """Return the begin and end of the period that contains t."""
        n = self._number(t)
        return {"begin": self._begin(n), "end": self._begin(n + 1)}

    def count_between(self, start: int, end: int) -> int:
        """Count the whole periods between two times."""
        n = self._number(start)
        return max(0, self._number(end) - n - (self._begin(n) < start))

    def _number(self, t: int) -> int:
        t = min(max(t, -180 * 365 * _DAY), 180 * 365 * _DAY)
        n = (t - _MONDAY + self._offset(t) - self.at) // self.every
        while self._begin(n + 1) <= t:  # the clock was turned back across the start of the period
            n += 1
        return n

    def _begin(self, n: int) -> int:
        """Return when the wall clock first shows the start of period n, or skips it."""
        wall = _MONDAY + n * self.every + self.at
        t = wall - 26 * _HOUR  # no zone is this far from UTC
        while True:
            offset = self._offset(t)
            begin = wall - offset
            if begin < t or self._offset(begin) == offset:
                return max(begin, t)
            while begin - t > 1:  # bisect to the change of the offset
                middle = (t + begin) // 2
                t, begin = (middle, begin) if self._offset(middle) == offset else (t, middle)
            t = begin

    def _offset(self, t: int) -> int:
        if self.every <= _HOUR:  # daylight saving time would skip or repeat such a period, so it follows UTC
            return 0
        return (_datetime(t).astimezone(self.zone).utcoffset() or timedelta()) // timedelta(milliseconds=1)
