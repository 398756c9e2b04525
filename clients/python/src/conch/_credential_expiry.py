"""Warns a holder that its credential is about to expire."""

from __future__ import annotations

import logging
import math

from ._clock import _now
from ._errors import ConchError
from ._transport import _Transport
from ._workers import _log_later

_MIN_NOTICE = 30.0  # seconds; a JWT gets no more, because its file is usually renewed shortly before its end
_MAX_NOTICE = 14 * 24 * 3600.0


class _CredentialExpiry:
    """Asks the cluster once for the lifetime of each credential, and again when a warning is due."""

    def __init__(self, transport: _Transport) -> None:
        self._transport = transport
        self._credential: object = None  # the token, or the TLS context of the certificate, that the other attributes describe
        self._check_due = 0.0
        self._notice = 0.0  # the remaining lifetime from which on the client warns

    def check(self, name: str) -> None:
        """Warn if the credential expires soon. name is a lock at risk."""
        try:
            token = self._transport.credentials.token()
            credential = token or self._transport.credentials.certificate()
            if not credential or (credential == self._credential and _now() < self._check_due):
                return
            if token:
                answer = self._transport.attempt("WhoAmI", {}, self._transport.timeout(), probe=True)
            else:
                answer = self._transport.identify_new_connection()
        except (ConchError, OSError, ValueError):
            return  # the next call tries again
        left = int(answer.get("expiresInMs", 0)) / 1000 or math.inf
        if credential != self._credential:
            is_jwt = token and not answer.get("credential")
            self._credential, self._notice = credential, max(_MIN_NOTICE, 0 if is_jwt else min(left / 3, _MAX_NOTICE))
        if left > self._notice:
            self._check_due = _now() + left - self._notice
        else:
            self._check_due = _now() + max(_MIN_NOTICE, left / 2)
            kind = "credential" if token else "client certificate"
            _log_later(logging.WARNING, "the %s expires in %.0f s: renew it, or %r will be lost", kind, left, name)
