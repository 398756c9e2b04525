"""The first example of the README."""

import conch
from _outside import state

with conch.lock("plain") as lock:
    lock.check()
    lock.put("plain/part", "1")
    print(lock.name, lock.token > 0, lock.locked(), state("plain"))
print(lock.locked(), state("plain"), conch.get("plain/part"), conch.get("plain/missing"))
