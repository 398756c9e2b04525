"""Adapts the client to gevent and eventlet, which replace threads or sockets with versions for greenlets.

The engine stays a native thread with unpatched sockets. A caller waits for it in the library's event loop, so that other greenlets go on.
"""

import _socket
import contextlib
import functools
import importlib
import os
import sys
from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

_EVENTLET_WAIT = 0.25  # seconds after which a socket is registered again, since a forked child shares and changes eventlet's epoll set

type _Callback = Callable[[], object]


class _Sleeper(Protocol):
    """Suspends one waiter. Any thread may wake it, also repeatedly and before it sleeps. sleep may return early."""

    def sleep(self, seconds: float) -> object: ...

    def wake(self) -> None: ...


class _Green:
    """A library that has patched the process."""

    def __init__(self, library: str, threads: bool) -> None:
        self._library = sys.modules[library]
        self.threads = threads  # they are greenlets
        self.current: Callable[[], Any] = sys.modules["greenlet"].getcurrent

    def unpatched(self, module: str, name: str) -> Any:
        raise NotImplementedError

    def is_main_thread(self) -> bool:
        """Report whether the caller runs on the main native thread, and not in the library's thread pool, for example."""
        raise NotImplementedError

    def scheduler(self) -> Callable[[_Callback], None]:
        """Return a function by which any thread has a callback called in the event loop of this thread."""
        raise NotImplementedError

    def new_sleeper(self) -> _Sleeper | None:
        """Return a sleeper that a native thread can wake. None: the caller is the event loop itself, as in a signal handler."""
        raise NotImplementedError

    def spawner(self) -> Callable[[_Callback], None]:
        """Return a function by which any thread starts a greenlet in this thread."""
        schedule, spawn = self.scheduler(), self._library.spawn
        return lambda work: schedule(functools.partial(spawn, work))


class _GreenSleeper:
    def __init__(self, schedule: Callable[[_Callback], None], wait: Callable[..., object], signal: _Callback) -> None:
        self._schedule, self._wait, self._signal = schedule, wait, signal

    def sleep(self, seconds: float) -> None:
        self._wait(timeout=seconds)

    def wake(self) -> None:
        self._schedule(self._signal)


class _Gevent(_Green):
    def unpatched(self, module: str, name: str) -> Any:
        return sys.modules["gevent.monkey"].get_original(module, name)

    def is_main_thread(self) -> bool:
        return bool(self._library.get_hub().main_hub)

    def scheduler(self) -> Callable[[_Callback], None]:
        schedule: Callable[[_Callback], None] = self._library.get_hub().loop.run_callback_threadsafe
        return schedule

    def new_sleeper(self) -> _Sleeper | None:
        if self.current() is self._library.get_hub():
            return None
        woken = importlib.import_module("gevent.event").Event()
        return _GreenSleeper(self.scheduler(), woken.wait, woken.set)


class _Eventlet(_Green):
    def unpatched(self, module: str, name: str) -> Any:
        return getattr(sys.modules["eventlet.patcher"].original(module), name)

    def is_main_thread(self) -> bool:
        return self.unpatched("threading", "current_thread")() is self.unpatched("threading", "main_thread")()

    def scheduler(self) -> Callable[[_Callback], None]:
        hub = sys.modules["eventlet.hubs"].get_hub()
        bridge: _EventletBridge | None = getattr(hub, "_conch_bridge", None)
        if not bridge or bridge.process != os.getpid():
            bridge = _EventletBridge()
            self._library.spawn_n(bridge.run)
            hub._conch_bridge = bridge
        return bridge.schedule

    def new_sleeper(self) -> _Sleeper | None:
        if self.current() is sys.modules["eventlet.hubs"].get_hub().greenlet:
            return None
        woken = importlib.import_module("eventlet.semaphore").Semaphore(0)
        return _GreenSleeper(self.scheduler(), woken.acquire, woken.release)


class _EventletBridge:
    """A greenlet that calls the callbacks of native threads, because eventlet has no call by which such a thread wakes its event loop."""

    def __init__(self) -> None:
        self.process = os.getpid()
        self._callbacks: deque[_Callback] = deque()
        self._reader, self._writer = _socket.socketpair()
        self._reader.setblocking(False)
        self._writer.setblocking(False)

    def schedule(self, callback: _Callback) -> None:
        self._callbacks.append(callback)
        if self.process == os.getpid():
            with contextlib.suppress(BlockingIOError):
                self._writer.send(b"!")

    def run(self) -> None:
        trampoline = sys.modules["eventlet.hubs"].trampoline
        while self.process == os.getpid():
            with contextlib.suppress(BlockingIOError):
                self._reader.recv(4096)
            while self._callbacks:
                self._callbacks.popleft()()
            with contextlib.suppress(TimeoutError):
                trampoline(self._reader.fileno(), read=True, timeout=_EVENTLET_WAIT, timeout_exc=TimeoutError)


def _green() -> _Green | None:
    """Return the library that has patched threads or sockets, if any. A program may patch after it has imported the client."""
    if "greenlet" not in sys.modules:
        return None
    patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
    if patched and (patched("_thread") or patched("socket")):
        return _Gevent("gevent", patched("_thread"))
    patched = getattr(sys.modules.get("eventlet.patcher"), "is_monkey_patched", None)
    if patched and (patched("thread") or patched("socket")):
        return _Eventlet("eventlet", patched("thread"))
    return None


def _unpatched(module: str, name: str) -> Any:
    """Return a function of the standard library as it was before gevent or eventlet replaced it."""
    green = _green()
    return green.unpatched(module, name) if green else getattr(sys.modules.get(module) or importlib.import_module(module), name)
