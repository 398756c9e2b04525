"""A class passes __enter__, __exit__ and all other attributes on to a lock."""

import conch
from _outside import state, state_after_collection


class Timed:
    def __init__(self, lock):
        self._lock = lock

    def __getattr__(self, name):
        return getattr(self._lock, name)

    def __enter__(self):
        self._lock.__enter__()
        return self

    def __exit__(self, *exception):
        return self._lock.__exit__(*exception)


timed = Timed(conch.lock("wrapped"))
with timed:
    print(timed.name, state_after_collection("wrapped"))
with timed:
    timed.check()
print(state("wrapped"))
