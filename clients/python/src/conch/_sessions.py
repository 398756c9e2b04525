"""Keeps sessions alive, and checks that their locks are still held."""

from __future__ import annotations

import contextlib
import itertools
import threading
import time
from typing import TYPE_CHECKING, Callable, Dict, List, Optional, Set

from ._clock import _jitter, _now, _random
from ._errors import ConchError
from ._limits import (
    _MAX_COMPARES,
    _MAX_KEEP_ALIVES,
    _MAX_PAUSE,
    _MAX_POLLS,
    _MAX_REQUESTS,
    _MAX_SINGLE_PROBES,
    _MAX_WAITERS,
    _MIN_WAITERS,
    _PAUSE,
    _PROBE,
    _PROBE_TIMEOUT,
    _RENEWED,
    _SAFE,
)
from ._threads import _Gate, _Pool

if TYPE_CHECKING:
    from ._hold import _Hold
    from ._transport import _Transport


_closing: Set[threading.Thread] = set()  # threads that close empty sessions


def _close_in_background(close: Callable[[], None]) -> None:
    """Close an empty session in a thread that the interpreter waits for at its exit. Without such a thread, the caller waits."""
    _closing.difference_update([thread for thread in list(_closing) if not thread.is_alive()])
    if len(_closing) < _MAX_REQUESTS:
        thread = threading.Thread(target=close, name="conch closes a session", daemon=False)
        with contextlib.suppress(RuntimeError):  # the process may start no more threads
            thread.start()
            _closing.add(thread)
            return
    close()


class _Runtime:
    """The threads and queues of a client in one process. Their number does not grow with the number of callers."""

    def __init__(self) -> None:
        self.requests = _Pool(_MAX_REQUESTS, "conch requests")
        self.releases = _Pool(_MAX_REQUESTS, "conch releases")  # so that no release waits behind new requests
        self.waiters = _Pool(_MAX_POLLS, "conch waits")
        self.listeners = _Pool(_MAX_POLLS, "conch listens")
        self.admission = _Gate(_MIN_WAITERS, _MAX_WAITERS)
        self._numbers = itertools.count(1)  # of keep-alives
        self._lock = threading.RLock()
        self._groups: Dict[Optional[float], List[_Hold]] = {}  # a thread each: by TTL for keep-alives, and None for probes

    def add(self, hold: _Hold) -> None:
        """Keep the session of a hold alive, and probe its node, until the hold is over."""
        with self._lock:
            for group in hold.ttl, None:
                if group not in self._groups:
                    threading.Thread(target=self._serve, args=(hold.client, group), name="conch keeps sessions", daemon=True).start()
                self._groups.setdefault(group, []).append(hold)

    def renew(self, client: _Transport, holds: List[_Hold]) -> bool:
        """Send one keep-alive for sessions of the same TTL. False: it failed, and the pause before the next one is over."""
        ttl, sent = holds[0].ttl, _now()
        number = next(self._numbers)
        body = {"sessions": [{"session": h.session, "number": number} for h in holds]}
        try:
            answer = client._once("KeepAlive", body, min(ttl / 3, max(ttl / 6, 2 * client._latency)))
        except ConchError as e:
            if e.code not in _RENEWED:
                for hold in holds:
                    hold.end(e.code, e.message)
            time.sleep(_jitter(min(1.0, ttl / 20)))
            return False
        alive = {a["session"] for a in answer.get("alive", [])}
        for hold in holds:
            if hold.session not in alive:
                hold.expire()
            elif not hold.over():  # an answer after the deadline does not bring the claim back
                hold.deadline = sent + ttl * _SAFE
                hold.follow()
        return True

    def _serve(self, client: _Transport, group: Optional[float]) -> None:
        try:
            self._probe(client) if group is None else self._keep_alive(client, group)
        except BaseException:
            with self._lock:
                del self._groups[group]  # its holds end at their deadlines, and the next hold starts a new thread
            raise

    def _members(self, group: Optional[float]) -> List[_Hold]:
        """Return the holds of a group that are not over. If there are none, the group and its thread end."""
        with self._lock:
            holds = self._groups[group] = [h for h in self._groups[group] if not h.expired and not h.over()]
            if not holds:
                del self._groups[group]
            return list(holds)

    def _keep_alive(self, client: _Transport, ttl: float) -> None:
        while holds := self._members(ttl):
            holds.sort(key=lambda h: h.deadline)
            due = holds[0].deadline - ttl * (_SAFE - 1 / 3) - _now()  # a third of the TTL after the last one was sent
            if due > 0:
                time.sleep(min(due, ttl / 10, 1.0))
                continue
            for i in range(0, len(holds), _MAX_KEEP_ALIVES):
                if not self.renew(client, holds[i : i + _MAX_KEEP_ALIVES]):
                    break

    def _probe(self, client: _Transport) -> None:
        """Check with linearizable reads that the node has a quorum and that the locks are held, whatever long polls deliver."""
        due, tries, batches, first = _now() + _PROBE, 0, True, 0
        while holds := self._members(None):
            began = _now()
            if began < due:
                time.sleep(min(due - began, 1.0))
                continue
            timeout = min(client._timeout(tries), _PROBE_TIMEOUT)
            held = [h for h in holds[first:] + holds[:first] if h.token]
            try:
                (held or holds)[0].verify(timeout)
                for hold in holds:
                    hold.follow()
                for i in range(1, len(held), _MAX_COMPARES):
                    self._verify(client, held[i : i + _MAX_COMPARES], timeout, batches and len(held) > _MAX_SINGLE_PROBES)
                due, tries = began + _PROBE, 0
            except ConchError as e:
                if e.code == "OVERLOADED":  # begin the next round elsewhere, so that every holder gets its turn
                    due, tries, first = _now() + _PROBE, 0, _random.randrange(len(holds))
                    continue
                batches = batches and e.code in _RENEWED  # a batch needs permission to observe both locks and elections
                tries += 1
                due = _now() + _jitter(min(_PAUSE * tries, _MAX_PAUSE))

    def _verify(self, client: _Transport, holds: List[_Hold], timeout: float, batches: bool) -> None:
        """End the holds that the cluster has ended. One transaction checks many, and bisection finds the lost ones."""
        holds = [h for h in holds if not h.over()]
        if len(holds) <= 4 or not batches:
            for hold in holds:
                hold.verify(timeout)
        elif not client._once("Txn", {"compares": [h.compare() for h in holds]}, timeout, probe=True).get("succeeded"):
            for half in holds[: len(holds) // 2], holds[len(holds) // 2 :]:
                self._verify(client, half, timeout, batches)
