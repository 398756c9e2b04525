"""Logs what happens to a candidate while it waits."""

import logging
import math

from ._call import _Call
from ._dispatcher import _Dispatcher
from ._errors import _log
from ._retry_log import _WARNING_INTERVAL
from ._workers import _log_later


class _StandbyLog:
    """Only the engine's thread uses it."""

    def __init__(self, dispatcher: _Dispatcher, name: str) -> None:
        self._dispatcher, self._name = dispatcher, name
        self._warned_at = -math.inf
        if _log.getEffectiveLevel() <= logging.INFO:  # the leader's host costs a request
            call = _Call(dispatcher, "showElection", {"name": name})
            call.outcome.wakers[lambda: self._log_standby(call)] = None
            dispatcher.start(call)

    def _log_standby(self, call: _Call) -> None:
        call.outcome.wakers.clear()  # they are part of a reference cycle
        host = call.outcome.response.get("election", {}).get("leader", {}).get("labels", {}).get("host")
        _log_later(logging.INFO, "election %r: standby%s", self._name, f"; the leader is on {host}" if host else "")

    def warn_of_outage(self, now: float) -> None:
        if now >= self._warned_at + _WARNING_INTERVAL:
            self._warned_at = now
            _log_later(logging.WARNING, "election %r: %s; still campaigning", self._name, str(self._dispatcher.router.describe_failure()))
