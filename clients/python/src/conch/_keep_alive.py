"""One keep-alive, with its copies to several nodes."""

from __future__ import annotations

import functools
import threading
from typing import Any, Callable, Dict, List, Optional

from ._clock import _now
from ._connections import _Connection, _Interrupter
from ._errors import ConchError
from ._events import _Event
from ._limits import _FIRST, _LISTEN, _SAFE
from ._observer import _Observer
from ._transport import _Route, _Transport
from ._workers import _Job, _Pool


class _KeepAlive:
    """Renews sessions of the same TTL with the first response of any node, however late it is.

    In a failover, that response makes the client avoid the nodes that are still silent, or that it would try first. Each of them
    gets its place back if it responds within the next second. Without any response no silent node is avoided, because the cluster
    may be electing a leader.
    """

    def __init__(
        self, transport: _Transport, observers: List[_Observer], number: int, routes: List[_Route], failover: bool,
        standby: Optional[_Connection], on_answer: Callable[[], None],
    ) -> None:
        """standby is the connection for the only route, if there is one."""
        self._transport, self.observers = transport, observers
        self._failover, self._standby, self._on_answer = failover, standby, on_answer
        self._ranking = transport.routes()
        self.overdue = False
        self._body = {"sessions": [{"session": o.hold.session, "number": number} for o in observers]}
        self._sent = _now()
        self._stopped = _Event()
        self._routes = routes
        self._lock = threading.Lock()  # guards the next two attributes
        self._open = {i: _Interrupter(self._stopped) for i in range(len(routes))}  # by the index of the route
        self.answered = False
        self.error: Optional[ConchError] = None  # of the first route
        self.decided = _Event()  # a node has responded, or all copies have failed

    def start(self, pool: _Pool) -> None:
        for index in range(len(self._routes)):
            pool.submit(_Job(functools.partial(self._send_copy, index)), inline=True)

    def awaited_routes(self, since: float) -> List[_Route]:
        """Return the routes that have not responded yet, if the keep-alive was sent after a time."""
        return [self._routes[i] for i in list(self._open)] if self._sent > since else []

    def end_when_useless(self, pool: _Pool) -> None:
        """End the open copies in the background, a second after no session can gain from them any more."""

        def supervise() -> None:
            needed = True
            while needed and self._open:
                needed = not self.answered and any(o.hold.is_live() and o.hold.renewed < self._sent for o in self.observers)
                self._stopped.wait(_FIRST)
            self._stopped.set()
            for interrupter in list(self._open.values()):
                interrupter.interrupt()

        if self._open:
            pool.submit(_Job(supervise))

    def _send_copy(self, index: int) -> None:
        route, timeout = self._routes[index], min(self.observers[0].hold.ttl * _SAFE, _LISTEN)
        answer = None
        try:
            answer = self._transport.keep_alive(route, self._body, timeout, self._open[index], self._failover, self._standby)
        except ConchError as e:
            if index == 0:
                self.error = e
        finally:
            with self._lock:
                del self._open[index]
                if answer is not None:
                    self._accept(route, answer)
                if self.answered or not self._open:
                    self.decided.set()

    def _accept(self, route: _Route, answer: Dict[str, Any]) -> None:
        if self._failover or self.overdue:
            ahead = self._ranking[: self._ranking.index(route)] if route in self._ranking else []
            self._transport.prefer(route, [] if self.answered else ahead + [self._routes[i] for i in self._open])
        if self.answered:
            return
        self._on_answer()
        alive = {a["session"] for a in answer.get("alive", [])}
        lost = set(answer.get("lost", []))  # the cluster has not extended the time that these holders have to stop
        for observer in self.observers:
            if observer.hold.session in lost:
                observer.revoke()
            elif observer.hold.session in alive:
                observer.hold.extend(self._sent)
                observer.follow()
            else:
                observer.expire()
        self.answered = True
