"""Warns a holder or waiter that its credential is about to expire."""

import logging
import math

from ._link import _Link
from ._workers import _log_later

_MIN_NOTICE = 30.0  # seconds; a JWT gets no more, because its file is usually renewed shortly before its end
_MAX_NOTICE = 14 * 24 * 3600.0


class _CredentialExpiry:
    def __init__(self) -> None:
        self._credential: object = None  # the token, or the TLS context of the certificate, that the other attributes describe
        self._notice = 0.0  # the remaining lifetime from which on the client warns
        self._warn_at = -math.inf  # at the earliest

    def is_due(self, link: _Link, now: float) -> bool:
        """Report whether the credential of a link expires soon, and was not reported recently."""
        credential, left = link.token or link.tls_context, link.credential_expires - now
        if left == math.inf:
            return False
        if credential != self._credential:
            is_jwt = link.token and not link.token.startswith("conch_")
            self._credential, self._warn_at = credential, -math.inf
            self._notice = max(_MIN_NOTICE, 0 if is_jwt else min(left / 3, _MAX_NOTICE))
        return now >= self._warn_at and (left <= self._notice or link.credential_expires_soon)

    def warn(self, link: _Link, now: float, name: str) -> None:
        """name is a lock at risk."""
        left = max(0.0, link.credential_expires - now)
        self._warn_at = now + max(_MIN_NOTICE, left / 2)
        kind = "credential" if link.token else "client certificate"
        _log_later(logging.WARNING, "the %s expires in %.0f s: renew it, or %r will be lost", kind, left, name)
