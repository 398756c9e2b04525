"""A singleton process holds its lock until an exit handler releases it."""

import atexit

import conch
from _outside import state

atexit.register(lambda: print("at exit:", state("singleton")))
lock = conch.lock("singleton", ttl=60)
print(lock.acquire(blocking=False), conch.lock("singleton").acquire(timeout=0.05))
atexit.register(lock.release)
