"""Adapts the client to gevent and eventlet, which replace threads or sockets with versions for greenlets.

If threads are patched, the client's workers are greenlets, and wait for their sockets in the library's event loop. If only sockets
are patched, the workers stay native threads, and a caller waits for them in the event loop, so that other greenlets go on.
"""

from __future__ import annotations

import _thread
import contextlib
import importlib
import socket
import sys
import threading
from typing import Any, Callable, Optional, Protocol

_EVENTLET_WAIT = 0.25  # seconds after which a socket is registered again, since a forked child shares and changes eventlet's epoll set
_EVENTLET_POLL = 0.005  # seconds between the checks of a greenlet that waits for a native thread


class _Sleeper(Protocol):
    """Suspends one waiter. Any thread may wake it, also repeatedly and before it sleeps. sleep may return early."""

    def sleep(self, seconds: float) -> object: ...

    def wake(self) -> None: ...


class _Green:
    """A library that has patched the process."""

    def __init__(self, threads: bool) -> None:
        self.threads = threads  # they are greenlets
        self.current: Callable[[], Any] = sys.modules["greenlet"].getcurrent

    def wait_for_socket(self, descriptor: int, writing: bool, seconds: float) -> None:
        """Let other greenlets run until a socket may be ready, or the time is over."""
        raise NotImplementedError

    def new_sleeper(self) -> Optional[_Sleeper]:
        """Return a sleeper that a native thread can wake. None: the caller is the event loop itself, as in a signal handler."""
        raise NotImplementedError


class _Gevent(_Green):
    def wait_for_socket(self, descriptor: int, writing: bool, seconds: float) -> None:
        sockets = importlib.import_module("gevent.socket")
        with contextlib.suppress(socket.timeout):
            (sockets.wait_write if writing else sockets.wait_read)(descriptor, seconds)

    def new_sleeper(self) -> Optional[_Sleeper]:
        hub = sys.modules["gevent"].get_hub()
        return None if self.current() is hub else _GeventSleeper(hub.loop)


class _GeventSleeper:
    def __init__(self, loop: Any) -> None:
        self._loop, self._woken = loop, importlib.import_module("gevent.event").Event()

    def sleep(self, seconds: float) -> None:
        self._woken.wait(seconds)

    def wake(self) -> None:
        self._loop.run_callback_threadsafe(self._woken.set)


class _Eventlet(_Green):
    def wait_for_socket(self, descriptor: int, writing: bool, seconds: float) -> None:
        trampoline = sys.modules["eventlet.hubs"].trampoline
        with contextlib.suppress(socket.timeout):
            trampoline(descriptor, read=not writing, write=writing, timeout=min(seconds, _EVENTLET_WAIT), timeout_exc=socket.timeout)

    def new_sleeper(self) -> Optional[_Sleeper]:
        return None if self.current() is sys.modules["eventlet.hubs"].get_hub().greenlet else _EventletSleeper()


class _EventletSleeper:
    """Polls, because eventlet has no call by which a native thread wakes a greenlet."""

    def sleep(self, seconds: float) -> None:
        sys.modules["eventlet"].sleep(min(seconds, _EVENTLET_POLL))

    def wake(self) -> None:
        pass


def _green() -> Optional[_Green]:
    """Return the library that has patched threads or sockets, if any. A program may patch after it has imported the client."""
    patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
    if patched and (patched("_thread") or patched("socket")):
        return _Gevent(patched("_thread"))
    patched = getattr(sys.modules.get("eventlet.patcher"), "is_monkey_patched", None)
    if patched and (patched("thread") or patched("socket")):
        return _Eventlet(patched("thread"))
    return None


def _start_thread(name: str, function: Callable[..., None], *arguments: object) -> None:
    """Start a daemon thread. A greenlet gets no Thread object, since that prints a traceback if it ends in a forked child."""
    green = _green()
    if green and green.threads:
        _thread.start_new_thread(function, arguments)
    else:
        threading.Thread(target=function, args=arguments, name=name, daemon=True).start()
