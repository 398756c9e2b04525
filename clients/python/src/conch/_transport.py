"""Sends requests to any node that answers, with retries and failover. These calls block, and run on worker threads."""

from __future__ import annotations

import contextlib
import functools
import http.client
import itertools
import logging
import math
import os
import re
import socket
import ssl
import weakref
from typing import Any, Callable, Dict, List, Mapping, Optional, Set, Tuple, Union

from ._clock import _now, _random
from ._config import _read_endpoints
from ._connection_search import _SEARCH_INTERVAL, _ConnectionSearch
from ._connections import (
    _addresses,
    _best_addresses,
    _Connection,
    _disrupted,
    _failed,
    _failed_addresses,
    _FirstAttempt,
    _format_address,
    _host_of,
    _IdleConnections,
    _Interrupter,
    _look_up,
    _Prepare,
    _rotate_addresses,
)
from ._credentials import _WRONG_KEY, _Credentials
from ._dialer import _ConnectTimeout, _Dialer
from ._errors import ConchError, _forked
from ._events import _Event, _pause
from ._limits import _FIRST, _LEAST, _MAX_PAUSE, _OPENING, _PAUSE, _REPEAT
from ._messages import _encode, _in_cell, _is_cut_short, _parse_answer
from ._workers import _Job, _log_later, _Pool

_Body = Union[Mapping[str, Any], Callable[[], Mapping[str, Any]], None]  # a function is called for each attempt
_Route = Tuple[str, str]  # an endpoint, and one address of its name or "" for the best
_SLOW_LINK = 400 << 10  # bytes per second that the worst supported link achieves in a bad case
_MAX_RETRY_AFTER = 1.0  # seconds by which an overloaded node can extend a pause
_TIMER_ERROR = 0.02  # seconds by which a timeout may end early
_MAX_NODES = 128  # that a client knows of
_RETURN_INTERVAL = 30.0  # seconds after a node's failure, and between the checks whether the node serves again
_SERVICES = {"ResizeSemaphore": "Locks", "PlanRun": "Jobs"}  # by method; the other methods belong to the service Conch
_UNREPEATABLE = {"ResizeSemaphore"}  # writes that neither a sequence number nor a nonce protects


def _describe_silence(reasons: Mapping[str, str]) -> str:
    """Say why each endpoint has failed. Endpoints with the same reason share one entry."""
    entries = []
    for reason in dict.fromkeys(reasons.values()):
        endpoints = [endpoint for endpoint in reasons if reasons[endpoint] == reason]
        predicate = re.sub("^does ", "do ", reason) if len(endpoints) > 1 else reason
        entries.append(f"{', '.join(endpoints)} {predicate}")
    return f"{'; '.join(entries)}; the nodes are named in CONCH_ENDPOINTS"


class _Transport:
    """The connections of a client in one process, and what the client knows of its nodes.

    A transport sends nothing in a forked child. That stops the workers that the child inherits under gevent and eventlet.
    """

    def __init__(self, listed: List[str], credentials: _Credentials, cell: str, closed: _Event) -> None:
        self._listed = self.endpoints = listed  # the best first; a redirect changes endpoints
        self.credentials, self.cell = credentials, cell
        self.cluster = frozenset(listed), cell or "default"  # clients that are equal in this share their tokens
        self.closed = closed  # no connection is kept any more
        self._process = os.getpid()
        self.latency = 0.0  # seconds that recent responses took, with more weight on slow ones
        self.served = -math.inf  # when a node last decided a request
        self.history_served = -math.inf  # when a node last delivered past events
        self.rejection = ""  # why the cluster rejects the credential; empty once a request has succeeded
        self._unknown_hosts: Set[str] = set()  # the endpoints whose names a node has rejected in the Host header
        self._heard = -math.inf  # when a node last responded
        self._gave_up = -math.inf  # when a request last failed because no node decided it in time
        self._failing_since = math.inf  # when the first request failed after the last decided one
        self.node_failed = -math.inf  # when a request last failed at the node in use
        self._recovered = -math.inf  # when a keep-alive last ended a failover; the failures of earlier requests say nothing new
        self._extended_until = -math.inf  # when the last attempt that has waited for a connection search times out
        self._serving = ""  # the endpoint that decided the last request
        self._return_checks = _Pool(1)
        self._return_checked = -math.inf  # when the last check began
        self._idle = _IdleConnections()
        # Long polls for changes have connections of their own. A poll usually ends by closing its connection, so taking
        # one from _idle would make the next request, such as the release, connect again.
        self._idle_polls = _IdleConnections()
        self._dialer = _Dialer(self.credentials.server_name)
        for close in self._idle.close, self._idle_polls.close, self._dialer.close:
            weakref.finalize(self, close)  # unlike __del__, it runs before the sockets of a reference cycle are collected
        transport = weakref.proxy(self)  # without a reference cycle, a dropped client closes its connections at once
        self._search = _ConnectionSearch(self._idle, functools.partial(_Transport._probe_new_connection, transport))

    def disconnect(self) -> None:
        """Close the idle connections, and the probes and handshakes that a failed request has left open for its retry."""
        self._search.stop()
        self._dialer.close()
        self.close_idle()

    def close_idle(self) -> None:
        self._idle.close()
        self._idle_polls.close()

    def write_at_most_once(self, method: str, body: Mapping[str, Any], began: float) -> None:
        """Send a write whose late copy would undo a later write. It is sent again only after a definite rejection."""
        while True:
            self.call("WhoAmI", {}, began, _OPENING)  # finds a node with a quorum, and leaves a connection to it
            try:
                self.attempt(method, body, _LEAST)
                return
            except ConchError as e:
                if e.code not in _REPEAT or not e.details.get("definite") or _now() > began + _OPENING:
                    raise
                _pause(self.backoff(e))

    def call(
        self, method: str, body: _Body, began: float, limit: float, stop: Optional[_Event] = None,
        interrupter: Optional[_Interrupter] = None, first: Optional[_FirstAttempt] = None,
    ) -> Dict[str, Any]:
        """Call without knowing whether any node answers: the next one is asked soon, and silence is an error after 5 s.

        The request was queued at the time began. Its time in the queue counts only if the requests ahead of it failed.
        """
        start, tries = began if self._gave_up > max(began, self.served) else _now(), 0
        silent: Dict[str, str] = {}  # why, by node
        while True:
            sent = _now()
            timeout = max(0.05, min(limit / 3, self.timeout(tries), max(start, self._heard) + _LEAST - sent))
            try:
                return self.attempt(method, body, timeout, interrupter=interrupter, until=start + limit, first=first)
            except ConchError as e:
                if e.code not in _REPEAT or (stop and stop.is_set):
                    raise
                if e.code != "UNKNOWN_OUTCOME" or e.details:  # a node has answered
                    silent.clear()
                else:
                    endpoint, _, reason = e.message.partition(" ")
                    if endpoint not in silent or not isinstance(e.__cause__, socket.timeout):  # the last attempts are very short
                        silent[endpoint] = reason
                # Time in which the process was stalled is no silence of the nodes.
                start += max(0.0, _now() - max(sent + timeout, self._extended_until))
                left = min(start + limit, max(start, self._heard) + _LEAST) - _PAUSE - _now()
                if left <= 0:
                    self._gave_up = _now()
                    if silent:
                        raise ConchError("UNAVAILABLE", _describe_silence(silent)) from e
                    raise
                _pause(min(self.backoff(e), left))
            tries += 1

    def repeat(
        self, method: str, body: Mapping[str, Any], until: float, stop: Optional[_Event] = None, transfer: float = 0,
        first: Optional[_FirstAttempt] = None,
    ) -> Dict[str, Any]:
        """Repeat a request unchanged until a node has decided it, the time is over, or stop is set. transfer extends each attempt."""
        tries = 0
        while True:
            try:
                timeout = max(0.05, min(self.timeout(tries), until - _now())) + transfer
                return self.attempt(method, body, timeout, until=until + transfer, first=first)
            except ConchError as e:
                left = until - _PAUSE - _now()
                if e.code not in _REPEAT or left <= 0 or (stop and stop.is_set):
                    raise
                _pause(min(self.backoff(e), left))
            tries += 1

    def backoff(self, error: ConchError) -> float:
        """Return the seconds to pause after a failed attempt. Clients that fail at the same moment retry at different ones.

        The limit grows to a quarter of the outage so far. A killed node is left quickly, and slow nodes get fewer attempts.
        """
        limit = min(max(_PAUSE, (_now() - self._failing_since) / 4), _MAX_PAUSE)
        requested = int(error.details.get("retry_after_ms", 0)) / 1000 if error.code == "OVERLOADED" else 0
        return min(requested, _MAX_RETRY_AFTER) + _random.uniform(0, limit)

    def timeout(self, tries: int = 0) -> float:
        """Return the seconds to wait for a response after so many failed attempts. They double once all nodes were tried."""
        first = min(max(_FIRST, 2 * self.latency), _LEAST / 2)
        return first * 2.0 ** min(tries // self._count_nodes(), 6) if tries else first

    def _count_nodes(self) -> int:
        return sum(len(_addresses.get(e) or [e]) for e in self.endpoints)

    def attempt(
        self, method: str, body: _Body, timeout: float, probe: bool = False, interrupter: Optional[_Interrupter] = None,
        until: float = math.inf, first: Optional[_FirstAttempt] = None,
    ) -> Dict[str, Any]:
        """Call the best node, or read a path of it (no body). If it fails, the next request goes to another one.

        A node that rejects a probe with OVERLOADED has not failed.
        A probe does not wait for a connection search, because all holders would search at once during an election.
        During a connection search, the timeout applies first to the wait for a connection, and then to the request.
        That extends the attempt to the time until at most.
        If first is still open, this attempt continues it.
        """
        endpoint, sent, found = self._best(), _now(), first.take_connection() if first else None
        try:
            if first and found:
                endpoint, sent, timeout = first.endpoint, first.sent, max(0.05, timeout - (sent - first.sent))
            elif not probe and self._search.is_active():
                found = self._search.take(endpoint, timeout, interrupter)
                until, sent = max(until, sent + timeout), _now()
                timeout = max(0.05, min(max(timeout, 1.5 * self._search.latency), until - sent))
                self._extended_until = max(self._extended_until, sent + timeout)
                endpoint = endpoint if found else self._best()
            answer = self.exchange(endpoint, method, body() if callable(body) else body, timeout, interrupter, found=found)
        except ConchError as e:
            slow_handshake = isinstance(e.__cause__, _ConnectTimeout) and self.served > sent  # the node serves its open connections
            if e.code not in _REPEAT:
                self._record_response(endpoint, sent)
            elif not (probe and e.code == "OVERLOADED") and not isinstance(e.__cause__, InterruptedError) and not slow_handshake:
                self._avoid(endpoint, e, sent)
            self._update_search(e, sent)
            raise
        self._record_response(endpoint, sent)
        return answer

    def send_first(self, first: _FirstAttempt, prepare: _Prepare) -> Optional[_Connection]:
        """Send a request on an idle connection, and return the connection. None: that is not possible without waiting."""
        endpoint = self._best()
        connection = None if self._search.is_active() else self._idle.take(endpoint)
        if not connection:
            return None
        try:
            body = prepare()
            data, headers = _encode(body) if body else b"", self._headers(endpoint)
        except Exception:  # the request's own code runs into the same error, and reports it
            data = b""
        if not data:
            self._keep_idle(endpoint, connection)
            return None
        first.endpoint, first.sent = endpoint, _now()
        try:
            connection.stream.set_timeout(0)
            connection.send("POST", _in_cell(_path_of(first.method), self.cell), headers, data)
        except (OSError, ValueError):
            connection.close()
            return None
        return connection

    def receive_first(self, first: _FirstAttempt, connection: _Connection) -> None:
        """Read a response that has arrived, without waiting. Anything but a success stays with the connection, for attempt."""
        try:
            text = connection.receive()
        except (OSError, ValueError):
            return
        answer = _parse_answer(200, text) if text else None
        if answer is not None and "code" not in answer:
            first.response, connection.received = answer, None
            self._heard, self.rejection = _now(), ""
            self._keep_idle(first.endpoint, connection)
            self._record_response(first.endpoint, first.sent)

    def _keep_idle(self, endpoint: str, connection: _Connection) -> None:
        self._idle.put(endpoint, connection)
        if self.closed.is_set:  # after put, because the client may be closed at any moment
            self.close_idle()

    def _update_search(self, error: ConchError, sent: float) -> None:
        """Search after a second without success at a single endpoint, unless attempts fail so quickly that retries are as fast."""
        if error.code == "OVERLOADED" or len(self.endpoints) > 1:
            self._search.stop()
        elif error.code in _REPEAT and not isinstance(error.__cause__, InterruptedError):
            if _now() - sent > _SEARCH_INTERVAL and _now() - min(sent, self._failing_since) >= _FIRST - _TIMER_ERROR:
                self._search.activate()

    def _probe_new_connection(self, endpoint: str, interrupter: _Interrupter) -> bool:
        """Report whether a new connection has reached a node with a quorum, and is now idle. Probes take turns among the addresses."""
        connection = self._check_connection((endpoint, _rotate_addresses(endpoint)), interrupter)
        if connection:
            _failed_addresses.pop(connection.address, None)
            self._idle.put(endpoint, connection)
        return connection is not None

    def _check_connection(
        self, route: _Route, interrupter: Optional[_Interrupter], found: Optional[_Connection] = None, standby: bool = False,
    ) -> Optional[_Connection]:
        """Return a new connection, or found, once a node with a quorum has responded on it. None: a proxy keeps no connection."""
        with contextlib.closing(_IdleConnections()) as separate:
            self.exchange(route[0], "WhoAmI", {}, _LEAST, interrupter, idle=separate, only=route[1], found=found, standby=standby)
            return separate.take(route[0])

    def check_standby(self, route: _Route, standby: Optional[_Connection], interrupter: _Interrupter) -> Optional[_Connection]:
        """Return a standby that works: the given one, or a new one."""
        return self._check_connection(route, interrupter, standby, True)

    def routes(self) -> List[_Route]:
        """Return a route to each node, the best first."""
        routes: List[_Route] = []
        for endpoint in sorted(self.endpoints, key=lambda e: _failed.get(e, -math.inf)):
            routes += [(endpoint, _format_address(a[4])) for a in _best_addresses(endpoint)] or [(endpoint, "")]
        return list(dict.fromkeys(routes))

    def give_up_connections(self) -> None:
        """Stop using the connections that may have stalled."""
        _disrupted[self._best()] = _now()
        self.close_idle()

    def keep_alive(
        self, route: _Route, body: Mapping[str, Any], timeout: float, interrupter: _Interrupter, failover: bool,
        found: Optional[_Connection],
    ) -> Dict[str, Any]:
        """Send a keep-alive to one node, on the connection found if there is one. Silence is no failure of that node.

        In a failover, the request otherwise takes a new connection. For a single endpoint without an address, a search finds it.
        """
        endpoint, address = route
        if failover and not address and len(self.endpoints) == 1:
            self._search.activate()
            found = self._search.take(endpoint, timeout, interrupter)
        sent, only = _now(), address if failover else ""
        try:
            answer = self.exchange(endpoint, "KeepAlive", body, timeout, interrupter, polling=True, only=only, found=found)
        except ConchError as e:
            if e.code in _REPEAT and not isinstance(e.__cause__, (socket.timeout, InterruptedError)):
                self._avoid(endpoint, e, sent)
            raise
        if endpoint == self._best():
            self._record_response(endpoint, sent)
        return answer

    def prefer(self, route: _Route, slower: List[_Route]) -> None:
        """End a failover: forget the failures of a node that has responded, and avoid slower nodes."""
        self._recovered = _now()
        for endpoint, address in slower:
            _failed[endpoint] = _failed_addresses[address] = _now()
        _failed.pop(route[0], None)
        _failed_addresses.pop(route[1], None)

    def poll(self, method: str, body: Optional[Mapping[str, Any]], timeout: float, interrupter: _Interrupter) -> Optional[Dict[str, Any]]:
        """Send a request that a node answers only after a change. None: it timed out or was interrupted, which is no failure.

        A poll without a body is optional, and may raise _OutOfDescriptors.
        """
        endpoint = interrupter.endpoint = self._best()
        interrupter.sent = _now()
        try:
            return self.exchange(endpoint, method, body, timeout, interrupter, polling=True)
        except ConchError as e:
            if isinstance(e.__cause__, (socket.timeout, InterruptedError)):
                return None
            if e.code in _REPEAT:
                self._avoid(endpoint, e, interrupter.sent)
            raise

    def read_history(self, method: str, body: Mapping[str, Any], deadline: float) -> Dict[str, Any]:
        """Send one request for past events. A history may be slow on a healthy node, so a timeout does not count against the node."""
        timeout = deadline - _now()
        answer = self.poll(method, body, timeout, _Interrupter(_Event())) if timeout > 0 else None
        if answer is None:
            raise ConchError("UNAVAILABLE", "the history was not read in time")
        self.history_served = _now()
        return answer

    def identify_new_connection(self) -> Dict[str, Any]:
        """Call WhoAmI with the current client certificate. Open connections keep the certificate that they began with."""
        with contextlib.closing(_IdleConnections()) as separate:
            return self.exchange(self._best(), "WhoAmI", {}, self.timeout(), idle=separate)

    def has_left(self, poll: _Interrupter) -> bool:
        """Report whether requests go to another node than a long poll did. After a failure, a name or a proxy leads to another."""
        return bool(poll.endpoint) and (poll.endpoint != self._best() or _disrupted.get(poll.endpoint, -math.inf) > poll.sent)

    def _record_response(self, endpoint: str, sent: float) -> None:
        self.served, self._failing_since = _now(), math.inf
        self.latency = max(self.served - sent, self.latency / 2)
        self._search.wake()
        before, self._serving = self._serving, endpoint
        if before and before != endpoint:
            _log_later(logging.INFO, "switched from node %s to node %s", before, endpoint)
        if endpoint != self.endpoints[0]:
            self._check_better_nodes(endpoint)

    def _check_better_nodes(self, serving: str) -> None:
        """Now and then, check in the background whether a node that is listed before the serving one has recovered."""
        long_ago = _now() - _RETURN_INTERVAL
        if self._return_checked > long_ago or self.closed.is_set or not self._return_checks.has_free_slot():
            return
        better = [e for e in itertools.takewhile(serving.__ne__, self.endpoints) if _failed.get(e, math.inf) <= long_ago]
        if better:
            self._return_checked = _now()
            self._return_checks.submit(_Job(functools.partial(self._return_to_first, better)))

    def _return_to_first(self, endpoints: List[str]) -> None:
        """Forget the failure of the first of these nodes that has the cell and a quorum, so that the next requests go there."""
        for endpoint in endpoints:
            with contextlib.suppress(ConchError):
                connection = self._check_connection((endpoint, ""), None)
                _failed.pop(endpoint, None)
                if connection:
                    self._keep_idle(endpoint, connection)
                return

    def _avoid(self, endpoint: str, error: ConchError, sent: float) -> None:
        """Send the next requests to another node. Idle connections may be as dead as the one that failed, so close them."""
        _log_later(logging.INFO if self._failing_since == math.inf else logging.DEBUG, "a request to node %s failed: %s", endpoint, error)
        if sent < self._recovered:
            return
        if endpoint == self._best():
            self.node_failed = _now()
        _failed[endpoint] = _disrupted[endpoint] = _now()
        self._failing_since = min(self._failing_since, _now())
        self.close_idle()
        if any(a[4][0] != _host_of(endpoint) for a in _addresses.get(endpoint, [])):  # the name may have moved
            with contextlib.suppress(RuntimeError):  # the process may start no more threads
                _look_up(endpoint, 0)

    def _best(self) -> str:
        """Return the node that never failed, or whose last failure is the oldest."""
        endpoints = self.endpoints
        return min(endpoints, key=lambda e: _failed.get(e, -math.inf)) if endpoints[0] in _failed else endpoints[0]

    def exchange(
        self, endpoint: str, method: str, body: Optional[Mapping[str, Any]], timeout: float,
        interrupter: Optional[_Interrupter] = None, polling: bool = False, idle: Optional[_IdleConnections] = None, only: str = "",
        found: Optional[_Connection] = None, standby: bool = False,
    ) -> Dict[str, Any]:
        """Send a request to one node, and return its response.

        idle replaces the client's own idle connections, and the request then waits for no other connection attempt.
        With found, the request takes that connection. With only, it otherwise takes a new connection to that address.
        With standby, a new connection tells the node that the client does not need it yet.
        The Host header has the endpoint's name, by which a proxy may route. A node that does not know the name gets its IP address.
        """
        request = endpoint, method, body, timeout, interrupter, polling, idle, only, standby
        host_as_address = body is None and endpoint in self._unknown_hosts
        try:
            return self._round_trip(*request, host_as_address, found)
        except ConchError as e:
            if body is not None or host_as_address or e.code != "PERMISSION_DENIED" or "--allow-host" not in e.message:
                raise
            rejection = e
        self._unknown_hosts.add(endpoint)
        try:
            return self._round_trip(*request, True)
        except ConchError as e:
            if "definite" in e.details:  # a node has responded
                raise
            self._unknown_hosts.discard(endpoint)
            if e.code in _REPEAT:
                raise
            raise rejection from e  # a proxy routes by name, so the node's error has the remedy

    def _round_trip(
        self, endpoint: str, method: str, body: Optional[Mapping[str, Any]], timeout: float,
        interrupter: Optional[_Interrupter], polling: bool, idle: Optional[_IdleConnections], only: str, standby: bool,
        host_as_address: bool, found: Optional[_Connection] = None,
    ) -> Dict[str, Any]:
        if self._process != os.getpid():
            raise _forked()
        verb, path, data = "GET", method, b""
        if body is not None:
            verb, path, data = "POST", _path_of(method), _encode(body)
        optional = polling and body is None
        pool = idle or (self._idle_polls if optional else self._idle)
        try:
            headers = self._headers(endpoint)
            kept = found or (None if only else pool.take(endpoint))
            tls = None if kept else self.credentials.tls(standby)
        except (OSError, ValueError) as e:  # they are being renewed
            raise ConchError("UNAVAILABLE", f"the access token or the certificate cannot be read: {e}") from e
        connection, address = kept, ""
        try:
            if not connection:
                with contextlib.closing(_Dialer(self.credentials.server_name)) if idle else contextlib.nullcontext(self._dialer) as dialer:
                    connection = dialer.connect(endpoint, only, tls, timeout, interrupter, optional, pool, self.timeout())
            address = connection.address
            if host_as_address:
                headers["Host"] = address
            if interrupter:
                interrupter.was_sent = True
            with interrupter.attached(connection.stream.shut_down) if interrupter else contextlib.nullcontext():
                status, text = connection.request(verb, _in_cell(path, self.cell), headers, data, timeout)
        except BaseException as e:
            if connection:
                connection.close()
            if not isinstance(e, (OSError, ValueError, http.client.HTTPException)):
                raise
            closed = kept and not isinstance(e, (socket.timeout, InterruptedError))  # by the node, probably since the last request
            if closed and method not in _UNREPEATABLE:
                return self._round_trip(endpoint, method, body, timeout, interrupter, polling, idle, only, standby, host_as_address)
            if not isinstance(e, InterruptedError) and not (polling and isinstance(e, socket.timeout)):
                _failed_addresses[address] = _now()
            reason = str(e) or repr(e)
            if isinstance(e, ConnectionResetError) and self._heard == -math.inf and not self.credentials.uses_tls():
                reason = "connection closed: if the cluster uses TLS, set CONCH_CACERT"
            if isinstance(e, ssl.SSLCertVerificationError) and self.credentials.cluster_key:
                reason = _WRONG_KEY
            raise ConchError("UNKNOWN_OUTCOME", f"{endpoint} does not answer: {reason}") from e
        reusable = connection.reusable
        try:
            return self._decode(endpoint, address, method, status, text)
        except ConchError as e:
            if e.code in _REPEAT and e.code != "OVERLOADED":  # in the pool, even briefly, it would lead another thread to this bad node
                reusable = False
            raise
        finally:
            if reusable:
                pool.put(endpoint, connection)
            else:
                connection.close()
            if self.closed.is_set:  # after put, because the client may be closed at any moment
                self.close_idle()

    def _headers(self, endpoint: str) -> Dict[str, str]:
        host = endpoint if endpoint.isascii() else f"{_host_of(endpoint).encode('idna').decode()}:{endpoint.rpartition(':')[2]}"
        headers, token = {"Host": host, "Content-Type": "application/json"}, self.credentials.token()
        if token:
            if not self.credentials.may_send_token(_host_of(endpoint)):
                raise ConchError("INVALID_ARGUMENT", f"the access token does not go to {endpoint} without TLS: set CONCH_CACERT")
            headers["Authorization"] = "Bearer " + token
        return headers

    def _decode(self, endpoint: str, address: str, method: str, status: int, text: bytes) -> Dict[str, Any]:
        """Return the JSON of a response, or raise the error that it reports."""
        answer = _parse_answer(status, text)
        if answer is None or answer.get("code") in ("NO_LEADER", "UNAVAILABLE", "UNKNOWN_OUTCOME", "CELL_ELSEWHERE"):
            _failed_addresses[address] = _now()
        if answer is None:
            from_gateway = status in (502, 503, 504)  # a proxy may have answered
            if not from_gateway and _is_cut_short(status, text):
                raise ConchError("UNKNOWN_OUTCOME", f"{endpoint} ended its response early")
            code = "UNKNOWN_OUTCOME" if from_gateway else "INTERNAL"
            raise ConchError(code, f"{endpoint} answered {status} {text[:200]!r}, which is not of Conch")
        self._heard = _now()
        if answer.get("code") == "CELL_ELSEWHERE":  # the nodes that have it come first from now on
            named = _read_endpoints(",".join(answer["endpoints"]))
            ordered = [*(e for e in self._listed if e in named), *named, *self.endpoints]
            self.endpoints = list(dict.fromkeys(ordered))[:_MAX_NODES]
            self._search.stop()
            raise ConchError("UNAVAILABLE", answer["message"], answer)
        if answer.get("code") == "INVALID_ARGUMENT":
            unknown = re.search(r'^(?:unknown rpc:|the body of .* unknown field) "[^"]*"', answer["message"])
            if unknown:
                raise _unsupported(endpoint, re.split('["/]', unknown[0])[-2], answer)
        if answer.get("code") == "UNAUTHENTICATED":
            self.rejection = answer.get("message", "")
        if status != 200 or "definite" in answer:  # an answer that took long has begun with 200
            raise ConchError(answer.get("code", "INTERNAL"), answer.get("message", str(answer)), answer)
        self.rejection = ""
        return answer


def _path_of(method: str) -> str:
    return f"/text/conch.v1.{_SERVICES.get(method, 'Conch')}/{method}"


def _max_transfer(body: Mapping[str, Any]) -> int:
    """Return the seconds that a write may need to reach a node, the leader, and then the other nodes. It is 0 for a small write."""
    return 3 * len(_encode(body)) // _SLOW_LINK


def _unsupported(endpoint: str, feature: str, answer: Mapping[str, Any]) -> ConchError:
    return ConchError("NOT_ENABLED", f"{endpoint} runs a version that does not support {feature!r} in requests: upgrade all nodes", answer)
