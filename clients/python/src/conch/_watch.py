"""Watches of keys and of leaders."""

from __future__ import annotations

import functools
import itertools
from collections import deque
from concurrent.futures import Future
from typing import Any, AsyncIterator, Callable, Iterator, Mapping, Optional

from ._clock import _jitter, _now
from ._connections import _Ear
from ._errors import ConchError
from ._limits import _MAX_MISSED, _MAX_PAUSE, _OPENING, _PAUSE, _PROBE, _PROBE_TIMEOUT, _RENEWED, _SLOW_CALLER
from ._messages import _path, _shown, _text_of
from ._threads import _complete, _wait_for
from ._transport import _Transport

_OnConnection = Optional[Callable[[bool], object]]


class _Watch:
    """Follows a key or an election. A long poll reports a change at once; after 3 s of silence a linearizable read checks the node."""

    def __init__(self, client: _Transport, kind: str, name: str, on_connection: _OnConnection) -> None:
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
                await client._runtime.requests.run(functools.partial(self._read, timeout), blocking)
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

    def _read(self, timeout: float) -> None:
        self._accept(_shown(self._client._once, self._path, None, timeout), False, timeout)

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
    def __init__(self, client: _Transport, key: str, on_connection: _OnConnection) -> None:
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
    def __init__(self, client: _Transport, name: str, on_connection: _OnConnection) -> None:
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
