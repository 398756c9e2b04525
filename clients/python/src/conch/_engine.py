"""The thread that owns all sockets, timers and tasks of a client. Callers append to its inbox, and wait.

It is a native thread, also under asyncio, gevent and eventlet, so a blocked event loop costs no lock. It calls no code of the user,
and takes no mutex. It starts with the first call, and ends when the client has been idle for a while. It repeats these steps:

1. Run the functions in the inbox.
2. Inspect the holds and tasks, at least once a second: give back abandoned holds, and end what has timed out.
3. Send the requests, keep-alives and probes that are due.
4. Wait for the sockets, and hand the responses to the tasks.
"""

import _socket
import contextlib
import functools
import math
import os
import socket
import sys
import weakref
from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from ._call import _Call
from ._clock import _now
from ._codec import _Message
from ._config import _Settings
from ._credential_expiry import _CredentialExpiry
from ._dispatcher import _MAX_IN_FLIGHT, _Dispatcher
from ._errors import _client_closed, _forked
from ._events import _Event, _mark_engine_thread, _ThreadSleeper
from ._green import _unpatched
from ._link import _Link
from ._retry_log import _RetryLog
from ._supervisor import _flush_supervisor
from ._workers import _start_native_thread, _workers

# Times are seconds.
_MAX_TICK = 1.0  # the machine may have been suspended, or a caller may have been interrupted before it woke the engine
_MIN_INSPECTION_PAUSE = 0.01
_LINGER = 5.0  # for which the thread of an idle client waits for more work; its connection stays open after that
_MIN_STALL = 0.5  # by which the thread must be late for the process to count as stalled
_MAX_STALLS = 32  # that the engine remembers
_INBOX_INTERVAL = 0.02  # between two looks at the inbox, while the process has no file descriptors for a _Wakeup
_READABLE, _WRITABLE = 1, 4  # POLLIN and POLLOUT


class _Inspected(Protocol):
    """A hold, from its request until it is closed."""

    name: str
    token: int

    def inspect(self, now: float) -> float: ...


class _Delayed(Protocol):
    """A hold whose work was cancelled, from its release until the cluster has heard of that."""

    token: int
    confirm_at: float
    withdrawn: _Event


class _Wakeup:
    """A pair of sockets that ends the engine's wait. They close with the last reference, so no caller writes to a reused descriptor."""

    def __init__(self) -> None:
        pair: tuple[Any, Any] = getattr(_socket, "socketpair", socket.socketpair)()  # Windows has only the second
        self.reader, self.writer = pair
        self.writer.setblocking(False)
        self.close = _when_collected(self, _close_sockets, *pair)


def _when_collected(target: object, function: Callable[..., None], *arguments: object) -> Callable[[], object]:
    """Call a function once, when the target is garbage collected or the result is called. Exit handlers may still use a client."""
    finalizer: Any = weakref.finalize(target, function, *arguments)
    finalizer.atexit = False
    return functools.partial(finalizer)


def _close_sockets(*sockets: Any) -> None:
    for one in sockets:
        one.close()


class _Engine:
    """The methods up to _run are for any thread, and follow the rules in _events."""

    def __init__(self, settings: _Settings, closed: _Event) -> None:
        self.settings, self.process = settings, os.getpid()
        self.closed = closed  # the client is closed
        self.dispatcher = _Dispatcher(settings, self.post)
        self.holds: dict[_Inspected, None] = {}  # callers add to it
        self.delayed: dict[_Delayed, None] = {}  # the closed holds whose handover waits for the lock delay, until it is done
        self._inbox: deque[tuple[Callable[..., object], tuple[Any, ...]]] = deque()
        self._running = _unpatched("_thread", "allocate_lock")()  # held by the engine's thread
        self._select = _unpatched("select", "select" if sys.platform == "win32" else "poll")  # epoll would be shared with a forked child
        self._wakeup: _Wakeup | None = None
        self._is_asleep = False
        self._is_orphaned = False  # the program has no reference to the client any more
        self._active_at = -math.inf  # when the client last had work
        self._due = math.inf  # by when the thread should begin its next step
        self._stalls: deque[tuple[float, float]] = deque(maxlen=_MAX_STALLS)  # the end and the length of each
        self._expiry = _CredentialExpiry()
        _engines_of_process.add(self)

    def check_open(self) -> None:
        if self.process != os.getpid():
            raise _forked()
        if self.closed.is_set:
            raise _client_closed()

    async def call(
        self, operation: str, fields: _Message, blocking: bool, kind: type[_Call] = _Call, timeout: float = math.inf
    ) -> _Message:
        """Return the response to a request without a session."""
        self.check_open()
        call = kind(self.dispatcher, operation, fields, timeout)
        self.post(self._start_call, call, until=call.outcome if blocking else None)
        return await call.outcome.result(blocking)

    def add_hold(self, hold: _Inspected) -> None:
        """Look after a hold, whatever becomes of its caller."""
        self.holds[hold] = None
        self.require_thread()

    def require_thread(self) -> None:
        if not self._ensure_thread():
            raise RuntimeError("conch cannot start a thread: the process is at its limit, or is exiting")

    def post(self, function: Callable[..., object], *arguments: object, until: _Event | None = None) -> None:
        """Have the engine call a function. If the process cannot run the engine's thread, the caller stands in until the event is set."""
        if self.process != os.getpid():
            return
        self._inbox.append((function, arguments))
        if self._ensure_thread():
            self._wake()
        elif until:
            self._stand_in(until)

    def orphan(self) -> None:
        """Close the connection as soon as no hold needs it."""
        self._is_orphaned = True
        if self._running.locked() or self.dispatcher.router.links:
            self.post(_now)  # any function wakes the engine

    def stalled_for(self, since: float) -> float:
        """Return for how long this process was stalled after a time. The engine may not have continued yet.

        Without a connection, only the longest stall counts, because short stalls are then not what keeps a renewal from succeeding.
        """
        lengths = [max(0.0, _now() - self._due), *[length for end, length in list(self._stalls) if end > since]]
        return sum(lengths) if self.dispatcher.router.current else max(lengths)

    def _wake(self) -> None:
        wakeup = self._wakeup
        if self._is_asleep and wakeup:
            self._is_asleep = False
            try:
                wakeup.writer.send(b"!")
            except BlockingIOError:  # the engine has yet to read the earlier bytes
                pass

    def _ensure_thread(self) -> bool:
        if sys.is_finalizing():  # the interpreter has stopped all other threads
            return False
        if self._running.locked():
            return True
        _workers().bind_loop()
        return _start_native_thread(self._run)

    def _stand_in(self, until: _Event) -> None:
        if sys.is_finalizing():  # the engine's thread has stopped, usually while it waited for its sockets
            while not until.is_set:
                self._step(until)
        elif self._running.acquire(False):
            try:
                while not self._is_idle():
                    self._step(until)
            finally:
                self._running.release()

    def _run(self) -> None:
        _mark_engine_thread()
        while (self._inbox or self.holds) and self._running.acquire(False):  # a caller may have posted just before the release
            try:
                self._serve()
            finally:
                self._wakeup, self._due = None, math.inf
                self._running.release()

    def _serve(self) -> None:
        router, error_log = self.dispatcher.router, _RetryLog()
        self._active_at = _now()
        while not self._is_idle() or _now() < self._active_at + (0 if self._is_retired() else _LINGER):
            try:
                self._step(None)
            except Exception as e:  # the end of this thread would cost all locks
                error_log.warn("internal error in the client of %s: %s; reconnecting", self.settings.endpoints[0], e, traceback=True)
                for link in router.links[:]:
                    router.drop(link, e)
                _ThreadSleeper().sleep(0.1)
        _flush_supervisor()
        for link in router.links[:]:
            if self._is_retired() or link is not router.current:
                router.drop(link, None)

    def _is_idle(self) -> bool:
        return not (self._inbox or self.holds or self.dispatcher.tasks)

    def _is_retired(self) -> bool:
        return self._is_orphaned or self.closed.is_set

    def _step(self, until: _Event | None) -> None:
        dispatcher, router = self.dispatcher, self.dispatcher.router
        if not self._wakeup:
            with contextlib.suppress(OSError):  # calls must succeed or time out without a free file descriptor, too
                self._wakeup = _Wakeup()
            self._receive(0)  # the node may have closed the connection of an idle client
        for _ in range(min(len(self._inbox), _MAX_IN_FLIGHT)):
            function, arguments = self._inbox.popleft()
            function(*arguments)
            del function, arguments  # they would keep a client alive during the wait
        now = _now()
        self._note_stall(now)
        if now >= dispatcher.inspect_at:
            self._inspect(now)
        due = min(dispatcher.tick(now), dispatcher.inspect_at)
        for link in router.links[:]:
            try:
                link.flush()
            except (OSError, ValueError) as e:
                router.drop(link, e)
                due = now
        if not self._is_idle():
            self._active_at = now
        if not dispatcher.tasks and self._is_retired():
            router.disconnect()
        if (until and until.is_set and sys.is_finalizing()) or (self._is_idle() and (until or self._is_retired())):
            return
        now = _now()
        if self._note_stall(now) and router.current and router.current.answered and router.current.asked:
            # Each system call may cost another wait for the interpreter lock. The response has had time to arrive, so skip the poll.
            heard = router.heard
            router.read(router.current)
            if router.heard > heard and router.failing_since is None:
                return
            due = now
        self._due = max(due, self._due)
        self._is_asleep = True
        self._receive(0 if self._inbox else max(0.0, due - now))

    def _note_stall(self, now: float) -> bool:
        """Report whether the thread is late enough for a stall, and record that."""
        late, self._due = now - self._due, now
        if late < _MIN_STALL:
            return False
        self._stalls.append((now, late))
        self.dispatcher.router.resumed = now
        return True

    def _receive(self, timeout: float) -> None:
        links, wakeup = self.dispatcher.router.links[:], self._wakeup
        if wakeup:
            ready = self._wait_for_sockets([wakeup.reader.fileno()], links, timeout)
        else:
            ready = self._wait_for_sockets([], links, min(timeout, _INBOX_INTERVAL))
        self._is_asleep = False
        self._note_stall(_now())
        if wakeup and wakeup.reader.fileno() in ready:
            wakeup.reader.recv(4096)
        for link in links:
            if link.descriptor in ready and not link.is_closed:
                self.dispatcher.router.read(link)

    def _wait_for_sockets(self, wakeups: list[int], links: list[_Link], timeout: float) -> list[int]:
        if sys.platform == "win32":
            writers = [link.descriptor for link in links if link.wants_to_write()]
            return sum(self._select([*wakeups, *[link.descriptor for link in links]], writers, writers, timeout), [])
        poll = self._select()
        for wakeup in wakeups:
            poll.register(wakeup, _READABLE)
        for link in links:
            poll.register(link.descriptor, _READABLE | _WRITABLE if link.wants_to_write() else _READABLE)
        return [descriptor for descriptor, _ in poll.poll(timeout * 1000)]

    def _inspect(self, now: float) -> None:
        dispatcher, link = self.dispatcher, self.dispatcher.router.current
        dispatcher.inspect_at = now + _MAX_TICK
        _flush_supervisor()
        dispatcher.renewals.deadline = min([hold.inspect(now) for hold in list(self.holds)], default=math.inf)
        due = min([task.inspect(now) for task in list(dispatcher.tasks)], default=math.inf)
        dispatcher.inspect_at = max(now + _MIN_INSPECTION_PAUSE, min(dispatcher.inspect_at, due, dispatcher.renewals.deadline))
        if link and not link.is_closed and dispatcher.renewals.sessions and self._expiry.is_due(link, now):
            if dispatcher.router.has_new_credential(link):
                dispatcher.router.renew_credential(link)
            else:
                for hold in list(self.holds)[:1]:
                    self._expiry.warn(link, now, hold.name)

    def end_delays(self) -> None:
        """Hand the locks of cancelled work over now."""
        now = self.dispatcher.inspect_at = _now()
        for hold in self.delayed:
            hold.confirm_at = min(hold.confirm_at, now)

    def _start_call(self, call: _Call) -> None:
        self.dispatcher.start(call)
        if self.closed.is_set:
            call.on_client_closed()

    def shut_down(self, done: _Event) -> None:
        """End the tasks of a closed client, and close its connections. A with statement that is still running connects again."""
        for task in list(self.dispatcher.tasks):
            task.on_client_closed()
        if not self.dispatcher.tasks:
            self.dispatcher.router.disconnect()
        done.set()

    def leave_to_parent(self) -> None:
        """Close the sockets that a forked child has inherited."""
        for link in self.dispatcher.router.links:
            link.close()
        if self._wakeup:
            self._wakeup.close()


class _Engines:
    """Gives each process that uses a client an engine of its own, because a forked process must not use its parent's connection."""

    def __init__(self, settings: _Settings) -> None:
        self.settings, self.closed = settings, _Event()
        self._engines: dict[int, _Engine] = {}  # by process ID
        _when_collected(self, _orphan_engines, self._engines)

    @property
    def current(self) -> _Engine:
        process = os.getpid()
        return self._engines.get(process) or self._engines.setdefault(process, _Engine(self.settings, self.closed))


def _orphan_engines(engines: dict[int, _Engine]) -> None:
    for engine in list(engines.values()):
        engine.orphan()


def _leave_engines_to_parent() -> None:
    for engine in list(_engines_of_process):
        _inherited_tokens.update([hold.token for hold in list(engine.holds)])
        engine.leave_to_parent()
    _engines_of_process.clear()


def _own_engines() -> list[_Engine]:
    return [engine for engine in list(_engines_of_process) if engine.process == os.getpid()]


def _process_has_token(token: int) -> bool:
    """Report whether this process holds a fencing token, or runs under it as a forked child or as the child of a conch command."""
    held = [hold.token for engine in _own_engines() for hold in list(engine.holds)]
    held += [hold.token for engine in _own_engines() for hold in list(engine.delayed)]
    under = os.environ.get("CONCH_UNDER", "").split()[2:]  # the tokens follow a process ID and a checksum
    return token in held or token in _inherited_tokens or str(token) in [os.environ.get("CONCH_TOKEN"), *under]


_engines_of_process: weakref.WeakSet[_Engine] = weakref.WeakSet()
_inherited_tokens: set[int] = set()  # that the ancestors of this process held when they forked
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_leave_engines_to_parent)
