"""Finds working connections through a load balancer that picks a node at random for each connection."""

from __future__ import annotations

import contextlib
import functools
import math
import socket
from typing import Callable, Dict, Optional

from ._clock import _now
from ._connections import _Connection, _IdleConnections, _Interrupter
from ._errors import ConchError
from ._events import _block, _Event
from ._limits import _LEAST, _REPEAT
from ._workers import _Job, _Pool

_MAX_SEARCH_PROBES = 12  # that overlap; if none succeeds, the whole cluster is probably down or slow, and gets one probe at a time
_SEARCH_INTERVAL = 0.15  # seconds between probes
_SLOW_SEARCH_INTERVAL = 0.4  # the same after _MAX_SEARCH_PROBES probes without a success


class _ConnectionSearch:
    """While the search is active, requests wait in order for a connection on which a node has responded.

    The first waiter starts probes, which are quorum reads on new connections. Probes overlap, so a slow node has time to respond.
    """

    def __init__(self, idle: _IdleConnections, send_probe: Callable[[str, _Interrupter], bool]) -> None:
        """send_probe reports whether it has added a connection to idle. A proxy may close the connection after each response."""
        self._idle, self._send_probe = idle, send_probe
        self._pool = _Pool(_MAX_SEARCH_PROBES)
        self._waiters: Dict[object, _Event] = {}  # one for each request, oldest first, with the event that wakes it
        self._probes: Dict[_Interrupter, float] = {}  # the open probes, oldest first, with their start times
        self._active_until = -math.inf
        self._probe_due = -math.inf
        self._started = 0  # probes since the last success
        self._error: Optional[ConchError] = None  # of the last probe that failed since the last success
        self.latency = 0.0  # seconds that the last successful probe took

    def is_active(self) -> bool:
        return _now() < self._active_until

    def activate(self) -> None:
        """Keep the search active for long enough to cover the retry of a request that has just failed."""
        if not self.is_active():
            self._reset(0)
        self._active_until = _now() + _LEAST

    def stop(self) -> None:
        """Let requests open their own connections again."""
        self._active_until = -math.inf
        self._cancel_probes()
        self.wake()

    def wake(self) -> None:
        """Make the first waiter look for an idle connection."""
        for woken in list(self._waiters.values())[:1]:
            woken.set()

    def _cancel_probes(self, started_before: float = math.inf) -> None:
        for probe in list(self._probes):
            if self._probes.get(probe, math.inf) < started_before:
                self._cancel(probe)

    def take(self, endpoint: str, timeout: float, interrupter: Optional[_Interrupter]) -> Optional[_Connection]:
        """Wait for a connection, or fail like a request that got no response. None: the search has stopped."""
        interrupted, connection = _Event(), None
        try:
            with interrupter.attached(interrupted.set) if interrupter else contextlib.nullcontext():
                connection = self._wait(endpoint, _now() + timeout, interrupted)
        except (socket.timeout, InterruptedError) as e:
            if connection:
                connection.close()
            error = self._error
            if error and isinstance(e, socket.timeout):
                raise ConchError(error.code, error.message, error.details) from error.__cause__
            raise ConchError("UNKNOWN_OUTCOME", f"{endpoint} does not answer: {e}") from e
        if not self._waiters:  # after a timeout, the probes stay open for the retry
            self._cancel_probes()
        return connection

    def _wait(self, endpoint: str, deadline: float, interrupted: _Event) -> Optional[_Connection]:
        waiter = object()
        try:
            while True:
                woken = self._waiters[waiter] = _Event()
                if interrupted.is_set or self._active_until == -math.inf:
                    return None
                first = list(self._waiters)[:1] == [waiter]
                connection = self._idle.take(endpoint) if first else None
                if connection:
                    return connection
                if _now() >= deadline:
                    raise socket.timeout("timed out")
                if first and _now() >= self._probe_due:
                    self._start_probe(endpoint)
                _block((woken, interrupted), min(deadline, self._probe_due if first else math.inf) - _now())
        finally:
            self._waiters.pop(waiter, None)
            self.wake()

    def _start_probe(self, endpoint: str) -> None:
        exhausted = self._started >= _MAX_SEARCH_PROBES
        self._probe_due = _now() + (_SLOW_SEARCH_INTERVAL if exhausted else _SEARCH_INTERVAL)
        if exhausted and self._probes:
            return
        self._started += 1
        probe = _Interrupter(_Event())
        self._probes[probe] = _now()
        job = self._pool.submit(_Job(functools.partial(self._run_probe, endpoint, probe)))
        if job.done.is_set and probe in self._probes:  # the process can start no thread
            self.stop()

    def _run_probe(self, endpoint: str, probe: _Interrupter) -> None:
        started = self._probes.get(probe)
        if started is None:
            return
        try:
            if self._send_probe(endpoint, probe):
                self._reset(_now() - started)
                self._cancel_probes(started)
                self.wake()
            else:
                self.stop()
        except ConchError as e:
            if e.code not in _REPEAT or e.code == "OVERLOADED":  # more probes would not help
                self.stop()
            elif not probe.stopped.is_set:
                self._error = e
        finally:
            self._probes.pop(probe, None)

    def _cancel(self, probe: _Interrupter) -> None:
        self._probes.pop(probe, None)
        probe.stopped.set()
        probe.interrupt()

    def _reset(self, latency: float) -> None:
        self._started, self._probe_due, self._error, self.latency = 0, -math.inf, None, latency
