"""The functions that use the cluster of the environment."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Callable, Iterable, List, Mapping, Optional, Tuple

from ._claim import Claim, _Claim
from ._client import Client, _LeadOptions
from ._events import _T
from ._job_result import JobRun, _JobOutcome
from ._options import _Duration, _OnLost
from ._zone_name import _Zone

if TYPE_CHECKING:
    from typing_extensions import Unpack

_VARIABLES = "CONCH_ENDPOINTS", "CONCH_CELL", "CONCH_INSECURE", "CONCH_CACERT", "CONCH_CERT"  # that a client or its connections keep
_default: Optional[Tuple[List[Optional[str]], Client]] = None  # the client of the functions below, and its environment


def _default_client() -> Client:
    """Return the same client while the environment stays the same, so that its limits hold for all callers together."""
    global _default
    environment, default = [os.environ.get(name) for name in _VARIABLES], _default
    if default and default[0] == environment:
        default[1]._transport.credentials.check()
    else:
        default = _default = environment, Client()
    return default[1]


def lock(
    name: str,
    *,
    wait: Optional[_Duration] = None,
    ttl: _Duration = 10.0,
    shared: bool = False,
    or_: Iterable[str] = (),
    under: Iterable[_Claim] = (),
    and_: Iterable[str] = (),
    permits: Optional[int] = None,
    capacity: Optional[int] = None,
    labels: Optional[Mapping[str, str]] = None,
    lock_delay: _Duration = 0,
    at_least: _Duration = 0,
    at_most: _Duration = 0,
    on_lost: _OnLost = None,
    cancel_on_loss: bool = False,
) -> Claim:
    """Client().lock, for the cluster of the environment."""
    return _default_client().lock(
        name, wait=wait, ttl=ttl, shared=shared, or_=or_, under=under, and_=and_, permits=permits, capacity=capacity,
        labels=labels, lock_delay=lock_delay, at_least=at_least, at_most=at_most, on_lost=on_lost, cancel_on_loss=cancel_on_loss,
    )


def elect(
    name: str,
    value: str = "",
    *,
    wait: Optional[_Duration] = None,
    ttl: _Duration = 10.0,
    priority: int = 0,
    preempt: bool = False,
    tenure: _Duration = 0,
    aging: _Duration = 0,
    labels: Optional[Mapping[str, str]] = None,
    lock_delay: _Duration = 0,
    at_least: _Duration = 0,
    at_most: _Duration = 0,
    on_lost: _OnLost = None,
    cancel_on_loss: bool = False,
) -> Claim:
    """Client().elect, for the cluster of the environment."""
    return _default_client().elect(
        name, value, wait=wait, ttl=ttl, priority=priority, preempt=preempt, tenure=tenure, aging=aging,
        labels=labels, lock_delay=lock_delay, at_least=at_least, at_most=at_most, on_lost=on_lost, cancel_on_loss=cancel_on_loss,
    )


def lead(name: str, fn: Callable[[Claim], _T], **options: Unpack[_LeadOptions]) -> _T:
    """Client().lead, for the cluster of the environment."""
    return _default_client().lead(name, fn, **options)


def once(
    name: str,
    job: Callable[[Claim, JobRun], _T],
    *,
    cron: Optional[str] = None,
    every: Optional[_Duration] = None,
    at: str = "00:00",
    zone: _Zone = None,
    grace: Optional[_Duration] = None,
    retry: bool = False,
    attempts: Optional[int] = None,
    ttl: _Duration = 10.0,
    labels: Optional[Mapping[str, str]] = None,
    lock_delay: _Duration = 0,
    at_most: _Duration = 0,
) -> _JobOutcome[_T]:
    """Client().once, for the cluster of the environment."""
    return _default_client().once(
        name, job, cron=cron, every=every, at=at, zone=zone, grace=grace, retry=retry, attempts=attempts,
        ttl=ttl, labels=labels, lock_delay=lock_delay, at_most=at_most,
    )


def resize(name: str, capacity: int, *, reason: str = "") -> None:
    """Client().resize, for the cluster of the environment."""
    _default_client().resize(name, capacity, reason=reason)


def get(key: str) -> Optional[str]:
    """Client().get, for the cluster of the environment."""
    return _default_client().get(key)
