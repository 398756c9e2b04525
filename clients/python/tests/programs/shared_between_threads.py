"""Threads share one lock object in place of a threading.Lock."""

import time
from concurrent.futures import ThreadPoolExecutor

import conch

LOCK = conch.lock("counter")
count, tokens = 0, []


def increment(_):
    global count
    with LOCK:
        before = count
        time.sleep(0.001)
        count = before + 1
        tokens.append(LOCK.token)


with ThreadPoolExecutor(4) as pool:
    list(pool.map(increment, range(12)))
print(count, tokens == sorted(set(tokens)), LOCK.locked())
