"""The lock objects of the public API."""

from __future__ import annotations

import asyncio
import inspect
import os
import warnings
import weakref
from concurrent.futures import Future
from contextvars import ContextVar
from types import TracebackType
from typing import Any, Coroutine, Iterable, List, Mapping, Optional, Tuple, Type, TypeVar, Union

from ._callers import _caller, _has_ended, _job_or_thread
from ._clock import _now
from ._errors import ConchError, Lost, NotGranted, _invalid
from ._hold import _Hold
from ._limits import _FIRST, _MAX_UNDER, _OPENING, _YEAR
from ._messages import Candidate, Predecessor, _lossy_value, _shown, _utf8
from ._threads import _T, _complete, _Gate, _wait_for
from ._transport import _Transport

_C = TypeVar("_C", bound="_Claim")
_enclosing: ContextVar[Tuple[_Hold, ...]] = ContextVar("conch", default=())  # the holds of with statements, outermost first


class _Claim:
    """What a lock or a leadership is to threads and to tasks of asyncio alike."""

    def __init__(
        self, client: _Transport, kind: str, name: str, fields: Mapping[str, Any], wait: Optional[float], ttl: float, under: Iterable[_Claim] = ()
    ) -> None:
        self.name = name  # of several locks, the one that was granted last
        self._under = list(under)
        self._client, self._kind, self._fields, self._wait, self._ttl = client, kind, fields, wait, ttl
        self._process = os.getpid()
        self._turn = _Gate(1)  # admits the thread or task that uses it
        self._hold: Optional[_Hold] = None  # the last one
        self._entered: List[_Hold] = []  # those whose with statement has not ended
        # The hold that each thread or task last acquired or released; None: its last attempt to acquire failed.
        self._used: weakref.WeakKeyDictionary[Any, Optional[_Hold]] = weakref.WeakKeyDictionary()

    @property
    def token(self) -> int:
        """Larger than those of all earlier holders."""
        return self._hold.token if self._hold else 0

    @property
    def session(self) -> str:
        """The session that holds it, under which operators see this process."""
        return self._hold.session if self._hold else ""

    @property
    def names(self) -> List[str]:
        """The names of all locks that were acquired together."""
        return list(self._hold.names) if self._hold else []

    @property
    def term(self) -> int:
        """The number of leaders that the election has had, including this one; 0 for a lock."""
        return int(self._hold.grant.get("term", 0)) if self._hold else 0

    @property
    def predecessor(self) -> Optional[Predecessor]:
        """How the previous holder or leader ended; None if none is known."""
        p = self._hold.grant.get("predecessor", {}) if self._hold else {}
        if "ended" not in p:
            return None
        ended = str(p["ended"]).replace("END_", "").lower()
        return Predecessor(int(p.get("token", 0)), p.get("session", ""), ended, _lossy_value(p), p.get("reason", ""), p.get("by", ""), p.get("byIdentity", ""))

    async def __aenter__(self: _C) -> _C:
        await self._enter(blocking=False)
        return self

    async def __aexit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]) -> None:
        await self._exit(check=error is None, blocking=False)

    async def _enter(self, blocking: bool) -> None:
        hold = await self._take(self._wait, _caller(), blocking, scoped=True)
        self._entered.append(hold)
        _enclosing.set((*(h for h in _enclosing.get() if not h.over()), hold))

    async def _exit(self, check: bool, blocking: bool) -> None:
        """End a with statement. That of a generator may end in another thread or task than it began in."""
        caller, entered = _caller(), list(self._entered)
        hold = next((h for h in reversed(entered) if h.owner() is caller), entered[0])
        self._entered.remove(hold)
        _enclosing.set(tuple(h for h in _enclosing.get() if h is not hold))
        await self._give_back(hold, caller, check, blocking)

    def locked(self) -> bool:
        """Report whether this object holds the lock."""
        return self.remaining() > 0

    def remaining(self) -> float:
        """Return for how many seconds the lock is safe if nothing more is heard; 0: it is lost."""
        hold = self._hold
        return max(0.0, min(hold.deadline, hold.max_hold_deadline) - _now()) if hold and hold.token and not hold.over() else 0.0

    def check(self) -> None:
        """Raise Lost if the lock may be another's."""
        self._checked(_caller())

    def _checked(self, caller: object) -> _Hold:
        """Return the hold that a caller relies on, or raise Lost. A former holder cannot rely on that of its successor."""
        hold, own = self._hold, self._used.get(caller)
        if hold and own and own.owner() is caller and hold not in _enclosing.get() and not self._acts_for(caller, hold):
            hold = own
        over = hold.over() if hold else None
        if over:
            raise over
        if not hold or not hold.token:
            raise Lost("NOT_HOLDER", f"{self.name}: it is not held yet")
        return hold

    def _acts_for(self, caller: object, hold: _Hold) -> bool:
        """Report whether a release by the caller means this hold, and not an earlier use of the lock by the caller."""
        if hold.owner() is caller or caller not in self._used:
            return True
        last = self._used[caller]
        if hold.scoped:
            return False
        if not last or last.scoped:  # this is the caller's first release(), and nobody else is left to make it
            return _has_ended(hold.owner())
        # The caller only releases for others, or it and the owner release for each other.
        return last.owner() is not caller or last.releaser == hold.owner

    def _wait_of(self, blocking: bool, timeout: Optional[float]) -> Optional[float]:
        return 0 if not blocking else self._wait if timeout is None or timeout < 0 else timeout

    async def _put(self, key: str, value: str, temporary: bool, caller: object, blocking: bool) -> None:
        _utf8(value)
        hold = self._checked(caller)
        await self._client._runtime.requests.run(lambda: hold.put(key, value, temporary), blocking)

    async def _set_value(self, value: str, caller: object, blocking: bool) -> None:
        _utf8(value)
        if any(item["mode"] != "EXCLUSIVE" for item in self._fields.get("items", [])):
            raise _invalid(self.name, "only an exclusive lock can have a value")
        hold = self._checked(caller)
        await self._client._runtime.requests.run(lambda: hold.set_value(value), blocking)

    async def _candidates(self, blocking: bool) -> List[Candidate]:
        self._require_election("candidates")
        client, began = self._client, _now()
        shown = await client._runtime.requests.run(lambda: _shown(client._find, "ShowElection", {"name": self.name}, began, _OPENING), blocking)
        candidates = shown.get("election", {}).get("candidates", [])
        return [Candidate(c["session"], _lossy_value(c), c.get("priority", 0), c.get("labels", {})) for c in candidates]

    async def _transfer(self, to: Union[Candidate, str], caller: object, blocking: bool) -> None:
        self._require_election("transfer")
        hold, session = self._checked(caller), to.session if isinstance(to, Candidate) else to
        await self._client._runtime.requests.run(lambda: hold.transfer(session), blocking)
        await self._give_back(hold, caller, False, blocking)

    def _require_election(self, method: str) -> None:
        if self._kind != "elections":
            raise _invalid(self.name, f"{method}() requires an election, but this is a lock")

    async def _acquire(self, wait: Optional[float], caller: object, blocking: bool) -> bool:
        try:
            await self._take(wait, caller, blocking)
        except NotGranted:
            return False
        return True

    async def _release(self, token: Optional[int], caller: object, blocking: bool) -> None:
        hold = self._hold
        if not hold:
            self._checked(caller)
        elif hold.token and (self._acts_for(caller, hold) if token is None else token == hold.token):
            self._used[caller] = hold
            if hold.scoped and hold.owner() is not caller and hold not in _enclosing.get():
                hold.end("NOT_HOLDER", "it was released by another thread or task")  # the body may still run
            else:
                await self._give_back(hold, caller, True, blocking)
        elif token is None and hold.token and not hold.scoped and not hold.over():
            advice = "to release it for that holder, call release(token=TOKEN)"
            warnings.warn(f"lock {self.name!r}: release() was ignored, because another thread or task holds the lock; {advice}", RuntimeWarning, 4 if blocking else 2)

    async def _take(self, wait: Optional[float], caller: object, blocking: bool, scoped: bool = False) -> _Hold:
        """Take the lock for a thread or a task. scoped: for a with statement."""
        if not self.name:
            raise ConchError("INVALID_ARGUMENT", "name: it is empty: 1 to 512 bytes are allowed")
        _utf8(self.name)
        if not (self._ttl > 0 and (wait is None or wait >= 0)):
            raise ConchError("INVALID_ARGUMENT", f"{self.name}: wait {wait}, ttl {self._ttl}: want seconds")
        if wait is not None and wait >= _YEAR:
            wait = None
        if self._process != os.getpid():  # this is a copy of the parent's, whose threads are not here
            self._process, self._turn, self._hold = os.getpid(), _Gate(1), None
        hold, began = self._hold, _now()
        waiter = _job_or_thread() if blocking else _caller()  # under wait_for, this is not the caller
        if hold and hold.token and caller in (hold.owner(), hold.waiter()) and hold.over():
            await self._give_back(hold, caller, False, blocking)  # there is nothing to release
        elif wait is None and hold and hold.waiter() is waiter and not hold.ending.locked():
            raise ConchError("INVALID_ARGUMENT", f"{self.name}: this thread or task holds it already, and would wait for itself")
        self._used[caller] = None
        if not await self._turn.enter(None, wait, blocking):
            raise NotGranted("WAIT_TIMED_OUT" if wait else "HELD", f"{self.name}: another thread of this program holds it")
        hold = self._hold = _Hold(self._client, self._kind, self.name, self._ttl, caller, waiter, scoped)
        try:
            under = [c.token for c in self._under if c.locked()]
            await hold.acquire(self._fields, under, self._enclosing_tokens(under), began, wait, blocking)
        except BaseException as e:  # also Ctrl-C and cancellation: nobody waits for the claim any more
            withdrawn = self._close(hold, withdraw=True, inline=blocking)
            if withdrawn and isinstance(e, ConchError) and hold.has_claim():
                await _wait_for(withdrawn, None, blocking)
                if hold.left_behind:
                    e.message += f"; {hold.left_behind}"
                    e.args = (f"{e.message} ({e.code})",)
            elif withdrawn:
                withdrawn.add_done_callback(lambda _: hold.warn_if_left_behind())
                if not isinstance(e, GeneratorExit):
                    await _wait_for(withdrawn, _FIRST, blocking)  # after that it goes on in the background
            raise
        self.name, self._used[caller] = hold.name, hold
        return hold

    def _enclosing_tokens(self, under: List[int]) -> List[int]:
        """Return the tokens, beside under, of the locks that this thread or task cannot release while it waits."""
        caller, cluster = _caller(), self._client._cluster
        holds = [h for h in _enclosing.get() if h.owner() is caller and h.kind == self._kind == "locks" and h.client._cluster == cluster]
        return [h.token for h in reversed(holds) if h.token not in under and not h.over()][: max(0, _MAX_UNDER - len(under))]

    async def _give_back(self, hold: _Hold, caller: object, check: bool, blocking: bool) -> None:
        over = hold.over() if check else None
        hold.releaser = hold.releaser or weakref.ref(caller)
        closed = self._close(hold, withdraw=False, inline=blocking)
        if closed:
            await _wait_for(closed, None, blocking)
            closed.result()
            if over:
                raise over

    def _close(self, hold: _Hold, withdraw: bool, inline: bool) -> Optional[Future[None]]:
        """Start to end a hold, which no cancellation stops. None: it was given back before."""
        if not hold.ending.acquire(blocking=False):
            return None
        closed: Future[None] = Future()
        if hold.process != os.getpid():
            closed.set_result(None)
            return closed
        began, lost = _now(), hold.over() is not None
        hold.end("NOT_HOLDER", "it was released")

        def close() -> None:
            try:
                hold.close(began, withdraw, lost)
            finally:
                self._turn.leave(None)

        return self._client._runtime.releases.submit(close, inline)


class Claim(_Claim):
    """A lock or a leadership, held within a with statement, or from acquire() to release().

    It can be used again and again. Threads that share it take turns; each use has a session of its own.
    """

    def __enter__(self) -> Claim:
        _complete(self._enter(blocking=True))
        return self

    def __exit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]) -> None:
        _complete(self._exit(check=error is None, blocking=True))  # the work was not protected until its end

    def acquire(self, blocking: bool = True, timeout: Optional[float] = None) -> bool:
        """Take the lock, as that of a threading.Lock. False: it is held by another. Without arguments it waits as lock() said."""
        return _complete(self._acquire(self._wait_of(blocking, timeout), _caller(), True))

    def release(self, *, token: Optional[int] = None) -> None:
        """Give the lock back. It raises Lost if the lock was lost; a second time does nothing.

        A thread that has called acquire() releases only its own use of the lock. Another thread may release for the holder.
        If that holder is inside a with statement, it finds the lock lost, and the lock is free after the statement or the TTL.
        With a token, any thread releases the acquisition that has this token, and no other.
        """
        _complete(self._release(token, _caller(), True))

    def put(self, key: str, value: str, *, temporary: bool = False) -> None:
        """Set a key. The cell does it only while the lock is held; else this raises Lost.

        A temporary key is deleted when the lock is released or lost.
        """
        _complete(self._put(key, value, temporary, _caller(), True))

    def set_value(self, value: str) -> None:
        """Set the value of a leader or of an exclusive lock. The next holder finds the last value in its predecessor."""
        _complete(self._set_value(value, _caller(), True))

    def candidates(self) -> List[Candidate]:
        """Return the waiting candidates of the election, next first."""
        return _complete(self._candidates(True))

    def transfer(self, to: Union[Candidate, str]) -> None:
        """Pass the leadership to a waiting candidate, or its session. Stop the leader's work first.

        If that candidate is not waiting, this raises ConchError with the code NOT_FOUND, and the caller remains the leader.
        """
        _complete(self._transfer(to, _caller(), True))


def _coroutine_function(function: _T) -> _T:
    """Mark a function that returns a coroutine, so that asyncio and unittest.mock treat it like async def."""
    vars(function)["_is_coroutine"] = getattr(asyncio.coroutines, "_is_coroutine", None)  # before Python 3.12
    getattr(inspect, "markcoroutinefunction", id)(function)
    return function


class AsyncClaim(_Claim):
    """The same for tasks of asyncio: async with, or await acquire() and await release()."""

    # These methods note the calling task before they return a coroutine, because wait_for and shield run it in another task.

    @_coroutine_function
    def acquire(self, blocking: bool = True, timeout: Optional[float] = None) -> Coroutine[Any, Any, bool]:
        """Take the lock. False: it is held by another. Without arguments it waits as lock() said."""
        return self._acquire(self._wait_of(blocking, timeout), _caller(), False)

    @_coroutine_function
    def release(self, *, token: Optional[int] = None) -> Coroutine[Any, Any, None]:
        """Give the lock back, as Claim.release. It raises Lost if the lock was lost; a second time does nothing."""
        return self._release(token, _caller(), False)

    @_coroutine_function
    def put(self, key: str, value: str, *, temporary: bool = False) -> Coroutine[Any, Any, None]:
        """Set a key, as Claim.put."""
        return self._put(key, value, temporary, _caller(), False)

    @_coroutine_function
    def set_value(self, value: str) -> Coroutine[Any, Any, None]:
        """Set the value of a leader or of an exclusive lock, as Claim.set_value."""
        return self._set_value(value, _caller(), False)

    async def candidates(self) -> List[Candidate]:
        """Return the waiting candidates of the election, next first."""
        return await self._candidates(False)

    @_coroutine_function
    def transfer(self, to: Union[Candidate, str]) -> Coroutine[Any, Any, None]:
        """Pass the leadership to a waiting candidate, as Claim.transfer."""
        return self._transfer(to, _caller(), False)
