"""Locks and elections of Conch, for Python 3.8 and later. Copy this file, or put it on PYTHONPATH.

    import conch

    with conch.lock("backup") as lock:
        upload(token=lock.token)         # what the lock protects should refuse smaller tokens
        lock.check()                     # raises Lost once the lock may be another's
        lock.put("backup/last", "done")  # sets a key, but only while the lock is held

Nodes are found in the environment variable CONCH_ENDPOINTS (host:port, with commas between them), or
given as Client("host:port,host:port"). The access token is in the file that CONCH_CREDENTIAL_FILE names,
and CONCH_CACERT, CONCH_CERT and CONCH_KEY name the files for TLS, as for the conch command. A session is
kept alive by a thread, and another one hears from the cluster when the lock is taken away. The lock counts
as lost before the cluster ends its session: the time counts from when the last keep-alive that was heard
was sent.
"""

from __future__ import annotations

import asyncio
import base64
import getpass
import http.client
import ipaddress
import json
import math
import os
import re
import socket
import ssl
import sys
import threading
import time
from types import TracebackType
from typing import Any, AsyncIterator, Callable, Dict, Iterable, Iterator, List, Mapping, Optional, Tuple, Type, TypeVar
from urllib.parse import quote

__all__ = ["Client", "Claim", "AsyncClient", "AsyncClaim", "ConchError", "NotGranted", "Lost", "lock", "elect", "get"]

_SAFE = 0.9  # of the TTL: the part in which the holder may rely on its session
_PAUSE = 0.1  # seconds between attempts
_REPEAT = {"UNKNOWN_OUTCOME", "NO_LEADER", "OVERLOADED", "UNAVAILABLE"}
_RENEWED = {*_REPEAT, "UNAUTHENTICATED"}  # of a session: it outlives an access token that is renewed
_OPENING = 30.0  # seconds for a cluster without a leader, unless the caller waits for less
_LEAST = 5.0  # the same, however short the caller waits, and for finding a node that answers
_FIRST = 1.0  # seconds for the first answer of a node; a node that hangs costs no more
_YEAR = 31536000.0  # seconds; the cell counts no longer wait
_IDLE = 8  # connections that a client keeps for its next requests
_MOST_NODES = 128  # that a client knows of
_LISTEN = 30.0  # seconds in which a connection that waits for news may be silent


class ConchError(Exception):
    """A refusal of the cluster, or that no node answers. code is that of the contract."""

    def __init__(self, code: str, message: str, details: Optional[Mapping[str, Any]] = None) -> None:
        super().__init__(f"{message} ({code})")
        self.code = code
        self.message = message
        self.details = dict(details or {})  # such as holder, since and holder_labels

    def __reduce__(self) -> Tuple[Any, ...]:
        return type(self), (self.code, self.message, self.details)  # a pool of processes hands it to the parent


class NotGranted(ConchError):
    """The lock is held by another, and the time for waiting is over."""


class Lost(ConchError):
    """The lock may be another's: stop what it protects."""


def _now() -> float:
    """Seconds on a clock that goes on while the machine is suspended."""
    clock = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
    return time.monotonic() if clock is None else time.clock_gettime(clock)


def _in_cell(path: str, cell: str) -> str:
    """Return a path with the parameter for a cell; none is needed for the first one."""
    return f"{path}{'&' if '?' in path else '?'}cell={quote(cell, safe='')}" if cell else path


_T = TypeVar("_T")
_C = TypeVar("_C", bound="_Claim")


class Client:
    """Sends requests to any node that answers. Threads may share it."""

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
        self._process = os.getpid()  # that uses them
        text = endpoints or os.environ.get("CONCH_ENDPOINTS") or "127.0.0.1:7654"
        self._endpoints = _read_endpoints(text)
        self._cell = cell or os.environ.get("CONCH_CELL", "").strip()
        self._token, self._tls = token, tls  # None: as the environment says
        self._insecure = insecure or os.environ.get("CONCH_INSECURE", "").strip().lower() in ("true", "t", "yes", "y", "on", "1")
        if not self._secured() and "https://" in text.lower():
            raise ConchError("INVALID_ARGUMENT", "https:// asks for TLS: name the file with the authorities of the nodes in CONCH_CACERT")
        self._secure(), self._bearer()  # a file that is missing is an error of the caller

    def __del__(self) -> None:
        for _, connection in self._idle:
            connection.close()

    def lock(
        self, name: str, *, wait: Optional[float] = None, ttl: float = 10.0, shared: bool = False, or_: Iterable[str] = (), under: Iterable[_Claim] = ()
    ) -> Claim:
        """Return a lock for a with statement. wait is in seconds; None: for ever.

        With or_ it takes the first free one of name and these; the lock's name then says which. under are locks that the
        caller keeps while it waits: a wait that could never end because of them raises ConchError with the code DEADLOCK.
        """
        return Claim(self, "locks", name, _items(name, shared, or_), wait, ttl, under)

    def elect(self, name: str, value: str = "", *, wait: Optional[float] = None, ttl: float = 10.0) -> Claim:
        """Return a candidacy, whose with statement begins when it leads."""
        return Claim(self, "elections", name, {"name": name, "value": value}, wait, ttl)

    def get(self, key: str) -> Optional[str]:
        """Return the text of a key; None: there is no such key."""
        return _text_of(key, self._find("Range", {"key": key}, _OPENING).get("kvs"))

    def watch(self, key: str) -> Iterator[Optional[str]]:
        """Yield the text of a key, and again whenever it has changed; None: there is no such key."""
        return self._watch(*_key(key), _Ear())

    def watch_leader(self, name: str) -> Iterator[Optional[str]]:
        """Yield the value of an election's leader, and again whenever it has changed; None: nobody leads."""
        return self._watch(*_leader(name), _Ear())

    def _watch(self, path: str, read: Callable[[Mapping[str, Any]], Optional[str]], ear: _Ear) -> Iterator[Optional[str]]:
        after, last, first = "", None, True
        while not ear.closed.is_set():
            try:
                if after:
                    answer = self._ask(self._best(), "GET", path + after, None, _LISTEN, ear.opened)
                else:
                    answer = self._find(path, None, _OPENING)
            except ConchError as e:
                if e.code in _RENEWED and not first:
                    after = ""  # the node may be gone: read again at another one
                    ear.closed.wait(_PAUSE)
                    continue
                if e.code != "NOT_FOUND":
                    raise
                answer = e.details
            after, value = f"?after={answer['revision']}", read(answer)
            if first or value != last:
                yield value
            last, first = value, False

    def _find(self, method: str, body: Optional[Mapping[str, Any]], patience: float) -> Dict[str, Any]:
        """Call without knowing whether any node answers: the next one is asked soon, and silence is an error after 5 s."""
        until, heard, tries = _now() + patience, _now(), 0
        silent: Dict[str, str] = {}  # why, by node
        while True:
            try:
                timeout = min(patience / 3, _FIRST * 2 ** (tries // len(self._endpoints)), heard + _LEAST - _now())
                return self._once(method, body, max(0.05, timeout))
            except ConchError as e:
                if e.code != "UNKNOWN_OUTCOME" or not e.__cause__:  # a node has answered
                    heard = _now()
                    silent.clear()
                else:
                    silent[e.message.split(" ")[0]] = e.message
                if e.code not in _REPEAT or _now() + _PAUSE >= min(until, heard + _LEAST):
                    if silent:
                        raise ConchError("UNAVAILABLE", f"{'; '.join(silent.values())}; the nodes are named in CONCH_ENDPOINTS") from e
                    raise
            tries += 1
            time.sleep(_PAUSE)

    def _call(self, method: str, body: Mapping[str, Any], until: float, patience: float) -> Dict[str, Any]:
        """Repeat a request unchanged until a node has decided it, or the time is over."""
        while True:
            try:
                return self._once(method, body, max(0.05, min(patience, until - _now())))
            except ConchError as e:
                if e.code not in _REPEAT or _now() + _PAUSE >= until:
                    raise
            time.sleep(_PAUSE)

    def _once(self, method: str, body: Optional[Mapping[str, Any]], timeout: float) -> Dict[str, Any]:
        """Call the best node, or read a path of it (no body). If it fails, the next request goes to another one."""
        endpoint = self._best()
        try:
            if body is None:
                return self._ask(endpoint, "GET", method, None, timeout)
            return self._ask(endpoint, "POST", f"/text/conch.v1.Conch/{method}", _utf8(json.dumps(body, ensure_ascii=False)), timeout)
        except ConchError as e:
            if e.code in _REPEAT:
                _failed[endpoint] = _now()
            raise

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

    def _ask(
        self, endpoint: str, verb: str, path: str, body: Optional[bytes], timeout: float,
        opened: Optional[Callable[[http.client.HTTPConnection], None]] = None,
    ) -> Dict[str, Any]:
        """Send a request that may be repeated, and return the answer. opened gets the connection, and may end it."""
        host = endpoint.rpartition(":")[0].strip("[]")
        headers = {"Content-Type": "application/json"}
        try:
            token = self._bearer()
            if token:
                if not self._secured() and not self._insecure and not _here(host):
                    raise ConchError("INVALID_ARGUMENT", f"the access token does not go to {endpoint} without TLS")
                headers["Authorization"] = "Bearer " + token
            kept = self._kept(endpoint)
            tls = None if kept else self._secure()
        except (OSError, ValueError) as e:  # they are being renewed
            raise ConchError("UNAVAILABLE", f"the access token or the certificate cannot be read: {e}") from e
        connection = kept
        try:
            connection = connection or _connect(endpoint, timeout, tls)
            connection.sock.settimeout(timeout)
            if verb == "GET" and not token and not self._secured():
                headers["Host"] = _address_of(connection.sock)  # nodes do not know all names that lead to them
            if opened:
                opened(connection)
            connection.request(verb, _in_cell(path, self._cell), body, headers)
            response = connection.getresponse()
            text = response.read()
        except (OSError, ValueError, http.client.HTTPException) as e:
            if connection:
                connection.close()
            if kept and not opened and not isinstance(e, socket.timeout):  # the node has closed it since the last request
                return self._ask(endpoint, verb, path, body, timeout)
            raise ConchError("UNKNOWN_OUTCOME", f"{endpoint} does not answer: {str(e) or repr(e)}") from e
        if connection.sock and len(self._idle) < _IDLE:
            self._idle.append((endpoint, connection))
        else:
            connection.close()
        try:
            answer: Dict[str, Any] = json.loads(text)
        except ValueError as e:
            code = "UNKNOWN_OUTCOME" if response.status in (502, 503, 504) else "INTERNAL"  # a proxy may have answered
            raise ConchError(code, f"{endpoint} answered {response.status} {text[:200]!r}, which is not of Conch") from e
        if answer.get("code") == "CELL_ELSEWHERE":  # the nodes that have it come first from now on
            named = _read_endpoints(",".join(answer["endpoints"]))
            self._endpoints = [*named, *(e for e in self._endpoints if e not in named)][:_MOST_NODES]
            raise ConchError("UNAVAILABLE", answer["message"], answer)
        if response.status != 200 or "definite" in answer:  # an answer that took long has begun with 200
            raise ConchError(answer.get("code", "INTERNAL"), answer.get("message", str(answer)), answer)
        return answer

    def _kept(self, endpoint: str) -> Optional[http.client.HTTPConnection]:
        """Return an idle connection to a node; those to others are closed."""
        if self._process != os.getpid():  # they are those of the parent, which goes on to use them
            for _, connection in self._idle:
                connection.close()  # here alone
            self._process, self._idle = os.getpid(), []
        while True:
            try:
                at, connection = self._idle.pop()
            except IndexError:
                return None
            if at == endpoint:
                return connection
            connection.close()


# What all clients of the process know of the nodes, by endpoint.
_failed: Dict[str, float] = {}  # when the last request failed
_addresses: Dict[str, List[Any]] = {}  # where the node is, so that a name server that is away harms nothing
_lookups: Dict[str, threading.Thread] = {}  # a thread each, since nothing else ends one that gets no answer


def _read_endpoints(text: str) -> List[str]:
    """Read a list of host:port in all forms that the conch command accepts."""
    parts = [p.strip() for p in re.split("[,;]", text.strip().strip("\"'"))]
    if len(parts) > 1 and not parts[-1]:
        parts.pop()
    endpoints = []
    for part in parts:
        for one in part.split() or [part]:
            found = re.fullmatch(r"(?i:https?://(.+?)/?)|(.+)", one.strip("\"'"))
            endpoint = (found and (found[1] or found[2])) or ""
            port = re.fullmatch(r"(?:\[[^]]+\]|[^][:/\s]+):(\d{1,5})", endpoint)
            if not port or not 0 < int(port[1]) < 65536:
                raise ConchError("INVALID_ARGUMENT", f"endpoint {one!r}: want host:port")
            endpoints.append(endpoint)
    return endpoints


def _items(name: str, shared: bool, others: Iterable[str]) -> Dict[str, Any]:
    if isinstance(others, (str, bytes)):
        raise TypeError(f"or_ is {others!r}, not a list of names")
    items = [{"name": n, "mode": "SHARED" if shared else "EXCLUSIVE"} for n in (name, *others)]
    for item in items[1:]:
        _utf8(item["name"])
    return {"items": items, "any": True} if len(items) > 1 else {"items": items}


def _path(kind: str, name: str) -> str:
    return f"/{kind}/{quote(_utf8(name), safe='').replace('.', '%2E')}"


def _utf8(text: str) -> bytes:
    """Encode text. That of a file's name may have bytes in it that are none."""
    if not isinstance(text, str):
        raise TypeError(f"{text!r} is {type(text).__name__}, not str")
    try:
        return text.encode()
    except UnicodeEncodeError as e:
        raise ConchError("INVALID_ARGUMENT", f"{text[max(0, e.start - 50) : e.end]!r} is not text in UTF-8") from None


def _text_of(name: str, found: Optional[List[Any]]) -> Optional[str]:
    if found and "valueBase64" in found[0]:
        raise ConchError("INVALID_ARGUMENT", f"{name}: its value is not text")
    return found[0].get("value", "") if found else None


_Shown = Tuple[str, Callable[[Mapping[str, Any]], Optional[str]]]  # a path, and what reads the text in its answer


def _key(key: str) -> _Shown:
    return _path("keys", key), lambda answer: _text_of(key, answer.get("kvs"))


def _leader(name: str) -> _Shown:
    def read(answer: Mapping[str, Any]) -> Optional[str]:
        leader = answer.get("election", {}).get("leader")
        return _text_of(name, [leader] if leader else None)

    return _path("elections", name), read


class _Ear:
    """A connection on which news come. Another thread can end the wait for them."""

    def __init__(self) -> None:
        self.closed = threading.Event()
        self._connection: Optional[http.client.HTTPConnection] = None

    def opened(self, connection: http.client.HTTPConnection) -> None:
        self._connection = connection
        if self.closed.is_set():
            self.interrupt()

    def interrupt(self) -> None:
        connection, self._connection = self._connection, None
        if connection and connection.sock:
            try:
                socket.socket.shutdown(connection.sock, socket.SHUT_RDWR)  # below TLS, which another thread reads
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
    for family, kind, protocol, _, address in _addresses.get(endpoint, []):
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
            error = e
    _look_up(endpoint, 0)  # it may have moved
    raise error


def _address_of(sock: socket.socket) -> str:
    host, port = sock.getpeername()[:2]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _here(host: str) -> bool:
    """Report whether an address is one of this machine alone."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _token_of_environment() -> Optional[str]:
    file = os.environ.get("CONCH_CREDENTIAL_FILE")
    if not file:
        return None
    with open(file, encoding="utf-8-sig", errors="replace") as f:
        return f.read().strip()


def _tls_of_environment() -> Optional[ssl.SSLContext]:
    ca, cert = os.environ.get("CONCH_CACERT"), os.environ.get("CONCH_CERT")
    if not ca and not cert:
        return None
    authorities = None
    if ca:
        with open(ca, encoding="ascii", errors="ignore") as f:  # a byte-order mark would hide the first certificate
            authorities = f.read()
    context = ssl.create_default_context(cadata=authorities)
    if cert:
        # conch hands the key to its commands as CONCH_TLS_KEY, since CONCH_KEY may be the key of an event.
        key = os.environ.get("CONCH_TLS_KEY") or os.environ.get("CONCH_KEY")
        try:
            context.load_cert_chain(cert, key)
        except ssl.SSLError as e:
            raise ValueError(f"{cert} with the key {key}: PEM in UTF-8 is needed, without a byte-order mark: {e}") from e
    return context


def _labels() -> Dict[str, str]:
    """Return what tells operators who holds a lock, as the conch command does."""
    labels = {"host": socket.gethostname(), "pid": str(os.getpid()), "cmd": os.path.basename(sys.argv[0] if sys.argv else "")}
    try:
        labels["user"] = getpass.getuser()
    except (ImportError, KeyError, OSError):
        pass  # a container may have users without names
    return {k: v.encode("utf-8", "replace")[:200].decode("utf-8", "ignore") for k, v in labels.items() if v}


class _Claim:
    """What a lock or a leadership is to threads and to tasks of asyncio alike."""

    def __init__(
        self, client: Client, kind: str, name: str, fields: Mapping[str, Any], wait: Optional[float], ttl: float, under: Iterable[_Claim] = ()
    ) -> None:
        self.name = name  # of several locks, the one that was granted last
        self._under = list(under)
        self._client, self._kind, self._fields, self._wait, self._ttl = client, kind, fields, wait, ttl
        self._process = os.getpid()
        self._turn = threading.Lock()  # of the thread that uses it
        self._hold: Optional[_Hold] = None  # the last one
        self._entered: List[_Hold] = []  # those whose with statement has not ended

    @property
    def token(self) -> int:
        """Larger than those of all earlier holders."""
        return self._hold.token if self._hold else 0

    @property
    def session(self) -> str:
        """The session that holds it, under which operators see this process."""
        return self._hold.session if self._hold else ""

    async def __aenter__(self: _C) -> _C:
        self._entered.append(await self._take_in_task(self._wait))
        return self

    async def __aexit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]) -> None:
        hold = self._leave(asyncio.current_task())
        await _in_thread(lambda: self._give_back(hold, check=error is None))

    def _leave(self, owner: object) -> _Hold:
        """Return the use whose with statement ends. That of a generator may end in another thread or task than it began in."""
        entered = list(self._entered)
        hold = next((h for h in reversed(entered) if h.owner == owner), entered[0])
        self._entered.remove(hold)
        return hold

    def locked(self) -> bool:
        """Report whether this object holds the lock."""
        return self.remaining() > 0

    def remaining(self) -> float:
        """Return for how many seconds the lock is safe if nothing more is heard; 0: it is lost."""
        hold = self._hold
        return max(0.0, hold.deadline - _now()) if hold and hold.token and not hold.over() else 0.0

    def check(self) -> None:
        """Raise Lost if the lock may be another's."""
        hold = self._hold
        over = hold.over() if hold else None
        if over:
            raise over
        if not hold or not hold.token:
            raise Lost("NOT_HOLDER", f"{self.name}: it is not held yet")

    def _wait_of(self, blocking: bool, timeout: Optional[float]) -> Optional[float]:
        return 0 if not blocking else self._wait if timeout is None or timeout < 0 else timeout

    def _put(self, key: str, value: str, temporary: bool) -> None:
        _utf8(value)
        self.check()
        assert self._hold
        self._hold.put(key, value, temporary)

    def _release(self) -> None:
        if not self._hold:
            self.check()
        else:
            self._give_back(self._hold, check=True)

    async def _take_in_task(self, wait: Optional[float]) -> _Hold:
        task, given_up = asyncio.current_task(), threading.Event()
        try:
            return await _in_thread(lambda: self._take(wait, task, given_up))
        except asyncio.CancelledError:
            given_up.set()
            hold = self._hold
            if hold and hold.owner is task:  # it waits, or was granted at this moment
                await _in_thread(lambda: self._give_back(hold, check=False))
            raise

    def _take(self, wait: Optional[float], owner: object = None, given_up: Optional[threading.Event] = None) -> _Hold:
        """Take the lock for a thread, or a task of asyncio, which sets given_up when it does not want it any more."""
        owner = owner or threading.get_ident()
        if not self.name:
            raise ConchError("INVALID_ARGUMENT", "name: it is empty: 1 to 512 bytes are allowed")
        _utf8(self.name)
        if not (self._ttl > 0 and (wait is None or wait >= 0)):
            raise ConchError("INVALID_ARGUMENT", f"{self.name}: wait {wait}, ttl {self._ttl}: want seconds")
        if wait is not None and wait >= _YEAR:
            wait = None
        if self._process != os.getpid():  # this is a copy of the parent's, whose threads are not here
            self._process, self._turn, self._hold = os.getpid(), threading.Lock(), None
        hold, began = self._hold, _now()
        if hold and hold.owner == owner and hold.over():
            self._give_back(hold, check=False)  # there is nothing to release
        elif wait is None and self._turn.locked() and hold and hold.owner == owner:
            raise ConchError("INVALID_ARGUMENT", f"{self.name}: this thread or task holds it already, and would wait for itself")
        if not self._turn.acquire(timeout=-1 if wait is None else min(wait, threading.TIMEOUT_MAX)):
            raise NotGranted("WAIT_TIMED_OUT" if wait else "HELD", f"{self.name}: another thread of this program holds it")
        hold = self._hold = _Hold(self._client, self._kind, self.name, self._ttl, owner)
        try:
            if given_up and given_up.is_set():
                raise Lost("NOT_HOLDER", f"{self.name}: the task was cancelled")
            hold.open(wait)
            under = [c.token for c in self._under if c.locked()]
            fields = {**self._fields, "under": under} if under else self._fields
            self.name = hold.acquire(fields, max(0.001, wait - (_now() - began)) if wait else wait)
        except BaseException:  # also Ctrl-C: nobody waits for the claim any more
            self._give_back(hold, check=False)
            raise
        return hold

    def _give_back(self, hold: _Hold, check: bool) -> None:
        if not hold.ending.acquire(blocking=False):
            return  # it was given back before
        over = hold.over() if check else None
        if hold.process == os.getpid():
            try:
                hold.close()
            finally:
                self._turn.release()
        if over:
            raise over


class Claim(_Claim):
    """A lock or a leadership, held within a with statement, or from acquire() to release().

    It can be used again and again. Threads that share it take turns; each use has a session of its own.
    """

    def __enter__(self) -> Claim:
        self._entered.append(self._take(self._wait))
        return self

    def __exit__(self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]) -> None:
        self._give_back(self._leave(threading.get_ident()), check=error is None)  # the work was not protected until its end

    def acquire(self, blocking: bool = True, timeout: Optional[float] = None) -> bool:
        """Take the lock, as that of a threading.Lock. False: it is held by another. Without arguments it waits as lock() said."""
        try:
            self._take(self._wait_of(blocking, timeout))
        except NotGranted:
            return False
        return True

    def release(self) -> None:
        """Give the lock back. It raises Lost if the lock was lost; a second time does nothing."""
        self._release()

    def put(self, key: str, value: str, *, temporary: bool = False) -> None:
        """Set a key. The cell does it only while the lock is held; else this raises Lost.

        A temporary key is deleted when the lock is released or lost.
        """
        self._put(key, value, temporary)


class AsyncClaim(_Claim):
    """The same for tasks of asyncio: async with, or await acquire() and await release()."""

    async def acquire(self, blocking: bool = True, timeout: Optional[float] = None) -> bool:
        """Take the lock. False: it is held by another. Without arguments it waits as lock() said."""
        try:
            await self._take_in_task(self._wait_of(blocking, timeout))
        except NotGranted:
            return False
        return True

    async def release(self) -> None:
        """Give the lock back. It raises Lost if the lock was lost; a second time does nothing."""
        await _in_thread(self._release)

    async def put(self, key: str, value: str, *, temporary: bool = False) -> None:
        """Set a key, as Claim.put."""
        await _in_thread(lambda: self._put(key, value, temporary))


async def _in_thread(work: Callable[[], _T]) -> _T:
    """Run what waits for the cluster. Each has its own thread: those of the event loop may all wait for the same lock."""
    loop = asyncio.get_running_loop()
    done: asyncio.Future[_T] = loop.create_future()

    def tell(set_outcome: Callable[[Any], None], outcome: Any) -> None:
        if not done.done():  # it was not cancelled
            set_outcome(outcome)

    def run() -> None:
        outcome: Tuple[Callable[[Any], None], Any]
        try:
            outcome = done.set_result, work()
        except BaseException as e:
            outcome = done.set_exception, e
        try:
            loop.call_soon_threadsafe(tell, *outcome)
        except RuntimeError:
            pass  # the event loop has ended

    threading.Thread(target=run, name="conch waits", daemon=True).start()
    return await done


class _Hold:
    """One use of a claim: asked, waiting, held, in doubt, then lost or released. It never comes back from these two."""

    def __init__(self, client: Client, kind: str, name: str, ttl: float, owner: object) -> None:
        self.process, self.owner = os.getpid(), owner
        self.token = 0  # until it is held
        self.deadline = math.inf  # until a session is there
        self.ending = threading.Lock()  # taken by whoever gives it back
        self._client, self._kind, self._name, self._ttl = client, kind, name, ttl
        self.session = ""
        self._over: Optional[Tuple[str, str]] = None  # the first reason
        self._ear = _Ear()  # hears of the end of the claim
        self._closed = self._ear.closed
        self._beat = 0
        self._claim: Tuple[str, Dict[str, Any]] = ("", {})  # the request, which also tells what became of it
        self._writing = threading.Lock()  # guards _sequence
        self._sequence = 1  # of the last request that changed something

    def over(self) -> Optional[Lost]:
        """Return why the claim is over; None: it is not."""
        if os.getpid() != self.process:
            return Lost("NOT_HOLDER", f"{self._name}: it is held by the process that this one was forked from")
        if _now() >= self.deadline:
            self._end("SESSION_OVER", "the cluster was not reached in time")
        return Lost(self._over[0], f"{self._name}: {self._over[1]}") if self._over else None

    def open(self, wait: Optional[float]) -> None:
        began = _now()
        nonce = base64.b64encode(os.urandom(16)).decode()  # with it a repeated request opens one session
        body = {"nonceBase64": nonce, "ttlMs": round(self._ttl * 1000), "labels": _labels()}
        self.session = self._client._find("OpenSession", body, _OPENING if wait is None else min(_OPENING, max(_LEAST, wait)))["session"]
        self.deadline = began + self._ttl * _SAFE  # an earlier attempt may have opened it
        if _now() - began > self._ttl / 3:
            self.deadline = _now() + self._ttl  # until a keep-alive tells
            self._keep_alive()
        threading.Thread(target=self._keep, name=f"conch {self._name}", daemon=True).start()

    def acquire(self, fields: Mapping[str, Any], wait: Optional[float]) -> str:
        """Wait for the grant, and return the name of what is held."""
        body = {**fields, "session": self.session, "sequence": 1, "labels": _labels()}
        if wait is not None:
            body.update({"waitMs": math.ceil(wait * 1000)} if wait > 0 else {"try": True})
        self._claim = ("Acquire" if self._kind == "locks" else "Campaign", body)
        while True:
            self._check()
            try:
                # A node that is gone may never answer, so ask again now and then. The claim keeps its place.
                granted = self._client._call(*self._claim, self.deadline, self._ttl / 2)
                break
            except ConchError as e:
                if e.code in ("HELD", "WAIT_TIMED_OUT"):
                    labels = " ".join(f"{k}={v}" for k, v in sorted(e.details.get("holder_labels", {}).items()))
                    raise NotGranted(e.code, f"{self._name}: {e.message}" + (labels and f", {labels}"), e.details) from None
                if e.code not in _REPEAT:
                    raise
        self._check()
        if fields.get("any"):
            if len(granted["names"]) != 1:
                raise ConchError("NOT_ENABLED", f"{self._name}: the node runs a version that cannot grant one of several locks")
            self._name = granted["names"][0]
        self.token = int(granted["token"])
        threading.Thread(target=self._listen, args=(granted["revision"],), name=f"conch {self._name} news", daemon=True).start()
        return self._name

    def put(self, key: str, value: str, temporary: bool) -> None:
        put = {"key": key, "value": value, "session": self.session if temporary else 0}
        held = {"target": "HELD_LOCK", "key": self._name, "number": self.token}
        with self._writing:
            self._check()
            body = {"compares": [held], "success": [{"put": put}], "session": self.session}
            self._sequence += 1  # with it a repeated request takes effect once
            body.update(sequence=self._sequence, acked=self._sequence - 1)
            done = self._client._call("Txn", body, self.deadline, self._ttl / 3)
        if not done.get("succeeded"):
            self._end("NOT_HOLDER", f"another may hold it, and {key} was not written")
            self._check()

    def close(self) -> None:
        """End the session, and the claim with it. If no node answers, its TTL ends it."""
        self._end("NOT_HOLDER", "it was released")
        if not self.session:
            return
        try:
            self._client._call("CloseSession", {"session": self.session}, min(self.deadline, _now() + _LEAST), self._ttl / 3)
        except ConchError:
            pass  # it is over, or will be

    def _check(self) -> None:
        over = self.over()
        if over:
            raise over

    def _end(self, code: str, why: str) -> None:
        self._over = self._over or (code, why)
        self._ear.close()

    def _keep(self) -> None:
        # The next keep-alive goes a third of the TTL after the last one was sent.
        while not self._closed.wait(max(0.0, self.deadline - _now() - self._ttl * (_SAFE - 1 / 3))):
            try:
                self._keep_alive()
            except ConchError as e:
                self._end(e.code, e.message)

    def _keep_alive(self) -> None:
        """Extend the deadline, or raise an error if it passes first."""
        while not self._closed.is_set():
            self._check()
            self._beat += 1
            body = {"sessions": [{"session": self.session, "number": self._beat}]}
            sent = _now()
            try:
                answer = self._client._once("KeepAlive", body, self._ttl / 6)
            except ConchError as e:
                if e.code not in _RENEWED:
                    raise
                self._ear.interrupt()  # the node may hang
                self._closed.wait(self._ttl / 20)
                continue
            self._check()  # an answer after the deadline does not bring the claim back
            if not answer.get("alive"):
                raise Lost("SESSION_OVER", self._reason() or "the cluster has ended the session")
            self.deadline = sent + self._ttl * _SAFE
            return

    def _listen(self, revision: str) -> None:
        """Hear from the cell that the claim has ended, when it does."""
        path = _path(self._kind, self._name) + "?after="
        while not self._closed.is_set():
            try:
                shown = self._client._ask(self._client._best(), "GET", path + revision, None, _LISTEN, self._ear.opened)
                holders = shown["lock"].get("holders", []) if "lock" in shown else [shown["election"].get("leader", {})]
                if any(h.get("token") == str(self.token) for h in holders):
                    revision = shown["revision"]
                    self._closed.wait(min(1, len(holders) / 200))  # many may hold it, and come and go
                    continue
            except ConchError as e:
                if isinstance(e.__cause__, socket.timeout):
                    continue  # nothing has changed
                if e.code not in ("LOCK_NOT_FOUND", "NOT_FOUND"):
                    self._closed.wait(_PAUSE * 5)
            self._ask_for_end()

    def _ask_for_end(self) -> None:
        """Repeat the claim, whose answer says how it has ended."""
        if self._closed.is_set():
            return
        try:
            self._client._once(*self._claim, self._ttl / 6)
        except ConchError as e:
            if e.code.startswith("CLAIM_"):
                self._end(e.code, e.message)
            elif e.code.startswith("SESSION_"):
                self._end("SESSION_OVER", self._reason() or "the cluster has ended the session")
        self._closed.wait(_PAUSE)

    def _reason(self) -> str:
        """Return what an operator gave as the reason for ending the session."""
        method = "LockHistory" if self._kind == "locks" else "ElectionHistory"
        try:
            tenures = self._client._once(method, {"name": self._name, "limit": 100}, self._ttl / 6)["tenures"]
        except (ConchError, KeyError):
            return ""
        ended = [t for t in tenures if t["token"] == str(self.token) and t.get("reason")]
        return f"its session was ended by an operator ({ended[0].get('by', '')}): {ended[0]['reason']}" if ended else ""


class AsyncClient:
    """Client for tasks of asyncio, with the same arguments."""

    def __init__(
        self,
        endpoints: Optional[str] = None,
        *,
        token: Optional[str] = None,
        tls: Optional[ssl.SSLContext] = None,
        insecure: bool = False,
        cell: Optional[str] = None,
    ) -> None:
        self._client = Client(endpoints, token=token, tls=tls, insecure=insecure, cell=cell)

    def lock(
        self, name: str, *, wait: Optional[float] = None, ttl: float = 10.0, shared: bool = False, or_: Iterable[str] = (), under: Iterable[_Claim] = ()
    ) -> AsyncClaim:
        """Return a lock for an async with statement."""
        return AsyncClaim(self._client, "locks", name, _items(name, shared, or_), wait, ttl, under)

    def elect(self, name: str, value: str = "", *, wait: Optional[float] = None, ttl: float = 10.0) -> AsyncClaim:
        """Return a candidacy, whose async with statement begins when it leads."""
        return AsyncClaim(self._client, "elections", name, {"name": name, "value": value}, wait, ttl)

    async def get(self, key: str) -> Optional[str]:
        """Return the text of a key; None: there is no such key."""
        return await _in_thread(lambda: self._client.get(key))

    def watch(self, key: str) -> AsyncIterator[Optional[str]]:
        """Yield the text of a key, and again whenever it has changed; None: there is no such key."""
        return self._watch(*_key(key))

    def watch_leader(self, name: str) -> AsyncIterator[Optional[str]]:
        """Yield the value of an election's leader, and again whenever it has changed; None: nobody leads."""
        return self._watch(*_leader(name))

    async def _watch(self, path: str, read: Callable[[Mapping[str, Any]], Optional[str]]) -> AsyncIterator[Optional[str]]:
        ear = _Ear()
        values = self._client._watch(path, read, ear)
        try:
            while True:
                yield await _in_thread(lambda: next(values))
        finally:
            ear.close()  # a task that is cancelled leaves its thread waiting


def lock(
    name: str, *, wait: Optional[float] = None, ttl: float = 10.0, shared: bool = False, or_: Iterable[str] = (), under: Iterable[_Claim] = ()
) -> Claim:
    """Client().lock, for the cluster of the environment."""
    return Client().lock(name, wait=wait, ttl=ttl, shared=shared, or_=or_, under=under)


def elect(name: str, value: str = "", *, wait: Optional[float] = None, ttl: float = 10.0) -> Claim:
    """Client().elect, for the cluster of the environment."""
    return Client().elect(name, value, wait=wait, ttl=ttl)


def get(key: str) -> Optional[str]:
    """Client().get, for the cluster of the environment."""
    return Client().get(key)
