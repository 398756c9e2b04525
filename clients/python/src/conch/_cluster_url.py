"""The cluster URL, conch://[KEY][:TOKEN]@HOST[:PORT],HOST[:PORT]/CELL, which has all settings of a client. No error quotes it."""

import base64
import re
from dataclasses import dataclass, field

from ._errors import ConchError

_CLUSTER_NAME = "conch.invalid"  # the TLS server name that a client with a cluster key sends to an IP address
_DEFAULT_PORT = 7654
_MAX_URL_ADDRESSES = 64

# The curve P-256 is y^2 = x^3 - 3x + b, modulo a prime.
_CURVE_PRIME = 2**256 - 2**224 + 2**192 + 2**96 - 1
_CURVE_B = 0x5AC635D8AA3A93E7B3EBBD55769886BC651D06B0CC53B0F63BCE3C3E27D2604B

# The DER of a CA certificate, in hexadecimal. Its signature is a placeholder, because TLS does not verify the signature of a root.
_ANCHOR_TEMPLATE = (
    "308201193081ffa003020102020101300a06082a8648ce3d040302"  # version 3, serial number 1, ECDSA with SHA-256
    "30193117301506035504030c0e436f6e636820{id}"  # the issuer
    "3020170d3030303130313030303030305a180f39393939313233313233353935395a"  # valid from 2000 to 9999
    "30193117301506035504030c0e436f6e636820{id}"  # the subject
    "3059301306072a8648ce3d020106082a8648ce3d03010703420004{key}"  # the public key
    "a3363034300f0603551d130101ff040530030101ff300e0603551d0f0101ff040403020106"  # a CA that signs certificates
    "30110603551d0e040a0408{id}"  # the key identifier
    "300a06082a8648ce3d0403020309003006020101020101"  # the signature
)


@dataclass(frozen=True)
class _ClusterURL:
    """The parts of a URL. A part that the URL lacks is empty."""

    key: str  # the public key of the cluster's CA
    token: str = field(repr=False)
    endpoints: list[str]
    cell: str


def _is_url(endpoints: str) -> bool:
    """Report whether a text is meant as a URL. Such a text may have a token, even if it is malformed."""
    return "conch:/" in endpoints.lower() or "@" in endpoints or ":conch_" in endpoints


def _parse_url(text: str, variable: str = "") -> _ClusterURL:
    """Return the parts of a URL. variable is the environment variable that has the URL, if any."""

    def invalid(cause: str) -> ConchError:
        problem = f"invalid cluster URL: {cause}; copy the whole URL that conch access prints"
        return ConchError("INVALID_ARGUMENT", f"{variable}: {problem}" if variable else problem)

    text = text.strip(" \t\r\n\"'")
    parts = _match(r"conch://(?:([^:@]*)(?::([^@]*))?@)?([^/]*)(?:/(.*))?", text)
    if not parts:
        raise invalid("it must start with conch://")
    key, token, addresses, cell = parts.groups("")
    if not addresses or _match(r"conch://(?:[\w-]{64}|[\w-]*:conch_)[^@]*", text):
        raise invalid("it ends before the addresses of the nodes")
    if key and not _is_cluster_key(key):
        raise invalid("the cluster key is incomplete or mistyped")
    if token and not _match("conch_[a-z2-7]{16}_[a-z2-7]{52}_[a-z2-7]{7}", token):
        raise invalid("the access token is incomplete or mistyped")
    if addresses.count(",") >= _MAX_URL_ADDRESSES:
        raise invalid(f"it must have at most {_MAX_URL_ADDRESSES} addresses")
    endpoints = []
    for number, address in enumerate(addresses.split(","), 1):
        found = _match(r"(\[[0-9A-Fa-f:.]{2,45}\]|[\w-]{1,63}(?:\.[\w-]{1,63})*\.?)(?::([1-9][0-9]{0,4}))?", address)
        if not found or int(found[2] or 0) > 65535:
            raise invalid(f"address {number} must be HOST or HOST:PORT")
        endpoints.append(f"{found[1]}:{found[2] or _DEFAULT_PORT}")
    if cell and not _match("[a-z0-9][a-z0-9-]{0,62}", cell):
        raise invalid("the cell must be 1 to 63 lower-case letters, digits and hyphens")
    return _ClusterURL(key, token, list(dict.fromkeys(endpoints)), cell)


def _match(pattern: str, text: str) -> re.Match[str] | None:
    return re.fullmatch(pattern, text, re.ASCII | re.DOTALL)


def _curve_point(key: str) -> bytes:
    return base64.urlsafe_b64decode(key + "==")


def _is_cluster_key(key: str) -> bool:
    """Report whether a text is a point on the curve. A mistyped key almost never is one."""
    if not _match(r"[\w-]{85}[AQgw]", key):
        return False
    x, y = divmod(int.from_bytes(_curve_point(key), "big"), 1 << 256)
    return max(x, y) < _CURVE_PRIME and (x**3 - 3 * x + _CURVE_B - y**2) % _CURVE_PRIME == 0


def _trust_anchor(key: str) -> bytes:
    """Return the CA certificate for a cluster key, as DER."""
    return bytes.fromhex(_ANCHOR_TEMPLATE.format(id=key[:8].encode().hex(), key=_curve_point(key).hex()))
