"""One connection to a node: TCP, perhaps TLS, perhaps a WebSocket, and a DRPC stream inside. Only the engine's thread uses a link.

The socket never blocks, and is not patched by gevent or eventlet. TLS works on memory buffers, because wrap_socket would return a
patched socket again.
"""

import _socket
import contextlib
import errno
import math
import os
import ssl
from collections import deque
from collections.abc import Iterator

from ._addresses import _Address
from ._clock import _now
from ._codec import _decode, _encode, _Message, _read_varint, _varint
from ._credentials import _Credentials
from ._errors import ConchError
from ._schema import _ENUMS
from ._websocket import _WebSocket

_HELLO_ID, _PROBE_ID, _AUTHENTICATE_ID, _FIRST_TASK_ID = 1, 2, 3, 4  # the IDs of requests
_INVOKE_PACKET, _MESSAGE_PACKET, _ERROR_PACKET = 1, 2, 3  # the kinds of DRPC packets
_MAX_BATCH, _MAX_BATCH_BYTES = 1024, 128 << 10  # of the requests in one message; a larger request travels alone
_MAX_RECEIVED_PACKET = 16 << 20
_READ_SIZE = 64 << 10
_CONNECTING = errno.EINPROGRESS, getattr(errno, "WSAEWOULDBLOCK", errno.EINPROGRESS)
_PROBE_REQUEST = _encode("Request", {"id": _PROBE_ID, "whoAmI": {}})


class _HTTPResponse(OSError):
    """An HTTP server has responded to the greeting of DRPC."""


class _Link:
    """Its methods raise OSError or ValueError if the connection is broken, and ConchError if the node has said why."""

    def __init__(self, address: _Address, credentials: _Credentials, cell: str, standby: bool) -> None:
        self.address, self.is_standby = address, standby
        self.token, self.tls_context = credentials.token(), credentials.tls(standby)
        if self.token and not credentials.may_send_token(address.host):
            raise ConchError("INVALID_ARGUMENT", f"the access token does not go to {address.endpoint} without TLS: set CONCH_CACERT")

        # What the node has said.
        self.node = ""  # its name; empty until it has accepted Hello
        self.life = 0  # changes when the cell is restored or rebuilt; 0: unknown
        self.leader = ""  # the endpoint of the Raft leader; empty if it is unknown, or if the user has not listed it
        self.heard = -math.inf  # when a part of the stream last arrived
        self.credential_expires = math.inf
        self.credential_expires_soon = False
        self.authenticate_at = math.inf

        # The probe, which is a linearizable read. Nothing else judges a node.
        self.asked: float | None = None  # since when an answer is awaited
        self.probe_sent = -math.inf
        self.probe_again_at = math.inf  # after the node has rejected the probe
        self.answered: float | None = None  # when a probe last succeeded
        self.latency = 0.0  # of that probe, or 0 if that says nothing about the next
        self.transfer_until = -math.inf  # until then, a large message may delay the probe

        self.is_closed = False
        self.has_delivered = False  # requests may have reached the node
        self._requests: deque[bytes] = deque()
        self._packets_sent = 0
        self._plaintext, self._unsent = bytearray(), bytearray()  # the output before and after TLS
        self._received, self._packet = bytearray(), bytearray()  # the frames of the input, and the payloads of an incomplete packet
        self._is_connected, self._is_secure = False, self.tls_context is None
        self._websocket = _WebSocket(address.endpoint, self.tls_context is not None) if address.is_http_proxy else None
        self._tls: ssl.SSLObject | None = None
        if self.tls_context:
            self._tls_input, self._tls_output = ssl.MemoryBIO(), ssl.MemoryBIO()
            self._tls = self.tls_context.wrap_bio(self._tls_input, self._tls_output, server_hostname=credentials.server_name(address.host))
            self._decrypt(self._tls, b"")
        hello = {"cell": cell, "client": "conch-python", "credential": self.token}
        self.send(_encode("Request", {"id": _HELLO_ID, "hello": hello}))
        self.probe()
        self._socket = _connect(address)
        self.descriptor = self._socket.fileno()

    def send(self, request: bytes) -> None:
        """Queue an encoded Request for the next call of flush."""
        self._requests.append(request)

    def probe(self) -> None:
        """Ask whether the node has a quorum, unless an answer is awaited already."""
        if self.asked is None:
            self.asked = _now()
            self.repeat_probe()

    def repeat_probe(self) -> None:
        self.probe_sent, self.probe_again_at = _now(), math.inf
        self.send(_PROBE_REQUEST)

    def authenticate(self, cell: str, token: str) -> None:
        """Replace the token of the stream. The response tells its lifetime."""
        self.token = token
        self.send(_encode("Request", {"id": _AUTHENTICATE_ID, "authenticate": {"cell": cell, "credential": token}}))

    def may_deliver(self) -> bool:
        """Report whether a request that was sent on this link may have reached the node, or still may."""
        return self.has_delivered or not self.is_closed

    def wants_to_write(self) -> bool:
        return bool(self._unsent) or not self._is_connected

    def close(self) -> None:
        """Close the socket. That does not end the connection for another process that has it, so a forked child may do it."""
        self.is_closed = True
        self._socket.close()
        self._tls = self._websocket = None
        self._requests.clear()
        # A forked child cannot clear a buffer that its parent was sending.
        self._plaintext, self._unsent, self._received, self._packet = bytearray(), bytearray(), bytearray(), bytearray()

    def flush(self) -> None:
        """Write as much as the socket takes."""
        if not self._is_connected:
            return
        if self._is_secure:
            self._frame_requests()
            if self._tls and self._plaintext:
                self._tls.write(self._plaintext)
                self._unsent += self._tls_output.read()
            else:
                self._unsent += self._plaintext
            self._plaintext.clear()
        if self._unsent:
            try:
                del self._unsent[: self._socket.send(self._unsent)]
            except (BlockingIOError, BrokenPipeError, ConnectionResetError):
                pass  # receive notices the end, after the node's reason for it

    def _frame_requests(self) -> None:
        requests, websocket = self._requests, self._websocket
        while requests and (not websocket or websocket.is_open):
            batch = [requests.popleft()]
            size = len(batch[0])
            while requests and len(batch) < _MAX_BATCH and size + len(requests[0]) <= _MAX_BATCH_BYTES:
                size += len(requests[0])
                batch.append(requests.popleft())
            data = b""
            if not self._packets_sent:
                data = (b"" if websocket else b"DRPC!!!1") + self._frame(_INVOKE_PACKET, b"/conch.v1.Conch/Stream")
            data += self._frame(_MESSAGE_PACKET, _encode("ClientFrames", {"requests": batch}))
            self.has_delivered = True
            (websocket.wrap if websocket else self._plaintext.extend)(data)
        if websocket:
            self._plaintext += websocket.output
            websocket.output.clear()

    def _frame(self, kind: int, payload: bytes) -> bytes:
        """Return a packet of the only stream, in one frame."""
        self._packets_sent += 1
        return bytes((kind << 1 | 1, 1)) + _varint(self._packets_sent) + _varint(len(payload)) + payload

    def receive(self) -> Iterator[_Message]:
        """Yield the responses that have arrived. Call it when the socket is ready."""
        if not self._is_connected:
            code = self._socket.getsockopt(_socket.SOL_SOCKET, _socket.SO_ERROR)
            if code:
                raise OSError(code, os.strerror(code))
            self._is_connected = True
        try:
            data = self._socket.recv(_READ_SIZE)
        except BlockingIOError:
            return
        if not data:
            raise ConnectionResetError("connection closed")
        if self._tls:
            data = self._decrypt(self._tls, data)
        if self._websocket:
            data = self._websocket.unwrap(data)
        if not data:
            return
        if self.heard == -math.inf and data.startswith((b"H", b"<")):  # some servers send only the page to a client without HTTP
            self.has_delivered = False
            raise _HTTPResponse("the endpoint speaks only HTTP")
        self.heard = _now()
        self._received += data
        while packet := self._next_packet():
            yield from _decode("ServerFrames", packet).get("responses", ())
        if self._received or self._packet:
            self.transfer_until = max(self.transfer_until, self.heard + 1)

    def _next_packet(self) -> bytes:
        """Return the next complete message that is not empty, if there is one."""
        data = self._received
        while data:
            try:
                size, start = _read_varint(data, _read_varint(data, 2)[1])  # the IDs of the stream and the packet come first
            except IndexError:
                break
            if len(self._packet) + size > _MAX_RECEIVED_PACKET:
                raise ValueError("the response is not of Conch")
            if len(data) < start + size:
                break
            flags = data[0]
            if not flags & 128:  # a control frame may be ignored
                self._packet += data[start : start + size]
            del data[: start + size]
            if flags & 129 == 1:  # the last frame of a packet
                packet, self._packet = bytes(self._packet), bytearray()
                if flags >> 1 != _MESSAGE_PACKET:
                    raise _stream_error(flags >> 1, packet)
                if packet:
                    return packet
        return b""

    def _decrypt(self, tls: ssl.SSLObject, received: bytes) -> bytes:
        self._tls_input.write(received)
        parts = []
        try:
            if not self._is_secure:
                tls.do_handshake()
                self._is_secure = True
            while (self._tls_input.pending or tls.pending()) and (part := tls.read(_READ_SIZE)):
                parts.append(part)
        except (ssl.SSLWantReadError, ssl.SSLZeroReturnError):  # the end of TCP follows the end of TLS
            pass
        except ssl.SSLError:
            if self._is_connected:
                with contextlib.suppress(OSError):
                    self._socket.send(self._tls_output.read())  # the alert tells the node why
            raise
        self._unsent += self._tls_output.read()
        return b"".join(parts)


def _connect(address: _Address) -> _socket.socket:
    """Return a socket that has begun to connect."""
    connection = _socket.socket(address.family, _socket.SOCK_STREAM)
    try:
        connection.setblocking(False)
        connection.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
        code = connection.connect_ex(address.target)
        if code and code not in _CONNECTING:
            raise OSError(code, os.strerror(code))
    except OSError:
        connection.close()
        raise
    return connection


def _stream_error(kind: int, payload: bytes) -> Exception:
    """Return the error for a packet that ends the stream. The payload of an error has its code in 8 bytes, and then its message."""
    number = int.from_bytes(payload[:8], "big")
    if kind != _ERROR_PACKET or not number:
        return ConnectionResetError(payload[8:208].decode(errors="replace") or "connection closed")
    return ConchError(_ENUMS["Code"].get(number, "UNAVAILABLE"), payload[8:].decode(errors="replace"))
