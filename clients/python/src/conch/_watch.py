"""Watches of keys and of leaders."""

from __future__ import annotations

import functools
import itertools
from collections import deque
from typing import Any, AsyncGenerator, Callable, Generator, Iterator, List, Mapping, NoReturn, Optional, Tuple

from ._clock import _jitter, _now
from ._connections import _Interrupter, _OutOfDescriptors
from ._errors import ConchError
from ._events import _T, _complete, _Event, _pause, _wait_for
from ._limits import _LISTEN, _MAX_PAUSE, _OPENING, _PAUSE, _PROBE, _PROBE_TIMEOUT, _RENEWED
from ._messages import _path, _read_or_missing, _text_of
from ._retry_log import _RetryLog
from ._runtime import _Runtimes
from ._transport import _Transport
from ._workers import _Job, _Pool

_OnConnection = Optional[Callable[[bool], object]]
_Update = Tuple[Mapping[str, Any], List[Optional[str]]]  # a response, and the values since the previous response, oldest first
_Request = Callable[[str, Mapping[str, Any]], Mapping[str, Any]]  # takes a method and a body
_MAX_MISSED = 1000  # values that a watch reads from the history at a time
_HISTORY_TIMEOUT = 3.0  # seconds without a response from the history, after which a watch skips the remaining missed values
_SLOW_CALLER = 1.0  # seconds; a caller that takes longer for the values of a key is given the newest one next


class _WatchStopped(Exception):
    """The watch or its client was closed."""


class _Watch:
    """Follows a key or an election. A long poll reports a change at once, and stays open while a read checks the node every 3 s.

    Only the caller's thread changes the state of a watch. Worker threads compute an update from the response that they are given.
    """

    def __init__(self, runtimes: _Runtimes, kind: str, name: str, on_connection: _OnConnection) -> None:
        self._runtimes = runtimes
        self._name, self._path, self._on_connection = name, _path(kind, name), on_connection
        self.closed = _Event()
        self._poll: Optional[Tuple[_Job[Optional[_Update]], _Interrupter, _Event]] = None  # the event: a node has responded
        self._seen: Mapping[str, Any] = {}  # the last response
        self._seen_at = 0.0
        self._pending: deque[Optional[str]] = deque()  # values that the caller has not got yet
        self._last: Optional[str] = None  # the newest value
        self._skip_log = _RetryLog()

    @property
    def _transport(self) -> _Transport:
        return self._runtimes.transport

    async def async_values(self) -> AsyncGenerator[Optional[str], None]:
        try:
            while True:
                yield await self.next(blocking=False)
        except _WatchStopped:
            return

    def _value(self, answer: Mapping[str, Any]) -> Optional[str]:
        raise NotImplementedError

    def _missed(self, seen: Mapping[str, Any], answer: Mapping[str, Any], slow: bool, request: _Request) -> Iterator[Optional[str]]:
        """Yield the values between two responses, newest first. slow: the caller has fallen behind."""
        raise NotImplementedError

    async def next(self, blocking: bool) -> Optional[str]:
        if self.closed.is_set:
            raise _WatchStopped
        if not self._seen:
            self._runtimes.current.check_open()
            read = functools.partial(_read_or_missing, self._transport.call, self._path, None, _now(), _OPENING, self.closed)
            answer = await self._run(self._runtimes.current.requests, read, blocking)
            self._last = self._value(answer)
            self._seen, self._seen_at = answer, _now()
            return self._last
        try:
            while not self._pending:
                await self._advance(blocking)
        finally:
            self._stop_poll()
        return self._pending.popleft()

    async def _wait(self, event: _Event, timeout: Optional[float], blocking: bool) -> bool:
        await _wait_for((event, self.closed, self._transport.closed), timeout, blocking)
        if self.closed.is_set or self._transport.closed.is_set:
            raise _WatchStopped
        return event.is_set

    async def _run(self, pool: _Pool, work: Callable[[], _T], blocking: bool) -> _T:
        job = _Job(work)
        try:
            await self._wait(pool.submit(job, blocking).done, None, blocking)
        finally:
            job.cancel()
        return job.result()

    async def _advance(self, blocking: bool) -> None:
        """Wait for the long poll until the next check is due, and then check."""
        polls = self._runtimes.current.polls
        if not self._poll and polls.has_free_slot():
            interrupter, answered, slow = _Interrupter(_Event()), _Event(), _now() - self._seen_at > _SLOW_CALLER
            self._poll = _Job(functools.partial(self._listen, self._seen, slow, interrupter, answered)), interrupter, answered
            polls.submit(self._poll[0])
        if await self._wait(self._poll[0].done if self._poll else _Event(), _PROBE, blocking) and self._poll:
            job, self._poll = self._poll[0], None
            update = job.result()
            if update:
                self._accept(update)
                return
        elif self._poll and self._poll[2].is_set:  # a check would read the same history a second time
            return
        answer, values = await self._check(blocking)
        if self._poll and values == [self._last] and not self._transport.has_left(self._poll[1]):
            self._seen_at = _now()
        else:
            self._stop_poll()
            self._accept((answer, values))

    def _stop_poll(self) -> None:
        if self._poll:
            (job, interrupter, _), self._poll = self._poll, None
            interrupter.stopped.set()
            if not job.cancel():
                self._runtimes.current.releases.submit(_Job(interrupter.interrupt), inline=True)

    def _listen(self, seen: Mapping[str, Any], slow: bool, interrupter: _Interrupter, answered: _Event) -> Optional[_Update]:
        """Wait for a change. None: no node has told of one."""
        try:
            answer = _read_or_missing(self._transport.poll, f"{self._path}?after={seen['revision']}", None, _LISTEN, interrupter)
            if answer:
                answered.set()
                return self._update(seen, answer, slow, _now(), interrupter.stopped)
        except _OutOfDescriptors:
            interrupter.stopped.wait(_PROBE)
        except ConchError as e:
            if e.code not in _RENEWED:
                raise
            interrupter.stopped.wait(self._transport.backoff(e))
        return None

    async def _check(self, blocking: bool) -> _Update:
        """Read the present state, from one node after the other, until a node with a quorum answers."""
        began, connected, tries = _now(), True, 0
        while True:
            # The wait for a worker counts towards the history's timeout, so that the hanging histories of many watches do not add up.
            read = functools.partial(self._read, self._seen, min(self._transport.timeout(tries), _PROBE_TIMEOUT), _now())
            try:
                update = await self._run(self._runtimes.current.checks, read, blocking)
                break
            except ConchError as e:
                if e.code not in _RENEWED:
                    raise
                if tries:  # a single rejection can come from a credential that is being replaced
                    self._runtimes.current.warn_if_unauthenticated(self._name, e)
            if connected and self._on_connection and _now() - began >= _PROBE:
                connected = False
                self._on_connection(False)
            tries += 1
            await self._wait(_Event(), _jitter(min(_PAUSE * tries, _MAX_PAUSE)), blocking)
        if not connected and self._on_connection:
            self._on_connection(True)
        return update

    def _read(self, seen: Mapping[str, Any], timeout: float, began: float) -> _Update:
        return self._update(seen, _read_or_missing(self._transport.attempt, self._path, None, timeout), False, began, self.closed)

    def _update(self, seen: Mapping[str, Any], answer: Mapping[str, Any], slow: bool, began: float, stop: _Event) -> _Update:
        """Add the missed values to a response. They are skipped only if a node that serves other reads cannot deliver them."""

        def request(method: str, body: Mapping[str, Any]) -> Mapping[str, Any]:
            if stop.is_set or self._transport.closed.is_set:
                raise _WatchStopped
            return self._read_history(method, body, max(began, self._transport.history_served) + _HISTORY_TIMEOUT)

        values = [self._value(answer)]
        try:
            for value in itertools.islice(self._missed(seen, answer, slow, request), _MAX_MISSED):
                values.append(value)
        except ConchError as e:
            if e.code in _RENEWED:  # if the node has failed, this raises, and the watch catches up at another node
                _read_or_missing(self._transport.attempt, self._path, None, self._transport.timeout())
            self._skip_log.warn("%r: %s; skipping any missed values", self._name, e)
        return answer, values[::-1]

    def _read_history(self, method: str, body: Mapping[str, Any], deadline: float) -> Mapping[str, Any]:
        """Read past events. After a transient error, try again if the deadline allows it."""
        while True:
            try:
                return self._transport.read_history(method, body, deadline)
            except ConchError as e:
                pause = self._transport.backoff(e)
                if e.code not in _RENEWED or _now() + pause >= deadline:
                    raise
                _pause(pause)

    def _accept(self, update: _Update) -> None:
        self._seen, self._seen_at = update[0], _now()
        for value in update[1]:
            if value != self._last:
                self._pending.append(value)
                self._last = value


class _Values(Generator[Optional[str], None, None]):
    """The values of a watch, for a thread. Unlike a native generator, it can be closed by another thread while it waits."""

    def __init__(self, watch: _Watch) -> None:
        self._watch = watch

    def send(self, value: None) -> Optional[str]:
        try:
            return _complete(self._watch.next(blocking=True))
        except _WatchStopped:
            raise StopIteration from None

    def throw(self, kind: Any, value: Any = None, traceback: Any = None) -> NoReturn:
        self.close()
        raise kind if value is None else value

    def close(self) -> None:
        self._watch.closed.set()


class _KeyWatch(_Watch):
    def __init__(self, runtimes: _Runtimes, key: str, on_connection: _OnConnection) -> None:
        super().__init__(runtimes, "keys", key, on_connection)

    def _value(self, answer: Mapping[str, Any]) -> Optional[str]:
        return _text_of(self._name, answer.get("kvs"))

    def _missed(self, seen: Mapping[str, Any], answer: Mapping[str, Any], slow: bool, request: _Request) -> Iterator[Optional[str]]:
        if slow:
            return  # a caller that is slower than the writers gets the newest value
        while answer.get("kvs") and (revision := int(answer["kvs"][0]["modRevision"]) - 1) > int(seen["revision"]):
            answer = request("Range", {"key": self._name, "revision": revision})
            yield self._value(answer)


class _LeaderWatch(_Watch):
    def __init__(self, runtimes: _Runtimes, name: str, on_connection: _OnConnection) -> None:
        super().__init__(runtimes, "elections", name, on_connection)

    def _value(self, answer: Mapping[str, Any]) -> Optional[str]:
        leader = answer.get("election", {}).get("leader")
        return _text_of(self._name, [leader] if leader else None)

    def _missed(self, seen: Mapping[str, Any], answer: Mapping[str, Any], slow: bool, request: _Request) -> Iterator[Optional[str]]:
        before, after = seen.get("election", {}), answer.get("election", {})
        first = int(before.get("term", 0)) + 1 if before.get("createRevision") == after.get("createRevision") else 1
        terms = range(first, int(after.get("term", 0)) + (0 if after.get("leader") else 1))
        if terms:
            body = {"name": self._name, "limit": min(len(terms) + 16, _MAX_MISSED)}  # further leaders may have followed
            history = request("ElectionHistory", body).get("tenures", [])
            missed = [t for t in history if int(t["term"]) in terms and int(t["fromRevision"]) > int(seen["revision"])]
            for tenure in reversed(missed):
                yield _text_of(self._name, [tenure])
            if len(missed) < len(terms):
                raise ConchError("COMPACTED", "the history lacks some of the missed leaders")
