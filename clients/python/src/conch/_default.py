"""The functions that use the cluster of the environment."""

import os
import sys
from collections.abc import Callable, Iterable, Mapping
from typing import Unpack

from ._claim import Claim, _Claim
from ._client import Client, _LeadOptions
from ._health import _HealthCheck
from ._job_result import JobRun, _JobOutcome
from ._options import _Duration, _OnLost, _suggests_wait
from ._zone_name import _Zone

_VARIABLES = "CONCH_URL", "CONCH_ENDPOINTS", "CONCH_CELL", "CONCH_INSECURE", "CONCH_CREDENTIAL_FILE", "CONCH_CACERT", "CONCH_CERT"
_PUBLIC_MODULE = __name__.rpartition("._default")[0] or __name__  # the package, or the single file
_default: dict[tuple[object, ...], Client] = {}  # has the client of the functions below, by its class and environment


def _default_client() -> Client:
    """Return the same client while the environment stays the same, so that all callers share its connection."""
    new_client = getattr(sys.modules.get(_PUBLIC_MODULE), "Client", Client)  # a program's tests may have replaced conch.Client
    origin = new_client, *map(os.environ.get, _VARIABLES)
    client = _default.get(origin)
    if client is None:
        client = _default.setdefault(origin, new_client())  # threads that make their first calls at once agree on one client
        for former in list(_default):
            if former != origin:
                _default.pop(former, None)
    return client


@_suggests_wait
def lock(
    name: str,
    *,
    wait: _Duration | None = None,
    ttl: _Duration = 10.0,
    shared: bool = False,
    or_: Iterable[str] = (),
    under: Iterable[_Claim] = (),
    and_: Iterable[str] = (),
    permits: int | None = None,
    capacity: int | None = None,
    labels: Mapping[str, str] | None = None,
    lock_delay: _Duration | None = None,
    at_least: _Duration = 0,
    at_most: _Duration = 0,
    on_lost: _OnLost = None,
    cancel_on_loss: bool | None = None,
) -> Claim:
    """Return a distributed lock, which a with statement or acquire() acquires. Durations are seconds or a timedelta.

    wait:       how long to wait before raising NotGranted; None waits forever. An outage of the cluster ends no queued wait,
                but a wait that times out during an outage raises ConchError with a code such as UNAVAILABLE.
                If a blocked caller has not taken a grant within 15 s, the grant goes back, and the call queues again.
                A job, or a call whose wait is over, fails with the code CLAIM_EXPIRED after ten such missed grants.
    ttl:        how long the lock stays valid without a renewal. The cluster then keeps it for the lock delay.
    shared:     acquire a shared (read) lock.
    or_:        acquire the first free lock among name and these names. The attribute name then tells which lock is held.
    and_:       acquire these locks too, atomically and with one fencing token.
    under:      locks that the caller holds while it waits, besides those of enclosing with statements. A wait that
                could never end because of these locks raises ConchError with the code DEADLOCK. Their loss raises Lost.
    capacity:   use the lock as a semaphore with this many permits in total.
    permits:    how many of the semaphore's permits to acquire; 1 by default.
    labels:     shown to operators and waiters, in addition to host, pid, user and cmd.
    lock_delay: how much longer than the TTL a lost lock stays unavailable, unless its holder releases it; 5.5 s by default.
    at_least:   minimum hold time of an exclusive lock. Nobody else gets the lock for this long, even after an earlier release.
    at_most:    maximum hold time. The lock is then lost with the code CLAIM_EXPIRED. The limit for an untaken grant is a tenth
                of this time, if that is under 15 s.
    on_lost:    called once if the lock is lost, with the exception Lost if the function takes an argument. It runs on a thread
                of the client, or in the event loop if a task holds the lock.
    cancel_on_loss: whether a loss cancels the asyncio task that holds the lock. async with then raises Lost. The default is
                True for async with, and False for acquire().

    The environment variable CONCH_URL or CONCH_ENDPOINTS names the cluster.
    """
    return _default_client().lock(
        name, wait=wait, ttl=ttl, shared=shared, or_=or_, under=under, and_=and_, permits=permits, capacity=capacity,
        labels=labels, lock_delay=lock_delay, at_least=at_least, at_most=at_most, on_lost=on_lost, cancel_on_loss=cancel_on_loss,
    )


@_suggests_wait
def elect(
    name: str,
    value: str = "",
    *,
    wait: _Duration | None = None,
    ttl: _Duration = 10.0,
    priority: int = 0,
    preempt: bool = False,
    tenure: _Duration = 0,
    aging: _Duration = 0,
    labels: Mapping[str, str] | None = None,
    lock_delay: _Duration | None = None,
    at_least: _Duration = 0,
    at_most: _Duration = 0,
    on_lost: _OnLost = None,
    cancel_on_loss: bool | None = None,
) -> Claim:
    """Return a candidate for a leader election. A with statement campaigns, runs its body as the leader, and resigns.

    value:    what observers see while this candidate leads, such as its address.
    wait:     how many seconds to campaign before raising NotGranted; None waits forever.
    ttl:      for how many seconds the leadership stays valid without a renewal. The cluster then keeps it for the lock delay.
    priority: from -1000 to 1000. Candidates with a higher priority are elected first.
    preempt:  replace a leader that has a lower priority.
    tenure:   for how many seconds this leader cannot be preempted.
    aging:    how many seconds of waiting count as one priority point; 60 by default, and the same for all candidates.

    The other options are the same as for lock.

    The environment variable CONCH_URL or CONCH_ENDPOINTS names the cluster.
    """
    return _default_client().elect(
        name, value, wait=wait, ttl=ttl, priority=priority, preempt=preempt, tenure=tenure, aging=aging,
        labels=labels, lock_delay=lock_delay, at_least=at_least, at_most=at_most, on_lost=on_lost, cancel_on_loss=cancel_on_loss,
    )


def lead[T](
    name: str,
    fn: Callable[[Claim], T],
    *,
    retry: bool = True,
    health_check: _HealthCheck | None = None,
    health_interval: _Duration = 2.0,
    health_timeout: _Duration = 5.0,
    health_failures: int = 3,
    **options: Unpack[_LeadOptions],
) -> T:
    """Campaign in an election, call fn(leader) as the leader, resign, and return the result of fn.

    When the leadership is lost, fn must return or raise Lost: see Claim.check and Claim.wait_lost. lead then campaigns again,
    with a pause that grows from 0.1 s to 15 s. It also does so, with a warning, after any other exception from fn, after an outage,
    and after a campaign that the cluster has rejected. Invalid arguments end the call. So does a shutdown by cancellation, Ctrl-C or
    sys.exit, even if the cleanup of fn then raises another exception.

    retry:           if False, lead logs and raises an exception from fn, and the error of a campaign that has failed.
    health_check:    a function without arguments, which fails by raising, by returning False, or by not returning in time. The
                     candidate joins the queue after a pass, and leaves it after a failure. The check runs in a thread of the client.
    health_interval: the time from the end of one check to the start of the next. Two checks never run at once.
    health_timeout:  how long a check may run.
    health_failures: after this many failures in a row, the leadership is lost with the code UNHEALTHY. The next leader starts
                     when fn returns, or after the lock delay.

    The other options are the same as for elect. The timeout wait counts across failed campaigns, and starts again after each term.

    The environment variable CONCH_URL or CONCH_ENDPOINTS names the cluster.
    """
    return _default_client().lead(
        name, fn, retry=retry, health_check=health_check, health_interval=health_interval, health_timeout=health_timeout,
        health_failures=health_failures, **options,
    )


def once[T](
    name: str,
    job: Callable[[Claim, JobRun], T],
    *,
    cron: str | None = None,
    every: _Duration | None = None,
    at: str = "00:00",
    zone: _Zone = None,
    grace: _Duration | None = None,
    retry: bool = False,
    attempts: int | None = None,
    ttl: _Duration = 10.0,
    labels: Mapping[str, str] | None = None,
    lock_delay: _Duration | None = None,
    at_most: _Duration = 0,
) -> _JobOutcome[T]:
    """Call job(lock, run) while holding the named lock, unless the job already ran in this period on any machine.

    The job shares its lock and history with conch once. An exception from the job is recorded as a failure, and raised.
    If this machine's clock is so wrong that the call counts for another period, it ends with the code CLOCK_SKEW.
    The logger conch reports a result that could not be recorded, and the clock skew of a job that failed.

    cron:     the due times, such as "30 2 * * 1-5". Each starts a period.
    every:    instead of cron, the length of a period, from 1 s to 366 days.
    at:       with every, the time of day at which a period starts, as HH:MM.
    zone:     the time zone of cron, and of at for periods over one hour; by default that of this machine, or CRON_TZ with cron.
              It is a tzinfo, or a name such as "Europe/Rome".
    grace:    the job is reported as late if no run has started this long after its due time.
              It also limits how long the call waits for an unavailable cluster, before the run and to record its result,
              by default to at most 10 minutes.
    retry:    rerun a failed job, here or on another machine, until it succeeds or the period ends.
    attempts: like retry, but with at most this many runs in a period, on all machines together.

    The other options are the same as for lock.

    The environment variable CONCH_URL or CONCH_ENDPOINTS names the cluster.
    """
    return _default_client().once(
        name, job, cron=cron, every=every, at=at, zone=zone, grace=grace, retry=retry, attempts=attempts,
        ttl=ttl, labels=labels, lock_delay=lock_delay, at_most=at_most,
    )


def resize(name: str, capacity: int, *, reason: str = "") -> None:
    """Change the capacity of a semaphore, even while it is in use.

    Growing admits waiters immediately. Shrinking takes nothing from holders, and rejects waiters that need more than the
    new capacity. Callers that still pass the old capacity keep working. reason goes to the audit log.
    If the response is lost, this raises ConchError with the code UNKNOWN_OUTCOME, and the resize may still take effect.

    The environment variable CONCH_URL or CONCH_ENDPOINTS names the cluster.
    """
    _default_client().resize(name, capacity, reason=reason)


def get(key: str) -> str | None:
    """Return the value of a key in the key-value store, or None if the key does not exist.

    The environment variable CONCH_URL or CONCH_ENDPOINTS names the cluster.
    """
    return _default_client().get(key)
