"""Ties an acquisition to its with statement, so that it ends with the statement even if __exit__ never runs.

An exception from a signal handler can arrive after __enter__ has returned, or before the first line of __exit__. No try statement
covers these moments. But a with statement looks up __exit__ before it calls __enter__, and keeps the result exactly until the
statement is over; so does contextlib.ExitStack. Each lookup therefore returns a new object, and the monitor gives back the hold
when a weak reference to that object has died. The object is a functools.partial, to which no frame of a traceback refers.
"""

from __future__ import annotations

import functools
import threading
import weakref
from typing import Any, Callable, Optional, TypeVar, cast

from ._hold import _Hold

_F = TypeVar("_F", bound=Callable[..., Any])
_lookups_of_exit = threading.local()  # has the scope of the thread's last lookup, until __enter__ takes it


class _Scope:
    """The state of one with statement, or of one call of acquire."""

    def __init__(self, guard: Optional[Callable[[], object]] = None, subject: int = 0) -> None:
        self.guard = guard  # for its hold
        self.subject = subject  # the ID of the object on which __exit__ was looked up, or of None for a class
        self.hold: Optional[_Hold] = None

    def give_back(self) -> None:
        if self.hold:
            self.hold.give_back()


class _ScopedMethod:
    """A descriptor that passes the scope of the with statement to a method, as the keyword argument scope."""

    def __init__(self, function: Callable[..., Any], exits: bool) -> None:
        self.__wrapped__, self._exits = function, exits

    def __get__(self, instance: object, owner: object = None) -> Callable[..., Any]:
        bound = () if instance is None else (instance,)
        if not self._exits:
            return self._marked(functools.partial(self._enter, id(instance), *bound))
        scope = _Scope(subject=id(instance))
        method = self._marked(functools.partial(self.__wrapped__, *bound, scope=scope))
        scope.guard = weakref.ref(method)
        _lookups_of_exit.scope = scope
        return method

    def _marked(self, method: _F) -> _F:
        """Copy the marks of a coroutine function, by which unittest.mock recognizes it."""
        vars(method).update(vars(self.__wrapped__))
        return method

    def _enter(self, subject: int, instance: object) -> Any:
        scope = vars(_lookups_of_exit).pop("scope", None)
        in_statement = scope and scope.subject == subject and scope.guard() is not None
        return self.__wrapped__(instance, scope=scope if in_statement else None)


def _enters_scope(method: _F) -> _F:
    """Decorate __enter__ or __aenter__. Its scope is None if the program calls it directly."""
    return cast(_F, _ScopedMethod(method, exits=False))


def _exits_scope(method: _F) -> _F:
    """Decorate __exit__ or __aexit__, which must give back the hold before it returns. Its scope has no hold in a direct call."""
    return cast(_F, _ScopedMethod(method, exits=True))
