"""Opens connections without adding load to a node whose TLS handshakes are slow."""

from __future__ import annotations

import contextlib
import errno
import socket
import ssl
from typing import Any, Callable, Dict, Optional, Tuple

from ._clock import _now
from ._connections import (
    _addresses,
    _best_addresses,
    _Connection,
    _failed_addresses,
    _format_address,
    _host_of,
    _IdleConnections,
    _Interrupter,
    _look_up,
    _OutOfDescriptors,
)
from ._events import _block, _Event
from ._limits import _LEAST, _descriptor_limit
from ._streams import _Stream


class _ConnectTimeout(socket.timeout):
    """A request has timed out before it had a connection."""


class _Attempt(_Event):
    """A connection attempt. The event is set when the attempt has ended."""

    def __init__(self) -> None:
        super().__init__()
        self.started = _now()
        self.connection: Optional[_Connection] = None  # after a success


class _Dialer:
    """Has one connection attempt at a time for each address. If a request times out in a handshake, the next request continues it."""

    def __init__(self, server_name: Callable[[str], str]) -> None:
        self._server_name = server_name
        self._attempts: Dict[str, _Attempt] = {}  # in progress, by address
        self._unfinished: Dict[str, Tuple[_Connection, ssl.SSLContext]] = {}  # handshakes that no request waits for, by address

    def close(self) -> None:
        with contextlib.suppress(KeyError):
            while True:
                self._unfinished.popitem()[1][0].close()

    def connect(
        self, endpoint: str, only: str, tls: Optional[ssl.SSLContext], timeout: float, interrupter: Optional[_Interrupter],
        optional: bool, idle: _IdleConnections, quick: float,
    ) -> _Connection:
        """Return a connection to the best address of a node, or only to one address.

        Concurrent requests need a connection each. If an attempt takes less than quick seconds, its waiters all connect at once.
        An optional connection takes none of the last quarter of the file descriptors.
        """
        deadline = _now() + timeout
        if endpoint not in _addresses:
            _look_up(endpoint, timeout)
        if endpoint not in _addresses:
            _look_up(endpoint, 0)
            raise OSError("its name is not known")
        while True:
            address, attempt = only or _format_address(_best_addresses(endpoint)[0][4]), _Attempt()
            running = self._attempts.setdefault(address, attempt)
            if running is attempt or _now() >= running.started + _LEAST:
                self._attempts[address] = attempt
                break
            interrupted = _Event()
            with interrupter.attached(interrupted.set) if interrupter else contextlib.nullcontext():
                _block((running, interrupted), min(deadline, running.started + _LEAST) - _now())
            connection = None if only else idle.take(endpoint)
            if connection:
                return connection
            if running.connection and _now() - running.connection.created < quick:
                break
            timeout = deadline - _now()
            if timeout <= 0:
                _failed_addresses[address] = _now()
                raise _ConnectTimeout("timed out")
        try:
            attempt.connection = self._connect_to_any(endpoint, only, tls, timeout, interrupter, optional)
            return attempt.connection
        finally:
            if self._attempts.get(address) is attempt:
                self._attempts.pop(address, None)
            attempt.set()

    def _connect_to_any(
        self, endpoint: str, only: str, tls: Optional[ssl.SSLContext], timeout: float, interrupter: Optional[_Interrupter], optional: bool,
    ) -> _Connection:
        error: Exception = OSError(f"its name no longer has the address {only}")
        for target in _best_addresses(endpoint):
            if only and only != _format_address(target[4]):
                continue
            resumed = self._take_unfinished(_format_address(target[4]), tls)
            try:
                connection, connected = resumed or _new_connection(target, optional), bool(resumed)
            except OSError as e:
                if e.errno != errno.EAFNOSUPPORT:
                    raise
                _failed_addresses[_format_address(target[4])], error = _now(), e  # as for ::1 on a machine without IPv6
                continue
            try:
                connection.stream.set_timeout(timeout)
                with interrupter.attached(connection.stream.shut_down) if interrupter else contextlib.nullcontext():
                    if not connected:
                        connection.stream.connect(target[4])
                        connected = True
                    if tls:
                        connection.stream.start_tls(tls, self._server_name(_host_of(endpoint)))
                return connection
            except InterruptedError:
                connection.close()
                raise
            except (OSError, ValueError) as e:
                _failed_addresses[connection.address] = _now()
                timed_out = isinstance(e, socket.timeout)
                if not (timed_out and connected and tls and self._keep_unfinished(connection, tls)):
                    connection.close()
                error = _ConnectTimeout("timed out") if timed_out else e
                if timed_out:  # the next attempt begins with the next address
                    break
        _look_up(endpoint, 0)  # it may have moved
        raise error

    def _keep_unfinished(self, connection: _Connection, tls: ssl.SSLContext) -> bool:
        return _now() < connection.created + _LEAST and self._unfinished.setdefault(connection.address, (connection, tls))[0] is connection

    def _take_unfinished(self, address: str, tls: Optional[ssl.SSLContext]) -> Optional[_Connection]:
        connection, context = self._unfinished.pop(address, (None, None))
        if connection and (context is not tls or _now() >= connection.created + _LEAST):
            connection.close()
            return None
        return connection


def _new_connection(target: Any, optional: bool) -> _Connection:
    """Return a socket for a result of getaddrinfo. It is not connected yet."""
    family, kind, protocol, _, address = target
    try:
        connection = _Connection(_Stream(family, kind, protocol), _format_address(address))
    except OSError as e:
        if optional and e.errno in (errno.EMFILE, errno.ENFILE):
            raise _OutOfDescriptors from e
        raise
    if optional and connection.stream.fileno() >= _descriptor_limit() * 3 // 4:  # a new file gets the lowest free number
        connection.close()
        raise _OutOfDescriptors
    return connection
