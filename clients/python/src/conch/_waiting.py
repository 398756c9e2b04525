"""What ends the wait of a lock call, other than the cluster's response: its timeout, and the loss of an enclosing lock."""

from collections.abc import Awaitable, Sequence

from ._clock import _now
from ._events import _any_set, _Event, _wait_for
from ._hold import _Hold


class _Waiting:
    """The wait of one call, over all of its requests."""

    def __init__(self, began: float, seconds: float | None, outer: list[_Hold], blocking: bool) -> None:
        self._began, self._blocking = began, blocking
        self.seconds = seconds  # None: forever
        self._outer = outer  # the locks and leaderships under which the caller works

    def time_left(self, at_least: float = 0.0) -> float | None:
        return None if self.seconds is None else max(at_least, self._began + self.seconds - _now())

    def has_time_left(self) -> bool:
        return self.time_left() != 0

    def has_lost_outer(self) -> bool:
        return any([hold.is_lost() for hold in self._outer])

    def check_outer(self) -> None:
        """Raise the loss of an outer hold, and forget the holds that were released."""
        for hold in self._outer[:]:
            if not hold.is_live():
                if hold.is_lost():
                    hold.check()
                self._outer.remove(hold)

    def wait_for(self, events: Sequence[_Event], timeout: float | None) -> Awaitable[bool]:
        """Like _wait_for, but raise Lost if an outer hold is lost, even if one of the events is set."""
        return self._wait_under_outer(events, timeout) if self._outer else _wait_for(events, timeout, self._blocking)

    async def _wait_under_outer(self, events: Sequence[_Event], timeout: float | None) -> bool:
        end = None if timeout is None else _now() + timeout
        while self._outer:
            count = len(self._outer)
            is_woken = await _wait_for([*events, *[hold.ended for hold in self._outer]], timeout, self._blocking)
            self.check_outer()
            if len(self._outer) == count or _any_set(events):
                return is_woken
            timeout = None if end is None else max(0.0, end - _now())
        return await _wait_for(events, timeout, self._blocking)
