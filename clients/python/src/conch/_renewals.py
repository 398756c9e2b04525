"""The keep-alives of a client. The number of a keep-alive is its time of sending, so an acknowledgement gives the deadline."""

import math
import time
from collections.abc import Iterable
from typing import Protocol

from ._codec import _encode, _Message
from ._link import _Link

_MAX_KEEP_ALIVES = 1024  # sessions in one request, as the cluster allows
_GRID_STEPS = 32  # in a third of the TTL
_ATTACH_TIME = 0.001  # seconds that a new link may need for each session


class _Renewable(Protocol):
    """A session that is open."""

    id: int
    ttl: float
    acknowledged: float  # when the newest acknowledged keep-alive, or else the request that opened the session, was sent

    def is_known_to(self, link: _Link) -> bool: ...

    def on_alive(self, sent: float) -> None: ...

    def on_claim_event(self, event: _Message) -> None: ...

    def on_session_end(self, event: _Message) -> None: ...


class _Group:
    """The sessions of one TTL. They are renewed together after a third of the TTL, and again after a sixth if that is unacknowledged."""

    def __init__(self, ttl: float, now: float) -> None:
        self.sessions: dict[_Renewable, bytes] = {}  # with the encoded ID
        self.round_began = now
        self.due = self.next_round = now + ttl / 3

    def begin_round(self, ttl: float, now: float) -> None:
        """Schedule the check and the next round. All clients round that down to one grid of the wall clock, so a node wakes less often."""
        step = round(ttl * 1e9) // 3 // _GRID_STEPS  # in whole nanoseconds, or the grid would differ from that of other clients
        self.round_began, self.due, self.next_round = now, now + ttl / 6, now + ttl / 3 - time.time_ns() % step / 1e9


class _Renewals:
    """The open sessions of a client, which also get their events from here."""

    def __init__(self) -> None:
        self.sessions: dict[int, _Renewable] = {}  # by ID
        self.deadline = math.inf  # no held lock expires before this
        self._groups: dict[float, _Group] = {}  # by TTL; none is empty
        self._urgent: dict[_Renewable, None] = {}
        self._is_lasting = False  # a keep-alive was acknowledged; short holds never get that far

    def shortest_ttl(self) -> float:
        return min(self._groups, default=math.inf)

    def first_deadline(self) -> float:
        return self.deadline

    def wants_standby(self) -> bool:
        return self._is_lasting

    def can_attach_in_time(self) -> bool:
        """Report whether a new link would attach all sessions long before a deadline."""
        return len(self.sessions) * _ATTACH_TIME < self.shortest_ttl() / 3

    def add(self, session: _Renewable, now: float) -> None:
        former = self.sessions.get(session.id)
        if former:  # a cluster that was rebuilt reuses IDs
            self.remove(former)
            former.on_session_end({})
        self.sessions[session.id] = session
        group = self._groups.get(session.ttl) or self._groups.setdefault(session.ttl, _Group(session.ttl, now))
        group.sessions[session] = b""

    def remove(self, session: _Renewable) -> None:
        if self.sessions.get(session.id) is session:
            del self.sessions[session.id], self._groups[session.ttl].sessions[session]
            if not self._groups[session.ttl].sessions:
                del self._groups[session.ttl]
            self._urgent.pop(session, None)
            self._is_lasting = self._is_lasting and bool(self.sessions)

    def renew_soon(self, session: _Renewable) -> None:
        if self.sessions.get(session.id) is session:
            self._urgent[session] = None

    def renew_all(self, link: _Link, now: float, min_age: float = 0) -> None:
        """Start a round for each TTL, unless its last round began less than this part of the TTL ago."""
        for ttl, group in self._groups.items():
            if now - group.round_began >= min_age * ttl:
                group.begin_round(ttl, now)
                self._send(link, group.sessions, now)

    def tick(self, link: _Link | None, now: float) -> float:
        """Send the keep-alives that are due, and return when the next ones are. A new link starts with a round of its own."""
        if link and self._urgent:
            urgent, self._urgent = self._urgent, {}
            self._send(link, urgent, now)
        due = math.inf
        for ttl, group in self._groups.items():
            if now >= group.due:
                if now >= group.next_round:
                    group.begin_round(ttl, now)
                else:
                    group.due = group.next_round
                if link:  # a node loses the keep-alives that it has forwarded to a leader which then fails
                    unacknowledged = [s for s in group.sessions if s.acknowledged < group.round_began - 0.001]
                    self._send(link, unacknowledged, now)
            due = min(due, group.due)
        return due

    def _send(self, link: _Link, sessions: Iterable[_Renewable], now: float) -> None:
        number = _encode("KeepAlive", {"number": max(1, int(now * 1000))})
        entries: list[bytes] = []
        for session in sessions:
            if session.is_known_to(link):
                ids = self._groups[session.ttl].sessions
                ids[session] = ids[session] or _encode("KeepAlive", {"session": session.id})
                entries.append(ids[session] + number)  # protobuf merges the two parts
        for i in range(0, len(entries), _MAX_KEEP_ALIVES):
            link.send(_encode("Request", {"keepAlive": {"sessions": entries[i : i + _MAX_KEEP_ALIVES]}}))
        if entries:
            link.probe()

    def deliver_event(self, link: _Link, response: _Message) -> None:
        for alive in response.get("alive", {}).get("sessions", ()):
            session = self.sessions.get(alive.get("session", 0))
            if session and session.is_known_to(link):
                self._is_lasting = True
                session.on_alive(alive.get("number", 0) / 1000)
        event = response.get("claim") or response.get("sessionEnded") or {}
        session = self.sessions.get(event.get("session", 0))
        if session and session.is_known_to(link):
            (session.on_claim_event if "claim" in response else session.on_session_end)(event)
