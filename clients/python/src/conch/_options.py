"""Checks the options of locks and elections, and converts them to the fields of a request."""

import functools
import getpass
import inspect
import math
import os
import socket
import sys
from annotationlib import Format
from collections.abc import Callable, Iterable, Mapping
from datetime import timedelta
from typing import Any, NamedTuple, cast

from ._errors import Lost, _invalid
from ._messages import _utf8

# The aliases in public signatures are no type statements, so that help() shows the types and not these private names.
_Duration = float | timedelta  # a number counts seconds
_OnLost = Callable[[Lost], object] | Callable[[], object] | None
_MAX_LABELS, _MAX_LABEL_BYTES = 16, 1024  # in one request, as the cluster allows
_MIN_TTL, _MAX_TTL = 0.5, 86400.0  # seconds, as the cluster allows
_DEFAULT_LOCK_DELAY = 5.5  # seconds; a holder that has lost its lock gets 5 s to stop


class _Options(NamedTuple):
    """What a lock object requests at each acquisition."""

    kind: str  # locks or elections
    name: str
    fields: Mapping[str, Any]  # of the request
    wait: float | None
    ttl: float  # that the client counts
    session_ttl: float  # that the cluster counts; it may include the default lock delay
    on_lost: _OnLost
    cancel_on_loss: bool | None  # None: only async with is cancelled

    @property
    def items(self) -> list[Mapping[str, Any]]:
        """The requested locks, or the election."""
        items: list[Mapping[str, Any]] = self.fields.get("items", [self.fields])
        return items

    @property
    def exclusive(self) -> bool:
        """Whether the request can have only one holder at a time."""
        return self.items[0].get("mode", "EXCLUSIVE") == "EXCLUSIVE" and not self.fields.get("any")

    @property
    def lock_delay(self) -> float:
        """The seconds that the work gets to stop after a loss."""
        return self.session_ttl - self.ttl + float(self.fields.get("lockDelayMs", 0)) / 1000

    @property
    def at_most(self) -> float:
        """The maximum hold time in seconds, or 0."""
        return float(self.fields.get("atMostMs", 0)) / 1000

    def excludes(self, other: _Options) -> bool:
        """Report whether this request cannot be granted while the other request is held."""
        if self.kind != other.kind or self.fields.get("any") or other.fields.get("any") or self.fields.get("preempt"):
            return False
        if not {item["name"] for item in self.items} & {item["name"] for item in other.items}:
            return False
        mine, theirs = self.items[0], other.items[0]
        if "permits" in mine and "permits" in theirs:
            return bool(mine["permits"] + theirs["permits"] > mine["capacity"])
        return not mine.get("mode") == theirs.get("mode") == "SHARED"


def _suggests_wait[F: Callable[..., Any]](factory: F) -> F:
    """Make a function that creates a lock point to its option wait, if it gets the options that other libraries have for waiting."""

    @functools.wraps(factory)
    def checked(*args: Any, **options: Any) -> Any:
        for option in "timeout", "blocking", "blocking_timeout":
            if option in options:
                raise TypeError(
                    f"{factory.__name__}() got an unexpected keyword argument {option!r}: "
                    "use wait=SECONDS to limit the wait, wait=0 to try once, or at_most=SECONDS to limit the hold time"
                )
        return factory(*args, **options)

    return cast(F, checked)


def _signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """Return the signature of a user's function.

    Its annotations may have names that are imported only for a type checker, and its decorator may supply further arguments.
    """
    return inspect.signature(function, follow_wrapped=False, annotation_format=Format.FORWARDREF)


def _accepts(function: Callable[..., Any], count: int) -> bool:
    """Report whether a function can be called with so many arguments. Some built-in functions have no signature, and count as able."""
    try:
        signature = _signature_of(function)
    except (TypeError, ValueError):
        return True
    try:
        signature.bind(*[None] * count)
    except TypeError:
        return False
    return True


def _check_on_lost(name: str, on_lost: _OnLost) -> None:
    if on_lost is not None and not (callable(on_lost) and (_accepts(on_lost, 1) or _accepts(on_lost, 0))):
        raise TypeError(f"{name}: on_lost must be a function that takes the error Lost, or no argument; got {on_lost!r}")


def _names(option: str, names: Iterable[str]) -> list[str]:
    if isinstance(names, (str, bytes)):
        raise TypeError(f"{option} is {names!r}, not a list of names")
    return [_utf8(name).decode() for name in names]


def _items(
    name: str, shared: bool, or_: Iterable[str], and_: Iterable[str], permits: int | None, capacity: int | None
) -> dict[str, Any]:
    """Return the fields of a request that say which locks to acquire, and in which mode."""
    alternatives, additional = _names("or_", or_), _names("and_", and_)
    if alternatives and additional:
        raise _invalid(name, "and_ and or_ cannot be combined: request all of the locks, or one of them")
    mode: dict[str, Any] = {"mode": "SHARED" if shared else "EXCLUSIVE"}
    if capacity is not None:
        if shared:
            raise _invalid(name, "shared and capacity cannot be combined: request a shared lock, or permits of a semaphore")
        mode = {"mode": "PERMITS", "permits": 1 if permits is None else permits, "capacity": capacity}
        if not 1 <= mode["permits"] <= capacity:
            raise _invalid(name, f"cannot request {mode['permits']} of {capacity} permits: must be between 1 and the capacity")
    elif permits is not None:
        raise _invalid(name, "permits requires capacity, the semaphore's total number of permits")
    items = [{"name": n, **mode} for n in (name, *alternatives, *additional)]
    return {"items": items, "any": True} if alternatives else {"items": items}


def _seconds(duration: _Duration) -> float:
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def _float_seconds(duration: _Duration) -> float:
    """Return a float, because the engine adds it to its clock. Other numbers, such as a Decimal, would raise an exception there."""
    if isinstance(duration, (str, bytes)):
        raise TypeError(f"{duration!r} is text, not a number of seconds or a timedelta")
    return float(_seconds(duration))


def _timeout_seconds(timeout: _Duration | None) -> float | None:
    return None if timeout is None else _float_seconds(timeout)


def _millis(name: str, option: str, duration: _Duration) -> int:
    """Convert a duration to milliseconds. A positive duration never becomes 0, which would disable the option."""
    seconds = _seconds(duration)
    if not 0 <= seconds < math.inf:
        raise _invalid(name, f"{option} must be a non-negative number of seconds, got {seconds}")
    return max(1, round(seconds * 1000)) if seconds else 0


def _claim_fields(
    name: str, labels: Mapping[str, str] | None, lock_delay: _Duration | None, at_least: _Duration, at_most: _Duration
) -> dict[str, Any]:
    """Return the request fields for the options that locks and elections have in common."""
    if lock_delay is None:
        lock_delay = _DEFAULT_LOCK_DELAY if _seconds(at_most) else 0  # a longer session would not extend the maximum hold time
    fields: dict[str, Any] = {"labels": {_utf8(k).decode(): _utf8(v).decode() for k, v in labels.items()}} if labels else {}
    durations = ("lockDelayMs", "lock_delay", lock_delay), ("atLeastMs", "at_least", at_least), ("atMostMs", "at_most", at_most)
    for field, option, duration in durations:
        if duration != 0 and (millis := _millis(name, option, duration)):
            fields[field] = millis
    return fields


def _session_ttl(ttl: float, lock_delay: _Duration | None, fields: Mapping[str, Any]) -> float:
    """Return the TTL to request. The default lock delay is a longer session, because a claim's delay costs memory and a request."""
    if lock_delay is not None or "lockDelayMs" in fields or not _MIN_TTL <= ttl <= _MAX_TTL:  # the cluster rejects such a TTL
        return ttl
    return min(ttl + _DEFAULT_LOCK_DELAY, _MAX_TTL)


def _labels() -> Mapping[str, str]:
    """Return what tells operators who holds a lock, as the conch command does."""
    return _labels_of_process(os.getpid())


@functools.lru_cache(maxsize=1)
def _labels_of_process(process: int) -> Mapping[str, str]:
    labels = {"host": socket.gethostname(), "pid": str(process), "cmd": os.path.basename(sys.argv[0] if sys.argv else "")}
    try:
        labels["user"] = getpass.getuser()
    except (ImportError, KeyError, OSError):
        pass  # a container may have users without names
    return {k: v.encode("utf-8", "replace")[:200].decode("utf-8", "ignore") for k, v in labels.items() if v}


def _with_defaults(given: Mapping[str, str], defaults: Mapping[str, str]) -> dict[str, str]:
    """Add default labels to those that the user has given, as far as the cluster's limits allow."""
    if not given:
        return dict(defaults)  # the defaults alone are within the limits
    labels = dict(given)
    size = len(_utf8("".join([*labels, *labels.values()])))
    for key, value in defaults.items():
        added = len((key + value).encode())
        if key not in labels and len(labels) < _MAX_LABELS and size + added <= _MAX_LABEL_BYTES:
            labels[key] = value
            size += added
    return labels
