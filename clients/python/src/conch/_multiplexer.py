"""Lets one thread make the first attempts of many concurrent lock requests and releases.

With a thread for each request, most of a busy client's CPU time goes to handing the interpreter lock from thread to thread.
Greenlets have no such cost, and Windows has no poll, so there each request keeps its worker.
"""

from __future__ import annotations

import select
import sys
from collections import deque
from typing import Any, Dict, List, NamedTuple, Tuple

from ._clock import _now
from ._connections import _Connection, _FirstAttempt
from ._events import _T, _Event, _wait_for
from ._green import _green
from ._limits import _MAX_REQUESTS
from ._transport import _Transport
from ._workers import _Job, _Pool

_MIN_CONCURRENCY = 4  # jobs in a pool, below which a thread for each request is as cheap
_TICK_MILLIS = 1  # for which a new request may wait behind open ones; a wake-up by a socket would make callers do I/O


class _Lane:
    """The requests of one pool. Each lane has its own limit, so that no release waits behind new requests."""

    def __init__(self, pool: _Pool) -> None:
        self.pool = pool
        self.queue: deque[Tuple[_Job[Any], _FirstAttempt]] = deque()  # one entry for each caller that waits
        self.started: Dict[_Job[Any], None] = {}  # the jobs that have left the queue, and are not done


class _OpenRequest(NamedTuple):
    lane: _Lane
    job: _Job[Any]
    first: _FirstAttempt
    connection: _Connection
    due: float  # when a worker thread takes over


class _Multiplexer:
    """Repeats these steps while it has requests:

    1. Send the queued requests on idle connections.
    2. Wait for responses. After a success, run the request's job, which then has nothing to wait for.
    3. Give all other jobs to their pool, with the open connection if there is one. Retries and failover happen only there.
    """

    def __init__(self, transport: _Transport, requests: _Pool, releases: _Pool) -> None:
        self._transport = transport
        self.requests, self.releases = _Lane(requests), _Lane(releases)
        self._open: Dict[int, _OpenRequest] = {}  # by file descriptor
        self._pool = _Pool(1)
        self._running = False
        self._changed = _Event()

    def submit(self, lane: _Lane, job: _Job[_T], first: _FirstAttempt, inline: bool) -> _Job[_T]:
        """Queue a job, like _Pool.submit."""
        useful = self._running or (lane.pool.busy() >= _MIN_CONCURRENCY and hasattr(select, "poll") and not _green())
        if not useful or sys.is_finalizing():
            return lane.pool.submit(job, inline)
        lane.queue.append((job, first))
        if self._running:
            self._changed.set()
        elif self._pool.submit(_Job(self._run)).was_cancelled:  # the process can start no thread
            lane.pool.submit(job, inline)
        return job

    async def request(self, job: _Job[_T], first: _FirstAttempt, blocking: bool) -> _T:
        """Return the result of a job, like _Pool.run."""
        try:
            await _wait_for((self.submit(self.requests, job, first, blocking).done,), None, blocking)
        finally:
            job.cancel()
        return job.result()

    def _run(self) -> None:
        poller = select.poll()
        while self.requests.queue or self.releases.queue:  # a caller may have seen _running just before it was cleared
            self._running = True
            try:
                while self._open or self.requests.queue or self.releases.queue:
                    self._changed = _Event()
                    self._send(self.releases, poller)
                    self._send(self.requests, poller)
                    if self._open:
                        self._receive(poller)
                    elif self.requests.queue or self.releases.queue:  # the pools have all jobs that the limit allows
                        self._changed.wait()
            finally:
                self._running = False

    def _send(self, lane: _Lane, poller: select.poll) -> None:
        while lane.queue and len(lane.started) < _MAX_REQUESTS:
            job, first = lane.queue.popleft()
            prepare, first.prepare = first.prepare, None
            if not prepare or job.done.is_set:  # the job was submitted twice, or cancelled
                continue
            lane.started[job] = None
            connection = self._transport.send_first(first, prepare)
            if connection:
                self._open[connection.stream.fileno()] = _OpenRequest(lane, job, first, connection, first.sent + first.max_wait)
                poller.register(connection.stream.fileno(), select.POLLIN)
            else:
                self._hand_over(lane, job, first)

    def _receive(self, poller: select.poll) -> None:
        ready = [descriptor for descriptor, _ in poller.poll(_TICK_MILLIS)]
        for descriptor in ready:
            request = self._open[descriptor]
            self._transport.receive_first(request.first, request.connection)
        now = _now()
        overdue = [descriptor for descriptor, request in self._open.items() if now >= request.due]
        finished: List[_Job[Any]] = []
        for descriptor in dict.fromkeys(ready + overdue):
            lane, job, first, connection, due = self._open.pop(descriptor)
            poller.unregister(descriptor)
            if first.response is None:
                first.hand_over(connection)
            if first.response is None or _now() >= due:  # after a late response, the job may send a keep-alive
                self._hand_over(lane, job, first)
                continue
            del lane.started[job]
            if job.run():
                finished.append(job)
        for job in finished:  # only now, because each woken caller competes for the interpreter lock
            job.done.set()

    def _hand_over(self, lane: _Lane, job: _Job[Any], first: _FirstAttempt) -> None:
        def run() -> None:
            has_run = job.run()
            connection = first.take_connection()  # a job that was cancelled has left its request open
            if connection:
                connection.close()
            del lane.started[job]
            self._changed.set()
            if has_run:
                job.done.set()

        lane.pool.submit(_Job(run), inline=True)
