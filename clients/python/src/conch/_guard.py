"""Decides whether a hold must be given back although its caller has not asked for that."""

import weakref
from typing import Any


def _follow_lifetime(target: object) -> weakref.ref[Any]:
    """Return a weak reference that dies only when no code can use the target any more.

    The collector clears the weak references to a reference cycle before it runs the cycle's finalizers, such as the finally block of
    a generator. The collector does not track code objects, so a code object that only the target refers to outlasts the finalizers.
    """
    return weakref.ref(vars(target).setdefault("_lifetime", _follow_lifetime.__code__.replace()))


class _Guard:
    """Follows a with statement, or a call of acquire or __enter__, through an object that lives exactly as long.

    Once that is over, the hold is abandoned in these cases:

    1. The caller never got the hold.
    2. The statement has called __exit__, but an exception kept the method from running.
    3. The program has no object of the lock any more.

    Otherwise the program may still rely on the lock, as after ExitStack.pop_all, so the hold stays. A with statement whose __exit__
    the interpreter has skipped makes the same calls, so its hold stays too.
    """

    def __init__(self, user: object, exit_method: Any = None) -> None:
        self._user = _follow_lifetime(user)
        self._exit_method = exit_method  # counts its calls; None without a statement
        self._earlier_exits = 0  # calls that were not meant for this hold
        self.lock: weakref.ref[Any] | None = None  # lives as long as any object of the lock; None: the hold never outlives its user
        self.warned = False  # that the hold has outlived its statement

    def is_over(self) -> bool:
        return self._user() is None

    def awaits_exit(self) -> bool:
        """Report whether a with statement, or an ExitStack, is still going to call __exit__."""
        return self._exit_method is not None and not self.is_over()

    def lost_its_statement(self) -> bool:
        return self._exit_method is not None and self.is_over()

    def was_exited(self) -> bool:
        return self._exit_method is not None and self._exit_method.cache_info().misses > self._earlier_exits

    def disregard_exit(self) -> None:
        """Note that the last call of __exit__ was for another hold."""
        self._earlier_exits += 1

    def keeps_hold(self) -> bool:
        """Report whether a hold that its caller has got stays after is_over."""
        return self.lock is not None and self.lock() is not None and not self.was_exited()
