"""Locks and elections of Conch, for Python 3.8 and later. Copy this file, or put it on PYTHONPATH.

    import conch

    with conch.lock("backup") as lock:
        upload(token=lock.token)         # the resource gets the token before any read, and with every write
        lock.check()                     # raises Lost once the lock may be another's
        lock.put("backup/last", "done")  # sets a key, but only while the lock is held

Nodes are found in the environment variable CONCH_ENDPOINTS (host:port, with commas between them), or
given as Client("host:port,host:port"). The access token is in the file that CONCH_CREDENTIAL_FILE names,
and CONCH_CACERT, CONCH_CERT and CONCH_KEY name the files for TLS, as for the conch command. Background
threads keep sessions alive, and hear from the cluster when a lock is taken away. The lock counts
as lost before the cluster ends its session: the time counts from when the last keep-alive that was heard
was sent.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import functools
import getpass
import http.client
import inspect
import ipaddress
import itertools
import json
import logging
import math
import os
import random
import re
import socket
import ssl
import sys
import threading
import time
import warnings
import weakref
from collections import Counter, OrderedDict, deque
from concurrent.futures import Future
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone, tzinfo
from types import FrameType, TracebackType
from typing import Any, AsyncIterator, Awaitable, Callable, Coroutine, Dict, Generic, Hashable, Iterable, Iterator, List, Mapping, Optional, Set, Tuple, Type, TypeVar, Union
from urllib.parse import quote

__all__ = [
    "Client", "Claim", "AsyncClient", "AsyncClaim", "ConchError", "NotGranted", "Lost", "Predecessor", "Candidate",
    "JobRun", "JobResult", "lock", "elect", "once", "resize", "get",
]

_SAFE = 0.9  # of the TTL: the part in which the holder may rely on its session
_PAUSE = 0.1  # seconds between attempts at most, at the start of an outage
_MAX_PAUSE = 0.5  # the same, in a long outage
_MAX_RETRY_AFTER = 1.0  # seconds by which an overloaded node can extend a pause
_RELISTEN = 1.0  # seconds over which holders spread their new long polls after a node has failed
_REPEAT = {"UNKNOWN_OUTCOME", "NO_LEADER", "OVERLOADED", "UNAVAILABLE"}
_RENEWED = {*_REPEAT, "UNAUTHENTICATED"}  # of a session: it outlives an access token that is renewed
_UNREPEATABLE = {"ResizeSemaphore"}  # writes that neither a sequence number nor a nonce protects
_OPENING = 30.0  # seconds for a cluster without a leader, unless the caller waits for less
_LEAST = 5.0  # the same, however short the caller waits, and for finding a node that answers
_FIRST = 1.0  # seconds for the first answer of a node; a node that hangs costs no more
_DEFAULT_TTL = 10.0  # seconds; a claim with a longer TTL does not travel with OpenSession
_YEAR = 31536000.0  # seconds; the cell counts no longer wait
_MOST_NODES = 128  # that a client knows of
_LISTEN = 30.0  # seconds in which a connection that waits for news may be silent
_PROBE = 3.0  # seconds between the linearizable reads by which holders, waiters and watches check their node
_PROBE_TIMEOUT = 4.0  # seconds for such a read at most, so that two nodes that hang delay a change by less than 10 s

# Each request in progress takes a connection and a thread. Requests beyond these limits of a client wait in a queue.
_MAX_REQUESTS = 32  # that a node answers at once; also the limit for releases, background closes and idle connections
_MAX_POLLS = 256  # long polls of waiters; also the limit for those of holders and watches, of which the rest only probe
_MAX_WAITERS = _MAX_POLLS * 3 // 4  # in the cluster's queues; further waiters queue in the client ...
_MIN_WAITERS = 4  # ... if this many of the client's waiters for the same lock are ahead of them
_MAX_SINGLE_PROBES = 32  # holders that are checked one by one; more are checked in batches, if the client is permitted to

_MAX_KEEP_ALIVES = 1024  # sessions in one request, as the cluster allows
_MAX_COMPARES = 128  # in one transaction, as the cluster allows
_MAX_UNDER = 64  # tokens in one request, as the cluster allows
_MAX_LABELS, _MAX_LABEL_BYTES = 16, 1024  # in one request, as the cluster allows
_UPGRADE_TIMEOUT = 1.0  # seconds that a new cluster may take to enable its newest features
_SEPARATE_CLAIMS = 60.0  # seconds for which sessions open without their claims, after a node has rejected the combination
_MAX_MISSED = 1000  # values that a watch reads from the history at a time
_SLOW_CALLER = 1.0  # seconds; a caller that takes longer for the values of a key is given the newest one next

_log = logging.getLogger("conch")
_random = random.SystemRandom()  # forked or seeded programs must not draw the same pauses


class ConchError(Exception):
    """A refusal of the cluster, or that no node answers. code is that of the contract."""

    def __init__(self, code: str, message: str, details: Optional[Mapping[str, Any]] = None) -> None:
        super().__init__(f"{message} ({code})")
        self.code = code
        self.message = message
        self.details = dict(details or {})  # such as holder, since and holder_labels

    def __reduce__(self) -> Tuple[Any, ...]:
        return type(self), (self.code, self.message, self.details)  # a pool of processes hands it to the parent


class NotGranted(ConchError):
    """The lock is held by another, and the time for waiting is over."""


class Lost(ConchError):
    """The lock may be another's: stop what it protects."""


@dataclass(frozen=True)
class Predecessor:
    """Describes how the previous holder of a lock, or the previous leader of an election, ended."""

    token: int
    session: str
    ended: str  # released, transferred, closed, expired, ended or broken
    value: str  # the last value that the holder set, with invalid UTF-8 replaced
    reason: str  # the operator's reason, if an operator ended the hold
    by: str  # that operator's name, as reported by the operator's client
    by_identity: str  # that operator's authenticated identity, if it is known


@dataclass(frozen=True)
class Candidate:
    """A candidate that is waiting to be elected."""

    session: str
    value: str
    priority: int
    labels: Mapping[str, str]


def _now() -> float:
    """Seconds on a clock that goes on while the machine is suspended."""
    clock = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
    return time.monotonic() if clock is None else time.clock_gettime(clock)


def _in_cell(path: str, cell: str) -> str:
    """Return a path with the parameter for a cell; none is needed for the first one."""
    return f"{path}{'&' if '?' in path else '?'}cell={quote(cell, safe='')}" if cell else path


_T = TypeVar("_T")
_C = TypeVar("_C", bound="_Claim")
_OnConnection = Optional[Callable[[bool], object]]
_Body = Union[Mapping[str, Any], Callable[[], Mapping[str, Any]], None]  # a function is called for each attempt


@dataclass(frozen=True)
class JobRun:
    """A run of a once-per-period job. Its times are in UTC."""

    begin: datetime  # the start of the period
    end: datetime  # the start of the next period
    attempt: int  # numbers the runs within the period, starting at 1
    missed: int  # how many periods had no run between the previous run and this one
    host: str
    started: datetime
    exit: Optional[int]  # the exit code; None while the job runs, or if its machine or lock was lost


@dataclass(frozen=True)
class JobResult(Generic[_T]):
    """The result of a call of once. It is true if this call ran the job."""

    ran: bool
    value: Optional[_T]  # what the job returned
    run: Optional[JobRun]  # this call's run, or the run because of which the call was skipped
    paused: bool = False  # the call was skipped because of conch once pause
    record_error: Optional[ConchError] = None  # why the run's result could not be recorded; the run then counts as lost

    def __bool__(self) -> bool:
        return self.ran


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


class Client(_ClaimFactory["Claim"]):
    """Sends requests to any node that answers. Threads may share it."""

    def __init__(
        self,
        endpoints: Optional[str] = None,
        *,
        token: Optional[str] = None,
        tls: Optional[ssl.SSLContext] = None,
        insecure: bool = False,
        cell: Optional[str] = None,
    ) -> None:
        """With insecure the access token may go to other machines without TLS. cell is CONCH_CELL unless given, or else default."""
        self._idle: List[Tuple[str, http.client.HTTPConnection]] = []  # connections for the next requests
        # Long polls for changes have connections of their own. A poll usually ends by closing its connection, so taking
        # one from _idle would make the next request, such as the release, connect again.
        self._idle_polls: List[Tuple[str, http.client.HTTPConnection]] = []
        self._process = os.getpid()  # that uses them
        weakref.finalize(self, _close_all, self._idle, self._idle_polls)  # unlike __del__, it runs before the sockets of a reference cycle are collected
        text = endpoints or os.environ.get("CONCH_ENDPOINTS") or "127.0.0.1:7654"
        self._endpoints = _read_endpoints(text)
        self._cell = cell or os.environ.get("CONCH_CELL", "").strip()
        self._cluster = frozenset(self._endpoints), self._cell or "default"  # clients that are equal in this share their tokens
        self._runtimes: Dict[int, _Runtime] = {}  # by process ID: a forked process has none of its parent's threads
        self._latency = 0.0  # seconds that recent responses took, with more weight on slow ones
        self._heard = self._served = -math.inf  # when a node last responded, and when one last decided a request
        self._gave_up = -math.inf  # when a request last failed because no node decided it in time
        self._failing_since = math.inf  # when the first request failed after the last decided one
        self._separate_until = -math.inf  # until when sessions open without their claims
        self._token, self._tls = token, tls  # None: as the environment says
        self._insecure = insecure or os.environ.get("CONCH_INSECURE", "").strip().lower() in ("true", "t", "yes", "y", "on", "1")
        if not self._secured() and "https://" in text.lower():
            raise ConchError("INVALID_ARGUMENT", "https:// asks for TLS: name the file with the authorities of the nodes in CONCH_CACERT")
        self._secure(), self._bearer()  # a file that is missing is an error of the caller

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

    @property
    def _runtime(self) -> _Runtime:
        process = os.getpid()
        return self._runtimes.get(process) or self._runtimes.setdefault(process, _Runtime())

    async def _get(self, key: str, blocking: bool) -> Optional[str]:
        began = _now()
        answer = await self._runtime.requests.run(lambda: self._find("Range", {"key": key}, began, _OPENING), blocking)
        return _text_of(key, answer.get("kvs"))

    async def _resize(self, name: str, capacity: int, reason: str, blocking: bool) -> None:
        labels, began = _labels(), _now()
        by = _utf8("@".join(labels[k] for k in ("user", "host") if k in labels))[:128].decode(errors="ignore")
        body = {"name": name, "capacity": capacity, "reason": reason, "by": by}
        await self._runtime.requests.run(lambda: self._write_at_most_once("ResizeSemaphore", body, began), blocking)

    def _write_at_most_once(self, method: str, body: Mapping[str, Any], began: float) -> None:
        """Send a write whose late copy would undo a later write. It is sent again only after a definite rejection."""
        while True:
            self._find("WhoAmI", {}, began, _OPENING)  # finds a node with a quorum, and leaves a connection to it
            try:
                self._once(method, body, _LEAST)
                return
            except ConchError as e:
                if e.code not in _REPEAT or not e.details.get("definite") or _now() > began + _OPENING:
                    raise
                time.sleep(self._backoff(e))

    def _find(
        self, method: str, body: _Body, began: float, patience: float, stop: Optional[threading.Event] = None
    ) -> Dict[str, Any]:
        """Call without knowing whether any node answers: the next one is asked soon, and silence is an error after 5 s.

        The request was queued at the time began. Its time in the queue counts only if the requests ahead of it failed.
        """
        start, tries = began if self._gave_up > max(began, self._served) else _now(), 0
        silent: Dict[str, str] = {}  # why, by node
        while True:
            sent = _now()
            timeout = max(0.05, min(patience / 3, self._timeout(tries), max(start, self._heard) + _LEAST - sent))
            try:
                return self._once(method, body() if callable(body) else body, timeout)
            except ConchError as e:
                if e.code not in _REPEAT or stop and stop.is_set():
                    raise
                if e.code != "UNKNOWN_OUTCOME" or e.details:  # a node has answered
                    silent.clear()
                else:
                    silent[e.message.split(" ")[0]] = e.message
                start += max(0.0, _now() - sent - timeout)  # time in which the process was stalled is no silence of the nodes
                left = min(start + patience, max(start, self._heard) + _LEAST) - _PAUSE - _now()
                if left <= 0:
                    self._gave_up = _now()
                    if silent:
                        raise ConchError("UNAVAILABLE", f"{'; '.join(silent.values())}; the nodes are named in CONCH_ENDPOINTS") from e
                    raise
                time.sleep(min(self._backoff(e), left))
            tries += 1

    def _call(self, method: str, body: Mapping[str, Any], until: float, stop: Optional[threading.Event] = None) -> Dict[str, Any]:
        """Repeat a request unchanged until a node has decided it, the time is over, or stop is set."""
        tries = 0
        while True:
            try:
                return self._once(method, body, max(0.05, min(self._timeout(tries), until - _now())))
            except ConchError as e:
                left = until - _PAUSE - _now()
                if e.code not in _REPEAT or left <= 0 or stop and stop.is_set():
                    raise
                time.sleep(min(self._backoff(e), left))
            tries += 1

    def _backoff(self, error: ConchError) -> float:
        """Return the seconds to pause after a failed attempt. Clients that fail at the same moment retry at different ones.

        The limit grows to a quarter of the outage so far. A killed node is left quickly, and slow nodes get fewer attempts.
        """
        limit = min(max(_PAUSE, (_now() - self._failing_since) / 4), _MAX_PAUSE)
        requested = int(error.details.get("retry_after_ms", 0)) / 1000 if error.code == "OVERLOADED" else 0
        return min(requested, _MAX_RETRY_AFTER) + _random.uniform(0, limit)

    def _timeout(self, tries: int = 0) -> float:
        """Return the seconds to wait for a response after so many failed attempts. They double once all nodes were tried."""
        nodes = sum(len(_addresses.get(e) or [e]) for e in self._endpoints)
        return min(max(_FIRST, 2 * self._latency), _LEAST / 2) * 2.0 ** min(tries // nodes, 6)

    def _once(self, method: str, body: Optional[Mapping[str, Any]], timeout: float, probe: bool = False) -> Dict[str, Any]:
        """Call the best node, or read a path of it (no body). If it fails, the next request goes to another one.

        A node that rejects a probe with OVERLOADED has not failed.
        """
        endpoint, sent = self._best(), _now()
        try:
            answer = self._ask(endpoint, method, body, timeout)
        except ConchError as e:
            if e.code not in _REPEAT:
                self._record_response(sent)
            elif not (probe and e.code == "OVERLOADED"):
                self._avoid(endpoint)
            raise
        self._record_response(sent)
        return answer

    def _poll(self, method: str, body: Optional[Mapping[str, Any]], timeout: float, ear: _Ear) -> Optional[Dict[str, Any]]:
        """Send a request that a node answers only after a change. None: it timed out or was interrupted, which is no failure."""
        endpoint = ear.endpoint = self._best()
        ear.sent = _now()
        try:
            return self._ask(endpoint, method, body, timeout, ear)
        except ConchError as e:
            if isinstance(e.__cause__, (socket.timeout, InterruptedError)):
                return None
            if e.code in _REPEAT:
                self._avoid(endpoint)
            raise

    def _record_response(self, sent: float) -> None:
        self._served, self._failing_since = _now(), math.inf
        self._latency = max(self._served - sent, self._latency / 2)

    def _avoid(self, endpoint: str) -> None:
        """Send the next requests to another node. Idle connections may be as dead as the one that failed, so close them."""
        _failed[endpoint] = _now()
        self._failing_since = min(self._failing_since, _now())
        _close_all(self._idle, self._idle_polls)
        if any(a[4][0] != endpoint.rpartition(":")[0].strip("[]") for a in _addresses.get(endpoint, [])):  # the name may have moved
            with contextlib.suppress(RuntimeError):  # the process may start no more threads
                _look_up(endpoint, 0)

    def _best(self) -> str:
        """Return the node that never failed, or whose last failure is the oldest."""
        return min(self._endpoints, key=lambda e: _failed.get(e, -math.inf))

    def _bearer(self) -> Optional[str]:
        """Return the access token. Its file is read each time, since it is renewed."""
        token = self._token or _token_of_environment()
        if token and not re.fullmatch("[!-~]+", token):
            raise ValueError("the access token has characters that no token has: its file must be text in UTF-8")
        return token

    def _secured(self) -> bool:
        return bool(self._tls or os.environ.get("CONCH_CACERT") or os.environ.get("CONCH_CERT"))

    def _secure(self) -> Optional[ssl.SSLContext]:
        """Return TLS for a new connection. Its files are read each time, since they are renewed."""
        return self._tls or _tls_of_environment()

    def _ask(self, endpoint: str, method: str, body: Optional[Mapping[str, Any]], timeout: float, ear: Optional[_Ear] = None) -> Dict[str, Any]:
        """Send a request, and return the answer. ear gets the connection, and may end it."""
        verb, path, data = "GET", method, None
        if body is not None:
            service = "Locks" if method == "ResizeSemaphore" else "Conch"
            verb, path, data = "POST", f"/text/conch.v1.{service}/{method}", _utf8(json.dumps(body, ensure_ascii=False))
        host = endpoint.rpartition(":")[0].strip("[]")
        headers = {"Content-Type": "application/json"}
        idle = self._idle_polls if ear and body is None else self._idle
        try:
            token = self._bearer()
            if token:
                if not self._secured() and not self._insecure and not _here(host):
                    raise ConchError("INVALID_ARGUMENT", f"the access token does not go to {endpoint} without TLS")
                headers["Authorization"] = "Bearer " + token
            kept = self._kept(endpoint, idle)
            tls = None if kept else self._secure()
        except (OSError, ValueError) as e:  # they are being renewed
            raise ConchError("UNAVAILABLE", f"the access token or the certificate cannot be read: {e}") from e
        connection, address = kept, ""
        try:
            connection = connection or _connect(endpoint, timeout, tls)
            connection.sock.settimeout(timeout)
            address = _address_of(connection.sock)
            if verb == "GET" and not token and not self._secured():
                headers["Host"] = address  # nodes do not know all names that lead to them
            with ear.attached(connection) if ear else contextlib.nullcontext():
                connection.request(verb, _in_cell(path, self._cell), data, headers)
                response = connection.getresponse()
                text = response.read()
        except BaseException as e:
            if connection:
                connection.close()
            if not isinstance(e, (OSError, ValueError, http.client.HTTPException)):
                raise
            closed = kept and not isinstance(e, (socket.timeout, InterruptedError))  # by the node, probably since the last request
            if closed and method not in _UNREPEATABLE:
                return self._ask(endpoint, method, body, timeout, ear)
            if not (ear and isinstance(e, (socket.timeout, InterruptedError))):  # a long poll may end so
                _failed_addresses[address] = _now()
            raise ConchError("UNKNOWN_OUTCOME", f"{endpoint} does not answer: {str(e) or repr(e)}") from e
        if connection.sock and len(idle) < _MAX_REQUESTS:
            idle.append((endpoint, connection))
        else:
            connection.close()
        if method == "ResizeSemaphore" and response.status == 404 and not text.startswith(b"{"):  # the node lacks the service Locks
            raise ConchError("NOT_ENABLED", f"{endpoint} runs a version that does not support {method!r} in requests: upgrade all nodes")
        answer = _parse_answer(response.status, text)
        if answer is None or answer.get("code") in ("NO_LEADER", "UNAVAILABLE", "UNKNOWN_OUTCOME", "CELL_ELSEWHERE"):
            _failed_addresses[address] = _now()
        if answer is None:
            code = "UNKNOWN_OUTCOME" if response.status in (502, 503, 504) else "INTERNAL"  # a proxy may have answered
            raise ConchError(code, f"{endpoint} answered {response.status} {text[:200]!r}, which is not of Conch")
        self._heard = _now()
        if answer.get("code") == "CELL_ELSEWHERE":  # the nodes that have it come first from now on
            named = _read_endpoints(",".join(answer["endpoints"]))
            self._endpoints = [*named, *(e for e in self._endpoints if e not in named)][:_MOST_NODES]
            raise ConchError("UNAVAILABLE", answer["message"], answer)
        unknown = answer.get("code") == "INVALID_ARGUMENT" and re.search(r'^(?:unknown rpc:|the body of .* unknown field) "[^"]*"', answer["message"])
        if unknown:
            feature = re.split('["/]', unknown[0])[-2]
            raise ConchError("NOT_ENABLED", f"{endpoint} runs a version that does not support {feature!r} in requests: upgrade all nodes", answer)
        if response.status != 200 or "definite" in answer:  # an answer that took long has begun with 200
            raise ConchError(answer.get("code", "INTERNAL"), answer.get("message", str(answer)), answer)
        return answer

    def _kept(self, endpoint: str, idle: List[Tuple[str, http.client.HTTPConnection]]) -> Optional[http.client.HTTPConnection]:
        """Return an idle connection to a node; those to others are closed."""
        if self._process != os.getpid():  # they are those of the parent, which goes on to use them
            _close_all(self._idle, self._idle_polls)  # here alone
            self._process = os.getpid()
        while True:
            try:
                at, connection = idle.pop()
            except IndexError:
                return None
            if at == endpoint:
                return connection
            connection.close()


# What all clients of the process know of the nodes, by endpoint.
_failed: Dict[str, float] = {}  # when the last request failed
_failed_addresses: Dict[str, float] = {}  # the same by IP address and port, since each address of a name is a node
_addresses: Dict[str, List[Any]] = {}  # where the node is, so that a name server that is away harms nothing
_lookups: Dict[str, threading.Thread] = {}  # a thread each, since nothing else ends one that gets no answer

_closing: Set[threading.Thread] = set()  # threads that close empty sessions


def _parse_answer(status: int, text: bytes) -> Optional[Dict[str, Any]]:
    """Return the JSON of a node's response. None: it is not of Conch. A proxy's own errors may be JSON too."""
    try:
        answer = json.loads(text)
    except ValueError:
        return None
    return answer if isinstance(answer, dict) and (status not in (502, 503, 504) or "definite" in answer) else None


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


def _jitter(seconds: float) -> float:
    """Return a random pause between half of the given time and all of it."""
    return _random.uniform(seconds / 2, seconds)


def _close_all(*pools: List[Tuple[str, http.client.HTTPConnection]]) -> None:
    for idle in pools:
        with contextlib.suppress(IndexError):
            while True:
                idle.pop()[1].close()


def _read_endpoints(text: str) -> List[str]:
    """Read a list of host:port in all forms that the conch command accepts."""
    parts = [p.strip() for p in re.split("[,;]", text.strip().strip("\"'"))]
    if len(parts) > 1 and not parts[-1]:
        parts.pop()
    endpoints = []
    for part in parts:
        for one in part.split() or [part]:
            found = re.fullmatch(r"(?i:https?://(.+?)/?)|(.+)", one.strip("\"'"))
            endpoint = (found and (found[1] or found[2])) or ""
            port = re.fullmatch(r"(?:\[[^]]+\]|[^][:/\s]+):(\d{1,5})", endpoint)
            if not port or not 0 < int(port[1]) < 65536:
                raise ConchError("INVALID_ARGUMENT", f"endpoint {one!r}: want host:port")
            endpoints.append(endpoint)
    return endpoints


def _invalid(name: str, problem: str) -> ConchError:
    return ConchError("INVALID_ARGUMENT", f"{name}: {problem}")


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


def _lossy_value(message: Mapping[str, Any]) -> str:
    """Return the value of a holder or candidate, with invalid UTF-8 replaced."""
    return message.get("value") or base64.b64decode(message.get("valueBase64", "")).decode(errors="replace")


def _http_error(error: Mapping[str, Any]) -> Dict[str, Any]:
    """Convert the error HELD from its form within a response to the form of an HTTP error."""
    details = {field: error[field] for field in ("code", "message", "definite") if field in error}
    details.update({field: int(error[field]) for field in ("holder", "token", "position", "revision") if field in error})
    if "sinceUnixMs" in error:
        details["since"] = _format_time(int(error["sinceUnixMs"]))
    if "holderLabels" in error:
        details["holder_labels"] = error["holderLabels"]
    return details


def _path(kind: str, name: str) -> str:
    return f"/{kind}/{quote(_utf8(name), safe='').replace('.', '%2E')}"


def _utf8(text: str) -> bytes:
    """Encode text. That of a file's name may have bytes in it that are none."""
    if not isinstance(text, str):
        raise TypeError(f"{text!r} is {type(text).__name__}, not str")
    try:
        return text.encode()
    except UnicodeEncodeError as e:
        raise ConchError("INVALID_ARGUMENT", f"{text[max(0, e.start - 50) : e.end]!r} is not text in UTF-8") from None


def _text_of(name: str, found: Optional[List[Any]]) -> Optional[str]:
    if found and "valueBase64" in found[0]:
        raise ConchError("INVALID_ARGUMENT", f"{name}: its value is not text")
    return found[0].get("value", "") if found else None


class _Ear:
    """A connection on which news come. Another thread can end the wait for them."""

    def __init__(self) -> None:
        self.closed = threading.Event()
        self.endpoint = ""  # of the last request
        self.sent = 0.0  # when that was sent
        self._lock = threading.RLock()
        self._connection: Optional[http.client.HTTPConnection] = None

    @contextlib.contextmanager
    def attached(self, connection: http.client.HTTPConnection) -> Iterator[None]:
        """Let other threads interrupt a request, which then raises InterruptedError."""
        self._connection = connection
        if self.closed.is_set():
            self.interrupt()
        try:
            yield
        finally:
            with self._lock:
                interrupted, self._connection = self._connection is None, None
            if interrupted:
                raise InterruptedError("the request was interrupted")

    def interrupt(self) -> None:
        with self._lock:
            connection, self._connection = self._connection, None
            sock = connection.sock if connection else None
            if sock:
                try:
                    socket.socket.shutdown(sock, socket.SHUT_RDWR)  # below TLS, which another thread reads
                except OSError:
                    pass  # it is closed

    def close(self) -> None:
        self.closed.set()
        self.interrupt()


# Threads and tasks of asyncio run the same coroutines. With blocking=True a coroutine blocks its thread and never suspends.


def _complete(coroutine: Coroutine[Any, Any, _T]) -> _T:
    """Run a coroutine that was created with blocking=True, and return its result."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: _T = stop.value
        return result
    raise RuntimeError("a blocking call was suspended")


async def _wait_for(future: Future[Any], timeout: Optional[float], blocking: bool) -> None:
    """Wait until a future is done or the timeout has passed. A task needs no thread for this."""
    if future.done():
        return
    if blocking:
        done = threading.Event()
        future.add_done_callback(lambda _: done.set())
        done.wait(None if timeout is None else min(timeout, threading.TIMEOUT_MAX))
        return
    loop, woken = asyncio.get_running_loop(), asyncio.Event()

    def wake(_: object) -> None:
        with contextlib.suppress(RuntimeError):  # the event loop has ended
            loop.call_soon_threadsafe(woken.set)

    future.add_done_callback(wake)
    timer = None if timeout is None else loop.call_later(timeout, woken.set)
    try:
        await woken.wait()
    finally:
        if timer:
            timer.cancel()


class _Pool:
    """Runs blocking jobs in order, a limited number at a time. Its threads end when no job is queued."""

    def __init__(self, size: int, name: str) -> None:
        self._name = name
        self._lock = threading.RLock()
        self.free = size  # above 0 only while the queues are empty
        self._queue: deque[Tuple[Future[Any], Callable[[], Any]]] = deque()  # one job for each caller that waits
        self._urgent: deque[Tuple[Future[Any], Callable[[], Any]]] = deque()  # jobs that run before those of _queue

    def queued(self) -> int:
        return len(self._urgent) + len(self._queue)

    async def run(self, work: Callable[[], _T], blocking: bool) -> _T:
        """Return the result of work. If the caller is cancelled first, work that has not begun is dropped."""
        future = self.submit(work, inline=blocking)
        try:
            await _wait_for(future, None, blocking)
        finally:
            future.cancel()
        return future.result()

    async def run_within(self, work: Callable[[], _T], timeout: Optional[float], urgent: bool, blocking: bool) -> Optional[_T]:
        """Like run, but drop work and return None if it has not begun within the timeout."""
        future = self.submit(work, inline=blocking, urgent=urgent)
        try:
            await _wait_for(future, timeout, blocking)
        finally:
            dropped = future.cancel()
        if dropped:
            return None
        await _wait_for(future, None, blocking)
        return future.result()

    def submit(self, work: Callable[[], _T], inline: bool = False, queue: bool = True, urgent: bool = False) -> Future[_T]:
        """Start work, with inline in the calling thread. A full pool queues it, or without queue returns a cancelled future."""
        future: Future[_T] = Future()
        with self._lock:
            if not self.free:
                if queue:
                    (self._urgent if urgent else self._queue).append((future, work))
                else:
                    future.cancel()
                return future
            self.free -= 1
        job = self._execute(future, work) if inline else (future, work)
        if job:
            try:
                threading.Thread(target=self._drain, args=job, name=self._name, daemon=True).start()
            except RuntimeError as e:  # the process may start no more threads
                with self._lock:
                    self.free += 1
                if job[0].set_running_or_notify_cancel():
                    job[0].set_exception(e)
        return future

    def _drain(self, future: Future[Any], work: Callable[[], Any]) -> None:
        while job := self._execute(future, work):
            future, work = job

    def _execute(self, future: Future[Any], work: Callable[[], Any]) -> Optional[Tuple[Future[Any], Callable[[], Any]]]:
        """Run a job and return the next one, or free its place in the pool."""
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(work())
            except BaseException as e:
                future.set_exception(e)
        with self._lock:
            if self.queued():
                return (self._urgent or self._queue).popleft()
            self.free += 1
            return None


class _Gate:
    """Admits per_key callers for each key, and more while fewer than total are inside. The others wait in order."""

    def __init__(self, per_key: int, total: int = 0) -> None:
        self._per_key, self._total = per_key, total
        self._lock = threading.RLock()
        self._inside: Counter[Hashable] = Counter()
        self._count = 0  # the sum of _inside
        self._queues: Dict[Hashable, OrderedDict[Future[None], None]] = {}  # never empty ones

    async def enter(self, key: Hashable, timeout: Optional[float], blocking: bool) -> bool:
        """Report whether the caller was admitted in time. If so, it must call leave."""
        with self._lock:
            if key not in self._queues and (self._inside[key] < self._per_key or self._count < self._total):
                self._inside[key] += 1
                self._count += 1
                return True
            ticket: Future[None] = Future()
            self._queues.setdefault(key, OrderedDict())[ticket] = None
        try:
            await _wait_for(ticket, timeout, blocking)
        except BaseException:
            if not self._dequeue(key, ticket):
                self.leave(key)
            raise
        return not self._dequeue(key, ticket)

    def leave(self, key: Hashable) -> None:
        with self._lock:
            if key in self._queues:
                ticket = next(iter(self._queues[key]))
                self._dequeue(key, ticket)
                ticket.set_result(None)
                return
            self._count -= 1
            self._inside[key] -= 1
            if not self._inside[key]:
                del self._inside[key]

    def _dequeue(self, key: Hashable, ticket: Future[None]) -> bool:
        """Remove a ticket from its queue. False: it has been admitted."""
        with self._lock:
            queue = self._queues.get(key)
            if not queue or ticket not in queue:
                return False
            del queue[ticket]
            if not queue:
                del self._queues[key]
            return True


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

    def renew(self, client: Client, holds: List[_Hold]) -> bool:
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

    def _serve(self, client: Client, group: Optional[float]) -> None:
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

    def _keep_alive(self, client: Client, ttl: float) -> None:
        while holds := self._members(ttl):
            holds.sort(key=lambda h: h.deadline)
            due = holds[0].deadline - ttl * (_SAFE - 1 / 3) - _now()  # a third of the TTL after the last one was sent
            if due > 0:
                time.sleep(min(due, ttl / 10, 1.0))
                continue
            for i in range(0, len(holds), _MAX_KEEP_ALIVES):
                if not self.renew(client, holds[i : i + _MAX_KEEP_ALIVES]):
                    break

    def _probe(self, client: Client) -> None:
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

    def _verify(self, client: Client, holds: List[_Hold], timeout: float, batches: bool) -> None:
        """End the holds that the cluster has ended. One transaction checks many, and bisection finds the lost ones."""
        holds = [h for h in holds if not h.over()]
        if len(holds) <= 4 or not batches:
            for hold in holds:
                hold.verify(timeout)
        elif not client._once("Txn", {"compares": [h.compare() for h in holds]}, timeout, probe=True).get("succeeded"):
            for half in holds[: len(holds) // 2], holds[len(holds) // 2 :]:
                self._verify(client, half, timeout, batches)


class _Watch:
    """Follows a key or an election. A long poll reports a change at once; after 3 s of silence a linearizable read checks the node."""

    def __init__(self, client: Client, kind: str, name: str, on_connection: _OnConnection) -> None:
        self._client, self._name, self._path, self._on_connection = client, name, _path(kind, name), on_connection
        self._ear = _Ear()
        self._seen: Mapping[str, Any] = {}  # the last answer
        self._seen_at = 0.0
        self._pending: deque[Optional[str]] = deque()  # values that the caller has not got yet
        self._last: Optional[str] = None  # the newest value

    def values(self) -> Iterator[Optional[str]]:
        while True:
            yield _complete(self._next(blocking=True))

    async def async_values(self) -> AsyncIterator[Optional[str]]:
        try:
            while True:
                yield await self._next(blocking=False)
        finally:
            self._ear.close()  # ends the thread of a task that was cancelled

    def _value(self, answer: Mapping[str, Any]) -> Optional[str]:
        raise NotImplementedError

    def _missed(self, answer: Mapping[str, Any], slow: bool, timeout: float) -> Iterator[Optional[str]]:
        """Yield the values between the last answer and this one, newest first. slow: the caller has fallen behind."""
        raise NotImplementedError

    async def _next(self, blocking: bool) -> Optional[str]:
        client, began = self._client, _now()
        if not self._seen:
            self._seen = await client._runtime.requests.run(lambda: _shown(client._find, self._path, None, began, _OPENING, self._ear.closed), blocking)
            self._seen_at, self._last = _now(), self._value(self._seen)
            return self._last
        while not self._pending:
            poll = client._runtime.listeners.submit(self._poll, inline=blocking, queue=False)
            await (_wait_for(Future(), _PROBE, blocking) if poll.cancelled() else _wait_for(poll, None, blocking))
            if poll.cancelled() or not poll.result():
                await self._reconnect(blocking)
        return self._pending.popleft()

    def _poll(self) -> bool:
        """Wait for a change, and report whether a node has told of one."""
        slow = _now() - self._seen_at > _SLOW_CALLER
        try:
            answer = _shown(self._client._poll, f"{self._path}?after={self._seen['revision']}", None, _PROBE, self._ear)
            if answer:
                self._accept(answer, slow, self._client._timeout())
            return bool(answer)
        except ConchError as e:
            if e.code not in _RENEWED:
                raise
            self._ear.closed.wait(self._client._backoff(e))
            return False

    async def _reconnect(self, blocking: bool) -> None:
        """Read the present state, from one node after the other, until a node with a quorum answers."""
        client, began, connected = self._client, _now(), True
        for tries in itertools.count():
            timeout = min(client._timeout(tries), _PROBE_TIMEOUT)
            try:
                await client._runtime.requests.run(lambda: self._accept(_shown(client._once, self._path, None, timeout), False, timeout), blocking)
                break
            except ConchError as e:
                if e.code not in _RENEWED:
                    raise
            if connected and self._on_connection and _now() - began >= _PROBE:
                connected = False
                self._on_connection(False)
            await _wait_for(Future(), _jitter(min(_PAUSE * (tries + 1), _MAX_PAUSE)), blocking)
        if not connected and self._on_connection:
            self._on_connection(True)

    def _accept(self, answer: Mapping[str, Any], slow: bool, timeout: float) -> None:
        values = [self._value(answer)]
        try:
            for value in itertools.islice(self._missed(answer, slow, timeout), _MAX_MISSED):
                values.append(value)
        except ConchError as e:
            if e.code in _RENEWED:  # after other errors, such as COMPACTED, the history is not to be had
                raise
        self._seen, self._seen_at = answer, _now()
        for value in reversed(values):
            if value != self._last:
                self._pending.append(value)
                self._last = value


class _KeyWatch(_Watch):
    def __init__(self, client: Client, key: str, on_connection: _OnConnection) -> None:
        super().__init__(client, "keys", key, on_connection)

    def _value(self, answer: Mapping[str, Any]) -> Optional[str]:
        return _text_of(self._name, answer.get("kvs"))

    def _missed(self, answer: Mapping[str, Any], slow: bool, timeout: float) -> Iterator[Optional[str]]:
        if slow:
            return  # a caller that is slower than the writers gets the newest value
        while answer.get("kvs") and (revision := int(answer["kvs"][0]["modRevision"]) - 1) > int(self._seen["revision"]):
            answer = self._client._once("Range", {"key": self._name, "revision": revision}, timeout)
            yield self._value(answer)


class _LeaderWatch(_Watch):
    def __init__(self, client: Client, name: str, on_connection: _OnConnection) -> None:
        super().__init__(client, "elections", name, on_connection)

    def _value(self, answer: Mapping[str, Any]) -> Optional[str]:
        leader = answer.get("election", {}).get("leader")
        return _text_of(self._name, [leader] if leader else None)

    def _missed(self, answer: Mapping[str, Any], slow: bool, timeout: float) -> Iterator[Optional[str]]:
        before, after = self._seen.get("election", {}), answer.get("election", {})
        first = int(before.get("term", 0)) + 1 if before.get("createRevision") == after.get("createRevision") else 1
        terms = range(first, int(after.get("term", 0)) + (0 if after.get("leader") else 1))
        if terms:
            body = {"name": self._name, "limit": min(len(terms) + 16, _MAX_MISSED)}  # further leaders may have followed
            for tenure in reversed(self._client._once("ElectionHistory", body, timeout).get("tenures", [])):
                if int(tenure["term"]) in terms and int(tenure["fromRevision"]) > int(self._seen["revision"]):
                    yield _text_of(self._name, [tenure])


def _shown(request: Callable[..., Any], *arguments: Any) -> Any:
    """Return the answer to a read. If there is no such key or election, the answer has only the revision."""
    try:
        return request(*arguments)
    except ConchError as e:
        if e.code != "NOT_FOUND":
            raise
        return e.details


def _look_up(endpoint: str, timeout: float) -> None:
    """Ask the name server for the address of a node, for a limited time."""

    def ask() -> None:
        host, _, port = endpoint.rpartition(":")
        try:
            _addresses[endpoint] = socket.getaddrinfo(host.strip("[]"), int(port), type=socket.SOCK_STREAM)
        except (OSError, UnicodeError):
            pass  # a known address stays

    thread = _lookups.get(endpoint)
    if not thread or not thread.is_alive():
        thread = _lookups[endpoint] = threading.Thread(target=ask, name=f"conch finds {endpoint}", daemon=True)
        thread.start()
    thread.join(timeout)


def _connect(endpoint: str, timeout: float, tls: Optional[ssl.SSLContext]) -> http.client.HTTPConnection:
    if endpoint not in _addresses:
        _look_up(endpoint, timeout)
    error: Exception = OSError("its name is not known")
    known = sorted(_addresses.get(endpoint, []), key=lambda a: _failed_addresses.get(_format_address(a[4]), -math.inf))
    for family, kind, protocol, _, address in known:
        connection = http.client.HTTPConnection(endpoint, timeout=timeout)
        connection.sock = socket.socket(family, kind, protocol)
        try:
            connection.sock.settimeout(timeout)
            connection.sock.connect(address)
            connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if tls:
                connection.sock = tls.wrap_socket(connection.sock, server_hostname=connection.host)
            return connection
        except (OSError, ValueError) as e:
            connection.close()
            _failed_addresses[_format_address(address)] = _now()
            error = e
            if isinstance(e, socket.timeout):  # the next attempt begins with the next address
                break
    _look_up(endpoint, 0)  # it may have moved
    raise error


def _address_of(sock: socket.socket) -> str:
    return _format_address(sock.getpeername())


def _format_address(address: Tuple[Any, ...]) -> str:
    host, port = address[:2]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _here(host: str) -> bool:
    """Report whether an address is one of this machine alone."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _token_of_environment() -> Optional[str]:
    file = os.environ.get("CONCH_CREDENTIAL_FILE")
    if not file:
        return None
    with open(file, encoding="utf-8-sig", errors="replace") as f:
        return f.read().strip()


def _tls_of_environment() -> Optional[ssl.SSLContext]:
    ca, cert = os.environ.get("CONCH_CACERT"), os.environ.get("CONCH_CERT")
    if not ca and not cert:
        return None
    authorities = None
    if ca:
        with open(ca, encoding="ascii", errors="ignore") as f:  # a byte-order mark would hide the first certificate
            authorities = f.read()
    context = ssl.create_default_context(cadata=authorities)
    # Python 3.13 also rejects a CA certificate without the key usage extension, which openssl omits and the other clients accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if cert:
        # conch hands the key to its commands as CONCH_TLS_KEY, since CONCH_KEY may be the key of an event.
        key = os.environ.get("CONCH_TLS_KEY") or os.environ.get("CONCH_KEY")
        try:
            context.load_cert_chain(cert, key)
        except ssl.SSLError as e:
            raise ValueError(f"{cert} with the key {key}: PEM in UTF-8 is needed, without a byte-order mark: {e}") from e
    return context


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


def _caller() -> object:
    """Return the task of asyncio that is running, or else the executor job or thread."""
    try:
        return asyncio.current_task() or _job_or_thread()
    except RuntimeError:  # no event loop runs
        return _job_or_thread()


def _job_or_thread() -> object:
    """Return the future of the running job in a ThreadPoolExecutor with several threads, or else the current thread.

    Such an executor picks any thread for a job, so the thread does not identify the user of a lock. The standard library has
    no call for the running job. If its internals change, this falls back to the thread.
    """
    thread = threading.current_thread()
    if getattr(getattr(thread, "_target", None), "__module__", "") != "concurrent.futures.thread":
        return thread
    with contextlib.suppress(AttributeError, LookupError, TypeError):
        if getattr(getattr(thread, "_args")[0](), "_max_workers", 0) != 1:
            frame: Optional[FrameType] = inspect.currentframe()
            while frame:
                if frame.f_code.co_name == "run" and frame.f_globals.get("__name__") == "concurrent.futures.thread":
                    return frame.f_locals["self"].future
                frame = frame.f_back
    return thread


def _has_ended(caller: object) -> bool:
    """Report whether a thread, task or executor job has ended. None stands for one that was garbage collected."""
    if isinstance(caller, threading.Thread):
        return not caller.is_alive()
    return not isinstance(caller, (asyncio.Task, Future)) or caller.done()


_enclosing: ContextVar[Tuple[_Hold, ...]] = ContextVar("conch", default=())  # the holds of with statements, outermost first


class _Claim:
    """What a lock or a leadership is to threads and to tasks of asyncio alike."""

    def __init__(
        self, client: Client, kind: str, name: str, fields: Mapping[str, Any], wait: Optional[float], ttl: float, under: Iterable[_Claim] = ()
    ) -> None:
        self.name = name  # of several locks, the one that was granted last
        self._under = list(under)
        self._client, self._kind, self._fields, self._wait, self._ttl = client, kind, fields, wait, ttl
        self._process = os.getpid()
        self._turn = _Gate(1)  # admits the thread or task that uses it
        self._hold: Optional[_Hold] = None  # the last one
        self._entered: List[_Hold] = []  # those whose with statement has not ended
        # The hold that each thread or task last acquired or released; None: its last attempt to acquire failed.
        self._used: weakref.WeakKeyDictionary[Any, Optional[_Hold]] = weakref.WeakKeyDictionary()

    @property
    def token(self) -> int:
        """Larger than those of all earlier holders."""
        return self._hold.token if self._hold else 0

    @property
    def session(self) -> str:
        """The session that holds it, under which operators see this process."""
        return self._hold.session if self._hold else ""

    @property
    def names(self) -> List[str]:
        """The names of all locks that were acquired together."""
        return list(self._hold.names) if self._hold else []

    @property
    def term(self) -> int:
        """The number of leaders that the election has had, including this one; 0 for a lock."""
        return int(self._hold.grant.get("term", 0)) if self._hold else 0

    @property
    def predecessor(self) -> Optional[Predecessor]:
        """How the previous holder or leader ended; None if none is known."""
        p = self._hold.grant.get("predecessor", {}) if self._hold else {}
        if "ended" not in p:
            return None
        ended = str(p["ended"]).replace("END_", "").lower()
        return Predecessor(int(p.get("token", 0)), p.get("session", ""), ended, _lossy_value(p), p.get("reason", ""), p.get("by", ""), p.get("byIdentity", ""))

    async def __aenter__(self: _C) -> _C:
        await self._enter(blocking=False)
        return self

    async def __aexit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]) -> None:
        await self._exit(check=error is None, blocking=False)

    async def _enter(self, blocking: bool) -> None:
        hold = await self._take(self._wait, _caller(), blocking, scoped=True)
        self._entered.append(hold)
        _enclosing.set((*(h for h in _enclosing.get() if not h.over()), hold))

    async def _exit(self, check: bool, blocking: bool) -> None:
        """End a with statement. That of a generator may end in another thread or task than it began in."""
        caller, entered = _caller(), list(self._entered)
        hold = next((h for h in reversed(entered) if h.owner() is caller), entered[0])
        self._entered.remove(hold)
        _enclosing.set(tuple(h for h in _enclosing.get() if h is not hold))
        await self._give_back(hold, caller, check, blocking)

    def locked(self) -> bool:
        """Report whether this object holds the lock."""
        return self.remaining() > 0

    def remaining(self) -> float:
        """Return for how many seconds the lock is safe if nothing more is heard; 0: it is lost."""
        hold = self._hold
        return max(0.0, min(hold.deadline, hold.max_hold_deadline) - _now()) if hold and hold.token and not hold.over() else 0.0

    def check(self) -> None:
        """Raise Lost if the lock may be another's."""
        self._checked(_caller())

    def _checked(self, caller: object) -> _Hold:
        """Return the hold that a caller relies on, or raise Lost. A former holder cannot rely on that of its successor."""
        hold, own = self._hold, self._used.get(caller)
        if hold and own and own.owner() is caller and hold not in _enclosing.get() and not self._acts_for(caller, hold):
            hold = own
        over = hold.over() if hold else None
        if over:
            raise over
        if not hold or not hold.token:
            raise Lost("NOT_HOLDER", f"{self.name}: it is not held yet")
        return hold

    def _acts_for(self, caller: object, hold: _Hold) -> bool:
        """Report whether a release by the caller means this hold, and not an earlier use of the lock by the caller."""
        if hold.owner() is caller or caller not in self._used:
            return True
        last = self._used[caller]
        if hold.scoped:
            return False
        if not last or last.scoped:  # this is the caller's first release(), and nobody else is left to make it
            return _has_ended(hold.owner())
        # The caller only releases for others, or it and the owner release for each other.
        return last.owner() is not caller or last.releaser == hold.owner

    def _wait_of(self, blocking: bool, timeout: Optional[float]) -> Optional[float]:
        return 0 if not blocking else self._wait if timeout is None or timeout < 0 else timeout

    async def _put(self, key: str, value: str, temporary: bool, caller: object, blocking: bool) -> None:
        _utf8(value)
        hold = self._checked(caller)
        await self._client._runtime.requests.run(lambda: hold.put(key, value, temporary), blocking)

    async def _set_value(self, value: str, caller: object, blocking: bool) -> None:
        _utf8(value)
        if any(item["mode"] != "EXCLUSIVE" for item in self._fields.get("items", [])):
            raise _invalid(self.name, "only an exclusive lock can have a value")
        hold = self._checked(caller)
        await self._client._runtime.requests.run(lambda: hold.set_value(value), blocking)

    async def _candidates(self, blocking: bool) -> List[Candidate]:
        self._require_election("candidates")
        client, began = self._client, _now()
        shown = await client._runtime.requests.run(lambda: _shown(client._find, "ShowElection", {"name": self.name}, began, _OPENING), blocking)
        candidates = shown.get("election", {}).get("candidates", [])
        return [Candidate(c["session"], _lossy_value(c), c.get("priority", 0), c.get("labels", {})) for c in candidates]

    async def _transfer(self, to: Union[Candidate, str], caller: object, blocking: bool) -> None:
        self._require_election("transfer")
        hold, session = self._checked(caller), to.session if isinstance(to, Candidate) else to
        await self._client._runtime.requests.run(lambda: hold.transfer(session), blocking)
        await self._give_back(hold, caller, False, blocking)

    def _require_election(self, method: str) -> None:
        if self._kind != "elections":
            raise _invalid(self.name, f"{method}() requires an election, but this is a lock")

    async def _acquire(self, wait: Optional[float], caller: object, blocking: bool) -> bool:
        try:
            await self._take(wait, caller, blocking)
        except NotGranted:
            return False
        return True

    async def _release(self, token: Optional[int], caller: object, blocking: bool) -> None:
        hold = self._hold
        if not hold:
            self._checked(caller)
        elif hold.token and (self._acts_for(caller, hold) if token is None else token == hold.token):
            self._used[caller] = hold
            if hold.scoped and hold.owner() is not caller and hold not in _enclosing.get():
                hold.end("NOT_HOLDER", "it was released by another thread or task")  # the body may still run
            else:
                await self._give_back(hold, caller, True, blocking)
        elif token is None and hold.token and not hold.scoped and not hold.over():
            advice = "to release it for that holder, call release(token=TOKEN)"
            warnings.warn(f"lock {self.name!r}: release() was ignored, because another thread or task holds the lock; {advice}", RuntimeWarning, 4 if blocking else 2)

    async def _take(self, wait: Optional[float], caller: object, blocking: bool, scoped: bool = False) -> _Hold:
        """Take the lock for a thread or a task. scoped: for a with statement."""
        if not self.name:
            raise ConchError("INVALID_ARGUMENT", "name: it is empty: 1 to 512 bytes are allowed")
        _utf8(self.name)
        if not (self._ttl > 0 and (wait is None or wait >= 0)):
            raise ConchError("INVALID_ARGUMENT", f"{self.name}: wait {wait}, ttl {self._ttl}: want seconds")
        if wait is not None and wait >= _YEAR:
            wait = None
        if self._process != os.getpid():  # this is a copy of the parent's, whose threads are not here
            self._process, self._turn, self._hold = os.getpid(), _Gate(1), None
        hold, began = self._hold, _now()
        waiter = _job_or_thread() if blocking else _caller()  # under wait_for, this is not the caller
        if hold and hold.token and caller in (hold.owner(), hold.waiter()) and hold.over():
            await self._give_back(hold, caller, False, blocking)  # there is nothing to release
        elif wait is None and hold and hold.waiter() is waiter and not hold.ending.locked():
            raise ConchError("INVALID_ARGUMENT", f"{self.name}: this thread or task holds it already, and would wait for itself")
        self._used[caller] = None
        if not await self._turn.enter(None, wait, blocking):
            raise NotGranted("WAIT_TIMED_OUT" if wait else "HELD", f"{self.name}: another thread of this program holds it")
        hold = self._hold = _Hold(self._client, self._kind, self.name, self._ttl, caller, waiter, scoped)
        try:
            under = [c.token for c in self._under if c.locked()]
            await hold.acquire(self._fields, under, self._enclosing_tokens(under), began, wait, blocking)
        except BaseException as e:  # also Ctrl-C and cancellation: nobody waits for the claim any more
            withdrawn = self._close(hold, withdraw=True, inline=blocking)
            if withdrawn and isinstance(e, ConchError) and hold.has_claim():
                await _wait_for(withdrawn, None, blocking)
                if hold.left_behind:
                    e.message += f"; {hold.left_behind}"
                    e.args = (f"{e.message} ({e.code})",)
            elif withdrawn:
                withdrawn.add_done_callback(lambda _: hold.warn_if_left_behind())
                if not isinstance(e, GeneratorExit):
                    await _wait_for(withdrawn, _FIRST, blocking)  # after that it goes on in the background
            raise
        self.name, self._used[caller] = hold.name, hold
        return hold

    def _enclosing_tokens(self, under: List[int]) -> List[int]:
        """Return the tokens, beside under, of the locks that this thread or task cannot release while it waits."""
        caller, cluster = _caller(), self._client._cluster
        holds = [h for h in _enclosing.get() if h.owner() is caller and h.kind == self._kind == "locks" and h.client._cluster == cluster]
        return [h.token for h in reversed(holds) if h.token not in under and not h.over()][: max(0, _MAX_UNDER - len(under))]

    async def _give_back(self, hold: _Hold, caller: object, check: bool, blocking: bool) -> None:
        over = hold.over() if check else None
        hold.releaser = hold.releaser or weakref.ref(caller)
        closed = self._close(hold, withdraw=False, inline=blocking)
        if closed:
            await _wait_for(closed, None, blocking)
            closed.result()
            if over:
                raise over

    def _close(self, hold: _Hold, withdraw: bool, inline: bool) -> Optional[Future[None]]:
        """Start to end a hold, which no cancellation stops. None: it was given back before."""
        if not hold.ending.acquire(blocking=False):
            return None
        closed: Future[None] = Future()
        if hold.process != os.getpid():
            closed.set_result(None)
            return closed
        began, lost = _now(), hold.over() is not None
        hold.end("NOT_HOLDER", "it was released")

        def close() -> None:
            try:
                hold.close(began, withdraw, lost)
            finally:
                self._turn.leave(None)

        return self._client._runtime.releases.submit(close, inline)


class Claim(_Claim):
    """A lock or a leadership, held within a with statement, or from acquire() to release().

    It can be used again and again. Threads that share it take turns; each use has a session of its own.
    """

    def __enter__(self) -> Claim:
        _complete(self._enter(blocking=True))
        return self

    def __exit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]) -> None:
        _complete(self._exit(check=error is None, blocking=True))  # the work was not protected until its end

    def acquire(self, blocking: bool = True, timeout: Optional[float] = None) -> bool:
        """Take the lock, as that of a threading.Lock. False: it is held by another. Without arguments it waits as lock() said."""
        return _complete(self._acquire(self._wait_of(blocking, timeout), _caller(), True))

    def release(self, *, token: Optional[int] = None) -> None:
        """Give the lock back. It raises Lost if the lock was lost; a second time does nothing.

        A thread that has called acquire() releases only its own use of the lock. Another thread may release for the holder.
        If that holder is inside a with statement, it finds the lock lost, and the lock is free after the statement or the TTL.
        With a token, any thread releases the acquisition that has this token, and no other.
        """
        _complete(self._release(token, _caller(), True))

    def put(self, key: str, value: str, *, temporary: bool = False) -> None:
        """Set a key. The cell does it only while the lock is held; else this raises Lost.

        A temporary key is deleted when the lock is released or lost.
        """
        _complete(self._put(key, value, temporary, _caller(), True))

    def set_value(self, value: str) -> None:
        """Set the value of a leader or of an exclusive lock. The next holder finds the last value in its predecessor."""
        _complete(self._set_value(value, _caller(), True))

    def candidates(self) -> List[Candidate]:
        """Return the waiting candidates of the election, next first."""
        return _complete(self._candidates(True))

    def transfer(self, to: Union[Candidate, str]) -> None:
        """Pass the leadership to a waiting candidate, or its session. Stop the leader's work first.

        If that candidate is not waiting, this raises ConchError with the code NOT_FOUND, and the caller remains the leader.
        """
        _complete(self._transfer(to, _caller(), True))


def _coroutine_function(function: _T) -> _T:
    """Mark a function that returns a coroutine, so that asyncio and unittest.mock treat it like async def."""
    setattr(function, "_is_coroutine", getattr(asyncio.coroutines, "_is_coroutine", None))  # before Python 3.12
    getattr(inspect, "markcoroutinefunction", id)(function)
    return function


class AsyncClaim(_Claim):
    """The same for tasks of asyncio: async with, or await acquire() and await release()."""

    # These methods note the calling task before they return a coroutine, because wait_for and shield run it in another task.

    @_coroutine_function
    def acquire(self, blocking: bool = True, timeout: Optional[float] = None) -> Coroutine[Any, Any, bool]:
        """Take the lock. False: it is held by another. Without arguments it waits as lock() said."""
        return self._acquire(self._wait_of(blocking, timeout), _caller(), False)

    @_coroutine_function
    def release(self, *, token: Optional[int] = None) -> Coroutine[Any, Any, None]:
        """Give the lock back, as Claim.release. It raises Lost if the lock was lost; a second time does nothing."""
        return self._release(token, _caller(), False)

    @_coroutine_function
    def put(self, key: str, value: str, *, temporary: bool = False) -> Coroutine[Any, Any, None]:
        """Set a key, as Claim.put."""
        return self._put(key, value, temporary, _caller(), False)

    @_coroutine_function
    def set_value(self, value: str) -> Coroutine[Any, Any, None]:
        """Set the value of a leader or of an exclusive lock, as Claim.set_value."""
        return self._set_value(value, _caller(), False)

    async def candidates(self) -> List[Candidate]:
        """Return the waiting candidates of the election, next first."""
        return await self._candidates(False)

    @_coroutine_function
    def transfer(self, to: Union[Candidate, str]) -> Coroutine[Any, Any, None]:
        """Pass the leadership to a waiting candidate, as Claim.transfer."""
        return self._transfer(to, _caller(), False)


class _Hold:
    """One use of a claim: asked, waiting, held, in doubt, then lost or released. It never comes back from these two."""

    def __init__(self, client: Client, kind: str, name: str, ttl: float, owner: object, waiter: object, scoped: bool) -> None:
        self.client, self.kind, self.name, self.ttl = client, kind, name, ttl
        self.process = os.getpid()
        self.owner = weakref.ref(owner)  # the thread or task that asked for it
        self.waiter = weakref.ref(waiter)  # the thread or task that was suspended until the grant
        self.releaser: Optional[weakref.ref[object]] = None
        self.scoped = scoped  # it belongs to a with statement
        self.token = 0  # until it is held
        self.deadline = math.inf  # until a session is there
        self.max_hold_deadline = math.inf  # when at_most ends the hold
        self.names: List[str] = []  # of all granted locks
        self.grant: Mapping[str, Any] = {}  # the response that granted the claim
        self.ending = threading.Lock()  # taken by whoever gives it back
        self.session = ""
        self.expired = False  # the cluster has ended the session
        self._runtime = client._runtime
        self._over: Optional[Tuple[str, str]] = None  # the first reason
        self._ear = _Ear()  # hears of the grant, and then of the end of the claim
        self._closed = self._ear.closed
        self._listener: Optional[Future[None]] = None
        self._revision = ""  # up to which the claim is known to be held
        self._method = "Acquire" if kind == "locks" else "Campaign"
        self._request: Optional[Dict[str, Any]] = None  # also tells what became of the claim; None: unsent or refused
        self._opening: Optional[Dict[str, Any]] = None  # finds the session while an OpenSession with the claim has no response
        self._has_temporary_keys = False
        self._writing = threading.Lock()  # held while the session is opened or writes
        self._sequences = itertools.count(1)  # of the requests that change something
        self._sent_at = 0.0  # when the claim was last sent
        self._upgrade_deadline = 0.0  # until when a claim that failed with NOT_ENABLED is retried
        self.needs_release = False  # closing the session is not enough, because it would not count as a release
        self._transferring = False  # a transfer is in flight, or has succeeded
        self._fields: Mapping[str, Any] = {}  # of the claim
        self.left_behind = ""  # says what may stay held, if the cancellation of the claim was not confirmed

    def over(self) -> Optional[Lost]:
        """Return why the claim is over; None: it is not."""
        if os.getpid() != self.process:
            return Lost("NOT_HOLDER", f"{self.name}: it is held by the process that this one was forked from")
        if not self._over and _now() >= self.deadline:
            self.end("SESSION_OVER", "the cluster was not reached in time")
        if not self._over and _now() >= self.max_hold_deadline:
            self.end("CLAIM_EXPIRED", "its maximum hold time (at_most) is over")
        return Lost(self._over[0], f"{self.name}: {self._over[1]}") if self._over else None

    async def acquire(self, fields: Mapping[str, Any], under: List[int], enclosing: List[int], began: float, wait: Optional[float], blocking: bool) -> None:
        """Open the session and wait for the grant. enclosing are the tokens that the caller holds without having named them."""
        runtime, self._fields = self._runtime, fields
        rank = fields.get("any"), fields.get("priority"), fields.get("preempt")
        queue = (self.kind, repr(fields.get("items", self.name)), rank, *under, *enclosing, blocking)  # its waiters are granted in order
        admitted = wait != 0 and await runtime.admission.enter(queue, wait, blocking)  # after a timeout, the cell has the last word
        try:
            nested = {**fields, "under": under + enclosing} if under or enclosing else fields
            granted = await runtime.requests.run(functools.partial(self._open, nested, began, wait, _now()), blocking)
            try:
                granted = granted or await self._claim(nested, began, wait, blocking)
            except ConchError as e:
                # A caller with a timeout expects that instead of DEADLOCK, and an old node does not know under.
                if not enclosing or not (e.code == "DEADLOCK" and wait is not None or e.code == "NOT_ENABLED" and not self._request):
                    raise
                granted = await self._claim({**fields, "under": under} if under else fields, began, wait, blocking)
        finally:
            if admitted:
                runtime.admission.leave(queue)
        self._check()
        self._check_supported(fields, granted)
        if fields.get("atMostMs"):
            await runtime.requests.run(functools.partial(self._start_max_hold, int(granted["atMostMs"]) / 1000), blocking)
            self._check()
        self.names = granted["names"] if fields.get("any") else [item["name"] for item in fields.get("items", [fields])]
        self.name, self.grant = self.names[0], granted
        self.needs_release = "lockDelayMs" in fields or "atLeastMs" in fields
        self._revision, self.token = granted["revision"], int(granted["token"])
        self.follow()

    def _check_supported(self, fields: Mapping[str, Any], granted: Mapping[str, Any]) -> None:
        """Raise NOT_ENABLED if the grant shows that the node has ignored an option."""
        if fields.get("any") and len(granted["names"]) != 1:
            raise ConchError("NOT_ENABLED", f"{self.name}: the node runs a version that cannot grant one of several locks")
        echoed = {"atLeastMs": "at_least", "atMostMs": "at_most", **({"lockDelayMs": "lock_delay"} if self.kind == "elections" else {})}
        for field, option in echoed.items():
            if field in fields and field not in granted:
                raise ConchError("NOT_ENABLED", f"{self.name}: the cluster does not support {option} yet: upgrade all nodes")

    def _start_max_hold(self, left: float) -> None:
        """Set when at_most ends the hold. The seconds left count from sending the request, so the holder stops first."""
        deadline = self._sent_at + left
        if _now() - self._sent_at > left / 20:  # the request has waited in the queue, so get a fresh figure
            sent = _now()
            try:
                response = self.client._call(self._method, self._request or {}, self.deadline, self._closed)
            except ConchError as e:
                if not e.code.startswith("CLAIM_"):
                    raise
                raise Lost(e.code, f"{self.name}: {e.message}", e.details) from None
            deadline = max(deadline, sent + int(response.get("atMostMs", 0)) / 1000)
        self.max_hold_deadline = deadline

    def _open(self, fields: Mapping[str, Any], began: float, wait: Optional[float], queued: float) -> Optional[Dict[str, Any]]:
        """Open the session, and send the claim along. Return the grant, or None if the claim is queued or has not been made."""
        with self._writing:
            self._check()
            sent = self._sent_at = _now()
            timeout = _OPENING if wait is None else min(_OPENING, max(_LEAST, wait))
            response = self._open_with_claim(lambda: self._claim_request(fields, began, wait), functools.partial(self._send_open, queued, timeout))
            self.session = response["session"]
            claim: Dict[str, Any] = response.get(self._method.lower(), {})
            rejection = response.get("claimError", {})
            if claim:
                self._request = {**self._claim_request(fields, began, wait), "session": self.session, "sequence": next(self._sequences)}
            elif rejection.get("code") == "HELD":
                raise self._not_granted(_http_error(rejection))
            # Otherwise the claim is sent by itself with the same sequence number, and gets its result or its cached error.
        if _now() - sent <= self.ttl / 3:
            self.deadline = sent + self.ttl * _SAFE  # an earlier attempt may have opened it
        else:
            self.deadline = unconfirmed = _now() + self.ttl  # until a keep-alive tells
            while self.deadline == unconfirmed:
                self._check()
                self._runtime.renew(self.client, [self])
        self._runtime.add(self)
        return claim if "token" in claim else None

    def _open_with_claim(self, claim: Callable[[], Mapping[str, Any]], send: Callable[[_Body], Dict[str, Any]]) -> Dict[str, Any]:
        """Return the response to OpenSession. Old nodes reject a claim in that request, and so do all nodes if the clocks differ."""
        nonce = base64.b64encode(os.urandom(16)).decode()  # with it a repeated request opens one session
        body = {"nonceBase64": nonce, "ttlMs": round(self.ttl * 1000), "labels": _labels()}
        # Without a response, a claim in this request cannot be cancelled. So it must not block others for long, or depose a leader.
        lasting = self.ttl > _DEFAULT_TTL or self._fields.get("atLeastMs") or self._fields.get("preempt")
        if lasting or _now() < self.client._separate_until:
            return send(body)
        dated = self._opening = {**body, "createdUnixMs": _wall_clock()}
        try:
            return send(lambda: {**dated, self._method.lower(): claim()})
        except ConchError as e:
            if not self._closed.is_set():
                self._opening = None
            if self._opening or e.code not in ("NOT_ENABLED", "INVALID_ARGUMENT", "SESSION_NOT_FOUND"):
                raise
        response = send(body)
        self.client._separate_until = _now() + _SEPARATE_CLAIMS
        return response

    def _send_open(self, queued: float, timeout: float, body: _Body) -> Dict[str, Any]:
        closing = [thread for thread in list(_closing) if thread.is_alive()]
        try:
            return self.client._find("OpenSession", body, queued, timeout, self._closed)
        except ConchError as e:
            if e.code != "LIMIT_REACHED" or not closing:
                raise
        for thread in closing:  # their sessions may be what fills the quota
            thread.join()
        return self.client._find("OpenSession", body, _now(), timeout, self._closed)

    @staticmethod
    def _claim_request(fields: Mapping[str, Any], began: float, wait: Optional[float]) -> Dict[str, Any]:
        """Return the claim without its session, and with the part of the wait that is left."""
        request = {**fields, "labels": _with_defaults(fields.get("labels", {}), _labels())}
        if wait is not None:
            request.update({"waitMs": max(1, math.ceil((began + wait - _now()) * 1000))} if wait else {"try": True})
        return request

    def _not_granted(self, details: Mapping[str, Any]) -> NotGranted:
        labels = " ".join(f"{k}={v}" for k, v in sorted(details.get("holder_labels", {}).items()))
        return NotGranted(details["code"], f"{self.name}: {details['message']}" + (labels and f", {labels}"), details)

    async def _claim(self, fields: Mapping[str, Any], began: float, wait: Optional[float], blocking: bool) -> Dict[str, Any]:
        """Send the claim until it is decided, and return the grant."""
        requests, waiters = self._runtime.requests, self._runtime.waiters
        if wait != 0 and not waiters.free and not self._request:  # a free lock needs no long poll
            with contextlib.suppress(NotGranted):
                return await self._claim(fields, began, 0, blocking)
        send = functools.partial(self._send, fields, began, wait)
        first = True
        while True:
            left = None if wait is None else began + wait - _now()
            if left is not None and left <= 0:  # the node answers at once
                granted = await requests.run(send, blocking)
            else:
                granted = await waiters.run_within(send, left, first, blocking)
            if granted:
                return granted
            first = False

    def _send(self, fields: Mapping[str, Any], began: float, wait: Optional[float]) -> Optional[Dict[str, Any]]:
        """Send the claim once. None: it is not decided, and keeps its place."""
        with self._writing:
            self._check()
            if not self._request:
                self._request = {**self._claim_request(fields, began, wait), "session": self.session, "sequence": next(self._sequences)}
            request, self._sent_at = self._request, _now()
        try:
            if wait == 0:
                return self.client._call(self._method, request, self.deadline, self._closed)
            # The connection may be dead, so ask again now and then, and sooner if other waiters need a connection.
            timeout = min(_PROBE_TIMEOUT, self.ttl / 2) * _MAX_POLLS / (_MAX_POLLS + self._runtime.waiters.queued())
            return self.client._poll(self._method, request, max(timeout, 0.25 + 2 * self.client._latency), self._ear)
        except ConchError as e:
            if e.details.get("code") == "NOT_ENABLED":  # the node knows the feature, so the cluster may be about to enable it
                self._upgrade_deadline = self._upgrade_deadline or _now() + _UPGRADE_TIMEOUT
            if e.code in _REPEAT or e.code == "NOT_ENABLED" and _now() < self._upgrade_deadline:
                self._closed.wait(self.client._backoff(e))
                return None
            if e.code in ("HELD", "WAIT_TIMED_OUT", "DEADLOCK") or e.code == "NOT_ENABLED" and not self._upgrade_deadline:
                self._request = None
            if e.code in ("HELD", "WAIT_TIMED_OUT"):
                raise self._not_granted(e.details) from None
            raise

    def compare(self) -> Dict[str, Any]:
        """Return the condition of a transaction that the claim is held."""
        return {"target": "HELD_LOCK", "key": self.name, "number": self.token}

    def put(self, key: str, value: str, temporary: bool) -> None:
        self._has_temporary_keys = self._has_temporary_keys or temporary
        self._write_key(key, {"put": {"key": key, "value": value, "session": self.session if temporary else 0}})

    def put_if_unchanged(self, key: str, value: str, revision: int) -> int:
        """Set a key if it was last changed at a revision, or is missing for revision 0. Return the new revision, or 0 if not."""
        txn = {"compares": [{"target": "MOD", "key": key, "number": revision}], "success": [{"put": {"key": key, "value": value}}]}
        done = self._write_key(key, {"txn": txn})
        return int(done["revision"]) if done["results"][0]["txn"].get("succeeded") else 0

    def _write_key(self, key: str, operation: Mapping[str, Any]) -> Dict[str, Any]:
        done = self._write("Txn", {"compares": [self.compare()], "success": [operation]})
        if not done.get("succeeded"):
            self.end("NOT_HOLDER", f"another may hold it, and {key} was not written")
            self._check()
        return done

    def set_value(self, value: str) -> None:
        self.needs_release = True  # so that the next holder can tell a finished predecessor from a failed one
        self._write("Proclaim", {"name": self.name, "token": self.token, "value": value, **({"lock": True} if self.kind == "locks" else {})})

    def transfer(self, session: str) -> None:
        self._transferring = True
        try:
            self._write("Transfer", {"name": self.name, "token": self.token, "to": session})
        except ConchError as e:
            self._transferring = False
            if e.code in _REPEAT:
                self.end("NOT_HOLDER", "the outcome of the transfer is unknown, so another candidate may lead")
            raise
        self.needs_release = False
        self.end("CLAIM_TRANSFERRED", "the leadership was transferred")

    def _write(self, method: str, fields: Mapping[str, Any]) -> Dict[str, Any]:
        """Send a request of the holder exactly once. It raises Lost if the claim is over."""
        with self._writing:
            self._check()
            sequence = next(self._sequences)  # with it a repeated request takes effect once
            try:
                return self.client._call(method, {**fields, "session": self.session, "sequence": sequence, "acked": sequence - 1}, self.deadline)
            except ConchError as e:
                if e.code not in ("NOT_HOLDER", "SESSION_NOT_FOUND"):
                    raise
                with contextlib.suppress(ConchError):
                    self.verify(self.client._timeout())  # finds the reason
                self._check()
                raise

    def _release(self, lost: bool, until: float) -> bool:
        """Report whether the claim was released. If it was lost, say that the holder's work has stopped, which ends the lock delay."""
        def send(name: str, **fields: bool) -> None:
            body = {"session": self.session, "sequence": next(self._sequences), "name": name, "token": self.token, **fields}
            self.client._call("Release" if self.kind == "locks" else "Resign", body, until)

        if not lost:
            try:
                send(self.name)
                return True
            except ConchError as e:
                if e.code != "NOT_HOLDER":
                    return False  # the end of the session ends the claim, too
        for name in self.names:
            with contextlib.suppress(ConchError):  # the lock delay then runs its full length
                send(name, ended=True)
        return False

    def close(self, began: float, withdraw: bool, lost: bool) -> None:
        """End the session, and the claim with it. If no node answers, its TTL ends it.

        withdraw: the caller never held the lock. If it was granted meanwhile, the next holder gets its predecessor's value.
        """
        with self._writing if withdraw else contextlib.nullcontext():
            session, claim = self.session, self._request["sequence"] if self._request else 0
        if not session and self._opening:  # the interrupted request may have acquired the lock, as sequence number 1
            with contextlib.suppress(ConchError):
                session, claim = self.client._call("OpenSession", self._opening, _now() + self.client._timeout())["session"], next(self._sequences)
        if not session:
            return
        until = min(max(self.deadline, _now() + _FIRST) if withdraw else self.deadline, max(began, self.client._served) + _LEAST)
        empty = self._transferring or not claim
        if withdraw and claim:
            try:
                self.client._call("CancelClaim", {"session": session, "sequence": next(self._sequences), "claimSequence": claim}, until)
            except ConchError as e:  # the end of the session ends the claim too, but not its minimum hold time
                if e.code in _RENEWED or e.code.startswith("SESSION_") and self._fields.get("atLeastMs"):
                    self.left_behind = self._describe_left_behind()
        elif self.needs_release:
            empty = self._release(lost, until)

        def close() -> None:
            with contextlib.suppress(ConchError):  # it is over, or will be
                self.client._call("CloseSession", {"session": session}, until)

        if empty and not self._has_temporary_keys:
            _close_in_background(close)
        else:
            close()

    def has_claim(self) -> bool:
        """Report whether the claim was sent in a session, and was not refused."""
        return self._request is not None

    def _describe_left_behind(self) -> str:
        names = ", ".join(item["name"] for item in self._fields.get("items", [self._fields]))
        seconds = self.ttl + (self._fields.get("atLeastMs", 0) + self._fields.get("lockDelayMs", 0)) / 1000
        return f"the cluster did not confirm the cancellation, so {names} may stay held for up to {seconds:.10g} s"

    def warn_if_left_behind(self) -> None:
        if self.left_behind:
            _log.warning("%s", self.left_behind)

    def _check(self) -> None:
        over = self.over()
        if over:
            raise over

    def end(self, code: str, why: str) -> None:
        """End the claim for its user, with the first reason. Its keep-alives stop."""
        if self._transferring and code in ("CLAIM_CANCELLED", "NOT_HOLDER"):  # the long poll was faster than the response
            code, why = "CLAIM_TRANSFERRED", "the leadership was transferred"
        self._over = self._over or (code, why)
        self._ear.close()

    def expire(self) -> None:
        """End the claim because the cluster has ended its session. Looking up the reason must not delay other keep-alives."""
        self.expired = True
        if self.token and not self._over:
            if not self._runtime.releases.submit(lambda: self.end("SESSION_OVER", self._reason()), queue=False).cancelled():
                return
        self.end("SESSION_OVER", "the cluster has ended the session")

    def follow(self) -> None:
        """Move the long poll to the node that the client's other requests go to. A holder that has none starts one."""
        endpoint = self._ear.endpoint  # after a failure, a name or a load balancer leads to another node
        if endpoint != self.client._best() or _failed.get(endpoint, -math.inf) > self._ear.sent:
            self._ear.interrupt()
        if self.token and not self._over and (not self._listener or self._listener.done()):
            self._listener = self._runtime.listeners.submit(self._listen, queue=False)

    def verify(self, timeout: float) -> None:
        """Read whether the claim is still held, and end it if not. It raises ConchError if no node with a quorum answers."""
        token, held = self.token, None
        try:
            session = self.client._once("ShowSession", {"session": self.session}, timeout, probe=True)["session"]  # needs no permission
            held = self.name in session.get(self.kind, [])
        except ConchError as e:
            if e.code in _RENEWED:
                raise
        if token and not held:
            try:
                self._ask_for_end(timeout)
            finally:
                if held is False:  # also if the request for the reason was rejected
                    self.end("NOT_HOLDER", "another may hold it")

    def _listen(self) -> None:
        """Hear from the cell that the claim has ended, when it does. After an error, follow starts this again."""
        path = _path(self.kind, self.name) + "?after="
        while not self._closed.is_set():
            try:
                shown = self.client._poll(path + self._revision, None, _LISTEN, self._ear)
            except ConchError as e:
                if e.code in _REPEAT:
                    self._closed.wait(_random.uniform(0, _RELISTEN))
                    continue
                if e.code not in ("LOCK_NOT_FOUND", "NOT_FOUND"):
                    return
                shown = {"lock": {}}
            if shown:
                holders = shown["lock"].get("holders", []) if "lock" in shown else [shown["election"].get("leader", {})]
                if not any(h.get("token") == str(self.token) for h in holders):
                    self._ask_for_end(self.client._timeout())
                    return
                self._revision = shown["revision"]
                self._closed.wait(len(holders) / 200)  # many may hold it, and come and go

    def _ask_for_end(self, timeout: float) -> None:
        """Repeat the claim, whose answer says how it has ended. It raises ConchError if no node with a quorum answers."""
        if self._closed.is_set():
            return
        try:
            self.client._once(self._method, self._request, timeout, probe=True)
        except ConchError as e:
            if e.code.startswith("CLAIM_"):
                self.end(e.code, e.message)
            elif e.code.startswith("SESSION_"):
                self.end("SESSION_OVER", self._reason())
            elif e.code in _RENEWED:
                raise

    def _reason(self) -> str:
        """Return why the cluster has ended the session, with what an operator gave as the reason."""
        method = "LockHistory" if self.kind == "locks" else "ElectionHistory"
        try:
            tenures = self.client._once(method, {"name": self.name, "limit": 100}, min(self.ttl / 6, self.client._timeout()))["tenures"]
        except (ConchError, KeyError):
            tenures = []
        ended = [t for t in tenures if t["token"] == str(self.token) and t.get("reason")]
        return f"its session was ended by an operator ({ended[0].get('by', '')}): {ended[0]['reason']}" if ended else "the cluster has ended the session"


# Once-per-period jobs follow the rules and the record format of the Go package sdk/once, which explains them.
# Times are Unix milliseconds, and durations are milliseconds.

_HOUR, _DAY = 3_600_000, 86_400_000
_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_MONDAY = 4 * _DAY  # periods are counted from here, so that weeks start on Monday
_MAX_EVERY = 366 * _DAY
_MAX_RUNS = 50  # in a record
_MAX_SKEW = 120_000  # how far the clock of a caller may be from that of the cluster
_MAX_WRITE_ATTEMPTS = 10  # while operators keep changing a record
_RUN_TIMES = "begin", "end", "started", "ended", "called"  # the fields of a run that are times

_Run = Dict[str, Any]  # a run as in the record, with its times as numbers


def _wall_clock() -> int:
    return int(time.time() * 1000)


def _datetime(t: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=t)


def _format_time(t: int) -> str:
    return _datetime(t).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _parse_time(text: str) -> int:
    found = re.fullmatch(r"(.{19})(?:\.(\d+))?(Z|[+-]\d\d:\d\d)", text)
    if not found:
        raise ValueError(f"{text!r} is not an RFC 3339 time")
    seconds = datetime.fromisoformat(found[1] + found[3].replace("Z", "+00:00"))
    return (seconds - _EPOCH) // timedelta(milliseconds=1) + int((found[2] or "").ljust(3, "0")[:3])


@dataclass(frozen=True)
class _Schedule:
    """Divides time into periods."""

    every: int
    at: int  # the start of a period, as an offset from midnight
    zone: Optional[tzinfo]  # None is the zone of this machine

    @staticmethod
    def of(name: str, every: float, at: str, zone: Optional[tzinfo]) -> _Schedule:
        """Check the options of once."""
        if not 1 <= every <= _MAX_EVERY / 1000:
            raise _invalid(name, f"every must be between 1 s and 366 days, got {every} s")
        found = re.fullmatch(r"([01]?[0-9]|2[0-3]):([0-5][0-9])", at)
        if not found:
            raise _invalid(name, f"at must be a time of day such as 02:30, got {at!r}")
        if zone is not None and not isinstance(zone, tzinfo):
            raise TypeError(f"zone is {zone!r}, not a tzinfo such as zoneinfo.ZoneInfo('Europe/Rome')")
        return _Schedule(round(every * 1000), int(found[1]) * _HOUR + int(found[2]) * 60_000, zone)

    def labelled(self, labels: Optional[Mapping[str, str]]) -> Mapping[str, str]:
        """Add the label by which conch once tells other calls of a job from ordinary waiters."""
        return _with_defaults(labels or {}, {"once": f"{self.every / 1000:.12g}s"})

    @property
    def max_skew(self) -> int:
        """The limit of clock skew, which is lower for short periods."""
        return min(_MAX_SKEW, max(self.every // 10, 100))

    def call_time(self, caller: int, cluster: int) -> int:
        """Return the effective time of a call: the caller's time, with its skew against the cluster's time capped."""
        return min(max(caller, cluster - self.max_skew), cluster + self.max_skew)

    def period(self, t: int) -> Dict[str, int]:
        """Return the begin and end of the period that contains t."""
        n = self._number(t)
        return {"begin": self._begin(n), "end": self._begin(n + 1)}

    def count_between(self, start: int, end: int) -> int:
        """Count the whole periods between two times."""
        n = self._number(start)
        return max(0, self._number(end) - n - (self._begin(n) < start))

    def _number(self, t: int) -> int:
        t = min(max(t, -180 * 365 * _DAY), 180 * 365 * _DAY)
        n = (t - _MONDAY + self._offset(t) - self.at) // self.every
        while self._begin(n + 1) <= t:  # the clock was turned back across the start of the period
            n += 1
        return n

    def _begin(self, n: int) -> int:
        """Return when the wall clock first shows the start of period n, or skips it."""
        wall = _MONDAY + n * self.every + self.at
        t = wall - 26 * _HOUR  # no zone is this far from UTC
        while True:
            offset = self._offset(t)
            begin = wall - offset
            if begin < t or self._offset(begin) == offset:
                return max(begin, t)
            while begin - t > 1:  # bisect to the change of the offset
                middle = (t + begin) // 2
                t, begin = (middle, begin) if self._offset(middle) == offset else (t, middle)
            t = begin

    def _offset(self, t: int) -> int:
        if self.every <= _HOUR:  # daylight saving time would skip or repeat such a period, so it follows UTC
            return 0
        return (_datetime(t).astimezone(self.zone).utcoffset() or timedelta()) // timedelta(milliseconds=1)


class _JobRecord:
    """The run history of a job, as stored in the key once/NAME. It keeps the fields that it does not know."""

    def __init__(self, key: str, text: str) -> None:
        """Parse a record. A value that another program wrote is an error, so that a run never overwrites it."""
        try:
            self._fields: Dict[str, Any] = {} if text.strip() in ("", "null") else json.loads(text)
            entries = [self._parse_run(run) for run in self._fields.get("runs") or []]
            every, at = self._fields.get("every_ms") or 0, self._fields.get("at_ms")
            empty = not every and not entries and self._fields.keys() <= {"runs", "every_ms", "version"}
            if not empty and not (type(every) is int and 0 < every <= 100 * _MAX_EVERY):
                raise ValueError(f"every_ms {every!r} is not a valid period")
            if at is not None and not (type(at) is int and 0 <= at < _DAY):
                raise ValueError(f"at_ms {at!r} is not a valid time of day")
        except (AttributeError, KeyError, TypeError, ValueError) as e:
            raise _invalid(f"key {key}", f"not a job record: {e}; delete the key with conch kv del") from e
        self._every: int = every
        self._at: Optional[int] = at  # None: each period starts with its run, as under sdk/gocron
        self.runs: List[_Run] = []
        self._pause: Optional[_Run] = None  # stored after the runs, as an entry with an empty period
        for entry in entries:
            if entry["begin"] == entry["end"]:
                self._pause = entry
                continue
            if self._pause:  # a caller that does not know pauses has counted the paused periods as missed
                missed = min(entry["missed"], max(0, (entry["begin"] - self._paused_until()) // every))
                entry.update(paused=entry["missed"] - missed, missed=missed + self._pause["missed"])
                self._pause = None
            self.runs.append(entry)

    @staticmethod
    def _parse_run(run: Mapping[str, Any]) -> _Run:
        times = {field: _parse_time(run[field]) for field in _RUN_TIMES if field in ("begin", "end", "started") or run.get(field)}
        return {"missed": 0, "attempt": 0, **run, **times}

    def encode(self) -> str:
        entries = list(self.runs)
        if self._pause:  # callers that do not know pauses take this entry for the last run, and must not repeat the real one
            end = max([self._pause["end"], *(run["begin"] + 1 for run in self.runs[-1:])])
            entries.append({**self._pause, "begin": end, "end": end})
        runs = [{**run, **{field: _format_time(run[field]) for field in _RUN_TIMES if run.get(field) is not None}} for run in entries]
        fields = {**self._fields, "version": 2, "every_ms": self._every, "runs": runs}
        return json.dumps(fields if self._at is None else {**fields, "at_ms": self._at}, separators=(",", ":"))

    def is_paused(self, t: int) -> bool:
        return self._pause is not None and t < self._paused_until()

    def _paused_until(self) -> int:
        return max(self._pause["end"], self._pause.get("ended") or 0) if self._pause else 0

    def put(self, schedule: _Schedule, run: _Run) -> None:
        """Record a run, and replace any earlier attempt in the same period."""
        self._every, self._at = schedule.every, schedule.at
        if self.runs and self.runs[-1]["begin"] == run["begin"]:
            self.runs[-1] = run
            return
        self.runs = [*self.runs, run][-_MAX_RUNS:]
        self._pause = {**self._pause, "missed": 0} if self._pause and self.is_paused(run["started"]) else None

    def next_run(self, schedule: _Schedule, t: int, retry: bool) -> Optional[_Run]:
        """Return the run that a call at t may start, or None if the job already ran in that period."""
        period = schedule.period(t)
        if not self.runs:
            return {**period, "missed": 0, "attempt": 1}
        last, end = self.runs[-1], self._earliest_begin(schedule)
        if last["started"] >= period["begin"]:  # even under a changed schedule, this period has had the run
            end = last["end"]
        if period["begin"] >= end:
            missed = skipped = schedule.count_between(end, period["begin"])
            if self._pause:  # a period that overlaps the pause was not missed
                missed = min(skipped, self._pause["missed"] + schedule.count_between(self._paused_until(), period["begin"]))
            return {**period, "missed": missed, "paused": skipped - missed, "attempt": 1}
        if retry and last.get("exit") != 0 and not last.get("done") and t < last["end"]:
            return {"begin": last["begin"], "end": last["end"], "missed": last["missed"], "paused": last.get("paused", 0), "attempt": last["attempt"] + 1}
        return None

    def _earliest_begin(self, schedule: _Schedule) -> int:
        """Return when the next period may start. After a schedule change, that is before the last period's end."""
        begin: int = self.runs[-1]["begin"]
        end: int = self.runs[-1]["end"]
        if schedule.every < self._every:
            return min(end, begin + schedule.every)
        if schedule.every > self._every or self._at is None:
            return end
        if schedule.at != self._at:
            return min(end, begin + (schedule.every + 1) // 2)
        # The time zone has changed. Machines that always differ in their zones may cause only one extra run in seven.
        begins = [run["begin"] for run in self.runs[-7:]]
        steady = all(b - a >= self._every - min(_HOUR, self._every / 8) for a, b in zip(begins, begins[1:]))
        return min(end, begin + schedule.every // 2 + 1) if steady and schedule.period(begin)["begin"] != begin else end

    def correct(self, zone: Optional[tzinfo], now: int, moved: int) -> None:
        """Adjust the runs to the cluster's clock, which shows now and has been corrected by moved in total."""
        schedule, changed = _Schedule(self._every, self._at or 0, zone), False
        for run in self.runs:
            located = self._locate(run, schedule, moved - run.get("moved_ms", 0), now)
            if located:
                counted, ran = located
                run["called"] = run.get("called") or run["started"]
                run["moved_ms"] = run.get("moved_ms", 0) + ran - counted
                run.update({field: run[field] + ran - counted for field in ("begin", "end", "started", "ended") if run.get(field) is not None})
                if self._at is not None:
                    run.update(schedule.period(ran))
                    changed = True
        if changed:
            self._recount(schedule)

    @staticmethod
    def _locate(run: _Run, schedule: _Schedule, correction: int, now: int) -> Optional[Tuple[int, int]]:
        """Return the time that a run was counted for and the time when it really ran, or None if it stays where it is."""
        future = now + max(10_000, schedule.max_skew)
        started, called, latest = run["started"], run.get("called"), run["started"] + correction
        if called is None:  # the writer did not know the cluster's clock
            return (started, latest) if latest <= future < started else None
        counted, offset = schedule.call_time(called, started), called - latest
        if called <= future < min(started, latest):  # no correction explains it, but no run is in the future
            return counted, called
        if correction == 0 or correction > 0 and (offset > schedule.max_skew or abs(offset) >= abs(called - started)):
            return None  # the cluster's clock was right, and perhaps no node ran for a while
        return counted, counted + correction if offset > schedule.max_skew else called

    def _recount(self, schedule: _Schedule) -> None:
        """Count the missed periods again, and keep the last run of each period."""
        runs: List[_Run] = []
        for run in self.runs:
            if runs and runs[-1]["begin"] == run["begin"]:
                earlier = runs.pop()
                run.update(missed=earlier["missed"], paused=earlier.get("paused", 0), attempt=earlier["attempt"] + 1)
            elif runs:
                run["missed"] = max(0, schedule.count_between(runs[-1]["end"], run["begin"]) - run.get("paused", 0))
            runs.append(run)
        self.runs = runs


def _job_run(run: _Run) -> JobRun:
    return JobRun(_datetime(run["begin"]), _datetime(run["end"]), run["attempt"], run["missed"], run.get("host", ""), _datetime(run["started"]), run.get("exit"))


def _exit_code(error: Optional[BaseException]) -> int:
    """Return the exit code that a program has if it ends with an exception."""
    if isinstance(error, SystemExit) and (error.code is None or isinstance(error.code, int)):
        return int(error.code or 0)
    return 0 if error is None else 1 if isinstance(error, (Exception, SystemExit)) else 130


def _check_job(name: str, job: Callable[..., Any]) -> None:
    """Reject a job whose body a call would not run. The call would still use up the period's run."""
    if not callable(job):
        raise TypeError(f"{name}: the job is {type(job).__name__}, not a function")
    if inspect.isgeneratorfunction(job) or inspect.isasyncgenfunction(job):
        raise TypeError(f"{name}: the job is a generator function, so calling it runs nothing: pass a function without yield")
    try:
        signature = inspect.signature(job, follow_wrapped=False)  # a decorator may supply further arguments
    except (TypeError, ValueError):  # some built-in functions have no signature
        return
    try:
        signature.bind(None, None)
    except TypeError as e:
        raise TypeError(f"{name}: the job must accept the two arguments lock and run: {e}") from None


@dataclass
class _JobState:
    """A job's record and both clocks, as one read has found them."""

    record: _JobRecord
    revision: int  # at which the record was last changed; 0 if there is none
    called: int  # the time on this machine's clock
    now: int  # the time on the cluster's clock, or called if that is unknown
    moved: int  # the sum of the corrections of the cluster's clock


class _JobCall:
    """One call of once: it acquires the job's lock, records the run that is due, runs the job, and records the result."""

    def __init__(self, claim: _Claim, schedule: _Schedule, retry: bool, blocking: bool) -> None:
        self._claim, self._schedule, self._retry, self._blocking = claim, schedule, retry, blocking
        self._key = f"once/{claim.name}"
        self._failure: Optional[BaseException] = None  # of the last attempt, if it may be retried
        self._attempt = 0  # the number of that attempt in its period

    async def call(self, job: Callable[[Any, JobRun], Any]) -> JobResult[Any]:
        _check_job(self._claim.name, job)
        result = await self._lock_or_skip()
        while result is None:
            try:
                result = await self._run_if_due(job)
            finally:
                await self._claim._exit(check=False, blocking=self._blocking)
            if result is None:
                delay = min(2.0 ** min(max(self._attempt - 1, 0), 10), 300, self._schedule.every / 10_000)
                await _wait_for(Future(), delay, self._blocking)
                await self._lock(self._schedule.every / 1000)
        return result

    async def _lock_or_skip(self) -> Optional[JobResult[Any]]:
        """Acquire the lock and return None, unless the job is paused or its holder is running it for this period."""
        try:
            await self._lock(0)
            return None
        except NotGranted as held:
            holder = str(held.details.get("token"))
        state = await self._read()
        if state.record.is_paused(state.now):
            return JobResult(False, None, None, paused=True)
        last = state.record.runs[-1] if state.record.runs else None
        running = last and str(last.get("token")) == holder and self._schedule.call_time(state.called, state.now) < last["end"]
        if last and running and not self._retry:  # with retry, the call may have to take over from the holder
            return self._result(state, last, ran=False)
        await self._lock(self._schedule.every / 1000)
        return None

    async def _lock(self, wait: float) -> None:
        self._claim._wait = wait
        await self._claim._enter(self._blocking)
        self._hold.needs_release = True

    @property
    def _hold(self) -> _Hold:
        return self._claim._entered[-1]

    async def _run_if_due(self, job: Callable[[Any, JobRun], Any]) -> Optional[JobResult[Any]]:
        """Run the job under its lock, if this period needs a run. None: the attempt has failed, and may be retried."""
        try:
            state, run = await self._record_start()
        except Lost as e:
            return self._fail(e)
        if not run:
            paused = state.record.is_paused(state.now)
            return JobResult(False, None, None, paused=True) if paused else self._result(state, state.record.runs[-1], ran=False)
        self._attempt, began, value, error = run["attempt"], _now(), None, None
        try:
            value = await self._invoke(job, _job_run(run))
        except BaseException as e:
            error = e
        lost, elapsed = self._hold.over(), int((_now() - began) * 1000)
        run.update(ended=run["started"] + elapsed, exit=_exit_code(error))
        record_error = None
        if not lost and not isinstance(error, GeneratorExit):
            try:
                await self._record_end(state, elapsed, run["exit"])
            except ConchError as e:
                record_error = e
                _log.warning("job %r finished, but its result could not be recorded, so the run counts as lost: %s", self._claim.name, e)
        failure = error if error is not None else lost
        if failure is None:
            return self._result(state, run, ran=True, value=value, record_error=record_error)
        if skew := self._skew_error(state, ran=True):  # the caller gets the job's own exception
            _log.warning("%s", skew)
        return self._fail(failure)

    async def _record_start(self) -> Tuple[_JobState, Optional[_Run]]:
        """Record and return the run that is due, if any. It raises the last failure if that cannot be retried any more."""
        labels = {**_labels(), **self._claim._fields["labels"]}
        for _ in range(_MAX_WRITE_ATTEMPTS):
            state = await self._read()
            paused = state.record.is_paused(state.now)
            run = None if paused else state.record.next_run(self._schedule, self._schedule.call_time(state.called, state.now), self._retry)
            if self._failure is not None and (paused or run and run["attempt"] == 1):
                self._retry = False
                raise self._failure
            if not run:
                return state, None
            run.update(token=self._hold.token, host=labels.get("host", ""), user=labels.get("user", ""))
            run.update(started=state.now, ended=None, exit=None, called=state.called, moved_ms=state.moved)
            state.record.put(self._schedule, run)
            if await self._write(state):
                return state, run
        raise self._conflict_error()

    async def _record_end(self, state: _JobState, elapsed: int, exit_code: int) -> None:
        for _ in range(_MAX_WRITE_ATTEMPTS):
            if not state.record.runs or state.record.runs[-1].get("token") != self._hold.token:
                return  # the job was removed while it ran
            last = state.record.runs[-1]
            last.update(ended=last["started"] + elapsed, exit=exit_code)
            if await self._write(state):
                return
            state = await self._read()
        raise self._conflict_error()

    def _conflict_error(self) -> ConchError:
        return ConchError("UNAVAILABLE", f"key {self._key} changed during each of {_MAX_WRITE_ATTEMPTS} attempts to record the run: stop what writes it")

    async def _invoke(self, job: Callable[[Any, JobRun], Any], run: JobRun) -> Any:
        value = job(self._claim, run)
        if not inspect.isawaitable(value):
            return value
        if self._blocking:
            raise TypeError(f"{self._claim.name}: the job returned an awaitable: use AsyncClient.once")
        return await value

    def _fail(self, failure: BaseException) -> Optional[JobResult[Any]]:
        """Raise a failure, unless the job is to be retried. Cancellation, Ctrl-C and sys.exit end the call."""
        if not self._retry or not isinstance(failure, Exception):
            raise failure
        self._failure = failure
        return None

    def _result(self, state: _JobState, run: _Run, ran: bool, value: Any = None, record_error: Optional[ConchError] = None) -> JobResult[Any]:
        """Return the result of the call, or raise CLOCK_SKEW."""
        if skew := self._skew_error(state, ran):
            raise skew
        return JobResult(ran, value, _job_run(run), record_error=record_error)

    def _skew_error(self, state: _JobState, ran: bool) -> Optional[ConchError]:
        """Return the error CLOCK_SKEW if the call has counted for another period than its caller meant."""
        schedule, skew = self._schedule, state.called - state.now
        if abs(skew) <= _MAX_SKEW or schedule.period(state.called) == schedule.period(schedule.call_time(state.called, state.now)):
            return None
        problem = f"this machine's clock is {abs(skew) // 1000} s {'ahead of' if skew > 0 else 'behind'} the cluster's clock"
        effect = f"the call counted for another period; the job {'ran' if ran else 'was skipped'}"
        return ConchError("CLOCK_SKEW", f"{self._claim.name}: {problem}, so {effect}: correct the clock that is wrong", {"ran": ran})

    async def _read(self) -> _JobState:
        client, began = self._claim._client, _now()

        def read() -> Dict[str, Any]:
            try:
                return client._find("Range", {"key": self._key, "clock": True}, began, _OPENING)
            except ConchError as e:
                if e.code != "NOT_ENABLED":
                    raise
                return client._find("Range", {"key": self._key}, began, _OPENING)

        response = await client._runtime.requests.run(read, self._blocking)
        kvs, clock, called = response.get("kvs"), response.get("clock", {}), _wall_clock()
        record = _JobRecord(self._key, _text_of(self._key, kvs) or "")
        granted = self._hold.grant.get("sinceUnixMs") if self._claim._entered else None  # for nodes that do not report their clock
        now, moved = int(clock.get("unixMs") or granted or 0), int(clock.get("movedMs", 0))
        if now:
            record.correct(self._schedule.zone, now, moved)
        return _JobState(record, int(kvs[0]["modRevision"]) if kvs else 0, called, now or called, moved)

    async def _write(self, state: _JobState) -> bool:
        """Write the record. False: it has changed since it was read, because conch once pause and rm do not take the lock."""
        write = functools.partial(self._hold.put_if_unchanged, self._key, state.record.encode(), state.revision)
        state.revision = await self._claim._client._runtime.requests.run(write, self._blocking)
        return state.revision != 0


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
