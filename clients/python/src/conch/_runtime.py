"""What the calls of one client share: its transport, its limits and the upkeep of its sessions."""

from __future__ import annotations

import math
import os
from typing import Callable, Dict

from ._config import _Settings
from ._errors import ConchError, _client_closed
from ._events import _T, _Event, _Gate
from ._limits import _MAX_CHECKS, _MAX_LOCK_POLLS, _MAX_POLLS, _MAX_REQUESTS, _descriptor_limit
from ._multiplexer import _Multiplexer
from ._retry_log import _RetryLog
from ._sessions import _Sessions
from ._transport import _Transport
from ._workers import _LONG_LINGER, _Pool

_MIN_WAITERS = 4  # of a client for one lock that may always queue in the cluster


class _Runtime:
    """The queues of a client in one process. Its threads and connections do not grow with the number of callers."""

    def __init__(self, transport: _Transport) -> None:
        self.transport = transport
        self.max_polls = max(1, min(_MAX_POLLS, _descriptor_limit() // 4))
        self.requests = _Pool(_MAX_REQUESTS)
        self.releases = _Pool(_MAX_REQUESTS)  # so that no release waits behind new requests
        self.multiplexer = _Multiplexer(transport, self.requests, self.releases)
        self.checks = _Pool(_MAX_CHECKS, _LONG_LINGER)  # of watches
        self.waiters = _Pool(self.max_polls)
        self.polls = _Pool(self.max_polls)  # of leaders and watches
        self.lock_polls = _Pool(min(_MAX_LOCK_POLLS, self.max_polls))
        self.admission = _Gate(_MIN_WAITERS, self.max_polls * 3 // 4)  # to the cluster's queues; further waiters queue here
        self.sessions = _Sessions(transport)
        self.separate_until = -math.inf  # until when sessions open without their claims
        # Each function warns of a lock request that the client still tries to withdraw in the background.
        self.unconfirmed: Dict[Callable[[], None], None] = {}
        self._credential_log = _RetryLog()

    def warn_if_unauthenticated(self, name: str, error: ConchError) -> None:
        """Report that a watch or a lock request waits for a valid credential. All calls of a client share one rate limit."""
        if error.code == "UNAUTHENTICATED":
            self._credential_log.warn("%r: %s; retrying until the credential is accepted", name, error)

    def check_open(self) -> None:
        if self.transport.closed.is_set:
            raise _client_closed()

    def disconnect(self) -> None:
        self.sessions.standby.close()
        self.transport.disconnect()

    def polls_for(self, kind: str) -> _Pool:
        """Return the pool for the long poll of a held lock or a leadership."""
        return self.lock_polls if kind == "locks" and self.sessions.may_batch else self.polls

    async def request(self, work: Callable[[], _T], blocking: bool) -> _T:
        """Return the result of work, which sends requests."""
        self.check_open()
        return await self.requests.run(work, blocking)


class _Runtimes:
    """Gives each process that uses a client a runtime of its own, because a forked process must not use its parent's connections."""

    def __init__(self, settings: _Settings) -> None:
        self._settings = settings.endpoints, settings.credentials, settings.cell, _Event()
        self._runtimes: Dict[int, _Runtime] = {}  # by process ID

    @property
    def current(self) -> _Runtime:
        process = os.getpid()
        return self._runtimes.get(process) or self._runtimes.setdefault(process, _Runtime(_Transport(*self._settings)))

    @property
    def transport(self) -> _Transport:
        return self.current.transport
