"""Reads endpoints, the access token and the TLS files."""

from __future__ import annotations

import ipaddress
import os
import re
import ssl
from typing import List, Optional

from ._errors import ConchError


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


def _here(host: str) -> bool:
    """Report whether an address is one of this machine alone."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _token_of_environment() -> Optional[str]:
    file = os.environ.get("CONCH_CREDENTIAL_FILE")
    if not file:
        return None
    with open(file, encoding="utf-8-sig", errors="replace") as f:
        return f.read().strip()


def _tls_of_environment() -> Optional[ssl.SSLContext]:
    ca, cert = os.environ.get("CONCH_CACERT"), os.environ.get("CONCH_CERT")
    if not ca and not cert:
        return None
    authorities = None
    if ca:
        with open(ca, encoding="ascii", errors="ignore") as f:  # a byte-order mark would hide the first certificate
            authorities = f.read()
    context = ssl.create_default_context(cadata=authorities)
    # Python 3.13 also rejects a CA certificate without the key usage extension, which openssl omits and the other clients accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if cert:
        # conch hands the key to its commands as CONCH_TLS_KEY, since CONCH_KEY may be the key of an event.
        key = os.environ.get("CONCH_TLS_KEY") or os.environ.get("CONCH_KEY")
        try:
            context.load_cert_chain(cert, key)
        except ssl.SSLError as e:
            raise ValueError(f"{cert} with the key {key}: PEM in UTF-8 is needed, without a byte-order mark: {e}") from e
    return context
