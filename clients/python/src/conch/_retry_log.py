"""Reports the errors that a call retries, which its caller never sees."""

import logging
import math

from ._clock import _now
from ._workers import _log_later

_WARNING_INTERVAL = 30.0  # seconds after which the same cause is logged again


class _RetryLog:
    """Logs a new cause at once, and a lasting cause at a low rate. Threads that race for it may both log."""

    def __init__(self) -> None:
        self._cause, self._logged_at = "", -math.inf

    def warn(self, message: str, name: str, error: BaseException, traceback: bool = False) -> None:
        """Log a warning. message has one placeholder for the name, and one for the error."""
        cause = _describe_error(error)
        if cause != self._cause or _now() - self._logged_at >= _WARNING_INTERVAL:
            self._cause, self._logged_at = cause, _now()
            _log_later(logging.WARNING, message, name, cause, error=error if traceback else None)


def _log_failed_cleanup(kind: str, name: str, error: BaseException) -> None:
    """Log the exception of a function whose caller gets the exception of a shutdown instead. kind is election or job."""
    _log_later(logging.WARNING, "%s %r: %s; this happened during the shutdown", kind, name, _describe_error(error), error=error)


def _describe_error(error: BaseException) -> str:
    return f"{type(error).__name__}: {error}" if str(error) else type(error).__name__
