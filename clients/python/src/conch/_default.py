"""The functions that use the cluster of the environment."""

from __future__ import annotations

import os
from datetime import tzinfo
from typing import Callable, Dict, Iterable, Mapping, Optional, Tuple

from ._claim import Claim, _Claim
from ._client import Client
from ._once import JobResult, JobRun
from ._threads import _T

_default: Optional[Tuple[Dict[str, str], Client]] = None  # the client of the functions below, and its environment


def _default_client() -> Client:
    """Return the same client while the environment stays the same, so that its limits hold for all callers together."""
    global _default
    client = Client()  # which checks the environment
    environment = {name: os.environ[name] for name in os.environ if name.startswith("CONCH_")}
    if not _default or _default[0] != environment:
        _default = environment, client
    return _default[1]


def lock(
    name: str,
    *,
    wait: Optional[float] = None,
    ttl: float = 10.0,
    shared: bool = False,
    or_: Iterable[str] = (),
    under: Iterable[_Claim] = (),
    and_: Iterable[str] = (),
    permits: Optional[int] = None,
    capacity: Optional[int] = None,
    labels: Optional[Mapping[str, str]] = None,
    lock_delay: float = 0,
    at_least: float = 0,
    at_most: float = 0,
) -> Claim:
    """Client().lock, for the cluster of the environment."""
    return _default_client().lock(
        name, wait=wait, ttl=ttl, shared=shared, or_=or_, under=under, and_=and_, permits=permits, capacity=capacity,
        labels=labels, lock_delay=lock_delay, at_least=at_least, at_most=at_most,
    )


def elect(
    name: str,
    value: str = "",
    *,
    wait: Optional[float] = None,
    ttl: float = 10.0,
    priority: int = 0,
    preempt: bool = False,
    tenure: float = 0,
    aging: float = 0,
    labels: Optional[Mapping[str, str]] = None,
    lock_delay: float = 0,
    at_least: float = 0,
    at_most: float = 0,
) -> Claim:
    """Client().elect, for the cluster of the environment."""
    return _default_client().elect(
        name, value, wait=wait, ttl=ttl, priority=priority, preempt=preempt, tenure=tenure, aging=aging,
        labels=labels, lock_delay=lock_delay, at_least=at_least, at_most=at_most,
    )


def once(
    name: str,
    job: Callable[[Claim, JobRun], _T],
    *,
    every: float,
    at: str = "00:00",
    zone: Optional[tzinfo] = None,
    retry: bool = False,
    ttl: float = 10.0,
    labels: Optional[Mapping[str, str]] = None,
    lock_delay: float = 0,
    at_most: float = 0,
) -> JobResult[_T]:
    """Client().once, for the cluster of the environment."""
    return _default_client().once(name, job, every=every, at=at, zone=zone, retry=retry, ttl=ttl, labels=labels, lock_delay=lock_delay, at_most=at_most)


def resize(name: str, capacity: int, *, reason: str = "") -> None:
    """Client().resize, for the cluster of the environment."""
    _default_client().resize(name, capacity, reason=reason)


def get(key: str) -> Optional[str]:
    """Client().get, for the cluster of the environment."""
    return _default_client().get(key)
