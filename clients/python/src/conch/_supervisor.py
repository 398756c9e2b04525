"""Tells conch supervise which sessions to end if this process dies. After any error, the sessions expire as usual.

All engines of a process share one connection without a mutex. A race between two of them can only delay or reorder lines.
"""

import _socket
import contextlib
import os
import sys
from collections import deque

_MAX_UNSENT_LINES = 20_000  # that wait for a supervisor that does not read; the oldest are dropped
_LINES_PER_WRITE = 64


class _Supervisor:
    """The connection of one process. It never blocks, and is not patched by gevent or eventlet."""

    def __init__(self, path: str) -> None:
        self._unsent: deque[bytes] = deque(maxlen=_MAX_UNSENT_LINES)
        self._socket: _socket.socket | None = None
        self._is_connected = False
        if path and sys.platform == "linux":
            with contextlib.suppress(OSError):
                self._socket = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
                self._socket.setblocking(False)
                self._socket.connect(path)
                self._is_connected = True

    def add(self, session: int, nonce: bytes) -> None:
        """List a session. Call this before the program can see a grant of that session."""
        if self._is_connected:
            self._unsent.append(f"+{session} {nonce.hex()}\n".encode())
            self.flush()

    def remove(self, session: int) -> None:
        """Take a session off the list. The line waits for the next flush, so that a lock costs one write."""
        if self._is_connected:
            self._unsent.append(b"-%d\n" % session)

    def flush(self) -> None:
        """Send as many lines as fit into the socket's buffer."""
        while self._unsent and self._is_connected and self._socket:
            data = b""
            with contextlib.suppress(IndexError):  # another engine has taken the rest
                for _ in range(min(len(self._unsent), _LINES_PER_WRITE)):
                    data += self._unsent.popleft()
            try:
                sent = self._socket.send(data, _socket.MSG_NOSIGNAL)  # the program may have restored the default action of SIGPIPE
            except BlockingIOError:
                sent = 0
            except OSError:
                self._is_connected = False
                return
            if sent < len(data):
                self._unsent.appendleft(data[sent:])
                return

    def close(self) -> None:
        self._is_connected = False
        if self._socket:
            with contextlib.suppress(OSError):  # the program may have closed all descriptors
                self._socket.close()

    __del__ = close  # an open socket would cause a ResourceWarning at the exit


def _connect_supervisor() -> _Supervisor:
    """Return the connection of this process. The first call connects."""
    process = os.getpid()
    return _supervisors.get(process) or _supervisors.setdefault(process, _Supervisor(os.environ.get("CONCH_SUPERVISOR", "")))


def _flush_supervisor() -> None:
    if supervisor := _supervisors.get(os.getpid()):
        supervisor.flush()


def _leave_supervisor_to_parent() -> None:
    for supervisor in _supervisors.values():
        supervisor.close()
    _supervisors.clear()


_supervisors: dict[int, _Supervisor] = {}  # by process ID, because a fork from C may skip the handler
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_leave_supervisor_to_parent)
