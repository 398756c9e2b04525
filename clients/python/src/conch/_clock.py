"""Clocks, timestamps and random pauses."""

import random
import time
from datetime import UTC, datetime, timedelta

_random = random.SystemRandom()  # forked or seeded programs must not draw the same pauses
_CLOCK = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def _now() -> float:
    """Seconds on a clock that goes on while the machine is suspended."""
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)


def _jitter(seconds: float) -> float:
    """Return a random pause between half of the given time and all of it."""
    return _random.uniform(seconds / 2, seconds)


def _wall_clock() -> int:
    return int(time.time() * 1000)


def _datetime(t: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=t)


def _format_time(t: int) -> str:
    return _datetime(t).isoformat(timespec="milliseconds").replace("+00:00", "Z")
