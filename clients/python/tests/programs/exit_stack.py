"""ExitStack holds a list of locks, and undoes everything after a failure."""

import contextlib

import conch
from _outside import state

names = ["stack-a", "stack-b"]
try:
    with contextlib.ExitStack() as stack:
        for name in names:
            stack.enter_context(conch.lock(name))
        print([state(name) for name in names])
        raise KeyError("the work failed")
except KeyError as e:
    print(e, [state(name) for name in names])
