"""Resolves the names of nodes, and keeps the connections to them."""

from __future__ import annotations

import _socket
import contextlib
import http.client
import math
import os
import socket
import threading
from collections import deque
from typing import Any, Callable, Dict, Iterator, List, Mapping, Optional, Tuple, cast

from ._clock import _now
from ._events import _Event
from ._green import _green, _start_thread
from ._limits import _MAX_CHECKS
from ._streams import _Stream, _StreamReader

_Prepare = Callable[[], Optional[Mapping[str, Any]]]  # returns the body of a first attempt, or None to make no such attempt
_FIRST_READ = 8192  # bytes of a response
_SURPLUS_IDLE = 1.0  # seconds after which idle connections beyond _MAX_CHECKS are closed

# What all clients of the process know of the nodes, by endpoint.
_failed: Dict[str, float] = {}  # when the last request failed
_failed_addresses: Dict[str, float] = {}  # the same by IP address and port, since each address of a name is a node
_disrupted: Dict[str, float] = {}  # long polls from before this time may be on dead connections, even if the node has recovered
_addresses: Dict[str, List[Any]] = {}  # where the node is, so that a name server that is away harms nothing
_lookups: Dict[Tuple[int, str], _Event] = {}  # by process ID and endpoint; set when the lookup's thread is done


class _OutOfDescriptors(Exception):
    """An optional long poll was left out, so that the program keeps enough file descriptors."""


class _Connection:
    """An HTTP/1.1 connection. It sends a request in one write, which HTTPConnection cannot."""

    def __init__(self, stream: _Stream, address: str) -> None:
        self.stream, self.address = stream, address
        self.created = _now()
        self.reusable = True
        self.received: Optional[bytes] = None  # the start of the response to a request that was sent; None: no request is open

    def send(self, verb: str, path: str, headers: Mapping[str, str], body: bytes) -> None:
        """Send a request. The path and the headers must be ASCII without line breaks."""
        fields = "".join([f"{name}: {value}\r\n" for name, value in headers.items()])
        head = f"{verb} {path} HTTP/1.1\r\n{fields}Accept-Encoding: identity\r\nContent-Length: {len(body)}\r\n\r\n"
        self.stream.send(head.encode("ascii") + body)
        self.received = b""

    def receive(self) -> Optional[bytes]:
        """Read the start of the response, and return the body if that is a complete and successful response."""
        self.received = self.received or self.stream.receive(_FIRST_READ)
        return _body_if_complete(self.received)

    def request(self, verb: str, path: str, headers: Mapping[str, str], body: bytes, timeout: float) -> Tuple[int, bytes]:
        """Return the status and the body of the response. The request is sent unless it is open already."""
        self.stream.set_timeout(timeout)
        if self.received is None:
            self.send(verb, path, headers, body)
        text = self.receive()
        received, self.received = self.received or b"", None
        if text is not None:
            return 200, text
        response = http.client.HTTPResponse(cast(socket.socket, _StreamReader(self.stream, received)), method=verb)
        try:
            response.begin()
            self.reusable = not response.will_close
            return response.status, response.read()
        finally:
            response.close()

    def close(self) -> None:
        self.stream.close()


class _FirstAttempt:
    """The attempt that the multiplexer may make for a request. The request's own code takes its response, or continues it."""

    def __init__(self, method: str, prepare: _Prepare, max_wait: float) -> None:
        self.method = method
        self.prepare: Optional[_Prepare] = prepare  # None once it was used
        self.max_wait = max_wait  # seconds after which a worker thread waits for the response instead
        self.endpoint = ""
        self.sent = math.inf
        self._handed_over: List[_Connection] = []  # has the connection of the open request, once the multiplexer has left it
        self.response: Optional[Dict[str, Any]] = None  # after a success

    def hand_over(self, connection: _Connection) -> None:
        self._handed_over.append(connection)

    def take_connection(self) -> Optional[_Connection]:
        try:
            return self._handed_over.pop()
        except IndexError:
            return None


def _body_if_complete(received: bytes) -> Optional[bytes]:
    """Return the body if the bytes are exactly one successful response that leaves the connection open.

    That is the usual case, in which the header parser of http.client would take a sixth of a lock cycle's CPU time.
    """
    head, separator, body = received.partition(b"\r\n\r\n")
    head = head.lower() + separator
    if not separator or not head.startswith(b"http/1.1 200 ") or b"close" in head or b"transfer-encoding" in head:
        return None
    return body if b"\r\ncontent-length: %d\r\n" % len(body) in head else None


class _IdleConnections:
    """Connections that wait for their next request. The newest one is used first."""

    def __init__(self) -> None:
        self._entries: deque[Tuple[str, _Connection, float]] = deque()  # endpoint, connection, idle since

    def take(self, endpoint: str) -> Optional[_Connection]:
        """Return a connection to a node, and close those to other nodes."""
        while True:
            try:
                at, connection, _ = self._entries.pop()
            except IndexError:
                return None
            if at == endpoint:
                return connection
            connection.close()

    def put(self, endpoint: str, connection: _Connection) -> None:
        """Keep a connection, and close one that an earlier burst has left. Closing them all would hit the start of the next burst."""
        now = _now()
        self._entries.append((endpoint, connection, now))
        try:
            if len(self._entries) > _MAX_CHECKS and now - self._entries[0][2] > _SURPLUS_IDLE:
                self._entries.popleft()[1].close()
        except IndexError:
            pass  # other threads have taken them

    def close(self) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self._entries.pop()[1].close()


class _Interrupter:
    """Lets one worker thread end the request of another. Callers' threads may only set stopped."""

    def __init__(self, stopped: _Event) -> None:
        self.stopped = stopped  # once it is set, further requests are interrupted at their start
        self.endpoint = ""  # of the last request
        self.sent = 0.0  # when that was sent
        self.was_sent = False  # a request has had a connection, so a node may have received it
        self._lock = threading.RLock()
        self._abort: Optional[Callable[[], None]] = None  # ends the request in progress

    @contextlib.contextmanager
    def attached(self, abort: Callable[[], None]) -> Iterator[None]:
        """Let other threads interrupt a request, which then raises InterruptedError."""
        self._abort = abort
        if self.stopped.is_set:
            self.interrupt()
        try:
            yield
        finally:
            with self._lock:
                interrupted, self._abort = self._abort is None, None
            if interrupted:
                raise InterruptedError("the request was interrupted")

    def interrupt(self) -> None:
        with self._lock:
            abort, self._abort = self._abort, None
            if abort:
                abort()


def _look_up(endpoint: str, timeout: float) -> None:
    """Ask the name server for the address of a node, for a limited time. Each lookup has a thread, since nothing can interrupt it."""
    key, green = (os.getpid(), endpoint), _green()
    resolve = _socket.getaddrinfo if green and not green.threads else socket.getaddrinfo

    def ask(done: _Event) -> None:
        try:
            _addresses[endpoint] = resolve(_host_of(endpoint), int(endpoint.rpartition(":")[2]), 0, socket.SOCK_STREAM)
        except (OSError, UnicodeError):
            pass  # a known address stays
        finally:
            done.set()

    done = _lookups.get(key)
    if not done or done.is_set:
        done = _Event()
        _start_thread(f"conch finds {endpoint}", ask, done)
        _lookups[key] = done
    done.wait(timeout)


def _best_addresses(endpoint: str) -> List[Any]:
    """Return the known addresses of an endpoint, ordered by their last failure, oldest first."""
    return sorted(_addresses.get(endpoint, []), key=lambda a: _failed_addresses.get(_format_address(a[4]), -math.inf))


def _rotate_addresses(endpoint: str) -> str:
    """Return the best address of an endpoint, or "" if none is known, and make the next connection go to another one."""
    for best in _best_addresses(endpoint)[:1]:
        _failed_addresses[_format_address(best[4])] = _now()
        return _format_address(best[4])
    return ""


def _host_of(endpoint: str) -> str:
    return endpoint.rpartition(":")[0].strip("[]")


def _format_address(address: Tuple[Any, ...]) -> str:
    host, port = address[:2]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
