"""One acquisition of a lock or a leadership, as the cluster sees it."""

from __future__ import annotations

import base64
import contextlib
import functools
import itertools
import math
import os
import threading
import weakref
from concurrent.futures import Future
from typing import Any, Callable, Dict, List, Mapping, Optional, Tuple

from ._clock import _now, _random, _wall_clock
from ._connections import _Ear, _failed
from ._errors import ConchError, Lost, NotGranted, _log
from ._limits import (
    _DEFAULT_TTL,
    _FIRST,
    _LEAST,
    _LISTEN,
    _MAX_POLLS,
    _OPENING,
    _PROBE_TIMEOUT,
    _RELISTEN,
    _RENEWED,
    _REPEAT,
    _SAFE,
    _SEPARATE_CLAIMS,
    _UPGRADE_TIMEOUT,
)
from ._messages import _http_error, _path
from ._options import _labels, _with_defaults
from ._sessions import _close_in_background, _closing
from ._transport import _Body, _Transport


class _Hold:
    """One use of a claim: asked, waiting, held, in doubt, then lost or released. It never comes back from these two."""

    def __init__(self, client: _Transport, kind: str, name: str, ttl: float, owner: object, waiter: object, scoped: bool) -> None:
        self.client, self.kind, self.name, self.ttl = client, kind, name, ttl
        self.process = os.getpid()
        self.owner = weakref.ref(owner)  # the thread or task that asked for it
        self.waiter = weakref.ref(waiter)  # the thread or task that was suspended until the grant
        self.releaser: Optional[weakref.ref[object]] = None
        self.scoped = scoped  # it belongs to a with statement
        self.token = 0  # until it is held
        self.deadline = math.inf  # until a session is there
        self.max_hold_deadline = math.inf  # when at_most ends the hold
        self.names: List[str] = []  # of all granted locks
        self.grant: Mapping[str, Any] = {}  # the response that granted the claim
        self.ending = threading.Lock()  # taken by whoever gives it back
        self.session = ""
        self.expired = False  # the cluster has ended the session
        self._runtime = client._runtime
        self._over: Optional[Tuple[str, str]] = None  # the first reason
        self._ear = _Ear()  # hears of the grant, and then of the end of the claim
        self._closed = self._ear.closed
        self._listener: Optional[Future[None]] = None
        self._revision = ""  # up to which the claim is known to be held
        self._method = "Acquire" if kind == "locks" else "Campaign"
        self._request: Optional[Dict[str, Any]] = None  # also tells what became of the claim; None: unsent or refused
        self._opening: Optional[Dict[str, Any]] = None  # finds the session while an OpenSession with the claim has no response
        self._has_temporary_keys = False
        self._writing = threading.Lock()  # held while the session is opened or writes
        self._sequences = itertools.count(1)  # of the requests that change something
        self._sent_at = 0.0  # when the claim was last sent
        self._upgrade_deadline = 0.0  # until when a claim that failed with NOT_ENABLED is retried
        self.needs_release = False  # closing the session is not enough, because it would not count as a release
        self._transferring = False  # a transfer is in flight, or has succeeded
        self._fields: Mapping[str, Any] = {}  # of the claim
        self.left_behind = ""  # says what may stay held, if the cancellation of the claim was not confirmed

    def over(self) -> Optional[Lost]:
        """Return why the claim is over; None: it is not."""
        if os.getpid() != self.process:
            return Lost("NOT_HOLDER", f"{self.name}: it is held by the process that this one was forked from")
        if not self._over and _now() >= self.deadline:
            self.end("SESSION_OVER", "the cluster was not reached in time")
        if not self._over and _now() >= self.max_hold_deadline:
            self.end("CLAIM_EXPIRED", "its maximum hold time (at_most) is over")
        return Lost(self._over[0], f"{self.name}: {self._over[1]}") if self._over else None

    async def acquire(self, fields: Mapping[str, Any], under: List[int], enclosing: List[int], began: float, wait: Optional[float], blocking: bool) -> None:
        """Open the session and wait for the grant. enclosing are the tokens that the caller holds without having named them."""
        runtime, self._fields = self._runtime, fields
        rank = fields.get("any"), fields.get("priority"), fields.get("preempt")
        queue = (self.kind, repr(fields.get("items", self.name)), rank, *under, *enclosing, blocking)  # its waiters are granted in order
        admitted = wait != 0 and await runtime.admission.enter(queue, wait, blocking)  # after a timeout, the cell has the last word
        try:
            nested = {**fields, "under": under + enclosing} if under or enclosing else fields
            granted = await runtime.requests.run(functools.partial(self._open, nested, began, wait, _now()), blocking)
            try:
                granted = granted or await self._claim(nested, began, wait, blocking)
            except ConchError as e:
                # A caller with a timeout expects that instead of DEADLOCK, and an old node does not know under.
                if not enclosing or not (e.code == "DEADLOCK" and wait is not None or e.code == "NOT_ENABLED" and not self._request):
                    raise
                granted = await self._claim({**fields, "under": under} if under else fields, began, wait, blocking)
        finally:
            if admitted:
                runtime.admission.leave(queue)
        self._check()
        self._check_supported(fields, granted)
        if fields.get("atMostMs"):
            await runtime.requests.run(functools.partial(self._start_max_hold, int(granted["atMostMs"]) / 1000), blocking)
            self._check()
        self.names = granted["names"] if fields.get("any") else [item["name"] for item in fields.get("items", [fields])]
        self.name, self.grant = self.names[0], granted
        self.needs_release = "lockDelayMs" in fields or "atLeastMs" in fields
        self._revision, self.token = granted["revision"], int(granted["token"])
        self.follow()

    def _check_supported(self, fields: Mapping[str, Any], granted: Mapping[str, Any]) -> None:
        """Raise NOT_ENABLED if the grant shows that the node has ignored an option."""
        if fields.get("any") and len(granted["names"]) != 1:
            raise ConchError("NOT_ENABLED", f"{self.name}: the node runs a version that cannot grant one of several locks")
        echoed = {"atLeastMs": "at_least", "atMostMs": "at_most", **({"lockDelayMs": "lock_delay"} if self.kind == "elections" else {})}
        for field, option in echoed.items():
            if field in fields and field not in granted:
                raise ConchError("NOT_ENABLED", f"{self.name}: the cluster does not support {option} yet: upgrade all nodes")

    def _start_max_hold(self, left: float) -> None:
        """Set when at_most ends the hold. The seconds left count from sending the request, so the holder stops first."""
        deadline = self._sent_at + left
        if _now() - self._sent_at > left / 20:  # the request has waited in the queue, so get a fresh figure
            sent = _now()
            try:
                response = self.client._call(self._method, self._request or {}, self.deadline, self._closed)
            except ConchError as e:
                if not e.code.startswith("CLAIM_"):
                    raise
                raise Lost(e.code, f"{self.name}: {e.message}", e.details) from None
            deadline = max(deadline, sent + int(response.get("atMostMs", 0)) / 1000)
        self.max_hold_deadline = deadline

    def _open(self, fields: Mapping[str, Any], began: float, wait: Optional[float], queued: float) -> Optional[Dict[str, Any]]:
        """Open the session, and send the claim along. Return the grant, or None if the claim is queued or has not been made."""
        with self._writing:
            self._check()
            sent = self._sent_at = _now()
            timeout = _OPENING if wait is None else min(_OPENING, max(_LEAST, wait))
            response = self._open_with_claim(lambda: self._claim_request(fields, began, wait), functools.partial(self._send_open, queued, timeout))
            self.session = response["session"]
            claim: Dict[str, Any] = response.get(self._method.lower(), {})
            rejection = response.get("claimError", {})
            if claim:
                self._request = {**self._claim_request(fields, began, wait), "session": self.session, "sequence": next(self._sequences)}
            elif rejection.get("code") == "HELD":
                raise self._not_granted(_http_error(rejection))
            # Otherwise the claim is sent by itself with the same sequence number, and gets its result or its cached error.
        if _now() - sent <= self.ttl / 3:
            self.deadline = sent + self.ttl * _SAFE  # an earlier attempt may have opened it
        else:
            self.deadline = unconfirmed = _now() + self.ttl  # until a keep-alive tells
            while self.deadline == unconfirmed:
                self._check()
                self._runtime.renew(self.client, [self])
        self._runtime.add(self)
        return claim if "token" in claim else None

    def _open_with_claim(self, claim: Callable[[], Mapping[str, Any]], send: Callable[[_Body], Dict[str, Any]]) -> Dict[str, Any]:
        """Return the response to OpenSession. Old nodes reject a claim in that request, and so do all nodes if the clocks differ."""
        nonce = base64.b64encode(os.urandom(16)).decode()  # with it a repeated request opens one session
        body = {"nonceBase64": nonce, "ttlMs": round(self.ttl * 1000), "labels": _labels()}
        # Without a response, a claim in this request cannot be cancelled. So it must not block others for long, or depose a leader.
        lasting = self.ttl > _DEFAULT_TTL or self._fields.get("atLeastMs") or self._fields.get("preempt")
        if lasting or _now() < self.client._separate_until:
            return send(body)
        dated = self._opening = {**body, "createdUnixMs": _wall_clock()}
        try:
            return send(lambda: {**dated, self._method.lower(): claim()})
        except ConchError as e:
            if not self._closed.is_set():
                self._opening = None
            if self._opening or e.code not in ("NOT_ENABLED", "INVALID_ARGUMENT", "SESSION_NOT_FOUND"):
                raise
        response = send(body)
        self.client._separate_until = _now() + _SEPARATE_CLAIMS
        return response

    def _send_open(self, queued: float, timeout: float, body: _Body) -> Dict[str, Any]:
        closing = [thread for thread in list(_closing) if thread.is_alive()]
        try:
            return self.client._find("OpenSession", body, queued, timeout, self._closed)
        except ConchError as e:
            if e.code != "LIMIT_REACHED" or not closing:
                raise
        for thread in closing:  # their sessions may be what fills the quota
            thread.join()
        return self.client._find("OpenSession", body, _now(), timeout, self._closed)

    @staticmethod
    def _claim_request(fields: Mapping[str, Any], began: float, wait: Optional[float]) -> Dict[str, Any]:
        """Return the claim without its session, and with the part of the wait that is left."""
        request = {**fields, "labels": _with_defaults(fields.get("labels", {}), _labels())}
        if wait is not None:
            request.update({"waitMs": max(1, math.ceil((began + wait - _now()) * 1000))} if wait else {"try": True})
        return request

    def _not_granted(self, details: Mapping[str, Any]) -> NotGranted:
        labels = " ".join(f"{k}={v}" for k, v in sorted(details.get("holder_labels", {}).items()))
        return NotGranted(details["code"], f"{self.name}: {details['message']}" + (labels and f", {labels}"), details)

    async def _claim(self, fields: Mapping[str, Any], began: float, wait: Optional[float], blocking: bool) -> Dict[str, Any]:
        """Send the claim until it is decided, and return the grant."""
        requests, waiters = self._runtime.requests, self._runtime.waiters
        if wait != 0 and not waiters.free and not self._request:  # a free lock needs no long poll
            with contextlib.suppress(NotGranted):
                return await self._claim(fields, began, 0, blocking)
        send = functools.partial(self._send, fields, began, wait)
        first = True
        while True:
            left = None if wait is None else began + wait - _now()
            if left is not None and left <= 0:  # the node answers at once
                granted = await requests.run(send, blocking)
            else:
                granted = await waiters.run_within(send, left, first, blocking)
            if granted:
                return granted
            first = False

    def _send(self, fields: Mapping[str, Any], began: float, wait: Optional[float]) -> Optional[Dict[str, Any]]:
        """Send the claim once. None: it is not decided, and keeps its place."""
        with self._writing:
            self._check()
            if not self._request:
                self._request = {**self._claim_request(fields, began, wait), "session": self.session, "sequence": next(self._sequences)}
            request, self._sent_at = self._request, _now()
        try:
            if wait == 0:
                return self.client._call(self._method, request, self.deadline, self._closed)
            # The connection may be dead, so ask again now and then, and sooner if other waiters need a connection.
            timeout = min(_PROBE_TIMEOUT, self.ttl / 2) * _MAX_POLLS / (_MAX_POLLS + self._runtime.waiters.queued())
            return self.client._poll(self._method, request, max(timeout, 0.25 + 2 * self.client._latency), self._ear)
        except ConchError as e:
            if e.details.get("code") == "NOT_ENABLED":  # the node knows the feature, so the cluster may be about to enable it
                self._upgrade_deadline = self._upgrade_deadline or _now() + _UPGRADE_TIMEOUT
            if e.code in _REPEAT or e.code == "NOT_ENABLED" and _now() < self._upgrade_deadline:
                self._closed.wait(self.client._backoff(e))
                return None
            if e.code in ("HELD", "WAIT_TIMED_OUT", "DEADLOCK") or e.code == "NOT_ENABLED" and not self._upgrade_deadline:
                self._request = None
            if e.code in ("HELD", "WAIT_TIMED_OUT"):
                raise self._not_granted(e.details) from None
            raise

    def compare(self) -> Dict[str, Any]:
        """Return the condition of a transaction that the claim is held."""
        return {"target": "HELD_LOCK", "key": self.name, "number": self.token}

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
            self._check()
        return done

    def set_value(self, value: str) -> None:
        self.needs_release = True  # so that the next holder can tell a finished predecessor from a failed one
        self._write("Proclaim", {"name": self.name, "token": self.token, "value": value, **({"lock": True} if self.kind == "locks" else {})})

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
        with self._writing:
            self._check()
            sequence = next(self._sequences)  # with it a repeated request takes effect once
            try:
                return self.client._call(method, {**fields, "session": self.session, "sequence": sequence, "acked": sequence - 1}, self.deadline)
            except ConchError as e:
                if e.code not in ("NOT_HOLDER", "SESSION_NOT_FOUND"):
                    raise
                with contextlib.suppress(ConchError):
                    self.verify(self.client._timeout())  # finds the reason
                self._check()
                raise

    def _release(self, lost: bool, until: float) -> bool:
        """Report whether the claim was released. If it was lost, say that the holder's work has stopped, which ends the lock delay."""
        def send(name: str, **fields: bool) -> None:
            body = {"session": self.session, "sequence": next(self._sequences), "name": name, "token": self.token, **fields}
            self.client._call("Release" if self.kind == "locks" else "Resign", body, until)

        if not lost:
            try:
                send(self.name)
                return True
            except ConchError as e:
                if e.code != "NOT_HOLDER":
                    return False  # the end of the session ends the claim, too
        for name in self.names:
            with contextlib.suppress(ConchError):  # the lock delay then runs its full length
                send(name, ended=True)
        return False

    def close(self, began: float, withdraw: bool, lost: bool) -> None:
        """End the session, and the claim with it. If no node answers, its TTL ends it.

        withdraw: the caller never held the lock. If it was granted meanwhile, the next holder gets its predecessor's value.
        """
        with self._writing if withdraw else contextlib.nullcontext():
            session, claim = self.session, self._request["sequence"] if self._request else 0
        if not session and self._opening:  # the interrupted request may have acquired the lock, as sequence number 1
            with contextlib.suppress(ConchError):
                session, claim = self.client._call("OpenSession", self._opening, _now() + self.client._timeout())["session"], next(self._sequences)
        if not session:
            return
        until = min(max(self.deadline, _now() + _FIRST) if withdraw else self.deadline, max(began, self.client._served) + _LEAST)
        empty = self._transferring or not claim
        if withdraw and claim:
            try:
                self.client._call("CancelClaim", {"session": session, "sequence": next(self._sequences), "claimSequence": claim}, until)
            except ConchError as e:  # the end of the session ends the claim too, but not its minimum hold time
                if e.code in _RENEWED or e.code.startswith("SESSION_") and self._fields.get("atLeastMs"):
                    self.left_behind = self._describe_left_behind()
        elif self.needs_release:
            empty = self._release(lost, until)

        def close() -> None:
            with contextlib.suppress(ConchError):  # it is over, or will be
                self.client._call("CloseSession", {"session": session}, until)

        if empty and not self._has_temporary_keys:
            _close_in_background(close)
        else:
            close()

    def has_claim(self) -> bool:
        """Report whether the claim was sent in a session, and was not refused."""
        return self._request is not None

    def _describe_left_behind(self) -> str:
        names = ", ".join(item["name"] for item in self._fields.get("items", [self._fields]))
        seconds = self.ttl + (self._fields.get("atLeastMs", 0) + self._fields.get("lockDelayMs", 0)) / 1000
        return f"the cluster did not confirm the cancellation, so {names} may stay held for up to {seconds:.10g} s"

    def warn_if_left_behind(self) -> None:
        if self.left_behind:
            _log.warning("%s", self.left_behind)

    def _check(self) -> None:
        over = self.over()
        if over:
            raise over

    def end(self, code: str, why: str) -> None:
        """End the claim for its user, with the first reason. Its keep-alives stop."""
        if self._transferring and code in ("CLAIM_CANCELLED", "NOT_HOLDER"):  # the long poll was faster than the response
            code, why = "CLAIM_TRANSFERRED", "the leadership was transferred"
        self._over = self._over or (code, why)
        self._ear.close()

    def expire(self) -> None:
        """End the claim because the cluster has ended its session. Looking up the reason must not delay other keep-alives."""
        self.expired = True
        if self.token and not self._over:
            if not self._runtime.releases.submit(lambda: self.end("SESSION_OVER", self._reason()), queue=False).cancelled():
                return
        self.end("SESSION_OVER", "the cluster has ended the session")

    def follow(self) -> None:
        """Move the long poll to the node that the client's other requests go to. A holder that has none starts one."""
        endpoint = self._ear.endpoint  # after a failure, a name or a load balancer leads to another node
        if endpoint != self.client._best() or _failed.get(endpoint, -math.inf) > self._ear.sent:
            self._ear.interrupt()
        if self.token and not self._over and (not self._listener or self._listener.done()):
            self._listener = self._runtime.listeners.submit(self._listen, queue=False)

    def verify(self, timeout: float) -> None:
        """Read whether the claim is still held, and end it if not. It raises ConchError if no node with a quorum answers."""
        token, held = self.token, None
        try:
            session = self.client._once("ShowSession", {"session": self.session}, timeout, probe=True)["session"]  # needs no permission
            held = self.name in session.get(self.kind, [])
        except ConchError as e:
            if e.code in _RENEWED:
                raise
        if token and not held:
            try:
                self._ask_for_end(timeout)
            finally:
                if held is False:  # also if the request for the reason was rejected
                    self.end("NOT_HOLDER", "another may hold it")

    def _listen(self) -> None:
        """Hear from the cell that the claim has ended, when it does. After an error, follow starts this again."""
        path = _path(self.kind, self.name) + "?after="
        while not self._closed.is_set():
            try:
                shown = self.client._poll(path + self._revision, None, _LISTEN, self._ear)
            except ConchError as e:
                if e.code in _REPEAT:
                    self._closed.wait(_random.uniform(0, _RELISTEN))
                    continue
                if e.code not in ("LOCK_NOT_FOUND", "NOT_FOUND"):
                    return
                shown = {"lock": {}}
            if shown:
                holders = shown["lock"].get("holders", []) if "lock" in shown else [shown["election"].get("leader", {})]
                if not any(h.get("token") == str(self.token) for h in holders):
                    self._ask_for_end(self.client._timeout())
                    return
                self._revision = shown["revision"]
                self._closed.wait(len(holders) / 200)  # many may hold it, and come and go

    def _ask_for_end(self, timeout: float) -> None:
        """Repeat the claim, whose answer says how it has ended. It raises ConchError if no node with a quorum answers."""
        if self._closed.is_set():
            return
        try:
            self.client._once(self._method, self._request, timeout, probe=True)
        except ConchError as e:
            if e.code.startswith("CLAIM_"):
                self.end(e.code, e.message)
            elif e.code.startswith("SESSION_"):
                self.end("SESSION_OVER", self._reason())
            elif e.code in _RENEWED:
                raise

    def _reason(self) -> str:
        """Return why the cluster has ended the session, with what an operator gave as the reason."""
        method = "LockHistory" if self.kind == "locks" else "ElectionHistory"
        try:
            tenures = self.client._once(method, {"name": self.name, "limit": 100}, min(self.ttl / 6, self.client._timeout()))["tenures"]
        except (ConchError, KeyError):
            tenures = []
        ended = [t for t in tenures if t["token"] == str(self.token) and t.get("reason")]
        return f"its session was ended by an operator ({ended[0].get('by', '')}): {ended[0]['reason']}" if ended else "the cluster has ended the session"
