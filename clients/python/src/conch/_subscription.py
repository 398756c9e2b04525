"""The task of one watch: it reads the present value, and then follows the changes, also from one node to the next."""

import math
import weakref
from collections import deque

from ._call import _Outcome
from ._codec import _decode, _Message
from ._dispatcher import _Dispatcher, _Request, _Task
from ._errors import ConchError
from ._events import _Event
from ._link import _Link
from ._retry_log import _RetryLog

_DISCONNECTED_AFTER = 3.0  # seconds without a node that has a quorum
_MAX_UNREAD_BYTES = 16 << 20  # of the values that a watch keeps for its caller; beyond that, the oldest are skipped
_VALUE_OVERHEAD = 64  # bytes


class _Update(_Outcome):
    """What has happened since the caller last asked."""

    def __init__(self) -> None:
        super().__init__()
        self.values: list[bytes | None] = []  # oldest first; None: there is no such key or leader
        self.is_connected = True
        self.was_waiting = False  # the values were there when the caller asked


class _Subscription(_Task):
    def __init__(self, dispatcher: _Dispatcher, space: str, name: str, closed: _Event) -> None:
        """The task ends when the event closed is set, or is garbage collected with its watch."""
        super().__init__(dispatcher)
        self._target, self._name, self._closed = {"space": space, "key": name}, name, weakref.ref(closed)
        self._revision = 0  # up to which all changes are known; 0: the present value must be read
        self._read_on: _Link | None = None  # its cell has that revision; None before the first value
        self._compacted_after: int | None = None  # the revision from which the history was missing
        self._stream_id = 0  # of the request that delivers the changes; 0: there is none
        self._interrupted_at = math.inf  # since when changes cannot arrive
        self._unread: deque[bytes | None] = deque()
        self._unread_bytes = 0
        self._update: _Update | None = None  # that the caller waits for
        self._error: ConchError | None = None  # that has ended the watch
        self._is_connected = self._was_connected = True  # now, and in the last update
        self._skip_log = _RetryLog()

    def request_update(self, update: _Update) -> None:
        if not update.is_set:  # an interrupted caller asks again
            self._update, update.was_waiting = update, bool(self._unread)
            self._deliver()

    def _deliver(self) -> None:
        update = self._update
        if update and (self._unread or self._is_connected != self._was_connected):
            update.values, update.is_connected = list(self._unread), self._is_connected
            self._unread.clear()
            self._update, self._unread_bytes, self._was_connected = None, 0, self._is_connected
            update.succeed({})
        elif update and self._error:
            update.fail(self._error)

    def _is_wanted(self) -> bool:
        closed = self._closed()
        return closed is not None and not closed.is_set

    def next_request(self, link: _Link) -> _Request | None:
        if not self._is_wanted():
            if self._stream_id in self.dispatcher.streams:
                return "cancelWatch", {"watch": self._stream_id}
            self.dispatcher.finish(self)
            return None
        if self._stream_id in self.dispatcher.streams:
            return None
        if not self._revision:
            return "range", self._target
        if not link.node:  # the response to Hello tells whether the revision is still valid, and precedes this harmless request's
            return "cancelWatch", {"watch": self._stream_id}
        if self._read_on and link.life != self._read_on.life:
            self._revision = 0
            return "range", self._target
        return "watch", {**self._target, "fromRevision": self._revision + 1, "skipCompacted": self._target["space"] == "KEYS"}

    def on_response(self, link: _Link, operation: str, response: _Message) -> None:
        result = response.get(operation, {})
        if operation == "cancelWatch":
            self.dispatcher.streams.pop(self._stream_id, None)
        elif operation == "range":
            self._on_read(link, result)
        elif operation == "watch":
            for event in result.get("events", ()):
                self._add(None if event.get("deleted") else event["kv"])
            if result.get("started"):
                self._stream_id, self._interrupted_at, self._is_connected = response["id"], math.inf, True
                self.dispatcher.streams[self._stream_id] = self
            else:
                self._revision = max(self._revision, result.get("revision", 0))
        self._deliver()

    def _on_read(self, link: _Link, result: _Message) -> None:
        record = result["kvs"][0] if "kvs" in result else None
        if record and self._compacted_after is not None and record.get("modRevision", 0) > self._compacted_after:
            self._skip_log.warn("%r: %s; skipping any missed values", self._name, ConchError("COMPACTED", "the history is gone"))
        self._add(record)
        self._revision, self._read_on, self._compacted_after = max(1, result.get("revision", 0)), link, None

    def _add(self, record: _Message | None) -> None:
        value = None if record is None else record.get("value", b"")
        if value is not None and self._target["space"] == "ELECTIONS":
            leader = _decode("ElectionInfo", value).get("leader")
            value = None if leader is None else leader.get("value", b"")
        self._unread.append(value)
        self._unread_bytes += len(value or b"") + _VALUE_OVERHEAD
        while self._unread_bytes > _MAX_UNREAD_BYTES:
            self._unread_bytes -= len(self._unread.popleft() or b"") + _VALUE_OVERHEAD

    def on_error(self, link: _Link, operation: str, error: ConchError) -> None:
        if operation == "cancelWatch":
            self.dispatcher.streams.pop(self._stream_id, None)
        elif error.code in ("COMPACTED", "FUTURE_REVISION"):
            self._compacted_after, self._revision = self._revision, 0
        elif error.code == "UNAUTHENTICATED" and self._read_on:
            self.on_rejection(error)
            self.dispatcher.pause(self, error)
        elif error.code != "LAGGING":
            self._end(error)

    def on_rejection(self, error: ConchError) -> None:
        if self._read_on and error.code == "UNAUTHENTICATED":
            self.dispatcher.warn_if_unauthenticated(self._name, error)
        else:
            self._end(error)

    def _end(self, error: ConchError) -> None:
        self.dispatcher.finish(self)
        self.dispatcher.streams.pop(self._stream_id, None)
        self._error = error
        self._deliver()

    def inspect(self, now: float) -> float:
        router = self.dispatcher.router
        if not self._is_wanted():
            (self.dispatcher.advance if router.current else self.dispatcher.finish)(self)
            return math.inf
        if not self._read_on:
            if now >= self.give_up_at():
                self._end(self.timeout_error())
            return self.give_up_at()
        if self._stream_id not in self.dispatcher.streams:
            self._interrupted_at = min(self._interrupted_at, now)
        due = max(router.resumed, min(self._interrupted_at, router.failing_since or math.inf)) + _DISCONNECTED_AFTER
        self._is_connected = now < due
        self._deliver()
        return due if self._is_connected else math.inf
