"""The task that ends a hold in the cluster: it releases or cancels the claim, and closes the session."""

import math
from collections.abc import Sequence

from ._clock import _now
from ._codec import _Message
from ._dispatcher import _SILENCE_TIMEOUT, _Request, _Task
from ._errors import ConchError
from ._events import _Event
from ._hold_state import _HoldState
from ._link import _Link
from ._session import _SESSION_ENDED, _Session

_MIN_CLOSE_WAIT = 1.0  # seconds for which a caller waits for a response, even after its session's deadline
_MAX_WITHDRAWALS = 4096  # withdrawals and releases that a client retries in the background; further claims end with their TTL


class _Closing(_Task):
    """Its caller waits while the session is safe and any node responds. After that, the task goes on in the background.

    It goes on for as long as the client is open, because no session expires during an outage. A confirmation that must wait for the
    lock delay begins in the background, and Client.close waits for it.
    """

    def __init__(self, hold: _HoldState, session: _Session, steps: Sequence[_Request], reason: str, ends_claim: bool) -> None:
        """steps precede CloseSession, which carries the reason. ends_claim: once they have succeeded, the session has nothing left."""
        super().__init__(session.dispatcher)
        self._hold, self._session, self._reason = hold, session, reason
        self._steps = [(operation, {**fields, "sequence": session.next_sequence()}) for operation, fields in steps]
        self._is_withdrawal = any([operation == "cancelClaim" for operation, _ in steps])  # until the cluster has confirmed it
        self._ends_claim = ends_claim
        self._is_in_background = False
        self._is_delayed = hold.confirm_at > self.began  # no request may be sent yet

    def start(self) -> None:
        self.dispatcher.start(self)
        if not self._may_exist():
            self._finish()
        elif self._is_delayed:
            self.dispatcher.inspect_at = min(self.dispatcher.inspect_at, self._hold.confirm_at)
            self._stop_waiting()
        elif self._session.has_timed_out:  # the caller has waited long enough for this cluster
            self._stop_waiting()
        else:
            self._release_caller_if_empty()

    def _may_exist(self) -> bool:
        """Report whether the cluster may have the session. Most calls in an outage never had a connection."""
        return bool(self._session.id) or any([link.may_deliver() for link in self._session.opening_links])

    def next_request(self, link: _Link) -> _Request | None:
        session = self._session
        if self._is_delayed:
            return None
        if not session.id:  # the nonce finds the session of the request without a response
            return "openSession", session.opening
        if not session.is_known_to(link):
            return "attachSession", {"session": session.id, "nonce": session.opening["nonce"]}
        if self._steps:
            operation, fields = self._steps[0]
            return operation, {**fields, "session": session.id}
        return "closeSession", {"session": session.id, "reason": self._reason} if self._reason else {"session": session.id}

    def on_response(self, link: _Link, operation: str, response: _Message) -> None:
        if operation == "openSession":
            self._session.id, self._session.link = response[operation]["session"], link
            self._session.enlist()
        elif operation == "attachSession":
            self._session.link = link
        elif operation == "closeSession":
            self._session.unlist()
            self._finish()
        else:
            self._steps.pop(0)
            self._confirm_withdrawal()
            self._release_caller_if_empty()

    def on_error(self, link: _Link, operation: str, error: ConchError) -> None:
        if operation == "attachSession" and self._session.is_known_to(link):  # the response to Hello has arrived meanwhile
            return
        if error.code == "UNAUTHENTICATED":
            self.dispatcher.pause(self, error)
            self.on_rejection(error)
            return
        if error.code in _SESSION_ENDED:
            self._session.unlist()
        if self._is_withdrawal and error.code in _SESSION_ENDED and self._hold.options.fields.get("atLeastMs"):
            self._hold.note_left_behind()  # the end of the session ends the claim, but not its minimum hold time
        if operation in ("openSession", "attachSession", "closeSession"):
            self._finish()
        else:  # the end of the session ends the claim, too
            self._steps.pop(0)
            self._ends_claim = False
            self._confirm_withdrawal()

    def on_link_lost(self) -> None:
        if not self._may_exist():
            self._finish()

    def on_rejection(self, error: ConchError) -> None:
        if self._is_withdrawal:
            self.dispatcher.warn_if_unauthenticated(self._hold.name, error)
        self._stop_waiting()

    def on_client_closed(self) -> None:
        if self._hold.closed.is_set and self._is_ended_by_close():  # if the caller waits, a with statement has outlasted the client
            self._give_up()

    def _is_ended_by_close(self) -> bool:
        return self._hold.engine.closed.is_set and _now() >= self._hold.confirm_at + _SILENCE_TIMEOUT

    def inspect(self, now: float) -> float:
        if self._is_delayed:
            if now < self._hold.confirm_at:
                return self._hold.confirm_at
            self._is_delayed = False
            self.dispatcher.advance(self)
        if self._is_in_background:
            if self._is_ended_by_close():
                self._give_up()
            return math.inf
        began = max(self.began, self.dispatcher.router.resumed)
        due = min(max(self._hold.deadline, began + _MIN_CLOSE_WAIT), max(began, self.dispatcher.served) + _SILENCE_TIMEOUT)
        if now < due:
            return due
        self._stop_waiting()
        return math.inf

    def _release_caller_if_empty(self) -> None:
        if self._ends_claim and not self._steps and not self._hold.closed.is_set:
            self.dispatcher.background_closes[self] = _Event()
            self._hold.mark_closed()

    def _stop_waiting(self) -> None:
        hold, dispatcher = self._hold, self.dispatcher
        if self._is_in_background:
            return
        is_useful = self._session.id or self._is_withdrawal
        if self._is_ended_by_close() or not is_useful or (len(dispatcher.withdrawals) >= _MAX_WITHDRAWALS and not hold.requeues):
            self._give_up()
            return
        self._is_in_background = True
        dispatcher.withdrawals[self] = None
        if self._is_withdrawal and self._session.id:  # the claim of an unanswered OpenSession blocks for no more than the default TTL
            hold.note_left_behind()
        self._release_callers()

    def _confirm_withdrawal(self) -> None:
        if self._is_withdrawal and self._is_in_background and self._ends_claim:
            self._hold.left_behind = ""
        self._is_withdrawal = False

    def _give_up(self) -> None:
        if self._is_withdrawal:
            self._hold.note_left_behind()
            self._hold.warn_if_left_behind()
        self._finish()

    def _finish(self) -> None:
        self.dispatcher.finish(self)
        self.dispatcher.renewals.remove(self._session)  # of a leader that has stepped down
        self.dispatcher.withdrawals.pop(self, None)
        self._hold.engine.delayed.pop(self._hold, None)
        self._release_callers()
        self._hold.withdrawn.set()

    def _release_callers(self) -> None:
        done = self.dispatcher.background_closes.pop(self, None)
        if done:
            done.set()
        self._hold.mark_closed()
