"""Watches of keys and of leaders, on the caller's thread. See _events for the rules of such code."""

from collections import deque
from collections.abc import AsyncGenerator, Callable, Generator
from typing import Any, NoReturn

from ._clock import _now
from ._engine import _Engine, _Engines
from ._events import _complete, _Event, _wait_for
from ._messages import _text_of, _utf8
from ._subscription import _Subscription, _Update

_OnConnection = Callable[[bool], object] | None
_SLOW_CALLER = 1.0  # seconds; a caller that takes longer for one value of a key is given the newest one next


class _WatchStopped(Exception):
    """The watch or its client was closed."""


class _Watch:
    """Follows a key, in the space KEYS, or the leader of an election, in the space ELECTIONS."""

    def __init__(self, engines: _Engines, space: str, name: str, on_connection: _OnConnection) -> None:
        _utf8(name)
        self._engines, self._space, self._name, self._on_connection = engines, space, name, on_connection
        self.closed = _Event()
        self._engine: _Engine | None = None  # that has the subscription; a forked child subscribes again
        self._subscription: _Subscription | None = None
        self._update: _Update | None = None  # that was requested; it outlasts an interrupted wait
        self._yielded_at = 0.0
        self._pending: deque[bytes | None] = deque()  # values that the caller has not got yet
        self._last: bytes | None = None  # that the caller has got
        self._has_value, self._is_connected = False, True

    async def async_values(self) -> AsyncGenerator[str | None]:
        try:
            while True:
                yield await self.next(blocking=False)
        except _WatchStopped:
            return
        finally:
            self.closed.set()

    async def next(self, blocking: bool) -> str | None:
        if self.closed.is_set:
            raise _WatchStopped
        if not self._has_value:
            self._engines.current.check_open()
        is_slow = self._space == "KEYS" and _now() - self._yielded_at > _SLOW_CALLER
        while True:
            while not self._pending:
                update = self._request_update()
                await _wait_for((update, self.closed, self._engines.closed), None, blocking)
                if self.closed.is_set or self._engines.closed.is_set:
                    raise _WatchStopped
                if update.is_set:
                    self._accept(update)
                    is_slow = is_slow and update.was_waiting
            value = self._pending.popleft()
            is_skipped = is_slow and bool(self._pending)
            if not is_skipped and (value != self._last or not self._has_value):
                self._last, self._has_value, self._yielded_at = value, True, _now()
                return _text_of(self._name, value)

    def _request_update(self) -> _Update:
        engine = self._engines.current
        if not self._subscription or engine is not self._engine:
            engine.require_thread()
            subscription = _Subscription(engine.dispatcher, self._space, self._name, self.closed)
            engine.post(engine.dispatcher.start, subscription)
            self._engine, self._subscription, self._update = engine, subscription, None
        self._update = self._update or _Update()
        engine.post(self._subscription.request_update, self._update)
        return self._update

    def _accept(self, update: _Update) -> None:
        if update.error:
            self._subscription = None  # another call of next tries again
            raise update.error
        self._pending, self._update = deque(update.values), None
        if update.is_connected != self._is_connected:
            self._is_connected = update.is_connected
            if self._on_connection:
                self._on_connection(update.is_connected)


class _Values(Generator[str | None]):
    """The values of a watch, for a thread. Unlike a native generator, it can be closed by another thread while it waits."""

    def __init__(self, watch: _Watch) -> None:
        self._watch = watch

    def send(self, value: None) -> str | None:
        try:
            return _complete(self._watch.next(blocking=True))
        except _WatchStopped:
            raise StopIteration from None

    def throw(self, kind: Any, value: Any = None, traceback: Any = None) -> NoReturn:
        self.close()
        raise kind if value is None else value

    def close(self) -> None:
        self._watch.closed.set()
