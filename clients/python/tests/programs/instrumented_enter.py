"""A tracing library wraps __enter__ and __exit__ of the class, and later puts the originals back."""

import contextlib
import functools
import threading

import conch
from _outside import shown, state

calls = []


def traced(method):
    @functools.wraps(method)
    def wrapper(self, *arguments):
        calls.append(method.__name__)
        return method(self, *arguments)

    return wrapper


def use(lock):
    with lock:
        pass


originals = conch.Claim.__enter__, conch.Claim.__exit__
conch.Claim.__enter__, conch.Claim.__exit__ = map(traced, originals)
with conch.lock("traced", shared=True) as first:
    other = threading.Thread(target=use, args=(conch.lock("traced", shared=True),))
    other.start()
    other.join()
    print(first.locked(), len(shown("traced")["holders"]))
print(calls, state("traced"))

conch.Claim.__enter__, conch.Claim.__exit__ = originals
use(conch.lock("traced"))
with contextlib.ExitStack() as stack:
    print(stack.enter_context(conch.lock("traced")).locked())
print(len(calls), state("traced"))
