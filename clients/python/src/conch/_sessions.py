"""Keeps the sessions of a client alive, and checks that their locks are still held."""

from __future__ import annotations

import functools
import itertools
import math
from typing import Callable, Dict, List, Union

from ._clock import _jitter, _now, _random
from ._credential_expiry import _CredentialExpiry
from ._errors import ConchError
from ._events import _Event, _pause
from ._keep_alive import _KeepAlive
from ._limits import _FIRST, _LEAST, _MAX_LOCK_POLLS, _MAX_PAUSE, _PAUSE, _PROBE, _PROBE_TIMEOUT, _RENEWED, _SAFE
from ._observer import _Observer
from ._standby import _Standby
from ._transport import _Route, _Transport
from ._workers import _LONG_LINGER, _Job, _Pool

_BATCH_PROBE = 1.0  # seconds between the checks of a client that has locks without a long poll
_MAX_KEEP_ALIVES = 1024  # sessions in one request, as the cluster allows
_MAX_COMPARES = 128  # in one transaction, as the cluster allows
_MAX_UPKEEP = 64  # keep-alives in flight, of which there is one for each TTL, the probe, and the standby's check
_MAX_COPIES = 7  # of one keep-alive
_MAX_OPENING_COPIES = 2  # for a session that is being opened, because each of those has keep-alives of its own


class _Sessions:
    """The periodic requests for the holds of a client. The monitor calls schedule, which starts those that are due.

    A keep-alive and the probe take turns, so that they need only one connection. In a failover, the probe leaves the new node's
    connection to the keep-alives, because a probe that times out closes its connection.
    """

    def __init__(self, transport: _Transport) -> None:
        self._transport = transport
        self._pool = _Pool(_MAX_UPKEEP, _LONG_LINGER)
        self._copies = _Pool(_MAX_COPIES * _MAX_UPKEEP, _LONG_LINGER)  # of keep-alives
        self._expiry = _CredentialExpiry(transport)
        self.standby = _Standby(transport)
        self._failing = False  # a keep-alive has failed or is overdue, and none was acknowledged since
        self._overdue: List[_KeepAlive] = []  # the recent ones since the last acknowledgement
        self._renewal_began = -math.inf  # of the last keep-alive, until one is acknowledged
        self._probed = _Event()  # set unless the first request of a probe is in progress
        self._probed.set()
        self._running: Dict[Union[float, str], _Job[None]] = {}  # by TTL for keep-alives, and otherwise by the name of the job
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
            if ttl == min(groups) and self.standby.is_needed():
                renewal = -math.inf
            if ttl not in self._running and renewal <= _now():
                self._renewal_began = _now()
            due = min(due, self._start_if_due(ttl, renewal, functools.partial(self._keep_alive, group), on_done))
        probe = max(self._probe_due, min(o.hold.opened for o in observers) + self._probe_interval(observers))
        if self.standby.acknowledged < probe:
            probe = max(probe, self._renewal_began + _PROBE)
        due = min(due, self._start_if_due("probe", probe, functools.partial(self._probe, observers), on_done))
        if self._renewal_began == -math.inf and not self._transport.closed.is_set:
            due = min(due, self._start_if_due("standby", self.standby.next_maintenance(), self.standby.maintain, on_done))
        return due

    def _start_if_due(self, key: Union[float, str], due: float, work: Callable[[], None], on_done: Callable[[], None]) -> float:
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
        """Send a keep-alive for sessions of the same TTL: to the best node, and after a failure to the standby, and then to the others.

        False: the keep-alive has failed or is overdue, and the next one is due. The response to an overdue keep-alive still counts.
        """
        ttl, transport = observers[0].hold.ttl, self._transport
        due, timeout = _now(), min(ttl / 3, max(ttl / 6, 2 * transport.latency))
        if not self._failing and (not self._probed.wait(timeout) or transport.node_failed > due):
            self._begin_failover()  # the probe has used up the time of a first keep-alive
        route = self.standby.route() if self._failing or self.standby.is_needed() else None
        standby = route and self.standby.take(route)
        if route and standby:  # it has half of the remaining time, or less if it may lead to the same node
            self._failing, left = True, min(o.hold.deadline for o in observers) - _now()
            routes, timeout = [route], min(left / 2, _PROBE if len(transport.routes()) > 1 else _FIRST)
        else:
            routes = self._failover_routes(observers[0])[:max_copies] if self._failing else transport.routes()[:1]
        failover, overdue, batches = self._failing or bool(standby), _now() + timeout, []
        for i in range(0, len(observers), _MAX_KEEP_ALIVES):
            part, number = observers[i : i + _MAX_KEEP_ALIVES], next(self._numbers)
            batches.append(_KeepAlive(transport, part, number, routes, failover, None if i else standby, self._acknowledge))
        for batch in batches:
            batch.start(self._copies)
        for batch in batches:
            batch.overdue = not batch.decided.wait(overdue - _now())
            batch.end_when_useless(self._copies)
        failed = next((batch for batch in batches if not batch.answered), None)
        if failed and failed.overdue:
            self._overdue = [*self._overdue[-_MAX_UPKEEP:], failed]
            if not failover:  # otherwise the failover goes on, unless a late response has ended it
                self._begin_failover()
        elif failed:
            self._handle_failure(failed)
            _pause(_jitter(min(1.0, ttl / 20)))
        return not failed

    def _begin_failover(self) -> None:
        if not self._failing:
            self._failing = True
            self._transport.give_up_connections()

    def _failover_routes(self, observer: _Observer) -> List[_Route]:
        """Return the nodes that have no recent keep-alive of a session in progress. Another one would only add load."""
        since, routes = _now() - min(observer.hold.ttl / 2, _LEAST), self._transport.routes()
        awaited = [route for batch in self._overdue if observer in batch.observers for route in batch.awaited_routes(since)]
        others = [route for route in routes if route not in awaited]
        if len(self._transport.endpoints) > 1:
            return others or routes[:1]
        return [(routes[0][0], ""), *(others if len(routes) > 1 else [])]  # a single endpoint may be a load balancer

    def _acknowledge(self) -> None:
        self._failing, self._overdue, self._renewal_began = False, [], -math.inf
        self.standby.acknowledge()

    def _handle_failure(self, failed: _KeepAlive) -> None:
        error = failed.error
        self._failing = not error or error.code != "OVERLOADED"
        if error and error.code not in _RENEWED:
            for observer in failed.observers:
                observer.hold.end(error.code, error.message)

    def _probe_interval(self, observers: List[_Observer]) -> float:
        locks = sum(1 for o in observers if o.hold.token and o.hold.kind == "locks")
        return _BATCH_PROBE if self.may_batch and locks > _MAX_LOCK_POLLS else _PROBE

    def _probe(self, observers: List[_Observer]) -> None:
        """Check with linearizable reads that the node has a quorum and that the locks are held, whatever long polls deliver."""
        began, first = _now(), self._first_probed
        timeout = min(2 * self._transport.timeout(self._probe_failures), _PROBE_TIMEOUT)  # outlasts an election
        held = [o for o in observers[first:] + observers[:first] if o.hold.token]
        self._probe_due = began + self._probe_interval(observers)
        self._probed = _Event()
        try:
            try:
                (held or observers)[0].verify(timeout)
            finally:
                self._probed.set()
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
