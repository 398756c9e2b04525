"""The thread that looks after every acquisition of the process, whatever has become of its caller."""

from __future__ import annotations

import logging
import os
import sys
from typing import Dict, List, Set

from ._clock import _now
from ._events import _Event, _pause
from ._hold import _Hold
from ._observer import _Observer
from ._runtime import _Runtime
from ._workers import _LONG_LINGER, _Job, _log_later, _Pool

_MIN_PAUSE = 0.001  # seconds; without a pause, a monitor that is a greenlet would keep its requests from running
_MIN_TICK = 0.1  # seconds for which the monitor ignores changes, so that short holds do not wake it
_MAX_TICK = 1.0  # seconds after which it looks again in any case, since the machine may have been suspended


class _Monitor:
    """Repeats these steps while the process has holds. It sends no request itself, so a node that hangs delays none of them.

    1. Give back the holds that nobody can release any more.
    2. End the holds whose deadline has passed, which tells their holders.
    3. Start the long polls, keep-alives and probes that are due, and look after the standbys.
    """

    def __init__(self) -> None:
        self.holds: Dict[_Hold, None] = {}
        self._process = os.getpid()
        self._pool = _Pool(1, _LONG_LINGER)
        self._running = False
        self._renewed: Set[_Runtime] = set()  # the clients that had sessions at the last inspection
        self._changed = _Event()

    def add(self, hold: _Hold) -> None:
        self.holds[hold] = None
        if not self._running:
            job = self._pool.submit(_Job(self._run))
            if job.done.is_set:
                job.result()  # raises if no thread could be started

    def remove(self, hold: _Hold) -> None:
        self.holds.pop(hold, None)

    def wake(self) -> None:
        self._changed.set()

    def _run(self) -> None:
        while (self.holds or self._renewed) and self._process == os.getpid():
            self._running = True
            try:
                self._changed = _Event()
                due = self._inspect()
                _pause(max(_MIN_PAUSE, min(due - _now(), _MIN_TICK)))
                if self.holds:
                    self._changed.wait(due - _now())
            finally:
                self._running = False
        if self._process != os.getpid():  # a child has inherited this greenlet, and perhaps greenlets that wait for these holds
            for hold in list(self.holds):
                hold.ended.set()

    def _inspect(self) -> float:
        """Do what is due, and return when to look again."""
        due = _now() + _MAX_TICK
        renewed: Dict[_Runtime, List[_Observer]] = {}
        for hold in list(self.holds):
            guarded = hold.guard is not None  # before report_loss, which tells no caller whose acquire has yet to return
            abandoned = hold.is_abandoned()  # before given_back, because a with statement gives its hold back before it abandons it
            if hold.scoped and hold.delivered and not hold.given_back:
                _warn_of_missing_exit(hold, abandoned)
            if abandoned or hold.given_back:
                hold.give_back()
            elif not hold.is_live():
                hold.ended.set()  # the thread that ended it may have been interrupted
                hold.report_loss()
                hold.observer.interrupter.interrupt()
                if not guarded and _now() > hold.kept_until():  # until then, Client.close confirms the stop
                    self.remove(hold)
            elif hold.renewing:
                renewed.setdefault(hold.runtime, []).append(hold.observer)
                due = min(due, hold.deadline, hold.max_hold_deadline, hold.observer.start_poll_if_due(hold.runtime.polls_for(hold.kind)))
        for runtime in self._renewed.difference(renewed):
            runtime.sessions.standby.close()
        self._renewed = set(renewed)
        for runtime, observers in renewed.items():
            due = min(due, runtime.sessions.schedule(observers, self.wake))
        return due


def _warn_of_missing_exit(hold: _Hold, abandoned: bool) -> None:
    guard = hold.guard
    if not guard or not guard.is_over() or guard.was_exited():
        return
    if abandoned:
        _log_later(logging.WARNING, "releasing %r, whose __exit__ was not called; acquire() needs no reference", hold.name)
    elif guard.lost_its_statement() and guard.keeps_hold() and not guard.warned:
        guard.warned = True
        advice = "it stays held until release() is called, or its object is garbage collected"
        if sys.version_info[:2] in ((3, 13), (3, 14)):
            advice += "; this Python can skip __exit__ if a signal interrupts a loop in the block, so move the loop into a function"
        _log_later(logging.WARNING, "keeping %r, whose with statement or ExitStack is gone without calling __exit__; %s", hold.name, advice)


_monitors: Dict[int, _Monitor] = {}  # by process ID


def _monitor() -> _Monitor:
    process = os.getpid()
    return _monitors.get(process) or _monitors.setdefault(process, _Monitor())
