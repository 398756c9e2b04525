"""Client and AsyncClient."""

from __future__ import annotations

import inspect
import ssl
from datetime import tzinfo
from typing import Any, AsyncIterator, Awaitable, Callable, Generic, Iterable, Iterator, Mapping, Optional

from ._claim import _C, AsyncClaim, Claim, _Claim
from ._once import JobResult, JobRun, _JobCall
from ._options import _claim_fields, _items, _millis
from ._schedule import _Schedule
from ._threads import _T, _complete
from ._transport import _Transport
from ._watch import _KeyWatch, _LeaderWatch, _OnConnection


class _ClaimFactory(Generic[_C]):
    """Creates the locks and candidacies of Client and AsyncClient."""

    def lock(
        self,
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
    ) -> _C:
        """Return a lock for a with statement. All durations are in seconds.

        wait:       how long to wait before raising NotGranted; None waits forever.
        ttl:        how long the cluster keeps the lock of a silent process.
        shared:     acquire a shared (read) lock.
        or_:        acquire the first free lock of name and these names. The lock's name then says which.
        and_:       acquire these locks too, atomically and with one token.
        under:      locks that the caller holds while it waits, besides those of enclosing with statements. A wait that
                    could never end because of them raises ConchError with the code DEADLOCK.
        capacity:   use the lock as a semaphore with this many permits in total.
        permits:    how many of the semaphore's permits to acquire; 1 by default.
        labels:     shown to operators and waiters, in addition to host, pid, user and cmd.
        lock_delay: how long the lock stays unavailable if it is lost instead of released.
        at_least:   minimum hold time. Nobody else gets the lock for this long, even after an earlier release.
        at_most:    maximum hold time. The lock is then lost with the code CLAIM_EXPIRED.
        """
        fields = {**_items(name, shared, or_, and_, permits, capacity), **_claim_fields(name, labels, lock_delay, at_least, at_most)}
        return self._new_claim("locks", name, fields, wait, ttl, under)

    def elect(
        self,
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
    ) -> _C:
        """Return a candidacy, whose with statement begins when it leads. See lock for the options that are not listed here.

        priority: from -1000 to 1000. Candidates with a higher priority are elected first.
        preempt:  replace a leader that has a lower priority.
        tenure:   for how many seconds this leader cannot be preempted.
        aging:    how many seconds of waiting count as one priority point; 60 by default, and the same for all candidates.
        """
        fields = {
            "name": name, "value": value, "priority": priority, "preempt": bool(preempt),
            "tenureMs": _millis(name, "tenure", tenure), "agingMs": _millis(name, "aging", aging),
            **_claim_fields(name, labels, lock_delay, at_least, at_most),
        }
        return self._new_claim("elections", name, fields, wait, ttl, ())

    def _new_claim(self, kind: str, name: str, fields: Mapping[str, Any], wait: Optional[float], ttl: float, under: Iterable[_Claim]) -> _C:
        raise NotImplementedError


class Client(_Transport, _ClaimFactory["Claim"]):
    """Sends requests to any node that answers. Threads may share it."""

    def _new_claim(self, kind: str, name: str, fields: Mapping[str, Any], wait: Optional[float], ttl: float, under: Iterable[_Claim]) -> Claim:
        return Claim(self, kind, name, fields, wait, ttl, under)

    def once(
        self,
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
        """Call job(lock, run) under the lock name, unless the job already ran in this period on any machine.

        The job shares its lock and history with conch once. An exception from the job is recorded as a failure, and raised.
        If this machine's clock is so wrong that the call counts for another period, it ends with the code CLOCK_SKEW.
        The logger conch reports a result that could not be recorded, and the clock skew of a job that failed.

        every: the length of a period in seconds, from 1 s to 366 days.
        at:    the time of day at which a period starts, as HH:MM.
        zone:  the time zone of at, for periods over one hour; by default that of this machine.
        retry: rerun a failed job, here or on another machine, until it succeeds or the period ends.

        See lock for the other options.
        """
        if inspect.iscoroutinefunction(job):
            raise TypeError(f"{name}: the job is a coroutine function: use AsyncClient.once")
        schedule = _Schedule.of(name, every, at, zone)
        claim = self.lock(name, ttl=ttl, labels=schedule.labelled(labels), lock_delay=lock_delay, at_most=at_most)
        return _complete(_JobCall(claim, schedule, retry, blocking=True).call(job))

    def get(self, key: str) -> Optional[str]:
        """Return the text of a key; None: there is no such key."""
        return _complete(self._get(key, blocking=True))

    def resize(self, name: str, capacity: int, *, reason: str = "") -> None:
        """Change the capacity of a semaphore, even while it is in use.

        Growing admits waiters immediately. Shrinking takes nothing from holders, and rejects waiters that need more than the
        new capacity. Callers that still pass the old capacity keep working. reason goes to the audit log.
        If the response is lost, the code is UNKNOWN_OUTCOME, and the resize may still take effect.
        """
        _complete(self._resize(name, capacity, reason, blocking=True))

    def watch(self, key: str, *, on_connection: _OnConnection = None) -> Iterator[Optional[str]]:
        """Yield the text of a key, and again whenever it has changed; None: there is no such key.

        on_connection is called with False when no node with a quorum has answered for 3 s, so that the last value may be
        stale, and with True when the watch has resumed. It runs in the thread or task that waits for the next value.
        """
        return _KeyWatch(self, key, on_connection).values()

    def watch_leader(self, name: str, *, on_connection: _OnConnection = None) -> Iterator[Optional[str]]:
        """Yield the value of an election's leader, and again whenever it has changed; None: nobody leads. See watch."""
        return _LeaderWatch(self, name, on_connection).values()


class AsyncClient(_ClaimFactory[AsyncClaim]):
    """Client for tasks of asyncio, with the same arguments."""

    def __init__(
        self,
        endpoints: Optional[str] = None,
        *,
        token: Optional[str] = None,
        tls: Optional[ssl.SSLContext] = None,
        insecure: bool = False,
        cell: Optional[str] = None,
    ) -> None:
        self._client = Client(endpoints, token=token, tls=tls, insecure=insecure, cell=cell)

    def _new_claim(self, kind: str, name: str, fields: Mapping[str, Any], wait: Optional[float], ttl: float, under: Iterable[_Claim]) -> AsyncClaim:
        return AsyncClaim(self._client, kind, name, fields, wait, ttl, under)

    async def once(
        self,
        name: str,
        job: Callable[[AsyncClaim, JobRun], Awaitable[_T]],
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
        """Await job(lock, run), unless the job already ran in this period on any machine. See Client.once."""
        schedule = _Schedule.of(name, every, at, zone)
        claim = self.lock(name, ttl=ttl, labels=schedule.labelled(labels), lock_delay=lock_delay, at_most=at_most)
        return await _JobCall(claim, schedule, retry, blocking=False).call(job)

    async def get(self, key: str) -> Optional[str]:
        """Return the text of a key; None: there is no such key."""
        return await self._client._get(key, blocking=False)

    async def resize(self, name: str, capacity: int, *, reason: str = "") -> None:
        """Change the capacity of a semaphore, even while it is in use. See Client.resize."""
        await self._client._resize(name, capacity, reason, blocking=False)

    def watch(self, key: str, *, on_connection: _OnConnection = None) -> AsyncIterator[Optional[str]]:
        """Yield the text of a key, and again whenever it has changed; None: there is no such key. See Client.watch."""
        return _KeyWatch(self._client, key, on_connection).async_values()

    def watch_leader(self, name: str, *, on_connection: _OnConnection = None) -> AsyncIterator[Optional[str]]:
        """Yield the value of an election's leader, and again whenever it has changed; None: nobody leads. See Client.watch."""
        return _LeaderWatch(self._client, name, on_connection).async_values()
