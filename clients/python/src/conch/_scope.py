"""Ties an acquisition to its with statement, so that it ends with the statement even if no line of __exit__ runs.

An exception from a signal handler can arrive before the first line of __exit__, where no try statement covers it. But a with
statement looks up __exit__ before it calls __enter__, and keeps the result exactly until the statement is over; so does
contextlib.ExitStack. Each lookup therefore returns a new object, to which no frame of a traceback refers. That object counts its
calls before any Python code runs, as functools.lru_cache does. The hold's _Guard follows the object and the count.
"""

import functools
import inspect
import threading
from collections.abc import Callable
from types import FunctionType
from typing import Any, cast

from ._guard import _Guard
from ._hold import _Hold

_lookups_of_exit = threading.local()  # has the scope of the thread's last lookup, until __enter__ takes it
_count_calls = functools.lru_cache(maxsize=0)


class _Scope:
    """The state of one with statement, or of one direct call of acquire or __enter__."""

    def __init__(self, subject: int | None = None) -> None:
        self.guard = _Guard(self)  # for its hold
        self.subject = subject  # the ID of the object on which __exit__ was looked up; None for a class
        self.hold: _Hold | None = None

    def give_back(self) -> None:
        if self.hold:
            self.hold.give_back()
            self.hold = None  # a wrapper may call __enter__ again, and __exit__ then means that acquisition


class _ScopedExit(functools.partial):  # type: ignore[type-arg]
    """A descriptor that passes the scope of the with statement to a method, as the keyword argument scope.

    The descriptor, and the result of its lookup on a class, pass for the plain function, so that programs can wrap and mock them.
    """

    def __get__(self, instance: object, owner: object = None) -> Callable[..., Any]:  # type: ignore[override]
        function = self.__wrapped__
        counted, scope = _count_calls(function), _Scope(None if instance is None else id(instance))
        method: Callable[..., Any]
        if instance is None:
            method = functools.update_wrapper(_ScopedExit(counted, scope=scope), function)
        else:
            method = functools.partial(counted, instance, scope=scope)
            vars(method).update(vars(function))  # the marks of a coroutine function, by which unittest.mock recognizes it
        scope.guard = _Guard(method, counted)
        _lookups_of_exit.scope = scope
        return method

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return FunctionType

    def __getattr__(self, name: str) -> Any:
        return getattr(self.func if name == "__wrapped__" else self.__wrapped__, name)


def _exits_scope[F: Callable[..., Any]](method: F) -> F:
    """Decorate __exit__ or __aexit__, which must give back the hold before it returns. Its scope has no hold in a direct call."""
    return cast(F, functools.update_wrapper(_ScopedExit(method), method))


def _enter_scope(instance: object, exit_name: str) -> _Scope:
    """Return the scope of the with statement that is entering an object, or a new scope if the program calls __enter__ directly."""
    scope: _Scope | None = vars(_lookups_of_exit).pop("scope", None)
    if not scope or scope.guard.is_over() or scope.guard.was_exited():
        return _Scope()
    if scope.subject is None:  # a wrapper that has replaced the method uses one lookup for all statements
        return scope if isinstance(inspect.getattr_static(type(instance), exit_name), _ScopedExit) else _Scope()
    return scope if scope.subject == id(instance) else _Scope()
