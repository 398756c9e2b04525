"""The WebSocket (RFC 6455) that carries the stream through an HTTP proxy."""

import base64
import os
import re

_BINARY_FRAME, _CLOSE_FRAME, _PING_FRAME, _PONG_FRAME = 2, 8, 9, 10
_MAX_SENT_FRAME = 32 << 10  # bytes; some proxies limit the size of a frame
_MAX_RECEIVED_FRAME = 16 << 20
_MAX_HTTP_HEADER = 64 << 10


class _UpgradeRefused(OSError):
    """A proxy has responded to the request for a WebSocket with another status than 101."""


class _WebSocket:
    """Converts between a byte stream and frames. It does no I/O: the caller sends what it finds in output."""

    def __init__(self, endpoint: str, uses_tls: bool) -> None:
        host, _, port = endpoint.rpartition(":")
        host = host if host.isascii() else host.encode("idna").decode()
        headers = {
            "Host": host if int(port) == (443 if uses_tls else 80) else f"{host}:{port}",  # proxies compare it with a name
            "Upgrade": "websocket",
            "Connection": "Upgrade",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
        }
        lines = ["GET /stream HTTP/1.1", *[f"{name}: {value}" for name, value in headers.items()], "", ""]
        self.output = bytearray("\r\n".join(lines).encode())
        self.is_open = False  # the proxy has accepted the upgrade
        self._input = bytearray()

    def wrap(self, data: bytes) -> None:
        for i in range(0, len(data), _MAX_SENT_FRAME):
            self._add_frame(_BINARY_FRAME, data[i : i + _MAX_SENT_FRAME])

    def unwrap(self, received: bytes) -> bytes:
        """Return the part of the stream that the received bytes complete."""
        data = self._input
        parts: list[bytearray] = []
        data += received
        if not self.is_open:
            self._read_upgrade()
        while self.is_open and len(data) >= 2:
            kind, size = data[0] & 15, data[1] & 127
            start = 2 + {126: 2, 127: 8}.get(size, 0)
            end = start + (int.from_bytes(data[2:start], "big") if start > 2 else size)
            if end > _MAX_RECEIVED_FRAME:
                raise OSError("the proxy has sent an oversized WebSocket frame")
            if len(data) < end:
                break
            if kind == _CLOSE_FRAME:
                if parts:  # they may say why, and the end of the connection follows
                    break
                raise ConnectionResetError("the WebSocket was closed")
            if kind == _PING_FRAME:
                self._add_frame(_PONG_FRAME, bytes(data[start:end][:125]))
            elif kind < _CLOSE_FRAME:
                parts.append(data[start:end])
            del data[:end]
        return b"".join(parts)

    def _read_upgrade(self) -> None:
        end = self._input.find(b"\r\n\r\n")
        if end < 0 and len(self._input) < _MAX_HTTP_HEADER:
            return
        found = re.match(rb"HTTP/1\.\d (\d{3})", self._input)
        status = found[1].decode() if found else "no HTTP status"
        if status in ("502", "503", "504"):
            raise _UpgradeRefused(f"an HTTP proxy responds with {status}, so it reaches no node")
        if status != "101" or end < 0:
            remedy = "a proxy must pass on WebSockets (the headers Upgrade and Connection)"
            raise _UpgradeRefused(f"an HTTP server responds with {status}: {remedy}")
        del self._input[: end + 4]
        self.is_open = True

    def _add_frame(self, kind: int, payload: bytes) -> None:
        size, mask = len(payload), os.urandom(4)
        masked = int.from_bytes(payload, "big") ^ int.from_bytes((mask * (size // 4 + 1))[:size], "big")
        self.output += bytes((128 | kind, 128 | min(size, 126)))  # the final frame of a message, with a mask
        if size >= 126:
            self.output += size.to_bytes(2, "big")
        self.output += mask + masked.to_bytes(size, "big")
