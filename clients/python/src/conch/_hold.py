"""One acquisition of a lock or a leadership: its state, its writes and its release."""

import asyncio
import logging
import math
import os
import threading
import weakref
from collections.abc import Callable
from typing import Protocol

from ._callers import _Caller, _is_stranded
from ._cancellation import _CancellationCheck
from ._clock import _now
from ._closing import _Closing
from ._codec import _Message
from ._dispatcher import _Request
from ._engine import _Engine
from ._errors import _UNHEALTHY, Lost
from ._events import _Event, _Ticket
from ._guard import _Guard
from ._hold_state import _HoldState
from ._loop_monitor import _LoopMonitor
from ._options import _Options
from ._retry_log import _WARNING_INTERVAL
from ._session import _Session, _Wait, _Write
from ._term_reason import _LOST, _term_reason
from ._workers import _log_later

_MIN_RETURN_TIME = 1.0  # seconds that a leader's function gets to return after a loss before that is logged, even without a lock delay


class _HealthChecks(Protocol):
    """The health checks of a candidate or leader."""

    def inspect(self, now: float) -> None: ...

    def stop(self, hold: _Hold) -> None: ...


class _Hold(_HoldState):
    """A hold is requested, then held, and then lost or released. It never comes back from these two.

    The methods from inspect on run on the engine's thread. The others may also run on a caller's thread.
    """

    # CPython slows down on objects with over 30 attributes in a dictionary. An attribute that is missing here still works.
    __slots__ = (
        "process", "owner", "waiter", "releaser", "blocked_thread", "loop", "outer", "inner_lost_at", "scoped", "guard",
        "runs_leader_function", "given_back", "has_work_ended", "is_overdue", "was_withdrawn_at_exit", "ticket", "was_queued",
        "on_loss", "cancellation", "on_closed", "needs_release", "_resign_reason", "_has_temporary_keys", "_was_lost",
        "_has_stepped_down", "_is_work_cancelled", "_session", "_loop_monitor", "health", "_is_loss_reported", "_is_closing",
        "_ignored_loss_logged_at",
    )

    def __init__(self, engine: _Engine, options: _Options, owner: _Caller, waiter: _Caller, scoped: bool) -> None:
        super().__init__(engine, options)
        self.process = engine.process

        # Who uses the hold.
        self.owner = weakref.ref(owner)  # the thread or task that asked for it
        self.waiter = weakref.ref(waiter)  # the thread or task that was suspended until the grant
        self.releaser: weakref.ref[_Caller] | None = None
        self.blocked_thread: threading.Thread | None = None  # that waited for it, if a task did not
        self.loop: asyncio.AbstractEventLoop | None = None  # of the task that waited for it
        self.outer: list[_Hold] = []  # the holds of the enclosing with statements and of the option under, until this hold is closed
        self.inner_lost_at = -math.inf  # when the loss of an inner hold last cancelled work inside this hold
        self.scoped = scoped  # it belongs to a with statement
        self.guard: _Guard | None = None  # None: only a call of release ends the hold
        self.runs_leader_function = False  # of lead, which cannot campaign again until the function returns
        self.given_back = False
        self.has_work_ended = False  # while the lock was held, so a later loss is not reported
        self.is_overdue = False  # its caller had not taken the grant by take_deadline
        self.was_withdrawn_at_exit = False
        self.ticket: _Ticket | None = None  # its place among the callers of its lock object
        self.was_queued = False  # it has waited for one of them
        self.on_loss: Callable[[_Hold, Lost], None] | None = None
        self.cancellation: _CancellationCheck | None = None  # of its with statement, once that has begun
        self.on_closed: Callable[[_Hold], None] | None = None

        # How it is given back. Closing the session is enough, unless the end must count as a release.
        self.needs_release = "lockDelayMs" in options.fields or "atLeastMs" in options.fields
        self._resign_reason = ""
        self._has_temporary_keys = False
        self._was_lost = False
        self._has_stepped_down = False  # after failed health checks; its resignation then does not wait for given_back
        self._is_work_cancelled = False  # so the end of the work does not shorten the lock delay

        # Only the engine's thread uses these.
        self._session: _Session | None = None
        self._loop_monitor: _LoopMonitor | None = None
        self.health: _HealthChecks | None = None  # until the hold is over
        self._is_loss_reported = self._is_closing = False
        self._ignored_loss_logged_at = -math.inf

    def over(self) -> Lost | None:
        """Return why the claim is over; None: it is not."""
        if os.getpid() != self.process:
            return Lost("NOT_HOLDER", f"{self.name}: it is held by the process that this one was forked from")
        if self.is_live():
            return None
        code, why = self._reasons["first"]
        return Lost(code, f"{self.name}: {why}")

    def check(self) -> None:
        over = self.over()
        if over:
            raise over

    def is_abandoned(self) -> bool:
        """Report whether nobody will release the hold. The guard is read again last, because acquire may remove it meanwhile."""
        guard = self.guard
        return guard is not None and guard.is_over() and not (self.delivered and guard.keeps_hold()) and self.guard is guard

    def is_stranded(self) -> bool:
        """Report whether the event loop was closed before the task of the hold had ended. The task can never run again."""
        return self.loop is not None and self.loop.is_closed() and (_is_stranded(self.owner()) or _is_stranded(self.waiter()))

    def is_lost(self) -> bool:
        """Report whether the hold has ended before its release. Its own transfer is no loss."""
        if self.is_live() or (self._transferring and self._reasons["first"][0] == "CLAIM_TRANSFERRED"):
            return False
        return self._was_lost or not self.given_back

    def lost_holds(self) -> list[_Hold]:
        """Return which of this hold and its outer holds are lost."""
        return [hold for hold in [self, *self.outer] if hold.is_lost()]

    def last_loss_at(self) -> float:
        """Return when this hold, an outer hold, or an inner hold that cancels its work was last lost; minus infinity if never."""
        return max([self.inner_lost_at, *[hold._ended_at for hold in self.lost_holds()]])

    def note_cancellation(self) -> None:
        """Tell the outer holds when the loss of this hold, or of an inner hold, has cancelled work that they protect too."""
        lost_at = max(self.inner_lost_at, self._ended_at if self.is_lost() else -math.inf)
        for hold in self.outer:
            hold.inner_lost_at = max(hold.inner_lost_at, lost_at)

    def delay_confirmation(self, cancelled_at: float) -> None:
        """Give the threads and child processes of cancelled work the lock delay to stop.

        The hold needs no renewal meanwhile, because the cluster keeps its place for the lock delay after its deadline.
        """
        if not self.given_back:
            self._is_work_cancelled = True
            self.confirm_at = cancelled_at + self.options.lock_delay

    def withdraw_at_exit(self) -> bool:
        """Keep a caller that waits from getting the hold. Report whether the hold must be given back before the process exits."""
        self.was_withdrawn_at_exit = not self.given_back and not self.decide_delivery(False)
        return self.was_withdrawn_at_exit or self.given_back

    def renew(self) -> _Event:
        """Send a keep-alive, and return the event of its acknowledgement."""
        self.next_renewal = _Event()
        self.engine.post(self._renew)
        return self.next_renewal

    def note_outcome(self, error: BaseException | None) -> None:
        """Note how a leader's work has ended, for its resignation."""
        if self.kind != "elections" or self.over():
            return
        reason = _term_reason(error, self.grant.get("predecessor", {}))
        if reason is not None:
            self._resign_reason, self.needs_release = reason, True

    def request(self, wait: _Wait) -> None:
        """Start to acquire the hold. The event decided tells of the result."""
        self.engine.post(self._start_session, wait)

    def end(self, code: str, why: str) -> None:
        super().end(code, why)
        if not self.given_back:
            self.engine.post(self.handle_end)

    def give_back(self) -> None:
        """Start to release the hold, or to withdraw it if its caller never got it. The engine does the rest, and sets closed."""
        if self.process != os.getpid():  # the hold is the parent's
            return
        lost = not self.is_live()  # before given_back, or another thread's release could pass for a loss
        if not self.given_back:
            self._was_lost = lost
            self.given_back = True
        if self._has_stepped_down:
            self.engine.post(self._finish_step_down)
        elif not self.closed.is_set:
            self.end("NOT_HOLDER", "it was released")
            self.engine.post(self._close, until=self.closed)

    async def put(self, key: str, value: str, temporary: bool, blocking: bool) -> None:
        self._has_temporary_keys = self._has_temporary_keys or temporary
        await self._write_key(key, {"put": {"key": key, "value": value, "session": self.session if temporary else 0}}, blocking)

    async def apply_txn(self, key: str, txn: _Message, blocking: bool) -> _Message:
        """Run a transaction on a key, but only while the lock is held. Return its response."""
        done = await self._write_key(key, {"txn": txn}, blocking)
        response: _Message = done["results"][0]["txn"]
        return response

    async def _write_key(self, key: str, operation: _Message, blocking: bool) -> _Message:
        is_held = {"target": "HELD_LOCK", "key": self.name, "number": self.token}
        done = await self._write(_Write("txn", {"compares": [is_held], "success": [operation]}), blocking)
        if not done.get("succeeded"):
            self.end("NOT_HOLDER", f"another may hold it, and {key} was not written")
            self.check()
        return done

    async def set_value(self, value: str, blocking: bool) -> None:
        self.needs_release = True  # so that the next holder can tell a finished predecessor from a failed one
        fields = {"name": self.name, "token": self.token, "value": value, "lock": self.kind == "locks"}
        await self._write(_Write("proclaim", fields), blocking)

    async def transfer(self, session: str, blocking: bool) -> None:
        write = _Write("transfer", {"name": self.name, "token": self.token, "to": session})

        def conclude() -> None:  # the engine calls this too, because the caller may be interrupted
            if not write.error:
                self.end("CLAIM_TRANSFERRED", "the leadership was transferred")
            self._transferring = not write.error or getattr(write.error, "code", "") == "CLAIM_TRANSFERRED"
            self.needs_release = self.needs_release and not self._transferring

        write.wakers[conclude] = None
        try:
            await self._write(write, blocking)
        except Lost as e:
            if e.code != "CLAIM_TRANSFERRED" or not write.sequence:  # otherwise only the response was lost
                raise
        finally:
            if write.is_set:
                conclude()

    async def _write(self, write: _Write, blocking: bool) -> _Message:
        """Send a request of the holder exactly once. It raises Lost if the claim is over."""
        self.engine.check_open()
        self.check()
        self.engine.post(self._start_write, write, until=write)
        return await write.result(blocking)

    def inspect(self, now: float) -> float:
        """Give the hold back if nobody can release it any more, and end it at its deadline. Return the deadline of a held lock."""
        guarded = self.guard is not None  # before handle_end, which tells no caller whose acquire has yet to return
        abandoned = self.is_abandoned()  # before given_back, because a with statement gives its hold back before it abandons it
        if guarded and self.scoped and self.delivered and not self.given_back:
            self._warn_of_missing_exit(abandoned)
        if self.is_stranded() and not self.given_back:
            if self.is_live():
                self.end("NOT_HOLDER", "the event loop of its task was closed")
            abandoned = not self.delivered or now > self.kept_until()  # a thread that the task has started may still work
        elif self.token and not self.delivered and (now >= self.take_deadline or not self.is_live()):
            self.is_overdue = self.is_overdue or self.is_live()  # before the decision, because the caller reads it right after
            abandoned = not self.decide_delivery(False) or abandoned
        if self.health:
            self.health.inspect(now)
        if abandoned or self.given_back:
            if not self._is_closing or self._has_stepped_down:
                self.give_back()
        elif not self.is_live():
            self.handle_end()
            if self.runs_leader_function:
                self._log_ignored_loss(now)
            if not guarded and now > self.kept_until():  # until then, Client.close confirms the stop
                self.engine.holds.pop(self, None)
        elif self.token:
            dispatcher = self.engine.dispatcher
            dispatcher.inspect_at = min(dispatcher.inspect_at, self.max_hold_deadline)
            if self.loop and self.delivered:
                self._loop_monitor = self._loop_monitor or _LoopMonitor(self.loop, now)
                self._loop_monitor.inspect(self.name, now)
            return self.deadline
        return math.inf

    def _log_ignored_loss(self, now: float) -> None:
        seconds = now - self._ended_at
        if seconds >= max(self.options.lock_delay, _MIN_RETURN_TIME) and now >= self._ignored_loss_logged_at + _WARNING_INTERVAL:
            self._ignored_loss_logged_at = now
            message = "election %r: the leader's function has not returned %.0f s after the loss, so this replica is not a standby"
            _log_later(logging.ERROR, message, self.name, seconds)

    def step_down(self, why: str) -> None:
        """End the leadership of an unhealthy leader. It resigns when its work has stopped, or else after the lock delay."""
        session = self._session
        self.end(_UNHEALTHY, why)
        if not session or not self.is_unhealthy():
            return
        self.confirm_at = self._ended_at + self.options.lock_delay
        self._has_stepped_down = self.needs_release = True
        self._resign_reason = ""
        self.handle_end()
        renewals = self.engine.dispatcher.renewals
        renewals.add(session, _now())  # until the resignation, or a lock delay longer than the TTL would end the term as expired
        renewals.renew_soon(session)
        self._close()

    def _finish_step_down(self) -> None:
        if not self._is_work_cancelled:
            self.confirm_at = self.engine.dispatcher.inspect_at = min(self.confirm_at, _now())
        self._forget()

    def _warn_of_missing_exit(self, abandoned: bool) -> None:
        guard = self.guard
        if not guard or not guard.is_over() or guard.was_exited():
            return
        if abandoned:
            _log_later(logging.WARNING, "releasing %r, whose __exit__ was not called; acquire() needs no reference", self.name)
        elif guard.lost_its_statement() and guard.keeps_hold() and not guard.warned:
            guard.warned = True
            advice = "it stays held until release() is called, or its object is garbage collected"
            message = "keeping %r, whose with statement or ExitStack is gone without calling __exit__; %s"
            _log_later(logging.WARNING, message, self.name, advice)

    def _start_session(self, wait: _Wait) -> None:
        if self.is_live():
            self._session = _Session(self, wait)
            self.engine.dispatcher.start(self._session)

    def _renew(self) -> None:
        if self._session:
            self.engine.dispatcher.renewals.renew_soon(self._session)

    def _start_write(self, write: _Write) -> None:
        over = self.over()
        if over or not self._session:
            write.fail(over or Lost("NOT_HOLDER", f"{self.name}: it is not held yet"))
        else:
            self._transferring = self._transferring or write.operation == "transfer"
            self._session.add_write(write)

    def handle_end(self) -> None:
        """Stop the keep-alives of a hold that is over. Log a loss and tell the holder, once."""
        error = self.over()
        if not error:
            return
        self.ended.set()  # the thread that ended the hold may have been interrupted
        self.decided.set()
        if self.health:
            self.health.stop(self)
            self.health = None  # the two refer to each other
        if self._session:
            self._session.stop(error)
        if self.is_lost() and self.delivered and not self.has_work_ended and not self._is_loss_reported:
            self._is_loss_reported = True
            if error.code != "CLOSED":
                _log_later(logging.WARNING, "lost %s %s", "lock" if self.kind == "locks" else "election", error)
            if self.on_loss:
                self.on_loss(self, error)

    def _close(self) -> None:
        """End the session, and the claim with it. If no node answers, its TTL ends it."""
        if self._is_closing:
            return
        self._is_closing = True
        if not self._has_stepped_down:
            self.handle_end()
        session, self._session = self._session, None  # the two refer to each other
        if not session:
            self.mark_closed()
            self.withdrawn.set()
        elif self.delivered:
            if self.confirm_at > _now():
                self.engine.delayed[self] = None
            self._release(session).start()
        else:  # if the claim was granted meanwhile, the cancellation gives the next holder its predecessor's value
            steps = [("cancelClaim", {"claimSequence": session.claim_sequence})] if session.claim_sequence else []
            _Closing(self, session, steps, "", ends_claim=True).start()

    def _release(self, session: _Session) -> _Closing:
        """Return the task that releases the hold. After a loss, its request confirms that the work has stopped."""
        is_session_over = self._reasons["first"][0] == "SESSION_OVER"
        steps: list[_Request] = []
        # A session that its holder has given up may still live, and its interrupted work must not count as released.
        if self.needs_release and (not is_session_over or "lockDelayMs" in self.options.fields):
            fields = {"token": self.token, "ended": True, **({"reason": self._resign_reason} if self._resign_reason else {})}
            if self._has_stepped_down:
                fields["unhealthy"] = True
            steps = [("release" if self.kind == "locks" else "resign", {**fields, "name": self.name})]
        ends_claim = (not self._was_lost if steps else self._transferring) and not self._has_temporary_keys
        return _Closing(self, session, steps, _LOST if is_session_over else "", ends_claim)

    def mark_closed(self) -> None:
        if self.on_closed:
            self.on_closed(self)
        if self.ticket:
            self.ticket.leave()
        self.on_closed = None  # it is part of a reference cycle
        if not self._has_stepped_down:  # otherwise the work may still run
            self._forget()
        super().mark_closed()

    def _forget(self) -> None:
        self.outer = []  # with hand-over-hand locking, each hold would keep all earlier holds
        self.engine.holds.pop(self, None)
