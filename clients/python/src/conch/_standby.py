"""The idle connection to another node, with which a holder needs no TLS handshake to survive a failover."""

from __future__ import annotations

import contextlib
import math
import ssl
import threading
from typing import Optional

from ._clock import _now, _random
from ._connections import _Connection, _Interrupter
from ._errors import ConchError
from ._events import _Event
from ._transport import _Route, _Transport

_STANDBY_DELAY = 3.0  # seconds before a standby is opened, on average
_MAX_STANDBY_DELAY = 300.0  # to which that delay grows while no standby can be opened, or none lasts
_STANDBY_CHECK = 30.0  # seconds between checks, which is less than the idle timeouts of nodes and of common load balancers


class _Standby:
    """Only a keep-alive takes the standby, which then becomes an ordinary connection.

    HTTP responses do not name their node. Behind a load balancer, the standby may therefore lead to the node that is in use.
    """

    def __init__(self, transport: _Transport) -> None:
        self._transport = transport
        self._lock = threading.RLock()  # guards the next three attributes
        self._connection: Optional[_Connection] = None  # also None during a check
        self._due = math.inf  # of the next call of maintain; infinite until a keep-alive is acknowledged
        self._interrupter = _Interrupter(_Event())  # of maintain; close replaces it
        self._route: _Route = "", ""  # of the connection
        self._tls: Optional[ssl.SSLContext] = None  # a renewed certificate yields another context; each request has its own token
        self._delay = _STANDBY_DELAY
        self._failures = 0  # of attempts in a row, each of which goes to the next node
        self.acknowledged = -math.inf  # when a keep-alive was last acknowledged

    def route(self) -> Optional[_Route]:
        return self._route if self._connection else None

    def is_needed(self) -> bool:
        """Report whether the node in use has failed since the last keep-alive, or requests now go to the standby's node."""
        if not self._connection:
            return False
        routes = self._transport.routes()
        return self._transport.node_failed > self.acknowledged or (len(routes) > 1 and routes[0] == self._route)

    def acknowledge(self) -> None:
        """Record that a session was renewed. Short calls never get that far."""
        with self._lock:
            self.acknowledged = _now()
            if self._due == math.inf:
                self._open_later()

    def take(self, route: _Route) -> Optional[_Connection]:
        with self._lock:
            connection = self._connection if route == self._route else None
            if connection:
                self._connection, self._due = None, math.inf
            return connection

    def close(self) -> None:
        """Do without a standby until the next keep-alive is acknowledged."""
        with self._lock:
            self._interrupter.stopped.set()
            self._interrupter.interrupt()
            self._drop()
            self._interrupter, self._due, self._delay = _Interrupter(_Event()), math.inf, _STANDBY_DELAY

    def next_maintenance(self) -> float:
        """Drop a standby that its node has closed, and return when maintain is due."""
        with self._lock:
            if self._connection and self._connection.stream.has_ended():
                self._drop()
                self._open_later()
            return self._due

    def maintain(self) -> None:
        """Open, check or replace the standby."""
        with self._lock:
            if self._due > _now():
                return
            old, self._connection, interrupter = self._connection, None, self._interrupter
        new = None
        with contextlib.suppress(ConchError, OSError, ValueError):
            new = self._check(old, interrupter)
        if old and new is not old:
            old.close()
        with self._lock:
            self._connection, self._failures = new, 0 if new else self._failures + 1
            if interrupter.stopped.is_set:
                self._drop()
            elif new:
                self._due, self._delay = _now() + _STANDBY_CHECK, _STANDBY_DELAY if new is old else self._delay
            else:
                self._open_later()

    def _check(self, old: Optional[_Connection], interrupter: _Interrupter) -> Optional[_Connection]:
        if not old:
            routes = self._transport.routes()
            others = [route for route in routes if route[1] != routes[0][1]] or routes[:1]  # a single address may be a load balancer
            self._route = others[self._failures % len(others)]
        tls, old_tls = self._transport.credentials.tls(), self._tls
        self._tls = tls
        connection = self._transport.check_standby(self._route, old if tls is old_tls else None, interrupter)
        if connection:
            self._route = self._route[0], connection.address
        return connection

    def _open_later(self) -> None:
        self._due = _now() + self._delay * _random.uniform(0.25, 1.75)
        self._delay = min(1.5 * self._delay, _MAX_STANDBY_DELAY)

    def _drop(self) -> None:
        if self._connection:
            self._connection.close()
            self._connection = None
