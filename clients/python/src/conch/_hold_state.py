"""The part of a hold that its tasks need: its grant, its deadlines, and why it has ended."""

import logging
import math
from collections.abc import Mapping
from typing import Any

from ._clock import _now
from ._engine import _Engine
from ._errors import _UNHEALTHY, ConchError
from ._events import _Event
from ._options import _Options
from ._workers import _log_later


class _HoldState:
    """What the cluster knows of one claim, and whether the claim is over. Any thread may call the methods, which send no request."""

    # CPython slows down on objects with over 30 attributes in a dictionary. An attribute that is missing here still works.
    __slots__ = (
        "engine", "options", "kind", "name", "ttl", "session", "renewed", "deadline", "max_hold_deadline", "decided", "failure",
        "token", "names", "grant", "_delivery", "take_deadline", "start_deadline", "next_renewal", "_ended_at", "confirm_at", "ended",
        "_reasons", "was_ended_by_operator", "_transferring", "closed", "withdrawn", "requeues", "left_behind", "_warner", "__dict__",
        "__weakref__",
    )

    def __init__(self, engine: _Engine, options: _Options) -> None:
        self.engine, self.options = engine, options
        self.kind, self.name, self.ttl = options.kind, options.name, options.ttl
        self.session = ""
        self.renewed = -math.inf  # when the request was sent from which the deadline counts
        self.deadline = math.inf  # until when the session is safe; it applies once the hold has a token
        self.max_hold_deadline = math.inf  # when at_most ends the hold

        # The result of the request.
        self.decided = _Event()  # the hold has a token or a failure, or has ended
        self.failure: ConchError | None = None
        self.token = 0
        self.names: list[str] = []  # of all granted locks
        self.grant: Mapping[str, Any] = {}  # the response that granted the claim
        self._delivery: dict[str, bool] = {}  # has the first decision whether its caller gets it, which setdefault makes
        self.take_deadline = math.inf  # when the grant is given back, unless its caller has taken it
        self.start_deadline = math.inf  # from then on, too little of the maximum hold time is left for work to start
        self.next_renewal: _Event | None = None  # for which the caller waits before it takes the grant

        # How it ends.
        self._ended_at = math.inf
        self.confirm_at = -math.inf  # before this, the cluster must not hear that the work has stopped
        self.ended = _Event()
        self._reasons: dict[str, tuple[str, str]] = {}  # has the code and text of the first reason, which setdefault decides
        self.was_ended_by_operator = False  # the cluster has reported that of its session
        self._transferring = False  # a transfer is in flight, or has succeeded
        self.closed = _Event()  # its caller need not wait any longer for the release or the withdrawal
        self.withdrawn = _Event()  # the client has stopped trying to end the claim, which may be long after closed
        self.requeues = False  # its caller waits for withdrawn, and then requests the lock again
        self.left_behind = ""  # says what may stay held, because the cluster has not confirmed the withdrawal
        self._warner: dict[str, object] = {}  # has the call that warns of left_behind, which setdefault decides

    @property
    def delivered(self) -> bool:
        """Whether its caller has got the hold."""
        return self._delivery.get("first", False)

    def decide_delivery(self, deliver: bool) -> bool:
        """Report whether the caller gets the hold. The caller may race with the engine or Client.close, and the first decides."""
        return self._delivery.setdefault("first", deliver)

    def is_unhealthy(self) -> bool:
        """Report whether a failed health check has ended the claim."""
        return self._reasons.get("first", ("", ""))[0] == _UNHEALTHY

    def is_too_late_to_start(self) -> bool:
        return _now() >= self.start_deadline

    def is_live(self) -> bool:
        """Report whether the claim is still requested or held. A deadline that has passed ends it."""
        if self.token and not self._reasons:
            now = _now()
            if now >= self.deadline:
                self.expire()
            elif now >= self.max_hold_deadline:
                self.end("CLAIM_EXPIRED", "its maximum hold time (at_most) is over")
        return not self._reasons

    def expire(self) -> None:
        """End the claim because no keep-alive was acknowledged in time."""
        stall, rejection = self.engine.stalled_for(self.renewed), self.engine.dispatcher.router.rejection
        if stall > self.ttl / 3:
            why = f"this process could not renew it, because it was stalled for {stall:.1f} s, as by long calls into C or a debugger"
        elif rejection and rejection.code == "UNAUTHENTICATED":
            why = f"the cluster rejects the credential: {rejection.message}"
        else:
            why = "the cluster was not reached in time"
        self.end("SESSION_OVER", why)

    def end(self, code: str, why: str) -> None:
        """End the claim for its user, with the first reason. Its keep-alives stop."""
        if self._transferring and code in ("CLAIM_CANCELLED", "NOT_HOLDER"):  # the response to the transfer was lost
            code, why = "CLAIM_TRANSFERRED", "the leadership was transferred"
        self._ended_at = min(self._ended_at, _now())
        self._reasons.setdefault("first", (code, why))
        self.ended.set()
        self.decided.set()

    def kept_until(self) -> float:
        """Return until when at most the cluster keeps the place of the hold, if it was lost and is never released."""
        return self.deadline + self.options.session_ttl + float(self.options.fields.get("lockDelayMs", 0)) / 1000

    def note_left_behind(self) -> None:
        names, fields = ", ".join([item["name"] for item in self.options.items]), self.options.fields
        seconds = self.options.session_ttl + (fields.get("atLeastMs", 0) + fields.get("lockDelayMs", 0)) / 1000
        self.left_behind = f"the cluster did not confirm the cancellation, so {names} may stay held for up to {seconds:.10g} s"

    def warn_if_left_behind(self) -> None:
        """Log once what may stay held after the withdrawal."""
        call = object()
        if self.left_behind and self._warner.setdefault("first", call) is call:
            _log_later(logging.WARNING, "%s", self.left_behind)

    def mark_closed(self) -> None:
        self.closed.set()
