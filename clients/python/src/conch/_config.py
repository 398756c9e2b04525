"""Reads the settings of a client from its arguments and the environment."""

import os
import re
import ssl
from collections.abc import Iterable

from ._cluster_url import _ClusterURL, _is_url, _parse_url
from ._credentials import _Credentials
from ._errors import ConchError

_Endpoints = str | Iterable[str] | None


class _Settings:
    """Where a client connects, and as whom. An argument overrides the URL, and the URL overrides the other variables."""

    def __init__(self, given: _Endpoints, token: str | None, tls: ssl.SSLContext | None, insecure: bool, cell: str | None) -> None:
        url, listed = _choose_url(_join_endpoints(given))
        self.endpoints = url.endpoints if url and not listed else _read_endpoints(listed or "127.0.0.1:7654")
        self.variable = "CONCH_URL" if url else "CONCH_ENDPOINTS"  # in which an error suggests checking the addresses
        self.cell = cell or (url and url.cell) or os.environ.get("CONCH_CELL", "").strip()
        self.cluster = frozenset(self.endpoints), self.cell or "default"  # clients that are equal in this share their fencing tokens
        self.credentials = _Credentials(token, tls, insecure, url)
        if not self.credentials.uses_tls() and "https://" in listed.lower():
            raise ConchError("INVALID_ARGUMENT", "https:// asks for TLS: name the file with the authorities of the nodes in CONCH_CACERT")


def _join_endpoints(given: _Endpoints) -> str:
    if isinstance(given, str):
        return given
    listed = list(given or ())
    for endpoint in listed:
        if not isinstance(endpoint, str):
            raise TypeError(f"endpoints contains a {type(endpoint).__name__}, so it is not a list of strings such as 'host:port'")
    return ",".join(listed)


def _choose_url(argument: str) -> tuple[_ClusterURL | None, str]:
    """Return the URL that applies, if any, and the plain endpoints that replace its addresses, if any."""
    if _is_url(argument):
        return _parse_url(argument), ""
    text, listed = os.environ.get("CONCH_URL", "").strip(), os.environ.get("CONCH_ENDPOINTS", "")
    url = _parse_url(text, "CONCH_URL") if text else None
    if argument and url:
        return url, argument
    other = _parse_url(listed, "CONCH_ENDPOINTS") if _is_url(listed) else None
    if not url:
        return other, argument or ("" if other else listed)
    if listed.strip():
        endpoints = other.endpoints if other else _read_endpoints(listed)
        if not {e.lower() for e in endpoints} & {e.lower() for e in url.endpoints}:
            raise ConchError("INVALID_ARGUMENT", "CONCH_URL and CONCH_ENDPOINTS have no address in common: unset one of them")
    return url, ""


def _read_endpoints(text: str) -> list[str]:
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
