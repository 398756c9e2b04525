"""Acquires and releases the holds of a lock object, on the caller's thread. See _events for the rules of such code."""

import asyncio
import logging
import math
import os
import threading
import weakref
from collections.abc import Awaitable, Callable, Sequence

from ._callers import _Caller, _caller, _running_task
from ._clock import _jitter, _now
from ._dispatcher import _SILENCE_TIMEOUT
from ._engine import _Engines, _process_has_token
from ._errors import _UNHEALTHY, ConchError, Lost, NotGranted, _client_closed, _forked, _invalid, _started_late
from ._events import _Ticket, _wait_for, _wait_for_cleanup
from ._health import _HealthMonitor
from ._hold import _Hold
from ._holds import _enclose, _enclosing, _enclosing_holds, _Holds, _protecting_holds
from ._loss import _LossHandler
from ._messages import _is_transient, _utf8
from ._options import _Options
from ._retry_log import _RetryLog
from ._scope import _Scope
from ._session import _OUTAGE_GRACE, _SESSION_ENDED, _Wait
from ._waiting import _Waiting
from ._workers import _EXIT_TIMEOUT, _log_later

_YEAR = 31536000.0  # seconds; the cluster counts no longer wait
_MAX_UNDER = 64  # tokens in one request, as the cluster allows
_CHECK_INTERVAL = 1.0  # seconds between two calls of a _WaitCheck
_INTERRUPTED_WAIT = 1.0  # seconds for which an interrupted caller waits for its withdrawal
_REQUEUE_PAUSE = 0.5  # seconds at most
_TAKE_TIMEOUT = 15.0  # seconds in which a caller must take its first grant; the time doubles with each grant that is given back
_TAKE_PART = 0.1  # of a maximum hold time; it replaces _TAKE_TIMEOUT if it is shorter
_MAX_MISSED_GRANTS = 10  # after which a call with a timeout gives up, and any other call warns
_EXIT_PAUSE = 2 * _EXIT_TIMEOUT  # for which a daemon thread keeps waiting at exit, so that it ends with the process and prints no error

type _WaitCheck = Callable[[], Awaitable[None]]  # called while a claim is queued; an exception withdraws the claim


class _Lock:
    """What a lock object shares with the objects that its with statements yield."""

    def __init__(self, engines: _Engines, options: _Options, under: Sequence[Callable[[], _Hold | None]]) -> None:
        self.engines, self.options = engines, options
        self._under = under  # each returns the present hold of a lock that the caller has named
        self.wait_check: _WaitCheck | None = None  # set by a call of once, which has the object to itself
        self.is_job = False  # likewise
        self.health: _HealthMonitor | None = None  # set by a call of lead, which also has the object to itself
        self.holds = _Holds(options.exclusive)
        self._holds_after_fork: dict[int, _Holds] = {}  # by process ID, so that the threads of a child agree on one

    async def acquire(self, scope: _Scope, wait: float | None, caller: _Caller, blocking: bool, scoped: bool) -> _Hold:
        """Return a hold that is granted. A waiter that loses its session or misses its grant queues again for the rest of its timeout."""
        wait = self._check_arguments(wait)
        if self.holds.process != os.getpid():  # this is a copy of the parent's, whose threads are not here
            self.holds = self._holds_after_fork.setdefault(os.getpid(), _Holds(self.options.exclusive))
        began, waiter = _now(), caller if blocking else _caller()  # under asyncio.wait_for, the waiter is not the caller
        await self._clear_the_way(caller, waiter, wait, blocking)
        self.holds.remember(caller, None)
        named = [h for h in [present() for present in self._under] if h and h.token and not h.given_back and h.process == os.getpid()]
        outer = _enclosing_holds()
        waiting = _Waiting(began, wait, named + _protecting_holds(outer, caller) if outer else named[:], blocking)
        has_waited = False  # until then an unreachable cluster is an error, because the endpoints may be wrong
        is_repeated, missed_grants, missed_log = False, 0, None
        take_timeout = min(_TAKE_TIMEOUT, self.options.at_most * _TAKE_PART or math.inf)
        while True:
            waiting.check_outer()
            hold = self._new_hold(scope, caller, waiter, blocking, scoped)
            hold.outer = named + outer
            try:
                await self._wait_for_turn(hold, waiting)
                if self.health:
                    await self.health.admit(hold, waiting)
                enclosing = [h for h in self._enclosing_locks(waiter) if h not in named][: max(0, _MAX_UNDER - len(named))]
                under = [h.token for h in named if h.is_live()]
                hold.request(_Wait(began, wait, under, [h.token for h in enclosing], take_timeout))
                await self._wait_for_grant(hold, waiting)
                self._deliver(hold, caller)
                return hold
            except BaseException as e:  # also Ctrl-C and cancellation: nobody waits for the claim any more
                if hold.process != os.getpid() and isinstance(e, ConchError):  # a child has inherited the greenlet that waits
                    raise _forked() from None
                if hold.was_withdrawn_at_exit and isinstance(e, ConchError):
                    await _wait_for((), _EXIT_PAUSE, blocking)
                    raise ConchError("CLOSED", "the process is exiting") from None
                has_waited = has_waited or bool(hold.session) or (hold.was_queued and hold.engine.dispatcher.served > -math.inf)
                is_missed = isinstance(e, ConchError) and (hold.is_overdue or e.code == "CLAIM_EXPIRED")
                missed_grants += is_missed
                may_requeue = not waiting.has_lost_outer() and _may_requeue(e, hold, has_waited, is_missed)
                # A grant that the caller has missed says nothing about other holders, so it is worth a late attempt.
                may_be_late = missed_grants < _MAX_MISSED_GRANTS if is_missed else bool(hold.token) and not is_repeated
                hold.requeues = may_requeue and (waiting.has_time_left() or may_be_late)
                hold.give_back()
                if not hold.requeues:
                    error = _error_for_waiter(e, hold, waiting)
                    if may_requeue and isinstance(e, Lost) and not hold.is_unhealthy():
                        error = _started_late(hold.name) if is_missed else _outage_error(hold)
                    await _await_withdrawal(hold, error, blocking)
                    if isinstance(e, ConchError) and (over := hold.over()) and over.code == "CLOSED":
                        raise _client_closed() from None
                    if error is e:
                        raise
                    raise error from None
                cause = "the program was blocked, so its grant was given back" if hold.is_overdue else str(e)
                if hold.session or not hold.is_unhealthy():  # the health checks have their own log
                    _log_later(logging.INFO, "%s; requesting %r again", cause, hold.name)
            if is_missed and missed_grants >= _MAX_MISSED_GRANTS:
                missed_log = missed_log or _RetryLog()
                missed_log.warn("%r: %s; requesting it again", hold.name, _started_late(hold.name))
            await _withdraw_for_certain(hold, waiting)
            is_repeated = True
            if hold.is_overdue:
                take_timeout *= 2

    def _deliver(self, hold: _Hold, caller: _Caller) -> None:
        self._check_conflict(hold)
        if hold.is_too_late_to_start():  # the engine may have been stalled too
            hold.is_overdue = True
            raise _started_late(hold.name)
        self.holds.remember(caller, hold)
        if not hold.decide_delivery(True):
            raise hold.over() or _client_closed()
        if hold.kind == "elections":
            _log_later(logging.INFO, "election %r: elected with token %d", hold.name, hold.token)
        if hold.ended.is_set:
            hold.engine.post(hold.handle_end)  # it reports a loss since the grant

    def _check_conflict(self, hold: _Hold) -> None:
        """Reject a lock whose name is that of another process's leadership. Candidates and jobs only warn, so that no service stops."""
        token = hold.grant.get("conflictToken")
        if not token or _process_has_token(token):
            return
        if hold.kind == "elections":
            _log_later(logging.WARNING, "election %r: a lock of that name is held, and does not exclude a leader: rename one", hold.name)
            return
        names, problem = ", ".join(hold.names), "an election of that name has a leader, which a lock does not exclude: rename the lock"
        if not self.is_job:
            raise _invalid(names, problem)
        _log_later(logging.WARNING, "job %r: %s", names, problem)

    def _check_arguments(self, wait: float | None) -> float | None:
        name, ttl = self.options.name, self.options.ttl
        if not name:
            raise _invalid("name", "it is empty: 1 to 512 bytes are allowed")
        _utf8(name)
        if "atLeastMs" in self.options.fields and self.options.items[0].get("mode", "EXCLUSIVE") != "EXCLUSIVE":
            raise _invalid(name, "at_least requires an exclusive lock, so it cannot be combined with shared or capacity")
        if not (0 < ttl < _YEAR and (wait is None or wait >= 0)):
            raise _invalid(name, f"wait {wait}, ttl {ttl}: want seconds")
        return None if wait is None or wait >= _YEAR else wait

    async def _clear_the_way(self, caller: _Caller, waiter: _Caller, wait: float | None, blocking: bool) -> None:
        """Give back the holds that are over for this caller, and raise if it would wait for itself."""
        name, turn = self.options.name, self.holds.turn
        thread = threading.current_thread() if blocking and _running_task() else None  # the call stops all tasks of this thread
        for hold in list(self.holds.open):
            own = hold.waiter() is waiter or (thread is not None and hold.blocked_thread is thread)
            lost = hold.delivered and (own or hold.owner() is caller) and (turn or not hold.scoped) and hold.over()
            if lost or hold.is_abandoned() or (own and hold.given_back):
                await self.release(hold, caller, False, blocking)
            elif own and turn and wait is None:
                raise _invalid(name, "this thread or task holds it already, and would wait for itself")
        # The cluster finds the other deadlocks. It cannot know of elections, or that a signal handler has interrupted a wait.
        for hold in _enclosing.get() if wait is None else ():
            unknown = not hold.delivered or (hold.scoped and hold.kind == "elections")
            if unknown and hold.waiter() is waiter and self._is_active_here(hold) and self.options.excludes(hold.options):
                raise ConchError("DEADLOCK", f"{name}: this thread or task holds or awaits it already, and would wait for itself")

    def _is_active_here(self, hold: _Hold) -> bool:
        same_cluster = hold.engine.settings.cluster == self.engines.settings.cluster
        return same_cluster and not (hold.given_back or hold.is_abandoned() or hold.over())

    def _enclosing_locks(self, waiter: _Caller) -> list[_Hold]:
        """Return the locks that this thread or task cannot release while it waits, innermost first."""
        holds = [h for h in reversed(_enclosing.get()) if h.scoped and h.token and h.owner() is waiter]
        return [h for h in holds if h.kind == self.options.kind == "locks" and self._is_active_here(h)]

    def _new_hold(self, scope: _Scope, caller: _Caller, waiter: _Caller, blocking: bool, scoped: bool) -> _Hold:
        hold = _Hold(self.engines.current, self.options, caller, waiter, scoped)
        hold.guard, hold.on_closed = scope.guard, self.holds.remove
        hold.blocked_thread = threading.current_thread() if blocking else None
        hold.loop = None if blocking else asyncio.get_running_loop()
        if self.options.on_lost or self.options.cancel_on_loss or not blocking:
            hold.on_loss = _LossHandler(hold, caller, blocking)
        scope.hold = hold
        return hold

    async def _wait_for_turn(self, hold: _Hold, waiting: _Waiting) -> None:
        hold.engine.add_hold(hold)  # first, so that the engine undoes the further steps if the caller is interrupted
        hold.engine.check_open()
        self.holds.open[hold] = None
        _enclose(hold)
        if self.holds.turn and not await _pass_gate(hold, _Ticket(self.holds.turn), waiting):
            failing_since = hold.engine.dispatcher.router.failing_since
            if failing_since is not None and _now() - failing_since >= _OUTAGE_GRACE and not self.holds.is_held():
                raise _outage_error(hold)  # the caller in front only waits for the cluster
            raise NotGranted("WAIT_TIMED_OUT" if waiting.seconds else "HELD", f"{hold.name}: another thread of this program holds it")
        self.holds.last = hold

    async def _wait_for_grant(self, hold: _Hold, waiting: _Waiting) -> None:
        while not await waiting.wait_for((hold.decided,), _CHECK_INTERVAL if self.wait_check else None):
            if self.wait_check and waiting.seconds != 0:
                await self.wait_check()
        if hold.failure:
            raise hold.failure
        if hold.is_live() and hold.deadline - _now() < hold.ttl / 2:  # an outage has left too little of the session to begin work
            if not await waiting.wait_for((hold.renew(), hold.ended), waiting.time_left(at_least=_SILENCE_TIMEOUT)):
                raise _outage_error(hold)
        hold.check()

    def begin_release(self, hold: _Hold, caller: _Caller) -> Lost | None:
        """Start a release, which no cancellation stops. Return the loss of the hold, if this is its first release."""
        if hold.process != os.getpid():
            return hold.over()
        over = hold.over()  # before given_back, or another thread's release could pass for a loss
        lost = None if hold.given_back else over
        hold.releaser = hold.releaser or weakref.ref(caller)
        hold.give_back()
        return lost

    async def release(self, hold: _Hold, caller: _Caller, check: bool, blocking: bool) -> None:
        lost = self.begin_release(hold, caller)
        await _finish_release(hold, lost if check else None, blocking)


async def _pass_gate(hold: _Hold, ticket: _Ticket, waiting: _Waiting) -> bool:
    """Report whether a hold was admitted in time. It keeps its ticket until it is closed, wherever its caller is interrupted."""
    hold.ticket = ticket
    ticket.join()
    hold.was_queued = not ticket.is_set
    if hold.was_queued:
        await waiting.wait_for((ticket, hold.ended), waiting.time_left())
    if hold.ended.is_set:
        ticket.leave()  # another thread may have closed the hold before the ticket had joined
    hold.check()
    return ticket.is_set


async def _finish_release(hold: _Hold, lost: Lost | None, blocking: bool) -> None:
    if hold.process == os.getpid():
        await _wait_for_cleanup(hold.closed, None, blocking)
    if lost:
        raise lost


def _may_requeue(error: BaseException, hold: _Hold, has_waited: bool, is_missed: bool) -> bool:
    """Report whether a wait has ended without an answer: by a missed grant, a failed health check, an unknown session, or an outage."""
    if not isinstance(error, ConchError) or hold.was_ended_by_operator:
        return False
    return is_missed or error.code in (_UNHEALTHY, *_SESSION_ENDED) or (has_waited and _is_transient(error))


def _outage_error(hold: _Hold) -> ConchError:
    """Return the error for a wait that has timed out without the cluster's answer."""
    router = hold.engine.dispatcher.router
    if router.failing_since is not None:
        return router.describe_failure()
    return ConchError("UNAVAILABLE", f"{hold.name}: the wait has timed out before the cluster could answer")


def _error_for_waiter(error: BaseException, hold: _Hold, waiting: _Waiting) -> BaseException:
    """Return the error for a caller that never got its lock. Lost would tell the caller that its work has run without protection."""
    if isinstance(error, Lost) and not waiting.has_lost_outer() and str(error) == str(hold.over()):
        return ConchError(error.code, error.message)
    return error


async def _await_withdrawal(hold: _Hold, error: BaseException, blocking: bool) -> None:
    """Tell the caller if its lock may stay held: in the error of the client, or after an interruption in a warning."""
    withdrawn = hold.closed
    if hold.process != os.getpid():
        return
    if isinstance(error, ConchError) and not isinstance(error, Lost):  # after the loss of an enclosing lock, its work must stop soon
        await _wait_for((withdrawn,), None, blocking)
        if hold.left_behind:
            error.message += f"; {hold.left_behind}"
            error.args = (f"{error.message} ({error.code})",)
        return
    withdrawn.wakers[hold.warn_if_left_behind] = None
    if not isinstance(error, GeneratorExit) and await _wait_for((withdrawn,), _INTERRUPTED_WAIT, blocking):
        hold.warn_if_left_behind()


async def _withdraw_for_certain(hold: _Hold, waiting: _Waiting) -> None:
    """Wait for the withdrawal of a claim, for as long as the caller may. A new claim would otherwise queue behind it."""
    try:
        await waiting.wait_for((hold.closed,), None)
        if not await waiting.wait_for((hold.withdrawn, hold.engine.closed), waiting.time_left(at_least=_REQUEUE_PAUSE)):
            raise _outage_error(hold)
        if not hold.is_overdue and not hold.is_unhealthy():  # the next health check has its own pause
            await waiting.wait_for((hold.engine.closed,), _jitter(_REQUEUE_PAUSE))
    finally:
        if hold.process == os.getpid():
            hold.warn_if_left_behind()
    if hold.process != os.getpid():
        raise _forked()
