"""Holds 1,000 locks, and prints the median number of threads and the CPU milliseconds per second. PYTHONPATH selects the client."""

import os
import statistics
import time

import conch

SECONDS = 10  # three rounds of keep-alives

with conch.Client() as client:
    assert all([client.lock(f"thousand/{i}").acquire() for i in range(1000)])
    began, threads = time.process_time(), []
    for _ in range(SECONDS):
        time.sleep(1)
        threads.append(len(os.listdir("/proc/self/task")))
    print(statistics.median(threads), (time.process_time() - began) * 1000 / SECONDS)
