"""A forked child leaves its parent's with statement through sys.exit."""

import os
import sys

import conch
from _outside import state

with conch.lock("forked") as lock:
    if os.fork() == 0:
        print("child:", lock.locked())
        sys.exit(7)
    status = os.wait()[1]
    print("parent:", os.WEXITSTATUS(status), lock.locked(), state("forked"))
print(state("forked"))
