"""Sends requests to any node that answers, with retries and failover."""

from __future__ import annotations

import contextlib
import http.client
import json
import math
import os
import re
import socket
import ssl
import threading
import time
import weakref
from typing import Any, Callable, Dict, List, Mapping, Optional, Tuple, Union

from ._clock import _now, _random
from ._config import _here, _read_endpoints, _tls_of_environment, _token_of_environment
from ._connections import _address_of, _addresses, _close_all, _connect, _Ear, _failed, _failed_addresses, _look_up
from ._errors import ConchError
from ._limits import _FIRST, _LEAST, _MAX_PAUSE, _MAX_REQUESTS, _MAX_RETRY_AFTER, _MOST_NODES, _OPENING, _PAUSE, _REPEAT, _UNREPEATABLE
from ._messages import _in_cell, _parse_answer, _text_of, _utf8
from ._options import _labels
from ._sessions import _Runtime

_Body = Union[Mapping[str, Any], Callable[[], Mapping[str, Any]], None]  # a function is called for each attempt


class _Transport:
    """The connections of a client, and what it knows of its nodes."""

    def __init__(
        self,
        endpoints: Optional[str] = None,
        *,
        token: Optional[str] = None,
        tls: Optional[ssl.SSLContext] = None,
        insecure: bool = False,
        cell: Optional[str] = None,
    ) -> None:
        """With insecure the access token may go to other machines without TLS. cell is CONCH_CELL unless given, or else default."""
        self._idle: List[Tuple[str, http.client.HTTPConnection]] = []  # connections for the next requests
        # Long polls for changes have connections of their own. A poll usually ends by closing its connection, so taking
        # one from _idle would make the next request, such as the release, connect again.
        self._idle_polls: List[Tuple[str, http.client.HTTPConnection]] = []
        self._process = os.getpid()  # that uses them
        weakref.finalize(self, _close_all, self._idle, self._idle_polls)  # unlike __del__, it runs before the sockets of a reference cycle are collected
        text = endpoints or os.environ.get("CONCH_ENDPOINTS") or "127.0.0.1:7654"
        self._endpoints = _read_endpoints(text)
        self._cell = cell or os.environ.get("CONCH_CELL", "").strip()
        self._cluster = frozenset(self._endpoints), self._cell or "default"  # clients that are equal in this share their tokens
        self._runtimes: Dict[int, _Runtime] = {}  # by process ID: a forked process has none of its parent's threads
        self._latency = 0.0  # seconds that recent responses took, with more weight on slow ones
        self._heard = self._served = -math.inf  # when a node last responded, and when one last decided a request
        self._gave_up = -math.inf  # when a request last failed because no node decided it in time
        self._failing_since = math.inf  # when the first request failed after the last decided one
        self._separate_until = -math.inf  # until when sessions open without their claims
        self._token, self._tls = token, tls  # None: as the environment says
        self._insecure = insecure or os.environ.get("CONCH_INSECURE", "").strip().lower() in ("true", "t", "yes", "y", "on", "1")
        if not self._secured() and "https://" in text.lower():
            raise ConchError("INVALID_ARGUMENT", "https:// asks for TLS: name the file with the authorities of the nodes in CONCH_CACERT")
        self._secure(), self._bearer()  # a file that is missing is an error of the caller

    @property
    def _runtime(self) -> _Runtime:
        process = os.getpid()
        return self._runtimes.get(process) or self._runtimes.setdefault(process, _Runtime())

    async def _get(self, key: str, blocking: bool) -> Optional[str]:
        began = _now()
        answer = await self._runtime.requests.run(lambda: self._find("Range", {"key": key}, began, _OPENING), blocking)
        return _text_of(key, answer.get("kvs"))

    async def _resize(self, name: str, capacity: int, reason: str, blocking: bool) -> None:
        labels, began = _labels(), _now()
        by = _utf8("@".join(labels[k] for k in ("user", "host") if k in labels))[:128].decode(errors="ignore")
        body = {"name": name, "capacity": capacity, "reason": reason, "by": by}
        await self._runtime.requests.run(lambda: self._write_at_most_once("ResizeSemaphore", body, began), blocking)

    def _write_at_most_once(self, method: str, body: Mapping[str, Any], began: float) -> None:
        """Send a write whose late copy would undo a later write. It is sent again only after a definite rejection."""
        while True:
            self._find("WhoAmI", {}, began, _OPENING)  # finds a node with a quorum, and leaves a connection to it
            try:
                self._once(method, body, _LEAST)
                return
            except ConchError as e:
                if e.code not in _REPEAT or not e.details.get("definite") or _now() > began + _OPENING:
                    raise
                time.sleep(self._backoff(e))

    def _find(
        self, method: str, body: _Body, began: float, patience: float, stop: Optional[threading.Event] = None
    ) -> Dict[str, Any]:
        """Call without knowing whether any node answers: the next one is asked soon, and silence is an error after 5 s.

        The request was queued at the time began. Its time in the queue counts only if the requests ahead of it failed.
        """
        start, tries = began if self._gave_up > max(began, self._served) else _now(), 0
        silent: Dict[str, str] = {}  # why, by node
        while True:
            sent = _now()
            timeout = max(0.05, min(patience / 3, self._timeout(tries), max(start, self._heard) + _LEAST - sent))
            try:
                return self._once(method, body() if callable(body) else body, timeout)
            except ConchError as e:
                if e.code not in _REPEAT or stop and stop.is_set():
                    raise
                if e.code != "UNKNOWN_OUTCOME" or e.details:  # a node has answered
                    silent.clear()
                else:
                    silent[e.message.split(" ")[0]] = e.message
                start += max(0.0, _now() - sent - timeout)  # time in which the process was stalled is no silence of the nodes
                left = min(start + patience, max(start, self._heard) + _LEAST) - _PAUSE - _now()
                if left <= 0:
                    self._gave_up = _now()
                    if silent:
                        raise ConchError("UNAVAILABLE", f"{'; '.join(silent.values())}; the nodes are named in CONCH_ENDPOINTS") from e
                    raise
                time.sleep(min(self._backoff(e), left))
            tries += 1

    def _call(self, method: str, body: Mapping[str, Any], until: float, stop: Optional[threading.Event] = None) -> Dict[str, Any]:
        """Repeat a request unchanged until a node has decided it, the time is over, or stop is set."""
        tries = 0
        while True:
            try:
                return self._once(method, body, max(0.05, min(self._timeout(tries), until - _now())))
            except ConchError as e:
                left = until - _PAUSE - _now()
                if e.code not in _REPEAT or left <= 0 or stop and stop.is_set():
                    raise
                time.sleep(min(self._backoff(e), left))
            tries += 1

    def _backoff(self, error: ConchError) -> float:
        """Return the seconds to pause after a failed attempt. Clients that fail at the same moment retry at different ones.

        The limit grows to a quarter of the outage so far. A killed node is left quickly, and slow nodes get fewer attempts.
        """
        limit = min(max(_PAUSE, (_now() - self._failing_since) / 4), _MAX_PAUSE)
        requested = int(error.details.get("retry_after_ms", 0)) / 1000 if error.code == "OVERLOADED" else 0
        return min(requested, _MAX_RETRY_AFTER) + _random.uniform(0, limit)

    def _timeout(self, tries: int = 0) -> float:
        """Return the seconds to wait for a response after so many failed attempts. They double once all nodes were tried."""
        nodes = sum(len(_addresses.get(e) or [e]) for e in self._endpoints)
        return min(max(_FIRST, 2 * self._latency), _LEAST / 2) * 2.0 ** min(tries // nodes, 6)

    def _once(self, method: str, body: Optional[Mapping[str, Any]], timeout: float, probe: bool = False) -> Dict[str, Any]:
        """Call the best node, or read a path of it (no body). If it fails, the next request goes to another one.

        A node that rejects a probe with OVERLOADED has not failed.
        """
        endpoint, sent = self._best(), _now()
        try:
            answer = self._ask(endpoint, method, body, timeout)
        except ConchError as e:
            if e.code not in _REPEAT:
                self._record_response(sent)
            elif not (probe and e.code == "OVERLOADED"):
                self._avoid(endpoint)
            raise
        self._record_response(sent)
        return answer

    def _poll(self, method: str, body: Optional[Mapping[str, Any]], timeout: float, ear: _Ear) -> Optional[Dict[str, Any]]:
        """Send a request that a node answers only after a change. None: it timed out or was interrupted, which is no failure."""
        endpoint = ear.endpoint = self._best()
        ear.sent = _now()
        try:
            return self._ask(endpoint, method, body, timeout, ear)
        except ConchError as e:
            if isinstance(e.__cause__, (socket.timeout, InterruptedError)):
                return None
            if e.code in _REPEAT:
                self._avoid(endpoint)
            raise

    def _record_response(self, sent: float) -> None:
        self._served, self._failing_since = _now(), math.inf
        self._latency = max(self._served - sent, self._latency / 2)

    def _avoid(self, endpoint: str) -> None:
        """Send the next requests to another node. Idle connections may be as dead as the one that failed, so close them."""
        _failed[endpoint] = _now()
        self._failing_since = min(self._failing_since, _now())
        _close_all(self._idle, self._idle_polls)
        if any(a[4][0] != endpoint.rpartition(":")[0].strip("[]") for a in _addresses.get(endpoint, [])):  # the name may have moved
            with contextlib.suppress(RuntimeError):  # the process may start no more threads
                _look_up(endpoint, 0)

    def _best(self) -> str:
        """Return the node that never failed, or whose last failure is the oldest."""
        return min(self._endpoints, key=lambda e: _failed.get(e, -math.inf))

    def _bearer(self) -> Optional[str]:
        """Return the access token. Its file is read each time, since it is renewed."""
        token = self._token or _token_of_environment()
        if token and not re.fullmatch("[!-~]+", token):
            raise ValueError("the access token has characters that no token has: its file must be text in UTF-8")
        return token

    def _secured(self) -> bool:
        return bool(self._tls or os.environ.get("CONCH_CACERT") or os.environ.get("CONCH_CERT"))

    def _secure(self) -> Optional[ssl.SSLContext]:
        """Return TLS for a new connection. Its files are read each time, since they are renewed."""
        return self._tls or _tls_of_environment()

    def _ask(self, endpoint: str, method: str, body: Optional[Mapping[str, Any]], timeout: float, ear: Optional[_Ear] = None) -> Dict[str, Any]:
        """Send a request, and return the answer. ear gets the connection, and may end it."""
        verb, path, data = "GET", method, None
        if body is not None:
            service = "Locks" if method == "ResizeSemaphore" else "Conch"
            verb, path, data = "POST", f"/text/conch.v1.{service}/{method}", _utf8(json.dumps(body, ensure_ascii=False))
        host = endpoint.rpartition(":")[0].strip("[]")
        headers = {"Content-Type": "application/json"}
        idle = self._idle_polls if ear and body is None else self._idle
        try:
            token = self._bearer()
            if token:
                if not self._secured() and not self._insecure and not _here(host):
                    raise ConchError("INVALID_ARGUMENT", f"the access token does not go to {endpoint} without TLS")
                headers["Authorization"] = "Bearer " + token
            kept = self._kept(endpoint, idle)
            tls = None if kept else self._secure()
        except (OSError, ValueError) as e:  # they are being renewed
            raise ConchError("UNAVAILABLE", f"the access token or the certificate cannot be read: {e}") from e
        connection, address = kept, ""
        try:
            connection = connection or _connect(endpoint, timeout, tls)
            connection.sock.settimeout(timeout)
            address = _address_of(connection.sock)
            if verb == "GET" and not token and not self._secured():
                headers["Host"] = address  # nodes do not know all names that lead to them
            with ear.attached(connection) if ear else contextlib.nullcontext():
                connection.request(verb, _in_cell(path, self._cell), data, headers)
                response = connection.getresponse()
                text = response.read()
        except BaseException as e:
            if connection:
                connection.close()
            if not isinstance(e, (OSError, ValueError, http.client.HTTPException)):
                raise
            closed = kept and not isinstance(e, (socket.timeout, InterruptedError))  # by the node, probably since the last request
            if closed and method not in _UNREPEATABLE:
                return self._ask(endpoint, method, body, timeout, ear)
            if not (ear and isinstance(e, (socket.timeout, InterruptedError))):  # a long poll may end so
                _failed_addresses[address] = _now()
            raise ConchError("UNKNOWN_OUTCOME", f"{endpoint} does not answer: {str(e) or repr(e)}") from e
        if connection.sock and len(idle) < _MAX_REQUESTS:
            idle.append((endpoint, connection))
        else:
            connection.close()
        if method == "ResizeSemaphore" and response.status == 404 and not text.startswith(b"{"):  # the node lacks the service Locks
            raise ConchError("NOT_ENABLED", f"{endpoint} runs a version that does not support {method!r} in requests: upgrade all nodes")
        answer = _parse_answer(response.status, text)
        if answer is None or answer.get("code") in ("NO_LEADER", "UNAVAILABLE", "UNKNOWN_OUTCOME", "CELL_ELSEWHERE"):
            _failed_addresses[address] = _now()
        if answer is None:
            code = "UNKNOWN_OUTCOME" if response.status in (502, 503, 504) else "INTERNAL"  # a proxy may have answered
            raise ConchError(code, f"{endpoint} answered {response.status} {text[:200]!r}, which is not of Conch")
        self._heard = _now()
        if answer.get("code") == "CELL_ELSEWHERE":  # the nodes that have it come first from now on
            named = _read_endpoints(",".join(answer["endpoints"]))
            self._endpoints = [*named, *(e for e in self._endpoints if e not in named)][:_MOST_NODES]
            raise ConchError("UNAVAILABLE", answer["message"], answer)
        unknown = answer.get("code") == "INVALID_ARGUMENT" and re.search(r'^(?:unknown rpc:|the body of .* unknown field) "[^"]*"', answer["message"])
        if unknown:
            feature = re.split('["/]', unknown[0])[-2]
            raise ConchError("NOT_ENABLED", f"{endpoint} runs a version that does not support {feature!r} in requests: upgrade all nodes", answer)
        if response.status != 200 or "definite" in answer:  # an answer that took long has begun with 200
            raise ConchError(answer.get("code", "INTERNAL"), answer.get("message", str(answer)), answer)
        return answer

    def _kept(self, endpoint: str, idle: List[Tuple[str, http.client.HTTPConnection]]) -> Optional[http.client.HTTPConnection]:
        """Return an idle connection to a node; those to others are closed."""
        if self._process != os.getpid():  # they are those of the parent, which goes on to use them
            _close_all(self._idle, self._idle_polls)  # here alone
            self._process = os.getpid()
        while True:
            try:
                at, connection = idle.pop()
            except IndexError:
                return None
            if at == endpoint:
                return connection
            connection.close()
