"""The requests from the opening of a hold's session to its grant."""

from __future__ import annotations

import base64
import contextlib
import functools
import logging
import math
import os
from typing import Any, Awaitable, Callable, Dict, List, Mapping, Optional

from ._clock import _now, _wall_clock
from ._connections import _FirstAttempt, _Interrupter
from ._errors import ConchError, Lost, NotGranted
from ._events import _Ticket, _wait_for
from ._hold import _Hold
from ._limits import _FIRST, _LEAST, _OPENING, _PROBE_TIMEOUT, _REPEAT, _SAFE
from ._messages import _describe_rejection, _http_error
from ._monitor import _monitor
from ._options import _labels, _with_defaults
from ._transport import _Body
from ._workers import _Job, _log_later, _workers

_DEFAULT_TTL = 10.0  # seconds; a claim with a longer TTL does not travel with OpenSession
_SEPARATE_CLAIMS = 60.0  # seconds for which sessions open without their claims, after a node has rejected the combination
_CHECK_INTERVAL = 1.0  # seconds between two calls of a _WaitCheck

_WaitCheck = Callable[[], Awaitable[None]]  # called while a claim is queued; an exception withdraws the claim


class _Acquisition:
    """The coroutines run on the caller's thread, and the other methods on worker threads."""

    def __init__(self, hold: _Hold, began: float, blocking: bool, check: Optional[_WaitCheck]) -> None:
        self._hold, self._runtime, self._transport = hold, hold.runtime, hold.transport
        self._began, self._blocking, self._check = began, blocking, check
        self._nonce = ""  # with it a repeated request opens one session
        self._sent_at = 0.0  # when the claim was last sent

    async def run(self, under: List[int], enclosing: List[int], wait: Optional[float]) -> None:
        """Open the session and wait for the grant. enclosing are the tokens that the caller holds without having named them."""
        hold, fields, blocking = self._hold, self._hold.options.fields, self._blocking
        rank = fields.get("any"), fields.get("priority"), fields.get("preempt")
        queue = (hold.kind, repr(fields.get("items", hold.name)), rank, *under, *enclosing, blocking)  # its waiters are granted in order
        ticket = None
        if wait != 0:
            ticket = _Ticket(self._runtime.admission, queue)
            await self._wait_for_admission(ticket, wait)  # after a timeout, the cluster has the last word
        nested = {**fields, "under": under + enclosing} if under or enclosing else fields
        self._runtime.check_open()
        first = _FirstAttempt("OpenSession", functools.partial(self._prepare_open, nested, wait), min(_FIRST / 2, hold.ttl / 6))
        granted = await self._runtime.multiplexer.request(_Job(functools.partial(self._open, nested, wait, _now(), first)), first, blocking)
        try:
            granted = granted or await self._claim(nested, wait)
        except ConchError as e:
            if not enclosing or e.code != "DEADLOCK" or wait is None:  # a caller with a timeout expects that instead of DEADLOCK
                raise
            granted = await self._claim({**fields, "under": under} if under else fields, wait)
        if ticket:
            ticket.leave()
            hold.tickets.remove(ticket)
        hold.check()
        if fields.get("atMostMs"):
            await self._runtime.request(functools.partial(self._start_max_hold, int(granted["atMostMs"]) / 1000), blocking)
            hold.check()
        hold.names = granted["names"] if fields.get("any") else [item["name"] for item in hold.options.items]
        hold.name, hold.grant = hold.names[0], granted
        hold.needs_release = "lockDelayMs" in fields or "atLeastMs" in fields
        hold.token = int(granted["token"])
        hold.observer.granted(granted["revision"])
        _monitor().wake()

    async def _wait_for_admission(self, ticket: _Ticket, wait: Optional[float]) -> None:
        if not self._check or wait is None:
            await _pass_gate(self._hold, ticket, wait, self._blocking)
            return
        await _pass_gate(self._hold, ticket, min(wait, _CHECK_INTERVAL), self._blocking)
        while not ticket.is_set and (left := self._began + wait - _now()) > 0:
            await self._check()
            await _wait_for((ticket, self._hold.ended), min(left, _CHECK_INTERVAL), self._blocking)
            self._hold.check()

    def _start_max_hold(self, left: float) -> None:
        """Set when at_most ends the hold. The seconds left count from sending the request, so the holder stops first."""
        hold, deadline = self._hold, self._sent_at + left
        if _now() - self._sent_at > left / 20:  # the request has waited in the queue, so get a fresh figure
            sent = _now()
            try:
                response = self._transport.repeat(hold.method, hold.request or {}, hold.deadline, hold.ended)
            except ConchError as e:
                if not e.code.startswith("CLAIM_"):
                    raise
                raise Lost(e.code, f"{hold.name}: {e.message}", e.details) from None
            deadline = max(deadline, sent + int(response.get("atMostMs", 0)) / 1000)
        hold.max_hold_deadline = deadline

    def _prepare_open(self, fields: Mapping[str, Any], wait: Optional[float]) -> Optional[Dict[str, Any]]:
        """Return the body of OpenSession with the claim, or None if the claim must be sent by itself."""
        with self._hold.writing:
            self._hold.check()
            if not self._may_combine(fields):
                return None
            self._hold.opening_interrupter.was_sent = True  # the multiplexer has a connection for it
            return self._opening_with_claim(fields, wait)

    def _may_combine(self, fields: Mapping[str, Any]) -> bool:
        """Report whether OpenSession may carry the claim. Such a claim is hard to cancel, so it must not block for long, or preempt."""
        lasting = self._hold.ttl > _DEFAULT_TTL or fields.get("atLeastMs") or fields.get("preempt")
        return not lasting and _now() >= self._runtime.separate_until

    def _opening_with_claim(self, fields: Mapping[str, Any], wait: Optional[float]) -> Dict[str, Any]:
        hold = self._hold
        hold.opening = hold.opening or {**self._opening(), "createdUnixMs": _wall_clock()}
        return {**hold.opening, hold.method.lower(): self._claim_fields(fields, wait)}

    def _opening(self) -> Dict[str, Any]:
        self._nonce = self._nonce or base64.b64encode(os.urandom(16)).decode()
        return {"nonceBase64": self._nonce, "ttlMs": round(self._hold.options.session_ttl * 1000), "labels": _labels()}

    def _open(self, fields: Mapping[str, Any], wait: Optional[float], queued: float, first: _FirstAttempt) -> Optional[Dict[str, Any]]:
        """Open the session, and send the claim along. Return the grant, or None if the claim is queued or has not been made."""
        hold = self._hold
        with hold.writing:
            hold.check()
            sent = self._sent_at = min(first.sent, _now())
            response = first.response or self._open_with_claim(fields, wait, queued, first)
            hold.session = response["session"]
            claim: Dict[str, Any] = response.get(hold.method.lower(), {})
            rejection = response.get("claimError", {})
            if claim:
                self._make_request(fields, wait)
            elif rejection.get("code") == "HELD":
                raise self._not_granted(_http_error(rejection))
            # Otherwise the claim is sent by itself with the same sequence number, and gets its result or its cached error.
        if _now() - sent <= hold.ttl / 3:
            hold.deadline = sent + hold.ttl * _SAFE  # an earlier attempt may have opened it
        else:
            hold.deadline = unconfirmed = _now() + hold.ttl  # until a keep-alive tells
            while hold.deadline == unconfirmed:
                hold.check()
                self._runtime.sessions.renew([hold.observer])
        hold.opened = _now()
        hold.renewing = True
        _monitor().wake()
        return claim if "token" in claim else None

    def _open_with_claim(self, fields: Mapping[str, Any], wait: Optional[float], queued: float, first: _FirstAttempt) -> Dict[str, Any]:
        """Return the response to OpenSession. If a node rejects the claim in that request, as when the clocks differ, it is left out."""
        hold = self._hold
        send = functools.partial(self._send_open, queued, _OPENING if wait is None else min(_OPENING, max(_LEAST, wait)), first)
        if not hold.opening and not self._may_combine(fields):
            return send(self._opening(), None)
        try:
            return send(functools.partial(self._opening_with_claim, fields, wait), hold.opening_interrupter)
        except ConchError as e:
            if not hold.ended.is_set:
                hold.opening_timed_out = e.code in _REPEAT and hold.opening_interrupter.was_sent
                hold.opening = hold.opening if hold.opening_timed_out else None
            if hold.opening or e.code not in ("NOT_ENABLED", "INVALID_ARGUMENT", "SESSION_NOT_FOUND"):
                raise
            if e.code == "SESSION_NOT_FOUND":  # an earlier attempt may have acquired the lock in a session that has since ended
                _log_later(logging.INFO, "the new session has ended, or the clocks differ; requesting %r again", hold.name)
        response = send(self._opening(), None)
        self._runtime.separate_until = _now() + _SEPARATE_CLAIMS
        return response

    def _send_open(
        self, queued: float, timeout: float, first: _FirstAttempt, body: _Body, interrupter: Optional[_Interrupter]
    ) -> Dict[str, Any]:
        closing = _workers().closing_sessions()
        try:
            return self._transport.call("OpenSession", body, queued, timeout, self._hold.ended, interrupter, first)
        except ConchError as e:
            if e.code != "LIMIT_REACHED" or not closing:
                raise
        for job in closing:  # their sessions may be what fills the quota
            job.done.wait()
        return self._transport.call("OpenSession", body, _now(), timeout, self._hold.ended, interrupter)

    def _claim_fields(self, fields: Mapping[str, Any], wait: Optional[float]) -> Dict[str, Any]:
        """Return the claim without its session, and with the part of the wait that is left."""
        request = {**fields, "labels": _with_defaults(fields.get("labels", {}), _labels())}
        if wait is not None:
            request.update({"waitMs": max(1, math.ceil((self._began + wait - _now()) * 1000))} if wait else {"try": True})
        return request

    def _make_request(self, fields: Mapping[str, Any], wait: Optional[float]) -> Dict[str, Any]:
        hold = self._hold
        hold.request = {**self._claim_fields(fields, wait), "session": hold.session, "sequence": next(hold.sequences)}
        return hold.request

    def _not_granted(self, details: Mapping[str, Any]) -> NotGranted:
        return NotGranted(details["code"], f"{self._hold.name}: {_describe_rejection(details)}", details)

    async def _claim(self, fields: Mapping[str, Any], wait: Optional[float]) -> Dict[str, Any]:
        """Send the claim until it is decided, and return the grant."""
        waiters = self._runtime.waiters
        if wait != 0 and not waiters.has_free_slot() and not self._hold.request:  # a free lock needs no long poll
            with contextlib.suppress(NotGranted):
                return await self._claim(fields, 0)
        send = functools.partial(self._send, fields, wait)
        first = True
        while True:
            left = None if wait is None else self._began + wait - _now()
            if left is not None and left <= 0:  # the node answers at once
                granted = await self._runtime.request(send, self._blocking)
            else:
                granted = await waiters.run_within(send, left, first, self._blocking)
            if granted:
                return granted
            if self._check:
                await self._check()
            first = False

    def _send(self, fields: Mapping[str, Any], wait: Optional[float]) -> Optional[Dict[str, Any]]:
        """Send the claim once. None: it is not decided, and keeps its place."""
        hold, transport, polls = self._hold, self._transport, self._runtime.max_polls
        with hold.writing:
            hold.check()
            request, self._sent_at = hold.request or self._make_request(fields, wait), _now()
        try:
            if wait == 0:
                return transport.repeat(hold.method, request, hold.deadline, hold.ended)
            # The connection may be dead, so ask again now and then, and sooner if other waiters need a connection.
            timeout = min(_PROBE_TIMEOUT, hold.ttl / 2) * polls / (polls + self._runtime.waiters.queued())
            if self._check:
                timeout = min(timeout, _CHECK_INTERVAL)
            return transport.poll(hold.method, request, max(timeout, 0.25 + 2 * transport.latency), hold.observer.interrupter)
        except ConchError as e:
            if e.code in _REPEAT:
                hold.ended.wait(transport.backoff(e))
                return None
            if e.code in ("HELD", "WAIT_TIMED_OUT", "DEADLOCK"):
                hold.request = None
            if e.code in ("HELD", "WAIT_TIMED_OUT"):
                raise self._not_granted(e.details) from None
            raise


async def _pass_gate(hold: _Hold, ticket: _Ticket, timeout: Optional[float], blocking: bool) -> bool:
    """Report whether a hold was admitted in time. It keeps its ticket until it is closed, wherever its caller is interrupted."""
    hold.tickets.append(ticket)
    ticket.join()
    hold.was_queued = hold.was_queued or not ticket.is_set
    await _wait_for((ticket, hold.ended), timeout, blocking)
    if hold.ended.is_set:
        ticket.leave()  # another thread may have closed the hold before the ticket had joined
        hold.check()
    return ticket.is_set
