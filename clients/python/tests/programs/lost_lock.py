"""An operator breaks the lock during the work."""

import conch
from _outside import break_lock, until

try:
    with conch.lock("broken") as lock:
        break_lock(lock)
        until(lambda: not lock.locked())
        print(lock.remaining())
except conch.Lost as e:
    print(e.code, isinstance(e, conch.ConchError))
with conch.lock("broken") as lock:
    print(lock.predecessor.ended, lock.predecessor.reason)
