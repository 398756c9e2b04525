"""The byte stream of a connection, with or without TLS. Any worker of the process that opened a stream may use it.

The sockets of gevent and eventlet belong to one native thread, and go on reading in a forked child. Under these libraries a stream
therefore has an unpatched socket. TLS works on memory buffers, because wrap_socket would return a patched socket again.
"""

from __future__ import annotations

import _socket
import contextlib
import errno
import io
import os
import socket
import ssl
from typing import Any, Callable, Optional

from ._clock import _now
from ._errors import _forked
from ._events import _T
from ._green import _green

_TLS_CHUNK = 65536  # bytes that are encrypted, or read from the socket, at a time


class _Stream:
    """A TCP socket, which http.client can read a response from."""

    def __init__(self, family: int, kind: int, protocol: int) -> None:
        green = _green()
        self._socket = (_socket.socket if green else socket.socket)(family, kind, protocol)
        self._green = green if green and green.threads else None  # None: the socket blocks its thread
        self._process = os.getpid()
        self._timeout = -1.0
        self._tls: Optional[ssl.SSLObject] = None

    def fileno(self) -> int:
        return self._socket.fileno()

    def set_timeout(self, seconds: float) -> None:
        """Limit how long each further operation on the socket waits."""
        if seconds != self._timeout:
            self._timeout = seconds
            self._socket.settimeout(0 if self._green else seconds)

    def connect(self, address: Any) -> None:
        def attempt() -> None:
            try:
                self._socket.connect(address)  # a repeated call tells how the first one has ended
            except OSError as e:
                if e.errno != errno.EISCONN:
                    raise

        self._when_ready(True, attempt)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def start_tls(self, context: ssl.SSLContext, host: str) -> None:
        """Complete the handshake. After a timeout, another call continues it."""
        if not self._tls:
            self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
            self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._through_tls(self._tls.do_handshake)

    def has_ended(self) -> bool:
        """Report, without waiting, whether the peer has ended an idle stream. Any data counts, because no response is due."""
        try:
            self.set_timeout(0)
            self._socket.recv(1, socket.MSG_PEEK)
        except OSError as e:
            return not isinstance(e, BlockingIOError)
        return True

    def send(self, data: bytes) -> None:
        if not self._tls:
            self._send_all(data)
            return
        left = memoryview(data)
        while left:
            left = left[self._through_tls(self._tls.write, left[:_TLS_CHUNK]) :]

    def receive(self, limit: int) -> bytes:
        """Return the next bytes, or none at the end of the stream."""
        if not self._tls:
            return self._when_ready(False, self._socket.recv, limit)
        try:
            return self._through_tls(self._tls.read, limit)
        except (ssl.SSLEOFError, ssl.SSLZeroReturnError):  # HTTP and JSON show whether a response is complete
            return b""

    def shut_down(self) -> None:
        """End the operation that another worker waits in. In a forked child this does nothing, since it would reach the parent too."""
        if self._process == os.getpid():
            with contextlib.suppress(OSError):  # the socket is closed
                self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._socket.close()

    def _send_all(self, data: bytes) -> None:
        left = memoryview(data)
        while left:
            left = left[self._when_ready(True, self._socket.send, left) :]

    def _through_tls(self, operation: Callable[..., _T], *arguments: Any) -> _T:
        """Return the result of a TLS operation, and move the records that the operation needs and produces."""
        while True:
            try:
                result = operation(*arguments)
            except ssl.SSLWantReadError:
                self._send_all(self._outgoing.read())
            except ssl.SSLError:
                with contextlib.suppress(OSError):
                    self._send_all(self._outgoing.read())  # the alert tells the node why
                raise
            else:
                self._send_all(self._outgoing.read())
                return result
            received = self._when_ready(False, self._socket.recv, _TLS_CHUNK)
            if received:
                self._incoming.write(received)
            else:
                self._incoming.write_eof()

    def _when_ready(self, writing: bool, operation: Callable[..., _T], *arguments: Any) -> _T:
        """Return the result of an operation on the socket. A greenlet that a child has inherited fails before it touches the socket."""
        end = _now() + self._timeout
        while self._process == os.getpid():
            try:
                return operation(*arguments)
            except BlockingIOError:
                if not self._green:
                    raise
            left = end - _now()
            if left <= 0:
                raise socket.timeout("timed out")
            self._green.wait_for_socket(self.fileno(), writing, left)
        raise _forked()


class _StreamReader(io.RawIOBase):
    """The socket and the file from which http.client reads one response. Closing the file leaves the stream open."""

    def __init__(self, stream: _Stream, received: bytes) -> None:
        """received is the start of the response."""
        self._stream, self._received = stream, received

    def makefile(self, mode: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._received[: len(buffer)] or self._stream.receive(len(buffer))
        self._received = self._received[len(data) :]
        buffer[: len(data)] = data
        return len(data)
