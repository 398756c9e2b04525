"""Checks the options of locks and elections, and converts them to the fields of a request."""

from __future__ import annotations

import getpass
import math
import os
import socket
import sys
from typing import Any, Dict, Iterable, List, Mapping, Optional

from ._errors import _invalid
from ._limits import _MAX_LABEL_BYTES, _MAX_LABELS
from ._messages import _utf8


def _names(option: str, names: Iterable[str]) -> List[str]:
    if isinstance(names, (str, bytes)):
        raise TypeError(f"{option} is {names!r}, not a list of names")
    return [_utf8(name).decode() for name in names]


def _items(name: str, shared: bool, or_: Iterable[str], and_: Iterable[str], permits: Optional[int], capacity: Optional[int]) -> Dict[str, Any]:
    """Return the fields of a request that say which locks to acquire, and in which mode."""
    alternatives, additional = _names("or_", or_), _names("and_", and_)
    if alternatives and additional:
        raise _invalid(name, "and_ and or_ cannot be combined: request all of the locks, or one of them")
    mode: Dict[str, Any] = {"mode": "SHARED" if shared else "EXCLUSIVE"}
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


def _millis(name: str, option: str, seconds: float) -> int:
    """Convert a duration to milliseconds. A positive duration never becomes 0, which would disable the option."""
    if not 0 <= seconds < math.inf:
        raise _invalid(name, f"{option} must be a non-negative number of seconds, got {seconds}")
    return max(1, round(seconds * 1000)) if seconds else 0


def _claim_fields(name: str, labels: Optional[Mapping[str, str]], lock_delay: float, at_least: float, at_most: float) -> Dict[str, Any]:
    """Return the request fields for the options that locks and elections have in common."""
    fields = {
        "labels": {_utf8(k).decode(): _utf8(v).decode() for k, v in (labels or {}).items()},
        "lockDelayMs": _millis(name, "lock_delay", lock_delay),
        "atLeastMs": _millis(name, "at_least", at_least),
        "atMostMs": _millis(name, "at_most", at_most),
    }
    return {field: value for field, value in fields.items() if value}


def _labels() -> Dict[str, str]:
    """Return what tells operators who holds a lock, as the conch command does."""
    labels = {"host": socket.gethostname(), "pid": str(os.getpid()), "cmd": os.path.basename(sys.argv[0] if sys.argv else "")}
    try:
        labels["user"] = getpass.getuser()
    except (ImportError, KeyError, OSError):
        pass  # a container may have users without names
    return {k: v.encode("utf-8", "replace")[:200].decode("utf-8", "ignore") for k, v in labels.items() if v}


def _with_defaults(given: Mapping[str, str], defaults: Mapping[str, str]) -> Dict[str, str]:
    """Add default labels to those that the user has given, as far as the cluster's limits allow."""
    labels = dict(given)
    for key, value in defaults.items():
        merged = {key: value, **labels}
        if len(merged) <= _MAX_LABELS and sum(len(_utf8(k + v)) for k, v in merged.items()) <= _MAX_LABEL_BYTES:
            labels = merged
    return labels
