"""The exceptions of the client, and its logger."""

from __future__ import annotations

import logging
from typing import Any, Mapping, Optional, Tuple

_log = logging.getLogger("conch")


class ConchError(Exception):
    """A refusal of the cluster, or that no node answers. code is that of the contract."""

    def __init__(self, code: str, message: str, details: Optional[Mapping[str, Any]] = None) -> None:
        super().__init__(f"{message} ({code})")
        self.code = code
        self.message = message
        self.details = dict(details or {})  # such as holder, since and holder_labels

    def __reduce__(self) -> Tuple[Any, ...]:
        return type(self), (self.code, self.message, self.details)  # a pool of processes hands it to the parent


class NotGranted(ConchError):
    """The lock is held by another, and the time for waiting is over."""


class Lost(ConchError):
    """The lock may be another's: stop what it protects."""


def _invalid(name: str, problem: str) -> ConchError:
    return ConchError("INVALID_ARGUMENT", f"{name}: {problem}")


def _client_closed() -> ConchError:
    return ConchError("CLOSED", "the client is closed")
