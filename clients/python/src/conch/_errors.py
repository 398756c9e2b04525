"""The exceptions of the client, and its logger."""

import logging
from collections.abc import Mapping
from typing import Any

_log = logging.getLogger("conch")
_UNHEALTHY = "UNHEALTHY"  # the error code of a failed health check, which the cluster never sends
_LATE_START = "too little of its maximum hold time (at_most) was left for the work to start, as when the event loop is blocked"


class ConchError(Exception):
    """The cluster rejected a request, or no node responded. The attribute code is the API error code, such as UNAVAILABLE."""

    def __init__(self, code: str, message: str, details: Mapping[str, Any] | None = None) -> None:
        super().__init__(f"{message} ({code})")
        self.code = code
        self.message = message
        self.details = dict(details or {})  # such as holder, since, holder_labels and stopping

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.code, self.message, self.details)  # a pool of processes hands it to the parent


class NotGranted(ConchError):
    """The lock was not acquired within the wait time, because another client or thread holds it. An outage is a ConchError."""


class Lost(ConchError):
    """The lock or the leadership is no longer held, and another client may have it. Stop the work that it protects.

    A call that waits for a lock raises Lost only for an enclosing lock or leadership.
    """


def _invalid(name: str, problem: str) -> ConchError:
    return ConchError("INVALID_ARGUMENT", f"{name}: {problem}")


def _client_closed() -> ConchError:
    return ConchError("CLOSED", "the client is closed")


def _started_late(name: str) -> ConchError:
    return ConchError("CLAIM_EXPIRED", f"{name}: {_LATE_START}")


def _forked() -> ConchError:
    return ConchError("CLOSED", "the call belongs to the process that this one was forked from")
