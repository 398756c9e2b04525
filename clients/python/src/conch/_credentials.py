"""The access token and the TLS settings of a client."""

import ipaddress
import os
import re
import ssl

from ._cluster_url import _CLUSTER_NAME, _ClusterURL, _trust_anchor

_MAX_TLS_CONTEXTS = 8
# An access token, a cluster URL, a JWT, or PEM text, also in base64.
_SECRET = re.compile(r"(?s)^[\s\"']*(Bearer\s+)?(conch_|eyJ|LS0tLS1).{50}|:conch_.{50}|-----(BEGIN|END)")
_TOKEN_FORM = re.compile(r"conch_\w+|e[\w-]+\.[\w-]+\.[\w-]*", re.ASCII)  # an access token or a JWT
_WRONG_KEY = (
    "the cluster key in CONCH_URL does not match the node's certificate: the URL is for another cluster, "
    "or the cluster secret was rotated; get a new URL with conch access"
)

_tls_contexts: dict[tuple[object, ...], ssl.SSLContext] = {}  # by the cluster key, the contents of their files, and their use


class _Credentials:
    """Takes each setting from the client's argument, or else from the URL, or else from the environment.

    Files are read for each connection, since they are renewed. While a file is empty, missing or invalid, its last usable contents apply.
    """

    def __init__(self, token: str | None, tls: ssl.SSLContext | None, insecure: bool, url: _ClusterURL | None) -> None:
        self._token, self._tls, self._has_url = token or (url.token if url else ""), tls, url is not None
        self.cluster_key = url.key if url and not tls else ""
        self._insecure = insecure or os.environ.get("CONCH_INSECURE", "").strip().lower() in ("true", "t", "yes", "y", "on", "1")
        self._directory = _working_directory()  # of relative paths, even if the program leaves it
        self._last_token = ""
        self._last_tls: dict[bool, ssl.SSLContext] = {}  # by whether it is for a standby
        if self._token and not re.fullmatch("[!-~]+", self._token):
            raise ValueError("the access token has characters that no token has: its file must be text in UTF-8")
        self.tls()  # a file that is missing or invalid at the start is an error
        self.token()

    def token(self) -> str:
        if self._token:
            return self._token
        try:
            self._last_token = self._read_token() or self._last_token
        except (OSError, ValueError):
            if not self._last_token:
                raise
        return self._last_token

    def uses_tls(self) -> bool:
        return bool(self._tls or self._has_url or self._last_tls or os.environ.get("CONCH_CACERT") or os.environ.get("CONCH_CERT"))

    def may_send_token(self, host: str) -> bool:
        return self.uses_tls() or self._insecure or _is_loopback(host)

    def server_name(self, host: str) -> str:
        """Return the TLS server name for a host. Without a cluster key, the node's certificate must have that name."""
        if not self.cluster_key:
            return host
        return _CLUSTER_NAME if re.fullmatch(r"[\d.]+|.*:.*", host) else host.rstrip(".")  # TLS allows no IP address, and no final dot

    def tls(self, standby: bool = False) -> ssl.SSLContext | None:
        """Return the TLS context for a new connection. A caller's context cannot be copied, so it does not announce a standby."""
        if self._tls or not self.uses_tls():
            return self._tls
        try:
            self._last_tls[standby] = self._read_tls(standby)
        except (OSError, ValueError):
            if not self._last_tls:
                raise
        return self._last_tls.get(standby) or self._last_tls[not standby]

    def _read(self, variable: str) -> bytes | None:
        """Return the contents of the file that a variable names, if it is set."""
        name = os.environ.get(variable)
        if not name:
            return None
        try:
            with open(self._path(variable), "rb", buffering=0) as f:
                return f.read()
        except OSError:
            if not _SECRET.search(name):
                raise
        # Inside the except clause, the OSError with the secret would become the context of this error.
        raise ValueError("expected a file name, but got the token, key or certificate itself: write it to a file that only you can read")

    def _path(self, variable: str) -> str:
        return os.path.join(self._directory, os.environ.get(variable, ""))

    def _read_token(self) -> str:
        """Return the token in the credential file. Other contents are never sent, because the path may have come to mean another file."""
        token = (self._read("CONCH_CREDENTIAL_FILE") or b"").decode("utf-8-sig", "replace").strip()
        if token and not _TOKEN_FORM.fullmatch(token):
            advice = "" if token.isascii() else ": it must be text in UTF-8"
            raise ValueError(f"{os.environ.get('CONCH_CREDENTIAL_FILE')} contains neither an access token nor a JWT{advice}")
        return token

    def _read_tls(self, standby: bool) -> ssl.SSLContext:
        """Return the context for the cluster key and the files. Unchanged files are parsed once."""
        # conch hands the key to its commands as CONCH_TLS_KEY, since CONCH_KEY may be the key of an event.
        key_variable = "CONCH_TLS_KEY" if os.environ.get("CONCH_TLS_KEY") else "CONCH_KEY"
        authorities = None if self.cluster_key else self._read("CONCH_CACERT")
        certificate = self._read("CONCH_CERT")
        key = None if certificate is None else self._read(key_variable)
        contents = self.cluster_key, authorities, certificate, key, standby
        context = _tls_contexts.get(contents)
        if not context:
            context = self._new_tls_context(authorities)
            if certificate is not None:
                _load_certificate(context, self._path("CONCH_CERT"), None if key is None else self._path(key_variable))
            hints = ["conch-key"] if self.cluster_key else []  # requests the certificate from the cluster secret
            if standby:  # a node gives such a handshake the lowest priority
                hints.append("conch-standby")
            if hints:
                context.set_alpn_protocols(["http/1.1", *hints])
            if len(_tls_contexts) >= _MAX_TLS_CONTEXTS:
                _tls_contexts.clear()
            _tls_contexts[contents] = context
        return context

    def _new_tls_context(self, authorities: bytes | None) -> ssl.SSLContext:
        text = None if authorities is None else authorities.decode("ascii", "ignore")  # a byte-order mark would hide the first certificate
        if text == "":  # ssl would take that for the system's CAs
            raise ValueError(f"{os.environ.get('CONCH_CACERT')} is empty: CONCH_CACERT must name a file with CA certificates")
        context = ssl.create_default_context(cadata=_trust_anchor(self.cluster_key) if self.cluster_key else text)
        # ssl can check only the name that it sends, which the certificate may lack. The cluster key signs only for nodes.
        context.check_hostname = not self.cluster_key
        # Strict verification rejects a CA certificate without the key usage extension, which openssl omits and the other clients accept.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # an issuing CA is trusted without its root
        return context


def _load_certificate(context: ssl.SSLContext, certificate: str, key: str | None) -> None:
    try:
        context.load_cert_chain(certificate, key)
    except ssl.SSLError as e:
        raise ValueError(f"{certificate} with the key {key}: PEM in UTF-8 is needed, without a byte-order mark: {e}") from e


def _working_directory() -> str:
    try:
        return os.getcwd()
    except FileNotFoundError:  # it was deleted
        return ""


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
