"""The task of one hold: it opens a session, makes the claim, follows the claim's events, and sends the holder's writes."""

import logging
import math
import os
import re
from typing import NamedTuple

from ._call import _Outcome
from ._clock import _now, _wall_clock
from ._codec import _Message
from ._dispatcher import _SILENCE_TIMEOUT, _Request, _Task
from ._errors import ConchError, NotGranted
from ._hold_state import _HoldState
from ._link import _Link
from ._messages import _describe_rejection, _error_of, _is_transient
from ._options import _labels, _with_defaults
from ._standby_log import _StandbyLog
from ._supervisor import _connect_supervisor
from ._workers import _log_later

_SAFE = 0.9  # of the TTL: the part in which the holder may rely on its session
_MAX_COMBINED_TTL = 10.0  # seconds; a claim with a longer TTL does not travel with OpenSession
_SEPARATE_CLAIMS = 60.0  # seconds for which sessions open without their claims, after a node has rejected the combination
_OUTAGE_GRACE = 1.0  # seconds after its timeout for which a waiter awaits the response of a cluster that is failing
# Work may start until this part of its maximum hold time has passed, or these seconds if they are longer, which round trips may need.
_MAX_UNUSED_PART, _MIN_START_TIME = 0.2, 1.0
_SESSION_ENDED = "SESSION_NOT_FOUND", "SESSION_OVER"
_random_bytes = getattr(os, "getrandom", os.urandom)  # urandom releases the interpreter lock, so the engine would queue behind callers


class _Wait(NamedTuple):
    """How a caller waits for a grant."""

    began: float
    seconds: float | None  # None: forever
    under: list[int]  # the tokens of the locks that the caller holds, and has named
    enclosing: list[int]  # the same for the locks of its with statements
    take_timeout: float  # seconds after which a grant is given back if the caller has not taken it


class _Write(_Outcome):
    """A request of a holder, which takes effect once."""

    def __init__(self, operation: str, fields: _Message) -> None:
        super().__init__()
        self.operation, self.fields = operation, fields
        self.sequence = 0  # a retry keeps it
        self.was_rejected = False  # because the claim is over; it is repeated unless the session's state then says why


class _Session(_Task):
    """Each hold has a session of its own. When the hold ends, this task stops, and a _Closing continues with its attributes."""

    # CPython slows down on objects with over 30 attributes in a dictionary. An attribute that is missing here still works.
    __slots__ = (
        "_hold", "_wait", "ttl", "_operation", "id", "_nonce", "opening", "opening_links", "has_timed_out", "link", "sequence",
        "acknowledged", "_created", "_may_combine", "_was_combination_rejected", "_may_fill_quota", "_is_attached", "_sent",
        "_supervisor", "_is_listed", "claim_sequence", "_under", "_is_claimed", "_was_queued", "_standby_log", "_grant", "_needed",
        "_writes",
    )

    def __init__(self, hold: _HoldState, wait: _Wait) -> None:
        super().__init__(hold.engine.dispatcher, math.inf if wait.seconds is None else wait.seconds)
        self._hold, self._wait, self.ttl = hold, wait, hold.ttl
        self._operation = "acquire" if hold.kind == "locks" else "campaign"

        # The session.
        self.id = 0
        self._nonce: bytes = _random_bytes(16)
        self.opening = {"nonce": self._nonce, "ttlMs": round(hold.options.session_ttl * 1000), "labels": _labels()}
        self.opening_links: list[_Link] = []  # that OpenSession was sent on
        self.has_timed_out = False  # while the cluster was failing
        self.link: _Link | None = None  # on which the session was last opened or attached
        self.sequence = 0  # of its last request that changes something
        self.acknowledged = -math.inf
        self._created = 0  # the Unix time in milliseconds that makes OpenSession with a claim safe to repeat
        self._may_combine = self._is_easy_to_abandon() and self.began >= self.dispatcher.separate_until
        self._was_combination_rejected = self._may_fill_quota = False
        self._is_attached = False  # the current link gets its events, and none was missed
        self._sent = -math.inf  # when the last request was sent
        self._supervisor = _connect_supervisor()  # which must have seen this process alive before a session exists
        self._is_listed = False  # with the supervisor

        # The claim.
        self.claim_sequence = 0  # of the claim that the cluster may have; 0: it has none
        self._under = wait.under + wait.enclosing
        self._is_claimed = False  # the cluster has queued or granted it
        self._was_queued = False
        self._standby_log: _StandbyLog | None = None  # of a candidate that was queued
        self._grant: _Message | None = None
        self._needed = self.ttl / 2  # how much of the session must remain for the grant to be handed over
        self._writes: list[_Write] = []  # one for each caller that waits

    def _is_easy_to_abandon(self) -> bool:
        """Report whether OpenSession may carry the claim. Such a claim is hard to cancel, so it must not block for long, or preempt."""
        fields = self._hold.options.fields
        return self.ttl <= _MAX_COMBINED_TTL and not fields.get("atLeastMs") and not fields.get("preempt")

    def is_known_to(self, link: _Link) -> bool:
        """Report whether the ID means this session on a link. A cluster that was rebuilt reuses IDs, so otherwise the nonce must tell."""
        return self.link is not None and (link is self.link or link.life == self.link.life != 0)

    def enlist(self) -> None:
        """Have conch supervise end the session if this process dies."""
        self._is_listed = True
        self._supervisor.add(self.id, self._nonce)

    def unlist(self) -> None:
        """Tell conch supervise that the cluster has ended the session."""
        if self._is_listed:
            self._is_listed = False
            self._supervisor.remove(self.id)

    def next_sequence(self) -> int:
        self.sequence += 1
        return self.sequence

    def add_write(self, write: _Write) -> None:
        self._writes.append(write)
        self.dispatcher.advance(self)

    def stop(self, error: ConchError) -> None:
        """End the keep-alives, and fail the writes with an error."""
        self.dispatcher.finish(self)
        self.dispatcher.renewals.remove(self)
        while self._writes:
            self._writes.pop(0).fail(type(error)(error.code, error.message))  # each caller adds its own traceback

    def next_request(self, link: _Link) -> _Request | None:
        if not self._hold.is_live():
            return None
        request: _Request | None = None
        if not self.id:
            request = "openSession", self._open_request(link)
        elif not self._is_attached:
            request = "attachSession", {"session": self.id, "nonce": self.opening["nonce"]}
        elif not self._is_claimed:
            self.claim_sequence = self.claim_sequence or self.next_sequence()
            request = self._operation, {**self._claim_fields(), "session": self.id, "sequence": self.claim_sequence}
        elif self._writes:
            write = self._writes[0]
            write.sequence = write.sequence or self.next_sequence()
            request = write.operation, {**write.fields, "session": self.id, "sequence": write.sequence, "acked": write.sequence - 1}
        if request:
            self._sent = _now()
        return request

    def _open_request(self, link: _Link) -> _Message:
        self.opening_links = [*[earlier for earlier in self.opening_links if earlier.may_deliver()][:1], link]
        if len(self.opening_links) == 1:  # otherwise an earlier request may have opened the session
            self.acknowledged, self._created = _now(), _wall_clock()
        self._may_fill_quota = bool(self.dispatcher.background_closes)
        if not self._may_combine:
            return self.opening
        self.claim_sequence = self.sequence = 1
        return {**self.opening, "createdUnixMs": self._created, self._operation: self._claim_fields()}

    def _claim_fields(self) -> _Message:
        """Return the claim without its session, and with the part of the wait that is left."""
        fields, wait = self._hold.options.fields, self._wait
        claim = {**fields, "labels": _with_defaults(fields.get("labels", {}), _labels())}
        if self._under:
            claim["under"] = self._under
        if wait.seconds:
            claim["waitMs"] = max(1, math.ceil((wait.began + wait.seconds - _now()) * 1000))
        elif wait.seconds == 0:
            claim["try"] = True
        return claim

    def may_retry(self, error: ConchError) -> bool:
        if not self.id:
            self._discount_opening(error)
        return _is_transient(error) or (not self.id and error.code == "LIMIT_REACHED" and self._may_fill_quota)

    def on_link_lost(self) -> None:
        self._is_attached = False

    def on_response(self, link: _Link, operation: str, response: _Message) -> None:
        result = response.get(operation, {})
        if operation == "openSession":
            self._on_opened(link, result)
        elif operation == "attachSession":
            self._on_attached(link, result)
        elif operation == self._operation:
            self._on_claim_state(result)
        elif operation == "txn" and not result.get("succeeded") and not self._writes[0].was_rejected:
            self._writes[0].was_rejected, self._is_attached = True, False
        else:
            self._writes.pop(0).succeed(result)

    def on_error(self, link: _Link, operation: str, error: ConchError) -> None:
        if operation == "openSession":
            self._on_open_error(error)
        elif operation == "attachSession":
            if error.code in _SESSION_ENDED:
                self.on_session_end({})
            else:  # such as a newer connection to the same node
                self.dispatcher.router.drop(link, error)
        elif operation == self._operation:
            self._on_claim_error(error)
        elif error.code in ("NOT_HOLDER", *_SESSION_ENDED) and not self._writes[0].was_rejected:
            self._writes[0].was_rejected, self._is_attached = True, False
        else:
            self._writes.pop(0).fail(error)

    def on_rejection(self, error: ConchError) -> None:
        if not self._hold.token:  # a holder has until its deadline
            self._fail(error)

    def inspect(self, now: float) -> float:
        if self._hold.token:
            return math.inf
        is_failing = self.dispatcher.router.failing_since is not None
        if self._standby_log and is_failing and now >= self.acknowledged + self.ttl:
            self._standby_log.warn_of_outage(now)
        due = self._timeout_at(is_failing)
        if now < due:
            return due
        self.has_timed_out = is_failing or not self.id
        if self._was_queued and self._is_attached and not is_failing:  # an earlier outage has delayed the cluster's own timeout
            self._fail(NotGranted("WAIT_TIMED_OUT", f"{self._hold.name}: it was not granted in time"))
        else:
            self._fail(self.timeout_error())
        return math.inf

    def _timeout_at(self, is_failing: bool) -> float:
        """Return when the wait ends without a response. The cluster's clock stands still in an outage, so the client counts too."""
        if not self.id:
            return self.give_up_at()
        if self._wait.seconds is None:
            return math.inf
        end = max(self._wait.began + self._wait.seconds, self.began)
        if not self._was_queued:
            return max(end, self.give_up_at())
        return end + (_OUTAGE_GRACE if is_failing else _SILENCE_TIMEOUT)  # the cluster's own response names the holder

    def _fail(self, error: ConchError) -> None:
        self.stop(error)
        self._hold.failure = error
        self._hold.decided.set()

    def _on_opened(self, link: _Link, result: _Message) -> None:
        hold, now = self._hold, _now()
        self.id, self.link = result["session"], link
        self._is_attached = len(self.opening_links) == 1  # the events of an earlier request may have gone to another link
        hold.session, hold.renewed, hold.deadline = str(self.id), self.acknowledged, self.acknowledged + self.ttl * _SAFE
        self.dispatcher.renewals.add(self, now)
        self.enlist()
        if now - self.acknowledged > self.ttl / 6:
            self.dispatcher.renewals.renew_soon(self)
        if self._was_combination_rejected:
            self.dispatcher.separate_until = now + _SEPARATE_CLAIMS
        if self._operation in result:
            self._on_claim_state(result[self._operation])
        elif result.get("claimError", {}).get("code") == "HELD":
            self._on_claim_error(_error_of(result["claimError"]))
        # Otherwise the claim is sent by itself with the same sequence number, and gets its result or its cached error.

    def _discount_opening(self, error: ConchError) -> None:
        """Forget an OpenSession that has had no effect, so that it needs no withdrawal."""
        if error.details.get("definite") and len(self.opening_links) == 1:
            self.opening_links, self.claim_sequence, self.sequence = [], 0, 0

    def _on_open_error(self, error: ConchError) -> None:
        self._discount_opening(error)
        if not self._may_combine or error.code not in ("NOT_ENABLED", "INVALID_ARGUMENT", "SESSION_NOT_FOUND"):
            self._fail(error)
            return
        if error.code == "SESSION_NOT_FOUND":  # an earlier attempt may have acquired the lock in a session that has since ended
            _log_later(logging.INFO, "the new session has ended, or the clocks differ; requesting %r again", self._hold.name)
        self._may_combine, self._was_combination_rejected = False, error.code != "INVALID_ARGUMENT"

    def _on_attached(self, link: _Link, result: _Message) -> None:
        if not self.is_known_to(link):
            self.dispatcher.renewals.renew_soon(self)
        self.link, self._is_attached = link, True
        for state in [*result.get("claims", ()), *result.get("candidacies", ())]:
            if state.get("sequence") == self.claim_sequence:
                self._extend()
                self._on_claim_state(state, is_fresh=True)
                return
        for event in result.get("ended", ()):
            self.on_claim_event(event)
        if self._hold.token:
            self._hold.end("NOT_HOLDER", "another may hold it")
        else:  # repeating the claim tells what has become of it
            self._is_claimed, self._grant = False, None
            self._extend()

    def on_alive(self, sent: float) -> None:
        self.acknowledged = max(self.acknowledged, sent)
        if self._is_attached:  # a keep-alive is also acknowledged after a break, of which only the attach would tell
            self._extend()
            if self._grant and not self._hold.token:
                self._hand_over(self._grant)
                self._needed /= 2  # if responses are slow, that much may never remain

    def _extend(self) -> None:
        hold = self._hold
        if hold.is_live():  # after the deadline, an acknowledgement does not bring the lock back
            hold.renewed, hold.deadline = self.acknowledged, self.acknowledged + self.ttl * _SAFE
            if hold.next_renewal:
                hold.next_renewal.set()

    def on_claim_event(self, event: _Message) -> None:
        if event.get("sequence") != self.claim_sequence:
            return
        if "error" in event:
            self._on_claim_error(_error_of(event["error"]))
        else:
            self._on_claim_state(event.get("granted") or event["leads"])

    def on_session_end(self, event: _Message) -> None:
        self.unlist()
        if event.get("reason") == "END_ENDED":  # by an operator
            self._hold.was_ended_by_operator = True
            self._hold.end("SESSION_OVER", re.sub(r"^session \d+", "its session", event["message"]))
        elif self._hold.is_live():  # a missed deadline knows the cause of an expiry, such as a stall
            self._hold.end("SESSION_OVER", "the cluster has ended the session")

    def _on_claim_error(self, error: ConchError) -> None:
        hold = self._hold
        if hold.token:
            hold.end(error.code, error.message)
            return
        if error.code in ("HELD", "WAIT_TIMED_OUT", "DEADLOCK"):
            self.claim_sequence, self._is_claimed = 0, False
        if error.code == "DEADLOCK" and self._wait.seconds is not None and self._under != self._wait.under:
            self._under = self._wait.under  # a caller with a timeout expects that, unless it has named the lock that it holds
            self.dispatcher.advance(self)
        elif error.code in ("HELD", "WAIT_TIMED_OUT"):
            self._fail(NotGranted(error.code, f"{hold.name}: {_describe_rejection(error.details)}", error.details))
        else:
            self._fail(error)

    def _on_claim_state(self, state: _Message, is_fresh: bool = False) -> None:
        """Handle a queued or granted claim. is_fresh: the state is from an attach, which does not wait in the queue."""
        hold, self._is_claimed = self._hold, True
        if hold.token:
            return
        if "token" not in state:
            if hold.kind == "elections" and not self._was_queued:
                self._standby_log = _StandbyLog(self.dispatcher, hold.name)
            self._was_queued = True
            return
        fields, self._grant = hold.options.fields, state
        if "atMostMs" in fields:  # the time that is left counts from sending the request, so the holder stops first
            left, sent = state.get("atMostMs", 0) / 1000, self._sent if len(self.opening_links) == 1 or is_fresh else -math.inf
            hold.max_hold_deadline = sent + left
            if not is_fresh and _now() - sent > left / 20:
                self._is_attached = False
                self.dispatcher.advance(self)
        self._hand_over(state)

    def _hand_over(self, grant: _Message) -> None:
        """Give the caller its lock, if enough of the session remains for work that begins now."""
        hold, dispatcher = self._hold, self.dispatcher
        if not self._is_attached or not hold.is_live():
            return
        if hold.deadline - _now() < self._needed:
            dispatcher.renewals.renew_soon(self)
            return
        hold.names = grant["names"] if hold.options.fields.get("any") else [item["name"] for item in hold.options.items]
        hold.name, hold.grant = hold.names[0], grant
        if at_most := hold.options.at_most:
            granted = hold.max_hold_deadline - at_most
            hold.start_deadline = min(granted + max(at_most * _MAX_UNUSED_PART, _MIN_START_TIME), hold.max_hold_deadline)
        hold.take_deadline = min(_now() + self._wait.take_timeout, hold.start_deadline)
        hold.token = grant["token"]
        dispatcher.renewals.deadline = min(dispatcher.renewals.deadline, hold.deadline)
        dispatcher.inspect_at = min(dispatcher.inspect_at, hold.deadline, hold.max_hold_deadline)
        hold.decided.set()
