"""A helper gives a lock up for a while. It keeps the bound __exit__ until it has entered the lock again."""

import conch
from _outside import state, state_after_collection


def run_unlocked(lock, function):
    leave = lock.__exit__
    leave(None, None, None)
    function()
    lock.__enter__()


lock = conch.lock("paused", ttl=60)
lock.__enter__()
run_unlocked(lock, lambda: print(state("paused")))
print(state_after_collection("paused"), lock.locked())
lock.__exit__(None, None, None)
print(state("paused"))
