"""Sends the requests of tasks on the current link, and hands each task its response. Only the engine's thread runs this code.

A task has at most one request in flight, and computes that request from its state. A new link forgets what was in flight, and asks
each task again, so nothing is queued for a retry.
"""

import itertools
import math
from collections import OrderedDict
from collections.abc import Callable
from typing import NamedTuple

from ._addresses import _Addresses
from ._clock import _now, _random
from ._codec import _encode, _Message
from ._config import _Settings
from ._errors import ConchError, _client_closed
from ._events import _Event
from ._link import _FIRST_TASK_ID, _Link
from ._messages import _error_of, _is_transient
from ._renewals import _Renewals
from ._retry_log import _RetryLog
from ._router import _Router

type _Request = tuple[str, _Message]  # an operation, such as "acquire", and its fields

# Times are seconds.
_SILENCE_TIMEOUT = 5.0  # after which a call fails if no node responds at all
_CALL_TIMEOUT = 30.0  # after which a call fails although nodes respond, as without a leader
_MIN_RETRY_PAUSE, _MAX_RETRY_PAUSE = 0.1, 0.5  # the limit of a random pause, at the start of an outage and later
_MAX_RETRY_AFTER = 1.0  # by which an overloaded node can extend a pause

# Keep-alives and probes do not count towards these limits, so they wait behind no more than this.
_MAX_IN_FLIGHT, _MAX_BYTES_IN_FLIGHT = 1024, 256 << 10
_LARGE_REQUEST = 128 << 10  # bytes
_MAX_REQUEST = (4 << 20) - 1024  # bytes; a larger message would end the stream, and so would each retry
_SLOW_LINK = 400 << 10  # bytes per second that the worst supported link achieves in a bad case


class _Task:
    """Something that a client wants of the cluster."""

    def __init__(self, dispatcher: _Dispatcher, timeout: float = math.inf) -> None:
        self.dispatcher = dispatcher
        self.began, self.timeout = _now(), min(max(timeout, _SILENCE_TIMEOUT), _CALL_TIMEOUT)
        self.is_busy = False  # it has a request in flight, or pauses before a retry
        self.last_error: ConchError | None = None  # the transient error of its last request

    def next_request(self, link: _Link) -> _Request | None:
        """Return the request to send now, if any."""
        raise NotImplementedError

    def on_response(self, link: _Link, operation: str, response: _Message) -> None:
        raise NotImplementedError

    def on_error(self, link: _Link, operation: str, error: ConchError) -> None:
        """Handle an error that a retry would not help against."""
        raise NotImplementedError

    def may_retry(self, error: ConchError) -> bool:
        return _is_transient(error)

    def on_link_lost(self) -> None:
        """Note that no more responses or events will come from the last link."""

    def on_rejection(self, error: ConchError) -> None:
        """Note that the cluster rejects the client's connections."""
        raise NotImplementedError

    def on_client_closed(self) -> None:
        self.on_rejection(_client_closed())

    def inspect(self, now: float) -> float:
        """Check the task's timeouts, and return the time of the next one. This is also called once a second."""
        raise NotImplementedError

    def give_up_at(self) -> float:
        """Return when a caller stops waiting for a response. Its time behind other requests counts only if those fail."""
        router = self.dispatcher.router
        began = max(self.began, router.resumed, router.current.transfer_until if router.current else -math.inf)
        progress = began if self.last_error else max(began, self.dispatcher.served)
        return min(max(began, router.heard) + _SILENCE_TIMEOUT, progress + self.timeout)

    def timeout_error(self) -> ConchError:
        return self.last_error or self.dispatcher.router.describe_failure()


class _Flight(NamedTuple):
    task: _Task
    operation: str
    sent: float
    size: int


class _Dispatcher:
    def __init__(self, settings: _Settings, post: Callable[..., None]) -> None:
        self.renewals = _Renewals()
        self.router = _Router(settings, _Addresses(settings.endpoints, post), self, self.renewals)
        self.tasks: dict[_Task, None] = {}
        self.streams: dict[int, _Task] = {}  # by the ID of a request that gets further responses
        self.served = -math.inf  # when a node last decided a request
        self.inspect_at = -math.inf  # when the engine next checks the timeouts of all tasks and holds
        self.separate_until = -math.inf  # until when sessions open without their claims
        self.background_closes: dict[_Task, _Event] = {}  # of empty sessions, which only Client.close and the exit wait for
        self.withdrawals: dict[_Task, None] = {}  # and releases, which go on although their callers have stopped waiting
        self._ids = itertools.count(_FIRST_TASK_ID)
        self._in_flight: OrderedDict[int, _Flight] = OrderedDict()  # by ID
        self._bytes_in_flight = 0
        self._ready: OrderedDict[_Task, None] = OrderedDict()  # the tasks that may have a request
        self._paused: dict[_Task, float] = {}  # with the time of the retry
        self._next_retry = math.inf
        self._credential_log = _RetryLog()

    def start(self, task: _Task) -> None:
        self.tasks[task] = self._ready[task] = None

    def advance(self, task: _Task) -> None:
        """Ask a task for its next request soon."""
        self._ready[task] = None

    def finish(self, task: _Task) -> None:
        """Forget a task, and ignore the response to its request."""
        self.tasks.pop(task, None)
        self._ready.pop(task, None)
        self._paused.pop(task, None)

    def pause(self, task: _Task, error: ConchError) -> None:
        """Delay a task's next request. Clients that fail at the same moment retry at different ones, and less often in a long outage."""
        now = _now()
        limit = min(max(_MIN_RETRY_PAUSE, (now - max(task.began, self.served)) / 4), _MAX_RETRY_PAUSE)
        requested = min(error.details.get("retry_after_ms", 0) / 1000, _MAX_RETRY_AFTER) if error.code == "OVERLOADED" else 0
        task.is_busy, task.last_error = True, error
        self._paused[task] = now + requested + _random.uniform(limit / 10, limit)
        self._next_retry = min(self._next_retry, self._paused[task])

    def warn_if_unauthenticated(self, name: str, error: ConchError) -> None:
        """Report that a watch or a withdrawal waits for a valid credential. All calls of a client share one rate limit."""
        if error.code == "UNAUTHENTICATED":
            self._credential_log.warn("%r: %s; retrying until the credential is accepted", name, error)

    def tick(self, now: float) -> float:
        """Send the requests, keep-alives and probes that are due, and return when to be called again."""
        if now >= self._next_retry:
            for task in [task for task, until in self._paused.items() if now >= until]:
                del self._paused[task]
                task.is_busy = False
                self.advance(task)
            self._next_retry = min(self._paused.values(), default=math.inf)
        while self._ready and len(self._in_flight) < _MAX_IN_FLIGHT and self._bytes_in_flight < _MAX_BYTES_IN_FLIGHT:
            link = self.router.current
            if not link:
                break
            task = self._ready.popitem(last=False)[0]
            if not task.is_busy and task in self.tasks and (request := task.next_request(link)):
                self._send(link, task, *request, now)
        renewal_due = self.renewals.tick(self.router.current, now)
        return min(renewal_due, self._next_retry, self.router.tick(now, bool(self.tasks)))

    def _send(self, link: _Link, task: _Task, operation: str, fields: _Message, now: float) -> None:
        number = next(self._ids)
        try:
            data = _encode("Request", {"id": number, operation: fields})
            if len(data) > _MAX_REQUEST:
                raise ValueError(f"the request has {len(data)} bytes, but a value must have at most 1,562,624")
        except ValueError as e:
            self.advance(task)
            task.on_error(link, operation, _error_of({"code": "INVALID_ARGUMENT", "message": str(e), "definite": True}))
            return
        if len(data) >= _LARGE_REQUEST:  # it travels to the node, to the leader, and to the other nodes
            self.renewals.renew_all(link, now, min_age=1 / 12)
            link.transfer_until = now + 3 * len(data) / _SLOW_LINK
        task.is_busy = True
        self._in_flight[number] = _Flight(task, operation, now, len(data))
        self._bytes_in_flight += len(data)
        link.send(data)

    def oldest_request(self) -> float:
        """Return when the oldest request in flight was sent."""
        for flight in self._in_flight.values():
            return flight.sent
        return math.inf

    def may_repeat_requests(self) -> bool:
        """Report whether all requests in flight may be sent again on another link."""
        return all(flight.operation != "resizeSemaphore" for flight in self._in_flight.values())

    def receive(self, link: _Link, response: _Message) -> None:
        """Handle a response or an event from the current link."""
        number = response.get("id", 0)
        flight = self._in_flight.pop(number, None)
        if flight:
            task, operation = flight.task, flight.operation
            task.is_busy = False
            self._bytes_in_flight -= flight.size
            if flight.size >= _LARGE_REQUEST:
                link.transfer_until = _now()
        elif number in self.streams:
            task, operation = self.streams[number], "watch"
        else:
            self.renewals.deliver_event(link, response)
            return
        if task not in self.tasks:
            return
        error = _error_of(response["error"]) if "error" in response else None
        if error:
            self.streams.pop(number, None)
        if error and task.may_retry(error):
            self.pause(task, error)
            if error.code != "OVERLOADED":
                link.probe()
            return
        if error and error.code == "UNAUTHENTICATED" and self.router.has_new_credential(link):
            self.router.drop(link, None)
            return
        self.served, task.last_error = _now(), None
        self.advance(task)
        if error:
            task.on_error(link, operation, error)
        else:
            task.on_response(link, operation, response)

    def switch_link(self) -> None:
        """Forget all requests in flight. The sessions are renewed first, because attaching thousands of them takes seconds."""
        self._in_flight.clear()
        self._bytes_in_flight = 0
        self.streams.clear()
        for task in list(self.tasks):
            self.advance(task)
            task.on_link_lost()
            task.is_busy = task in self._paused
        self.resume()

    def resume(self) -> None:
        """Renew the sessions after an outage, in which keep-alives may have been lost."""
        if self.router.current:
            self.renewals.renew_all(self.router.current, _now())

    def reject_all(self, error: ConchError) -> None:
        for task in list(self.tasks):
            task.on_rejection(ConchError(error.code, error.message, error.details))  # each caller adds its own traceback
