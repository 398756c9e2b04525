"""One acquisition of a lock or a leadership: its state, its writes and its release."""

from __future__ import annotations

import contextlib
import itertools
import logging
import os
import threading
import weakref
from typing import Any, Callable, Dict, List, Mapping, Optional, Protocol

from ._callers import _Caller
from ._clock import _jitter, _now
from ._connections import _FirstAttempt, _Interrupter
from ._errors import ConchError, Lost
from ._events import _Event, _Ticket
from ._guard import _Guard
from ._hold_state import _HoldState
from ._limits import _FIRST, _LEAST, _MAX_PAUSE, _RENEWED, _REPEAT
from ._observer import _Observer
from ._options import _Options
from ._runtime import _Runtime
from ._term_reason import _LOST, _term_reason
from ._transport import _max_transfer
from ._workers import _Job, _log_later, _workers

_OPENING_GRACE = 0.25  # seconds for which a withdrawal waits for the response to OpenSession, before it asks for the session itself
_MAX_WITHDRAWALS = 4096  # that a process retries in the background; further claims end with their TTL


class _HoldMonitor(Protocol):
    """What a hold needs of the monitor of its process."""

    def wake(self) -> None: ...

    def remove(self, hold: _Hold) -> None: ...


class _Hold(_HoldState):
    """A hold is requested, then held, and then lost or released. It never comes back from these two.

    Its methods that send requests run on worker threads. The others may also run on a caller's thread.
    """

    def __init__(self, runtime: _Runtime, monitor: _HoldMonitor, options: _Options, owner: _Caller, waiter: _Caller, scoped: bool) -> None:
        super().__init__(runtime.transport, options, monitor.wake)
        self.runtime, self.options, self._monitor = runtime, options, monitor
        self.process = os.getpid()

        # Who uses the hold.
        self.owner = weakref.ref(owner)  # the thread or task that asked for it
        self.waiter = weakref.ref(waiter)  # the thread or task that was suspended until the grant
        self.releaser: Optional[weakref.ref[_Caller]] = None
        self.blocked_thread: Optional[threading.Thread] = None  # that waited for it, if a task did not
        self.scoped = scoped  # it belongs to a with statement
        self.guard: Optional[_Guard] = None  # None: only a call of release ends the hold
        self._delivery: Dict[str, bool] = {}  # has the first decision whether its caller gets it, which setdefault makes
        self.given_back = False
        self.tickets: List[_Ticket] = []  # its places at the gates of the client
        self.was_queued = False  # it has waited at one of them
        self.on_loss: Optional[Callable[[_Hold, Lost], None]] = None
        self.on_closed: Optional[Callable[[_Hold], None]] = None

        # Its requests, and their results.
        self.names: List[str] = []  # of all granted locks
        self.grant: Mapping[str, Any] = {}  # the response that granted the claim
        self.opening: Optional[Dict[str, Any]] = None  # finds the session while an OpenSession with the claim has no response
        self.opening_timed_out = False
        self.writing = threading.Lock()  # held while the session is opened or writes
        self.sequences = itertools.count(1)  # of the requests that change something
        self.needs_release = False  # closing the session is not enough, because it would not count as a release
        self._resign_reason = ""
        self._has_temporary_keys = False

        # How it ends.
        self.observer = _Observer(self)
        self.opening_interrupter = _Interrupter(_Event())
        self.closing: _Job[None] = _Job(self._close)
        self._first_close = _FirstAttempt("CloseSession", self._prepare_close, _FIRST / 2)
        self.withdrawn = _Event()  # the client has stopped trying to withdraw the claim, which may be long after closing
        self.requeues = False  # its caller waits for withdrawn, and then requests the lock again
        self._claim_sequence = 0  # of the claim to withdraw; 0: none was made
        self._withdrawal_pending = False  # the cluster has not confirmed the withdrawal of the claim
        self.left_behind = ""  # says what may then stay held
        self._reporting = threading.Lock()  # taken by the thread that reports the loss
        self._warning = threading.Lock()  # taken by the thread that warns of left_behind
        self._closing_submitted = False
        self._was_lost, self._given_back_at = False, 0.0

    @property
    def delivered(self) -> bool:
        """Whether its caller has got the hold."""
        return self._delivery.get("first", False)

    def decide_delivery(self, deliver: bool) -> bool:
        """Report whether the caller gets the hold. The caller and Client.close may race for that, and the first of them decides."""
        return self._delivery.setdefault("first", deliver)

    def over(self) -> Optional[Lost]:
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

    def kept_until(self) -> float:
        """Return until when at most the cluster keeps the place of the hold, if it was lost and is never released."""
        return self.deadline + self.options.session_ttl + float(self.options.fields.get("lockDelayMs", 0)) / 1000

    def report_loss(self) -> None:
        """Log that the hold was lost and tell its holder, once. The holder's own release or transfer is no loss."""
        lost = self._was_lost if self.given_back else not self.is_live()
        error = self.over() if lost and self.delivered else None
        if error and not (self._transferring and error.code == "CLAIM_TRANSFERRED") and self._reporting.acquire(False):
            if error.code != "CLOSED":
                self._log_loss(error)
            if self.on_loss:
                self.on_loss(self, error)

    def _log_loss(self, error: Optional[Lost]) -> None:
        _log_later(logging.WARNING, "lost %s %s", "lock" if self.kind == "locks" else "election", error)

    def note_outcome(self, error: Optional[BaseException]) -> None:
        """Note how a leader's work has ended, for its resignation."""
        if self.kind != "elections" or self.over():
            return
        reason = _term_reason(error, self.grant.get("predecessor", {}))
        if reason is not None:
            self._resign_reason, self.needs_release = reason, True

    def give_back(self) -> None:
        """Start to release the hold, or to withdraw it if its caller never got it. The job closing does the rest."""
        if self.process != os.getpid():  # the hold is the parent's
            return
        self.end_if_reported()
        lost = not self.is_live()  # before given_back, or another thread's release could pass for a loss
        if not self.given_back:
            self._was_lost, self._given_back_at = lost, _now()
            self.given_back = True
        if not self._closing_submitted:
            self.end("NOT_HOLDER", "it was released")
            multiplexer = self.runtime.multiplexer
            multiplexer.submit(multiplexer.releases, self.closing, self._first_close, inline=True)
            self._closing_submitted = True

    def put(self, key: str, value: str, temporary: bool) -> None:
        self._has_temporary_keys = self._has_temporary_keys or temporary
        self._write_key(key, {"put": {"key": key, "value": value, "session": self.session if temporary else 0}})

    def put_if_unchanged(self, key: str, value: str, revision: int) -> int:
        """Set a key if it was last changed at a revision, or is missing for revision 0. Return the new revision, or 0 if not."""
        txn = {"compares": [{"target": "MOD", "key": key, "number": revision}], "success": [{"put": {"key": key, "value": value}}]}
        done = self._write_key(key, {"txn": txn})
        return int(done["revision"]) if done["results"][0]["txn"].get("succeeded") else 0

    def _write_key(self, key: str, operation: Mapping[str, Any]) -> Dict[str, Any]:
        done = self._write("Txn", {"compares": [self.compare()], "success": [operation]})
        if not done.get("succeeded"):
            self.end("NOT_HOLDER", f"another may hold it, and {key} was not written")
            self.check()
        return done

    def set_value(self, value: str) -> None:
        self.needs_release = True  # so that the next holder can tell a finished predecessor from a failed one
        fields = {"name": self.name, "token": self.token, "value": value}
        self._write("Proclaim", {**fields, "lock": True} if self.kind == "locks" else fields)

    def transfer(self, session: str) -> None:
        self._transferring = True
        try:
            self._write("Transfer", {"name": self.name, "token": self.token, "to": session})
        except ConchError as e:
            self._transferring = False
            if e.code in _REPEAT:
                self.end("NOT_HOLDER", "the outcome of the transfer is unknown, so another candidate may lead")
            raise
        self.needs_release = False
        self.end("CLAIM_TRANSFERRED", "the leadership was transferred")

    def _write(self, method: str, fields: Mapping[str, Any]) -> Dict[str, Any]:
        """Send a request of the holder exactly once. It raises Lost if the claim is over."""
        with self.writing:
            self.check()
            sequence = next(self.sequences)  # with it a repeated request takes effect once
            body = {**fields, "session": self.session, "sequence": sequence, "acked": sequence - 1}
            try:
                return self._send_write(method, body)
            except ConchError as e:
                if e.code not in ("NOT_HOLDER", "SESSION_NOT_FOUND"):
                    raise
                with contextlib.suppress(ConchError):
                    self.observer.verify(self.transport.timeout())  # finds the reason
                if self.reported_end:
                    self.ended.wait(_LEAST)  # for the operator's reason
                self.check()
                raise

    def _send_write(self, method: str, body: Mapping[str, Any]) -> Dict[str, Any]:
        """Repeat a write until the session's deadline. A large write can outlast that, and gets a second period after a renewal."""
        transfer = _max_transfer(body)
        try:
            return self.transport.repeat(method, body, self.deadline, transfer=transfer)
        except ConchError as e:
            if not transfer or e.code not in _REPEAT or not self.is_live():
                raise
        return self.transport.repeat(method, body, self.deadline, transfer=transfer)

    def _prepare_close(self) -> Optional[Dict[str, Any]]:
        """Return the body of CloseSession, if the release needs no other request."""
        if not self.delivered or self._was_lost or self.needs_release or self._transferring:
            return None
        self.observer.interrupter.interrupt()
        return {"session": self.session}

    def _close(self) -> None:
        """End the session, and the claim with it. If no node answers, its TTL ends it."""
        try:
            self.report_loss()
            self.observer.interrupter.interrupt()
            if self._first_close.response is not None:
                return
            if self.delivered:
                until = self._close_deadline()
                if self._was_lost and self.reason_unknown:
                    self._find_reason((_now() + until) / 2)  # the rest is for the release
                if self._is_session_over() and "lockDelayMs" not in self.options.fields:
                    self.needs_release = False  # the session may still live, and its interrupted work must not count as released
                empty = self._release(until) if self.needs_release else self._transferring
                self._close_session(empty, until)
            else:
                self._withdraw()
        finally:
            if self.on_closed:
                self.on_closed(self)
            self.on_closed = self._first_close.prepare = None  # they are parts of reference cycles
            for ticket in self.tickets:
                ticket.leave()
            self._monitor.remove(self)

    def _close_deadline(self) -> float:
        """Return until when a caller waits: while the session is safe and any node responds, and at least for one response."""
        return min(max(self.deadline, _now() + _FIRST), max(self._given_back_at, self.transport.served) + _LEAST)

    def _is_session_over(self) -> bool:
        """Report whether the holder has lost its session, or has given the session up."""
        return self.delivered and self._reasons["first"][0] == "SESSION_OVER"

    def _find_reason(self, until: float) -> None:
        """Replace NOT_HOLDER with the cluster's reason for the loss, and add an operator's reason to SESSION_OVER."""
        if self._reasons["first"][0] == "SESSION_OVER" and (reason := self.observer.read_operator_reason(until)):
            self._reasons["first"] = "SESSION_OVER", reason
            self._log_loss(self.over())
        if self._reasons["first"][0] != "NOT_HOLDER" or not self.request:
            return
        try:
            self.transport.repeat(self.method, self.request, until)
        except ConchError as e:
            if e.code.startswith("CLAIM_"):
                self._reasons["first"] = e.code, e.message

    def _release(self, until: float) -> bool:
        """Report whether the claim was released. The request also confirms that the work has stopped, in case the claim was lost."""

        def send(name: str, **fields: object) -> None:
            body = {"session": self.session, "sequence": next(self.sequences), "name": name, "token": self.token, "ended": True, **fields}
            self.transport.repeat("Release" if self.kind == "locks" else "Resign", body, until)

        if not self._was_lost:
            try:
                send(self.name, **({"reason": self._resign_reason} if self._resign_reason else {}))
                return True
            except ConchError:
                return False  # the end of the session ends the claim, too
        for name in self.names:  # below feature level 7, each lock has a delay of its own
            with contextlib.suppress(ConchError):  # the lock delay then runs its full length
                send(name)
        return False

    def _withdraw(self) -> None:
        """Cancel a claim that its caller never held. If it was granted meanwhile, the next holder gets its predecessor's value."""
        while not self.writing.acquire(True, _OPENING_GRACE):
            self.opening_interrupter.interrupt()
        self._claim_sequence = self.request["sequence"] if self.request else 0
        self.writing.release()
        if not self.opening_interrupter.was_sent:  # as for most calls in an outage, whose withdrawals would delay releases after it
            self.opening = None
        self._withdrawal_pending = bool(self._claim_sequence or (self.opening and not self.session))
        if not self.opening_timed_out:  # otherwise the caller has waited long enough for this cluster
            self._send_withdrawal(self._close_deadline())
        if self._withdrawal_pending:
            self.runtime.unconfirmed[self.warn_if_unconfirmed] = None
        self._continue_withdrawal()

    def _continue_withdrawal(self) -> None:
        """Retry in the background while the client lives. Sessions outlast an outage, so the claim could otherwise be granted."""
        pool = _workers().withdrawals
        if self._withdrawal_pending and not self.transport.closed.is_set:
            if self.requeues or pool.queued() < _MAX_WITHDRAWALS:
                job = pool.submit(_Job(self._retry_withdrawal))
                if not job.was_cancelled:
                    return
            self.warn_if_unconfirmed()
        if not self.transport.closed.is_set:  # otherwise Client.close warns
            self.runtime.unconfirmed.pop(self.warn_if_unconfirmed, None)
        self.withdrawn.set()

    def _retry_withdrawal(self) -> None:
        try:
            if not self.transport.closed.is_set:
                error = self._send_withdrawal(_now() + self.transport.timeout(), self.transport.closed)
                if error and self._withdrawal_pending:
                    self.runtime.warn_if_unauthenticated(self.name, error)
                    self.transport.closed.wait(_jitter(_MAX_PAUSE))
        finally:
            self._continue_withdrawal()

    def _send_withdrawal(self, until: float, stop: Optional[_Event] = None) -> Optional[ConchError]:
        """Cancel the claim and close the session. Return the error with which the cancellation has failed, if any."""
        error = None
        try:
            if not self.session and self.opening:  # the unanswered request may have acquired the lock, as sequence number 1
                self.session = self.transport.repeat("OpenSession", self.opening, until, stop)["session"]
                self._claim_sequence = next(self.sequences)
            if self._claim_sequence:
                body = {"session": self.session, "sequence": next(self.sequences), "claimSequence": self._claim_sequence}
                self.transport.repeat("CancelClaim", body, until, stop)
        except ConchError as e:
            error = e
        code = error.code if error else ""
        self._withdrawal_pending = code in _RENEWED
        if not self.session and not self._withdrawal_pending:
            self.opening = None
        if self.session:
            # The end of the session ends the claim too, but not its minimum hold time.
            may_stay = self._withdrawal_pending or (code.startswith("SESSION_") and self.options.fields.get("atLeastMs"))
            self.left_behind = self._describe_left_behind() if may_stay else ""
            self._close_session(not self._claim_sequence, until)
        return error

    def warn_if_left_behind(self) -> None:
        """Log once what may stay held after the withdrawal."""
        if self.left_behind and self._warning.acquire(False):
            _log_later(logging.WARNING, "%s", self.left_behind)

    def warn_if_unconfirmed(self) -> None:
        """Also warn if no node has answered the request that opens the session, which may have acquired the lock."""
        if self._withdrawal_pending:
            self.left_behind = self._describe_left_behind()
        self.warn_if_left_behind()

    def _describe_left_behind(self) -> str:
        names, fields = ", ".join(item["name"] for item in self.options.items), self.options.fields
        seconds = self.options.session_ttl + (fields.get("atLeastMs", 0) + fields.get("lockDelayMs", 0)) / 1000
        return f"the cluster did not confirm the cancellation, so {names} may stay held for up to {seconds:.10g} s"

    def _close_session(self, empty: bool, until: float) -> None:
        """Close the session. Nobody waits for that if it has neither a claim nor keys.

        For a lost claim without a delay of its own, this request confirms that the work has stopped, even after the session's end.
        """
        body = {"session": self.session, "reason": _LOST} if self._is_session_over() else {"session": self.session}

        def close() -> None:
            with contextlib.suppress(ConchError):  # it is over, or will be
                self.transport.repeat("CloseSession", body, until, first=self._first_close)

        if not empty or self._has_temporary_keys or not _workers().close_in_background(close):
            close()
