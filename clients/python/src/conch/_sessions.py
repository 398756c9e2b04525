"""Keeps the sessions of a client alive, and checks that their locks are still held."""

from __future__ import annotations

import functools
import itertools
import math
from typing import Callable, Dict, List, Optional

from ._clock import _jitter, _now, _random
from ._credential_expiry import _CredentialExpiry
from ._errors import ConchError
from ._events import _pause
from ._keep_alive import _KeepAlive
from ._limits import _MAX_LOCK_POLLS, _MAX_PAUSE, _PAUSE, _PROBE, _PROBE_TIMEOUT, _RENEWED, _SAFE
from ._observer import _Observer
from ._transport import _Transport
from ._workers import _LONG_LINGER, _Job, _Pool

_BATCH_PROBE = 1.0  # seconds between the checks of a client that has locks without a long poll
_MAX_KEEP_ALIVES = 1024  # sessions in one request, as the cluster allows
_MAX_COMPARES = 128  # in one transaction, as the cluster allows
_MAX_UPKEEP = 64  # keep-alives in flight, of which there is one for each TTL, and the probe
_MAX_COPIES = 7  # of one keep-alive
_FAILED_COPIES = 2  # to a single endpoint after a failed keep-alive
_OVERDUE_COPIES = 4  # the same after the first overdue keep-alive, which leaves time for few others
_MAX_OPENING_COPIES = 2  # for a session that is being opened, because each of those has keep-alives of its own


class _Sessions:
    """The periodic requests for the holds of a client. The monitor calls schedule, which starts those that are due."""

    def __init__(self, transport: _Transport) -> None:
        self._transport = transport
        self._pool = _Pool(_MAX_UPKEEP, _LONG_LINGER)
        self._copies = _Pool(_MAX_COPIES * _MAX_UPKEEP, _LONG_LINGER)  # of keep-alives
        self._expiry = _CredentialExpiry(transport)
        self._next_copies = 1  # of the next keep-alive to a single endpoint; more than 1 after a failed or overdue keep-alive
        self._running: Dict[Optional[float], _Job[None]] = {}  # by TTL for keep-alives, and None for the probe
        self._numbers = itertools.count(1)  # of keep-alives
        self._probe_due = 0.0
        self._probe_failures = 0  # in a row
        self._first_probed = 0  # the index of the hold with which a round of probes begins
        self.may_batch = True  # until the cluster refuses: a batch needs permission to observe both locks and elections

    def schedule(self, observers: List[_Observer], on_done: Callable[[], None]) -> float:
        """Start the requests that are due for the holds of these observers, and return when the next one is due."""
        self._running = {key: job for key, job in self._running.items() if not job.done.is_set}
        groups: Dict[float, List[_Observer]] = {}
        for observer in observers:
            groups.setdefault(observer.hold.ttl, []).append(observer)
        due = math.inf
        for ttl, group in groups.items():
            renewal = min(o.hold.deadline for o in group) - ttl * (_SAFE - 1 / 3)  # a third of the TTL after the last one was sent
            due = min(due, self._start_if_due(ttl, renewal, functools.partial(self._keep_alive, group), on_done))
        probe = max(self._probe_due, min(o.hold.opened for o in observers) + self._probe_interval(observers))
        return min(due, self._start_if_due(None, probe, functools.partial(self._probe, observers), on_done))

    def _start_if_due(self, key: Optional[float], due: float, work: Callable[[], None], on_done: Callable[[], None]) -> float:
        if key not in self._running:
            if due > _now():
                return due
            job = self._running[key] = _Job(work)
            job.done.wakers[on_done] = None
            self._pool.submit(job, inline=True)
        return math.inf

    def _keep_alive(self, observers: List[_Observer]) -> None:
        self.renew(observers, _MAX_COPIES)

    def renew(self, observers: List[_Observer], max_copies: int = _MAX_OPENING_COPIES) -> bool:
        """Send a keep-alive for sessions of the same TTL: to the best node, or to all nodes after a failure.

        False: the keep-alive has failed or is overdue, and the next one is due. The response to an overdue keep-alive still counts.
        """
        ttl, transport = observers[0].hold.ttl, self._transport
        copies = min(self._next_copies, _FAILED_COPIES if transport.saw_dead_node() else _MAX_COPIES)
        overdue = _now() + min(ttl / 3, max(ttl / 6, 2 * transport.latency))
        routes = transport.fresh_routes(copies)[:max_copies] if copies > 1 else [transport.best_route()]
        batches = [
            _KeepAlive(transport, observers[i : i + _MAX_KEEP_ALIVES], next(self._numbers), routes)
            for i in range(0, len(observers), _MAX_KEEP_ALIVES)
        ]
        for batch in batches:
            batch.start(self._copies)
        for batch in batches:
            batch.decided.wait(overdue - _now())
            batch.end_when_useless(self._copies)
        failed = next((batch for batch in batches if not batch.answered), None)
        self._next_copies = min(max(_OVERDUE_COPIES, 2 * copies), _MAX_COPIES) if failed else 1
        if failed and failed.decided.is_set and not failed.answered:
            self._handle_failure(failed)
            _pause(_jitter(min(1.0, ttl / 20)))
        return not failed

    def _handle_failure(self, failed: _KeepAlive) -> None:
        error = failed.error
        self._next_copies = _FAILED_COPIES
        if error and error.code == "OVERLOADED":
            self._next_copies = 1
        elif error and error.code not in _RENEWED:
            for observer in failed.observers:
                observer.hold.end(error.code, error.message)

    def _probe_interval(self, observers: List[_Observer]) -> float:
        locks = sum(1 for o in observers if o.hold.token and o.hold.kind == "locks")
        return _BATCH_PROBE if self.may_batch and locks > _MAX_LOCK_POLLS else _PROBE

    def _probe(self, observers: List[_Observer]) -> None:
        """Check with linearizable reads that the node has a quorum and that the locks are held, whatever long polls deliver."""
        began, first = _now(), self._first_probed
        timeout = min(self._transport.timeout(self._probe_failures), _PROBE_TIMEOUT)
        held = [o for o in observers[first:] + observers[:first] if o.hold.token]
        self._probe_due = began + self._probe_interval(observers)
        try:
            (held or observers)[0].verify(timeout)
            for observer in observers:
                observer.follow()
            for i in range(1, len(held), _MAX_COMPARES):
                self._verify(held[i : i + _MAX_COMPARES], timeout, self.may_batch and len(held) > _MAX_LOCK_POLLS)
            self._probe_failures = 0
            self._expiry.check((held or observers)[0].hold.name)
        except ConchError as e:
            if e.code == "OVERLOADED":  # begin the next round elsewhere, so that every holder gets its turn
                self._probe_due, self._probe_failures, self._first_probed = _now() + _PROBE, 0, _random.randrange(len(observers))
                return
            self.may_batch = self.may_batch and e.code in _RENEWED
            self._probe_failures += 1
            self._probe_due = _now() + _jitter(min(_PAUSE * self._probe_failures, _MAX_PAUSE))

    def _verify(self, observers: List[_Observer], timeout: float, batches: bool) -> None:
        """End the holds that the cluster has ended. One transaction checks many, and bisection finds the lost ones."""
        observers = [o for o in observers if o.hold.is_live()]
        if len(observers) <= 4 or not batches:
            for observer in observers:
                observer.verify(timeout)
        elif not self._transport.attempt("Txn", {"compares": [o.hold.compare() for o in observers]}, timeout, probe=True).get("succeeded"):
            for half in observers[: len(observers) // 2], observers[len(observers) // 2 :]:
                self._verify(half, timeout, batches)
