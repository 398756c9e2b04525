"""Reads endpoints, the access token and the TLS files."""

from __future__ import annotations

import ipaddress
import os
import re
import ssl
from typing import Dict, Iterable, List, Optional, Tuple, Union

from ._errors import ConchError

_Endpoints = Union[str, Iterable[str], None]
_MAX_TLS_CONTEXTS = 8
_SECRET = re.compile(r"(?s)^[\s\"']*(Bearer\s+)?(conch_|eyJ|LS0tLS1).{50}|-----(BEGIN|END)")  # a token, a JWT, or PEM text, also in base64

_tls_contexts: Dict[Tuple[object, ...], ssl.SSLContext] = {}  # by the contents of their files, and whether they are for a standby


def _endpoints_text(given: _Endpoints) -> str:
    """Return the endpoints that the caller has given, or else those of the environment."""
    if not isinstance(given, str):
        listed = list(given or ())
        if not all([isinstance(endpoint, str) for endpoint in listed]):
            raise TypeError(f"endpoints is {given!r}, not a list of strings such as 'host:port'")
        given = ",".join(listed)
    return given or os.environ.get("CONCH_ENDPOINTS") or "127.0.0.1:7654"


def _read_endpoints(text: str) -> List[str]:
    """Read a list of host:port in all forms that the conch command accepts."""
    parts = [p.strip() for p in re.split("[,;]", text.strip().strip("\"'"))]
    if len(parts) > 1 and not parts[-1]:
        parts.pop()
    endpoints = []
    for part in parts:
        for one in part.split() or [part]:
            found = re.fullmatch(r"(?i:https?://(.+?)/?)|(.+)", one.strip("\"'"))
            endpoint = (found and (found[1] or found[2])) or ""
            port = re.fullmatch(r"(?:\[[^]]+\]|[^][:/\s]+):(\d{1,5})", endpoint)
            if not port or not 0 < int(port[1]) < 65536:
                raise ConchError("INVALID_ARGUMENT", f"endpoint {one!r}: want host:port")
            endpoints.append(endpoint)
    return endpoints


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


class _Credentials:
    """The access token and the TLS settings of a client. Their files are read at each use, since they are renewed."""

    def __init__(self, token: Optional[str], tls: Optional[ssl.SSLContext], insecure: bool) -> None:
        self._token, self._tls = token, tls  # None: as the environment says
        self._insecure = insecure or os.environ.get("CONCH_INSECURE", "").strip().lower() in ("true", "t", "yes", "y", "on", "1")

    def check(self) -> None:
        """Raise the error of a file that is missing or invalid."""
        self.tls()
        self.token()

    def token(self) -> Optional[str]:
        token = self._token or _token_of_environment()
        if token and not re.fullmatch("[!-~]+", token):
            raise ValueError("the access token has characters that no token has: its file must be text in UTF-8")
        return token

    def uses_tls(self) -> bool:
        return bool(self._tls or os.environ.get("CONCH_CACERT") or os.environ.get("CONCH_CERT"))

    def may_send_token(self, host: str) -> bool:
        return self.uses_tls() or self._insecure or _is_loopback(host)

    def certificate(self) -> Optional[ssl.SSLContext]:
        """Return the TLS context if it may have a client certificate. A renewed certificate file yields another context."""
        return self.tls() if self._tls or os.environ.get("CONCH_CERT") else None

    def tls(self, standby: bool = False) -> Optional[ssl.SSLContext]:
        """Return the TLS context for a new connection. A caller's context cannot be copied, so it does not announce a standby."""
        return self._tls or _tls_of_environment(standby)


def _read_file(path: Optional[str]) -> Optional[bytes]:
    if not path:
        return None
    try:
        with open(path, "rb", buffering=0) as f:
            return f.read()
    except OSError:
        if not _SECRET.search(path):
            raise
    # Inside the except clause, the OSError with the secret would become the context of this error.
    raise ValueError("expected a file name, but got the token, key or certificate itself: write it to a file that only you can read")


def _token_of_environment() -> Optional[str]:
    data = _read_file(os.environ.get("CONCH_CREDENTIAL_FILE"))
    return None if data is None else data.decode("utf-8-sig", "replace").strip()


def _tls_of_environment(standby: bool) -> Optional[ssl.SSLContext]:
    """Return the context for the files that the environment names. Unchanged files are parsed once."""
    ca, cert = os.environ.get("CONCH_CACERT"), os.environ.get("CONCH_CERT")
    if not ca and not cert:
        return None
    # conch hands the key to its commands as CONCH_TLS_KEY, since CONCH_KEY may be the key of an event.
    key = (os.environ.get("CONCH_TLS_KEY") or os.environ.get("CONCH_KEY")) if cert else None
    contents = _read_file(ca), _read_file(cert), _read_file(key), standby
    context = _tls_contexts.get(contents)
    if not context:
        context = _new_tls_context(contents[0], cert, key)
        if standby:  # a node gives such a handshake the lowest priority
            context.set_alpn_protocols(["http/1.1", "conch-standby"])
        if len(_tls_contexts) >= _MAX_TLS_CONTEXTS:
            _tls_contexts.clear()
        _tls_contexts[contents] = context
    return context


def _new_tls_context(authorities: Optional[bytes], cert: Optional[str], key: Optional[str]) -> ssl.SSLContext:
    text = None if authorities is None else authorities.decode("ascii", "ignore")  # a byte-order mark would hide the first certificate
    context = ssl.create_default_context(cadata=text)
    # Python 3.13 also rejects a CA certificate without the key usage extension, which openssl omits and the other clients accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if cert:
        try:
            context.load_cert_chain(cert, key)
        except ssl.SSLError as e:
            raise ValueError(f"{cert} with the key {key}: PEM in UTF-8 is needed, without a byte-order mark: {e}") from e
    return context
