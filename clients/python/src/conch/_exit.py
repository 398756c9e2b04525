"""What the client does at the exit of the interpreter, after the threads that are no daemons have ended."""

import os
import threading

from ._clock import _now
from ._engine import _Engine, _own_engines
from ._events import _Event
from ._hold import _Hold
from ._options import _DEFAULT_LOCK_DELAY
from ._supervisor import _flush_supervisor
from ._workers import _EXIT_TIMEOUT

_WORK_CHECK_INTERVAL = 0.05  # seconds between two looks for threads and child processes


def _finish_at_exit() -> None:
    """Withdraw the waiting requests, and finish the releases that have begun. Held locks expire, because a child may still work."""
    end, engines = _now() + _EXIT_TIMEOUT, _own_engines()
    ending = [hold for engine in engines for hold in list(engine.holds) if isinstance(hold, _Hold) and hold.withdraw_at_exit()]
    for hold in ending:
        hold.give_back()
    for hold in ending:
        hold.closed.wait(end - _now())
    for engine in engines:
        for done in list(engine.dispatcher.background_closes.values()):
            done.wait(end - _now())
    _finish_delayed_handovers(engines)
    _flush_supervisor()


def _finish_delayed_handovers(engines: list[_Engine]) -> None:
    """Hand the locks of cancelled work over when no such work can be left, or else when their lock delay is over.

    The exit waits no longer than the default lock delay. A lock with a longer delay then expires.
    """
    delayed = [hold for engine in engines for hold in list(engine.delayed)]
    if not delayed:
        return
    end = min(max([hold.confirm_at for hold in delayed]), _now() + _DEFAULT_LOCK_DELAY)
    while (may_work := _has_other_threads() or _may_have_children()) and _now() < end:
        _Event().wait(min(_WORK_CHECK_INTERVAL, end - _now()))
    if may_work:
        delayed = [hold for hold in delayed if hold.confirm_at <= end]
    else:
        for engine in engines:
            if engine.delayed:
                engine.post(engine.end_delays)
    end = _now() + _EXIT_TIMEOUT
    for hold in delayed:
        hold.withdrawn.wait(end - _now())


def _has_other_threads() -> bool:
    """Report whether a daemon thread is left. Nothing tells whether such a thread works or is idle."""
    return any([thread is not threading.current_thread() for thread in threading.enumerate()])


def _may_have_children() -> bool:
    if not hasattr(os, "waitid"):  # Windows
        return True
    try:
        os.waitid(os.P_ALL, 0, os.WSTOPPED | os.WNOHANG | os.WNOWAIT)  # without WEXITED, Linux ignores the children that have ended
    except ChildProcessError:
        return False
    return True
