"""Finds out that the cluster has ended a hold, and why."""

from __future__ import annotations

import contextlib
import math
from typing import Callable, Optional

from ._clock import _now, _random
from ._connections import _Interrupter, _OutOfDescriptors
from ._errors import ConchError
from ._hold_state import _HoldState
from ._limits import _LISTEN, _POLL_DELAY, _PROBE, _RENEWED, _REPEAT
from ._messages import _path
from ._workers import _Job, _Pool, _workers

_REPOLL_DELAY = 3.0, 12.0  # seconds before a long poll follows a failover: its handshake can wait, since the probe notices a loss too


class _Observer:
    """Follows one hold with a long poll, if the client has one to spare, and checks it when the client probes."""

    def __init__(self, hold: _HoldState) -> None:
        self.hold = hold
        self.interrupter = _Interrupter(hold.ended)  # of the long poll for the grant, and then of that for the end of the claim
        self._poll: Optional[_Job[None]] = None
        self._poll_due = math.inf
        self._revision = ""  # up to which the claim is known to be held

    def granted(self, revision: str) -> None:
        self._revision, self._poll_due = revision, _now() + _POLL_DELAY

    def start_poll_if_due(self, pool: _Pool) -> float:
        """Return when to be called again, apart from the monitor's regular ticks."""
        if _now() < self._poll_due:
            return self._poll_due
        if (not self._poll or self._poll.done.is_set) and pool.has_free_slot():
            self._poll = pool.submit(_Job(self._listen))
        return math.inf

    def follow(self) -> None:
        """Move the long poll to the node that the client's other requests go to."""
        if self.hold.transport.has_left(self.interrupter):
            self.interrupter.interrupt()

    def expire(self) -> None:
        """End the claim because the cluster has ended its session."""
        self._end_after_lookup("SESSION_OVER", "the cluster has ended the session", self._end_with_operator_reason)

    def revoke(self) -> None:
        """End the claim because the cluster has taken its grant away, although its session lives."""
        self._end_after_lookup("NOT_HOLDER", "another may hold it", lambda until: self._ask_for_end(until - _now()))

    def _end_after_lookup(self, code: str, why: str, end_with_reason: Callable[[float], None]) -> None:
        """Stop the keep-alives, and end the claim. A short lookup of the reason comes first, on another thread."""
        hold = self.hold
        known, hold.reported_end, hold.renewing = hold.reported_end, (code, why), False
        until = _now() + min(hold.ttl / 6, hold.transport.timeout())  # includes the queue, so that slow lookups do not add up

        def look_up() -> None:
            try:
                with contextlib.suppress(ConchError):
                    if _now() < until:
                        end_with_reason(until)
            finally:
                hold.end_if_reported()

        if not hold.token:
            hold.end_if_reported()
        elif not known and hold.is_live():
            _workers().loss_reasons.submit(_Job(look_up), inline=True)

    def _end_with_operator_reason(self, until: float) -> None:
        reason = self.read_operator_reason(until)
        if reason:
            self.hold.end("SESSION_OVER", reason)

    def verify(self, timeout: float) -> None:
        """Read whether the claim is still held, and end it if not. It raises ConchError if no node with a quorum answers."""
        hold = self.hold
        token, held = hold.token, None
        try:  # this read needs no permission
            session = hold.transport.attempt("ShowSession", {"session": hold.session}, timeout, probe=True)["session"]
            held = hold.name in session.get(hold.kind, [])
        except ConchError as e:
            if e.code in _RENEWED:
                raise
            if token and e.code.startswith("SESSION_"):
                self.expire()
                return
        if token and not held:
            try:
                self._ask_for_end(timeout)
            except ConchError as e:
                hold.reason_unknown = e.code in _REPEAT and e.code != "OVERLOADED"
                raise
            finally:
                if held is False and not hold.reported_end:  # also if the request for the reason was rejected
                    hold.end("NOT_HOLDER", "another may hold it")

    def _listen(self) -> None:
        with contextlib.suppress(ConchError, _OutOfDescriptors):
            self._poll_until_released()
            self._ask_for_end(self.hold.transport.timeout())
        self._poll_due = _now() + _PROBE

    def _poll_until_released(self) -> None:
        hold = self.hold
        path = _path(hold.kind, hold.name) + "?after="
        while not hold.ended.is_set:
            try:
                shown = hold.transport.poll(path + self._revision, None, _LISTEN, self.interrupter)
            except ConchError as e:
                if e.code in ("LOCK_NOT_FOUND", "NOT_FOUND"):
                    return
                if e.code not in _REPEAT:
                    raise
                shown = None
            if not shown:
                hold.ended.wait(_random.uniform(*_REPOLL_DELAY))
                continue
            holders = shown["lock"].get("holders", []) if "lock" in shown else [shown["election"].get("leader", {})]
            if not any(h.get("token") == str(hold.token) for h in holders):
                return
            self._revision = shown["revision"]
            hold.ended.wait(len(holders) / 200)  # many may hold it, and come and go

    def _ask_for_end(self, timeout: float) -> None:
        """Repeat the claim, whose answer says how it has ended. It raises ConchError if no node with a quorum answers."""
        hold = self.hold
        if hold.ended.is_set:
            return
        try:
            hold.transport.attempt(hold.method, hold.request, timeout, probe=True)
        except ConchError as e:
            if e.code.startswith("CLAIM_"):
                hold.end(e.code, e.message)
            elif e.code.startswith("SESSION_"):
                self.expire()
            elif e.code in _RENEWED:
                raise

    def read_operator_reason(self, until: float) -> Optional[str]:
        """Return who has ended the session and why, if an operator did and the history says so in time."""
        hold = self.hold
        method = "LockHistory" if hold.kind == "locks" else "ElectionHistory"
        deadline = min(until, _now() + hold.transport.timeout())
        with contextlib.suppress(ConchError):
            for tenure in hold.transport.read_history(method, {"name": hold.name, "limit": 100}, deadline).get("tenures", []):
                if tenure["token"] == str(hold.token) and tenure.get("reason"):
                    operator = tenure.get("by") or tenure.get("byIdentity", "")
                    return f"its session was ended by an operator ({operator}): {tenure['reason']}"
        return None
