"""The lock objects of the public API."""

import asyncio
import inspect
import warnings
from collections.abc import Coroutine
from types import TracebackType
from typing import Any, Self

from ._callers import _Caller, _caller
from ._cancellation import _CancellationCheck
from ._clock import _now
from ._errors import ConchError, Lost, NotGranted, _invalid
from ._events import _complete, _wait_for
from ._guard import _follow_lifetime
from ._hold import _Hold
from ._holds import _enclosing
from ._lock import _finish_release, _Lock
from ._loss import _delay_if_cancelled, _LossHandler
from ._messages import Candidate, Predecessor, _lossy_value, _utf8
from ._options import _Duration, _timeout_seconds
from ._scope import _enter_scope, _exits_scope, _Scope


class _Claim:
    """What a lock or a leadership is to threads and to tasks of asyncio alike."""

    __slots__ = "_lock", "_pinned", "__dict__", "__weakref__"

    def __init__(self, lock: _Lock, hold: _Hold | None = None) -> None:
        self._lock = lock
        self._pinned = hold  # the acquisition for which a with statement has yielded this object, until it acquires again

    def __repr__(self) -> str:
        hold = self._hold()
        if not hold or not hold.token or hold.given_back:
            state = "not held"
        else:
            state = f"{'lost' if hold.over() else 'held'}, token {hold.token}"
        return f"<conch.{type(self).__name__} {'lock' if self._lock.options.kind == 'locks' else 'election'} {self.name!r}: {state}>"

    def _meant(self, caller: _Caller | None = None) -> _Hold | None:
        """Return the acquisition that this object stands for, if any. After its end, that may be its holder's later acquire()."""
        pinned = self._pinned
        if pinned and pinned.given_back and (owner := pinned.owner()) and owner is (caller or _caller()):
            return self._lock.holds.acquired_by(owner) or pinned
        return pinned

    def _hold(self) -> _Hold | None:
        return self._meant() or self._lock.holds.current()

    @property
    def name(self) -> str:
        """The name of the lock or election. With or_, this is the name of the lock that was granted."""
        hold = self._hold()
        return hold.name if hold else self._lock.options.name

    @property
    def token(self) -> int:
        """The fencing token, which is larger than the tokens of all earlier holders; 0 before the lock is acquired."""
        hold = self._hold()
        return hold.token if hold else 0

    @property
    def session(self) -> str:
        """The ID of the session (lease) that holds the lock, as conch sessions ls shows it."""
        hold = self._hold()
        return hold.session if hold else ""

    @property
    def names(self) -> list[str]:
        """The names of all locks that were acquired together."""
        hold = self._hold()
        return list(hold.names) if hold else []

    @property
    def term(self) -> int:
        """The number of leaders that the election has had, including this one; 0 for a lock."""
        hold = self._hold()
        return int(hold.grant.get("term", 0)) if hold else 0

    @property
    def predecessor(self) -> Predecessor | None:
        """How the previous holder or leader ended; None if none is known."""
        hold = self._hold()
        p = hold.grant.get("predecessor", {}) if hold else {}
        if "ended" not in p:
            return None
        ended = str(p["ended"]).replace("END_", "").lower()
        operator = p.get("reason", ""), p.get("by", ""), p.get("byIdentity", "")
        return Predecessor(int(p.get("token", 0)), str(p.get("session", "")), ended, _lossy_value(p), *operator)

    def locked(self) -> bool:
        """Return True if this object holds the lock."""
        return self.remaining() > 0

    def remaining(self) -> float:
        """Return for how many seconds the lock stays valid without another renewal, or 0 if it is not held."""
        hold = self._hold()
        return max(0.0, min(hold.deadline, hold.max_hold_deadline) - _now()) if hold and hold.token and not hold.over() else 0.0

    def check(self) -> None:
        """Raise Lost unless the lock is still held. This sends no request, so call it before each step of the protected work."""
        self._checked(_caller())

    @inspect.markcoroutinefunction
    def __aenter__(self) -> Coroutine[Any, Any, Self]:
        return self._enter(self._scope("__aexit__"), self._lock.options.wait, blocking=False)

    @_exits_scope
    @inspect.markcoroutinefunction
    def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None, *,
        scope: _Scope | None = None,
    ) -> Coroutine[Any, Any, None]:
        return self._exit(scope, error, blocking=False)

    def _scope(self, exit_name: str) -> _Scope:
        """Return the scope for the program's call of __enter__ or __aenter__."""
        scope = _enter_scope(self, exit_name)
        scope.guard.lock = _follow_lifetime(self._lock)
        return scope

    async def _enter(self, scope: _Scope, wait: float | None, blocking: bool) -> Self:
        try:
            hold = await self._lock.acquire(scope, wait, _caller(), blocking, scoped=True)
            hold.cancellation = _CancellationCheck()
            self._pinned, yielded = None, object.__new__(type(self))
            _Claim.__init__(yielded, self._lock, hold)
            if not scope.guard.awaits_exit():
                self._lock.holds.entered_directly[hold] = None
            return yielded
        except BaseException:
            scope.give_back()
            raise

    def _exit(
        self, scope: _Scope | None, error: BaseException | None, blocking: bool, check: bool = True
    ) -> Coroutine[Any, Any, None]:
        """End a with statement, and return the wait for the release. That raises Lost if the work was not protected until its end."""
        caller, holds = _caller(), self._lock.holds
        hold = scope.hold if scope else None
        entered = self._pinned if self._pinned in holds.entered_directly else None
        if scope and hold and (entered or hold.options is not self._lock.options):  # the scope's hold came after ExitStack.push
            scope.guard.disregard_exit()
            hold = None
        if not hold:
            hold = entered or holds.to_exit(caller)
        elif scope:
            scope.hold = None  # a program may have stored the method, and call it again
        if not hold:
            raise RuntimeError(f"{self.name}: __exit__ was called without __enter__")
        holds.entered_directly.pop(hold, None)
        hold.note_outcome(error)
        if error is not None and hold.is_stranded():
            hold.delay_confirmation(hold.last_loss_at() if hold.is_lost() else _now())
        elif error is not None and check:
            _delay_if_cancelled(hold, hold.cancellation is not None and hold.cancellation.was_cancelled(error))
        lost = self._lock.begin_release(hold, caller)
        cancelled = isinstance(hold.on_loss, _LossHandler) and hold.on_loss.take_back_cancellation()
        report = (check and error is None) or (cancelled and isinstance(error, asyncio.CancelledError))
        return _finish_release(hold, lost if report else None, blocking)

    def _checked(self, caller: _Caller) -> _Hold:
        """Return the hold that a caller relies on, or raise Lost."""
        hold = self._meant(caller) or self._lock.holds.relied_on(caller)
        if hold:
            hold.check()
        if not hold or not hold.token:
            raise Lost("NOT_HOLDER", f"{self.name}: it is not held yet")
        return hold

    def _wait_of(self, blocking: bool, timeout: _Duration | None) -> float | None:
        seconds = _timeout_seconds(timeout)
        return 0 if not blocking else self._lock.options.wait if seconds is None or seconds < 0 else seconds

    async def _acquire(self, scope: _Scope, wait: float | None, caller: _Caller, blocking: bool) -> bool:
        try:
            hold = await self._lock.acquire(scope, wait, caller, blocking, scoped=False)
            self._pinned = hold.guard = None
            return True
        except BaseException as e:
            scope.give_back()
            if not isinstance(e, NotGranted):
                raise
            return False

    async def _release(self, token: int | None, caller: _Caller, blocking: bool) -> None:
        holds, shown = self._lock.holds, self._hold()
        if not shown:
            raise Lost("NOT_HOLDER", f"{self.name}: it is not held yet")
        hold = self._meant(caller) if self._pinned and token is None else holds.to_release(caller, token)
        if hold:
            holds.remember(caller, hold)
            if hold.scoped and hold.owner() is not caller and hold not in _enclosing.get():
                hold.end("NOT_HOLDER", "it was released by another thread or task")  # the body may still run
            else:
                await self._lock.release(hold, caller, True, blocking)
        elif token is None and shown.delivered and not shown.scoped and not shown.over():
            problem = f"lock {self.name!r}: release() was ignored, because another thread or task holds the lock"
            warnings.warn(f"{problem}; to release it for that holder, call release(token=TOKEN)", RuntimeWarning, 4 if blocking else 2)

    async def _wait_lost(self, timeout: _Duration | None, caller: _Caller, blocking: bool) -> bool:
        hold = self._meant(caller) or self._lock.holds.relied_on(caller)
        if not hold or not hold.token or hold.over():
            return True
        await _wait_for((hold.ended,), _timeout_seconds(timeout), blocking)
        return hold.over() is not None

    async def _put(self, key: str, value: str, temporary: bool, caller: _Caller, blocking: bool) -> None:
        _utf8(value)
        await self._checked(caller).put(key, value, temporary, blocking)

    async def _set_value(self, value: str, caller: _Caller, blocking: bool) -> None:
        _utf8(value)
        if self._lock.options.items[0].get("mode", "EXCLUSIVE") != "EXCLUSIVE":
            raise _invalid(self.name, "only an exclusive lock can have a value")
        await self._checked(caller).set_value(value, blocking)

    async def _candidates(self, blocking: bool) -> list[Candidate]:
        self._require_election("candidates")
        try:
            shown = await self._lock.engines.current.call("showElection", {"name": self.name}, blocking)
        except ConchError as e:
            if e.code != "NOT_FOUND":
                raise
            return []
        candidates = shown.get("election", {}).get("candidates", [])
        return [Candidate(str(c["session"]), _lossy_value(c), c.get("priority", 0), c.get("labels", {})) for c in candidates]

    async def _transfer(self, to: Candidate | str, caller: _Caller, blocking: bool) -> None:
        self._require_election("transfer")
        hold, session = self._checked(caller), to.session if isinstance(to, Candidate) else to
        await hold.transfer(session, blocking)
        await self._lock.release(hold, caller, False, blocking)

    def _require_election(self, method: str) -> None:
        if self._lock.options.kind != "elections":
            raise _invalid(self.name, f"{method}() requires an election, but this is a lock")


class Claim(_Claim):
    """A distributed lock or a leadership, held within a with statement, or from acquire() to release().

    Threads can share the object and use it repeatedly. It admits as many threads at a time as the lock allows, each with a
    session of its own. A with statement yields an object that stands for that one acquisition, in any thread.
    """

    def __enter__(self) -> Claim:
        scope = self._scope("__exit__")
        try:
            return _complete(self._enter(scope, self._lock.options.wait, blocking=True))
        except BaseException:
            scope.give_back()
            raise

    @_exits_scope
    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None, *,
        scope: _Scope | None = None,
    ) -> None:
        _complete(self._exit(scope, error, blocking=True))

    def acquire(self, blocking: bool = True, timeout: _Duration | None = None) -> bool:
        """Acquire the lock, like threading.Lock.acquire. Return False if it was not granted in time.

        Without a timeout, the option wait of the lock applies. A timeout during an outage raises ConchError.
        """
        scope = _Scope()
        try:
            return _complete(self._acquire(scope, self._wait_of(blocking, timeout), _caller(), True))
        except BaseException:
            scope.give_back()
            raise

    def release(self, *, token: int | None = None) -> None:
        """Release the lock. Raise Lost if the lock was lost before. A second call does nothing.

        Call release after a loss too, once the work has stopped. The next holder otherwise waits for the TTL and the lock delay.

        A thread that has called acquire() releases only its own acquisition. If another thread holds the lock by then, the call is
        ignored, and gives a RuntimeWarning. Any other thread may release for the holder.
        If that holder is inside a with statement, it finds the lock lost, and the lock is freed when the statement ends.
        With a token, any thread releases the acquisition that has this fencing token, and no other.
        """
        _complete(self._release(token, _caller(), True))

    def wait_lost(self, timeout: _Duration | None = None) -> bool:
        """Wait until the lock is lost or released, and return True. Return False if it is still held after the timeout.

        check() then raises the reason.
        """
        return _complete(self._wait_lost(timeout, _caller(), True))

    def put(self, key: str, value: str, *, temporary: bool = False) -> None:
        """Set a key in the key-value store, but only while the lock is held. Raise Lost otherwise.

        A temporary key is deleted when the lock is released or lost.
        """
        _complete(self._put(key, value, temporary, _caller(), True))

    def set_value(self, value: str) -> None:
        """Set the value of a leader or of an exclusive lock. The next holder finds the last value in its attribute predecessor."""
        _complete(self._set_value(value, _caller(), True))

    def candidates(self) -> list[Candidate]:
        """Return the waiting candidates of the election, in the order in which they would be elected."""
        return _complete(self._candidates(True))

    def transfer(self, to: Candidate | str) -> None:
        """Transfer the leadership to a waiting candidate, given as a Candidate or a session ID. Stop the leader's work first.

        If that candidate is not waiting, this raises ConchError with the code NOT_FOUND, and the caller remains the leader.
        """
        _complete(self._transfer(to, _caller(), True))


class AsyncClaim(_Claim):
    """A distributed lock or a leadership for asyncio, held within async with, or from await acquire() to await release()."""

    # These methods note the calling task before they return a coroutine, because wait_for and shield run it in another task.

    @inspect.markcoroutinefunction
    def acquire(self, blocking: bool = True, timeout: _Duration | None = None) -> Coroutine[Any, Any, bool]:
        """Acquire the lock. Return False if it was not granted in time. Without a timeout, the option wait of the lock applies."""
        return self._acquire(_Scope(), self._wait_of(blocking, timeout), _caller(), False)

    @inspect.markcoroutinefunction
    def release(self, *, token: int | None = None) -> Coroutine[Any, Any, None]:
        """Release the lock. Raise Lost if the lock was lost before. A second call does nothing. See Claim.release."""
        return self._release(token, _caller(), False)

    @inspect.markcoroutinefunction
    def wait_lost(self, timeout: _Duration | None = None) -> Coroutine[Any, Any, bool]:
        """Wait until the lock is lost or released, and return True. Return False if it is still held after the timeout."""
        return self._wait_lost(timeout, _caller(), False)

    @inspect.markcoroutinefunction
    def put(self, key: str, value: str, *, temporary: bool = False) -> Coroutine[Any, Any, None]:
        """Set a key in the key-value store, but only while the lock is held. Raise Lost otherwise. See Claim.put."""
        return self._put(key, value, temporary, _caller(), False)

    @inspect.markcoroutinefunction
    def set_value(self, value: str) -> Coroutine[Any, Any, None]:
        """Set the value of a leader or of an exclusive lock. The next holder finds the last value in its attribute predecessor."""
        return self._set_value(value, _caller(), False)

    async def candidates(self) -> list[Candidate]:
        """Return the waiting candidates of the election, in the order in which they would be elected."""
        return await self._candidates(False)

    @inspect.markcoroutinefunction
    def transfer(self, to: Candidate | str) -> Coroutine[Any, Any, None]:
        """Transfer the leadership to a waiting candidate, given as a Candidate or a session ID. Stop the leader's work first."""
        return self._transfer(to, _caller(), False)


class _Section:
    """A with statement for the coroutines that threads and tasks share: async with, which blocks if blocking is set.

    Its body must check for a loss itself, and call _delay_if_cancelled.
    """

    def __init__(self, claim: _Claim, wait: float | None, blocking: bool) -> None:
        self._claim, self._wait, self._blocking = claim, wait, blocking
        self.hold: _Hold | None = None  # once the statement has begun

    async def __aenter__(self) -> _Claim:
        held = await self._claim._enter(_enter_scope(self, "__aexit__"), self._wait, self._blocking)
        self.hold = held._pinned
        return held

    @_exits_scope
    def __aexit__(
        self, kind: object, error: BaseException | None, trace: object, *, scope: _Scope | None = None
    ) -> Coroutine[Any, Any, None]:
        return self._claim._exit(scope, error, self._blocking, check=False)
