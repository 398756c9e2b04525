"""The part of a hold that keep-alives and long polls need: its session, its deadlines and why it has ended."""

from __future__ import annotations

import math
import threading
from typing import Any, Callable, Dict, Optional, Tuple

from ._clock import _now
from ._events import _Event
from ._limits import _SAFE
from ._options import _Options
from ._transport import _Transport


class _HoldState:
    """What the cluster knows of one claim, and whether the claim is over. No method sends a request."""

    def __init__(self, transport: _Transport, options: _Options, on_end: Callable[[], None]) -> None:
        self.transport = transport
        self.kind, self.name, self.ttl = options.kind, options.name, options.ttl
        self.session = ""
        self.opened = math.inf  # when the session was opened
        self.renewing = False  # the monitor keeps the session alive
        self.deadline = math.inf  # until when the session is safe
        self.renewed = -math.inf  # when the newest acknowledged keep-alive was sent
        self._extending = threading.Lock()  # only worker threads take it
        self.max_hold_deadline = math.inf  # when at_most ends the hold
        self.token = 0  # until it is held
        self.method = "Acquire" if self.kind == "locks" else "Campaign"
        self.request: Optional[Dict[str, Any]] = None  # repeating it tells what became of the claim; None: unsent or refused
        self.ended = _Event()
        # The code and text of an end that the cluster has reported. The claim ends as soon as the reason is known, or overdue.
        self.reported_end: Optional[Tuple[str, str]] = None
        self.reason_unknown = False  # the loss was reported without its cause, so the release asks again
        self._reasons: Dict[str, Tuple[str, str]] = {}  # has the code and text of the first reason, which setdefault decides
        self._transferring = False  # a transfer is in flight, or has succeeded
        self._on_end = on_end

    def is_live(self) -> bool:
        """Report whether the claim is still requested or held. A deadline that has passed ends it."""
        if not self._reasons:
            now = _now()
            if now >= self.deadline:
                rejection = self.transport.rejection
                why = f"the cluster rejects the credential: {rejection}" if rejection else "the cluster was not reached in time"
                self.end("SESSION_OVER", why)
            elif now >= self.max_hold_deadline:
                self.end("CLAIM_EXPIRED", "its maximum hold time (at_most) is over")
        return not self._reasons

    def extend(self, sent: float) -> None:
        """Count the deadline from when an acknowledged keep-alive was sent. After the deadline, that does not bring the claim back."""
        with self._extending:
            if self.is_live() and sent > self.renewed:
                self.renewed, self.deadline = sent, sent + self.ttl * _SAFE

    def end(self, code: str, why: str) -> None:
        """End the claim for its user, with the first reason. Its keep-alives stop."""
        if self._transferring and code in ("CLAIM_CANCELLED", "NOT_HOLDER"):  # the long poll was faster than the response
            code, why = "CLAIM_TRANSFERRED", "the leadership was transferred"
        self._reasons.setdefault("first", (code, why))
        self.ended.set()
        self._on_end()

    def end_if_reported(self) -> None:
        """Stop waiting for the reason why the cluster has ended the claim or its session."""
        if self.reported_end and self.is_live():
            self.reason_unknown = True
            self.end(*self.reported_end)

    def compare(self) -> Dict[str, Any]:
        """Return the condition of a transaction that the claim is held."""
        return {"target": "HELD_LOCK", "key": self.name, "number": self.token}
