"""A handler for SIGTERM calls sys.exit while the lock is held."""

import atexit
import os
import signal
import sys
import time

import conch
from _outside import state

atexit.register(lambda: print("at exit:", state("terminated")))
signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
with conch.lock("terminated", ttl=60):
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(30)
