"""The acquisitions of one lock object, and which of them a caller means."""

import os
import weakref
from contextvars import ContextVar

from ._callers import _Caller, _caller, _has_ended
from ._events import _Gate
from ._hold import _Hold

_MIN_REMEMBERED = 64  # callers of a lock object, above which those that have ended are forgotten

# The holds of the enclosing with statements, outermost first, and the hold that a call of acquire waits for.
_enclosing: ContextVar[tuple[_Hold, ...]] = ContextVar("conch", default=())


def _enclose(hold: _Hold) -> None:
    _enclosing.set((*[h for h in _enclosing.get() if not h.given_back and (h.scoped or not h.delivered)], hold))


def _enclosing_holds() -> list[_Hold]:
    """Return the locks and leaderships of the with statements of this context, which a task inherits from its creator."""
    return [h for h in _enclosing.get() if h.scoped and h.delivered and not h.given_back and h.process == os.getpid()]


def _protecting_holds(enclosing: list[_Hold], caller: _Caller) -> list[_Hold]:
    """Return the enclosing holds whose with statements a caller is in, without those that it has only inherited.

    A lost hold counts only until its statement is gone, because its __exit__ may never be called.
    """
    own = [h for h in enclosing if caller is h.owner() or caller is h.waiter()]
    return [h for h in own if h.is_live() or (h.guard and h.guard.awaits_exit())]


class _Holds:
    """The acquisitions of a lock object in one process. The object that a with statement yields needs none of these rules."""

    def __init__(self, exclusive: bool) -> None:
        self.process = os.getpid()
        self.turn = _Gate() if exclusive else None  # admits one caller at a time, also while a lost holder still works
        self.open: dict[_Hold, None] = {}  # those that are not closed yet, oldest first
        self.last: _Hold | None = None  # the newest one that has had its turn
        self.entered_directly: dict[_Hold, None] = {}  # by a call of __enter__ that awaits its call of __exit__
        # The hold that each caller last acquired or released; None: its last attempt to acquire failed.
        self._used: dict[weakref.ref[_Caller], _Hold | None] = {}
        self._max_used = _MIN_REMEMBERED

    def remove(self, hold: _Hold) -> None:
        self.open.pop(hold, None)

    def remember(self, caller: _Caller, hold: _Hold | None) -> None:
        self._used[weakref.ref(caller)] = hold
        if len(self._used) > self._max_used:
            for reference in list(self._used):
                if reference() is None:
                    self._used.pop(reference, None)
            self._max_used = max(_MIN_REMEMBERED, 2 * len(self._used))

    def _held(self) -> list[_Hold]:
        return [hold for hold in list(self.open) if hold.delivered and not hold.given_back]

    def is_held(self) -> bool:
        return any([hold.is_live() for hold in self._held()])

    @staticmethod
    def _own(holds: list[_Hold], caller: _Caller) -> _Hold | None:
        """Return the caller's newest hold, or else that of the innermost with statement whose context the caller has inherited."""
        own = [hold for hold in holds if hold.owner() is caller] or [hold for hold in _enclosing.get() if hold.scoped and hold in holds]
        return own[-1] if own else None

    def acquired_by(self, caller: _Caller) -> _Hold | None:
        """Return the newest hold that a caller has from acquire(), and has not released."""
        return self._own([hold for hold in self._held() if not hold.scoped], caller)

    def current(self, caller: _Caller | None = None) -> _Hold | None:
        """Return the hold that the object shows. A caller that has none of several holds sees a lost one, or else the oldest."""
        if self.turn:
            return self.last
        held = self._held()
        if len(held) < 2:
            return held[0] if held else self.last
        return self._own(held, caller or _caller()) or ([hold for hold in held if hold.over()] or held)[0]

    def relied_on(self, caller: _Caller) -> _Hold | None:
        """Return the hold that protects a caller's work. A former holder cannot rely on that of its successor."""
        hold, last = self.current(caller), self._used.get(weakref.ref(caller))
        if hold and last and last.owner() is caller and not self._own([hold], caller) and not self._may_act_for(caller, hold):
            return last
        return hold

    def to_release(self, caller: _Caller, token: int | None) -> _Hold | None:
        """Return the hold that a call of release means, if any."""
        held = self._held() or [hold for hold in [self.last] if hold and hold.delivered]
        if token is not None:
            meant = [hold for hold in held if hold.token == token]
        elif (own := self._own(held, caller)) and (own.owner() is caller or self._may_act_for(caller, own)):
            meant = [own]
        else:
            meant = [hold for hold in held if (len(held) == 1 or not hold.scoped) and self._may_act_for(caller, hold)]
        return meant[0] if meant else None

    def to_exit(self, caller: _Caller) -> _Hold | None:
        """Return the hold that a direct call of __exit__ means. It may come from another thread or task than __enter__."""
        scoped = [hold for hold in self._held() if hold.scoped]
        entered = list(self.entered_directly) or [hold for hold in scoped if hold.owner() is caller]
        entered = entered or [hold for hold in scoped if hold.guard and not hold.guard.awaits_exit()]
        return self._own(entered, caller) or (entered[0] if entered else None)

    def _may_act_for(self, caller: _Caller, hold: _Hold) -> bool:
        """Report whether a caller means another's hold, and not its own earlier use of the lock."""
        if weakref.ref(caller) not in self._used:
            return True
        last = self._used[weakref.ref(caller)]
        if hold.scoped:
            return False
        if not last or last.scoped:  # this is the caller's first release(), and nobody else is left to make it
            return _has_ended(hold.owner())
        if not self.turn and last.releaser != last.owner:  # another caller has returned this caller's permit instead of its own
            return True
        # The caller only releases for others, or it and the owner release for each other.
        return last.owner() is not caller or last.releaser == hold.owner
