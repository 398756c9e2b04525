"""Resolves the names of nodes, and opens connections to them."""

from __future__ import annotations

import contextlib
import http.client
import math
import socket
import ssl
import threading
from typing import Any, Dict, Iterator, List, Optional, Tuple

from ._clock import _now

# What all clients of the process know of the nodes, by endpoint.
_failed: Dict[str, float] = {}  # when the last request failed
_failed_addresses: Dict[str, float] = {}  # the same by IP address and port, since each address of a name is a node
_addresses: Dict[str, List[Any]] = {}  # where the node is, so that a name server that is away harms nothing
_lookups: Dict[str, threading.Thread] = {}  # a thread each, since nothing else ends one that gets no answer


def _close_all(*pools: List[Tuple[str, http.client.HTTPConnection]]) -> None:
    for idle in pools:
        with contextlib.suppress(IndexError):
            while True:
                idle.pop()[1].close()


class _Ear:
    """A connection on which news come. Another thread can end the wait for them."""

    def __init__(self) -> None:
        self.closed = threading.Event()
        self.endpoint = ""  # of the last request
        self.sent = 0.0  # when that was sent
        self._lock = threading.RLock()
        self._connection: Optional[http.client.HTTPConnection] = None

    @contextlib.contextmanager
    def attached(self, connection: http.client.HTTPConnection) -> Iterator[None]:
        """Let other threads interrupt a request, which then raises InterruptedError."""
        self._connection = connection
        if self.closed.is_set():
            self.interrupt()
        try:
            yield
        finally:
            with self._lock:
                interrupted, self._connection = self._connection is None, None
            if interrupted:
                raise InterruptedError("the request was interrupted")

    def interrupt(self) -> None:
        with self._lock:
            connection, self._connection = self._connection, None
            sock = connection.sock if connection else None
            if sock:
                try:
                    socket.socket.shutdown(sock, socket.SHUT_RDWR)  # below TLS, which another thread reads
                except OSError:
                    pass  # it is closed

    def close(self) -> None:
        self.closed.set()
        self.interrupt()


def _look_up(endpoint: str, timeout: float) -> None:
    """Ask the name server for the address of a node, for a limited time."""

    def ask() -> None:
        host, _, port = endpoint.rpartition(":")
        try:
            _addresses[endpoint] = socket.getaddrinfo(host.strip("[]"), int(port), type=socket.SOCK_STREAM)
        except (OSError, UnicodeError):
            pass  # a known address stays

    thread = _lookups.get(endpoint)
    if not thread or not thread.is_alive():
        thread = _lookups[endpoint] = threading.Thread(target=ask, name=f"conch finds {endpoint}", daemon=True)
        thread.start()
    thread.join(timeout)


def _connect(endpoint: str, timeout: float, tls: Optional[ssl.SSLContext]) -> http.client.HTTPConnection:
    if endpoint not in _addresses:
        _look_up(endpoint, timeout)
    error: Exception = OSError("its name is not known")
    known = sorted(_addresses.get(endpoint, []), key=lambda a: _failed_addresses.get(_format_address(a[4]), -math.inf))
    for family, kind, protocol, _, address in known:
        connection = http.client.HTTPConnection(endpoint, timeout=timeout)
        connection.sock = socket.socket(family, kind, protocol)
        try:
            connection.sock.settimeout(timeout)
            connection.sock.connect(address)
            connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if tls:
                connection.sock = tls.wrap_socket(connection.sock, server_hostname=connection.host)
            return connection
        except (OSError, ValueError) as e:
            connection.close()
            _failed_addresses[_format_address(address)] = _now()
            error = e
            if isinstance(e, socket.timeout):  # the next attempt begins with the next address
                break
    _look_up(endpoint, 0)  # it may have moved
    raise error


def _address_of(sock: socket.socket) -> str:
    return _format_address(sock.getpeername())


def _format_address(address: Tuple[Any, ...]) -> str:
    host, port = address[:2]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
