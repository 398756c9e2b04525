"""Runs lock cycles for the benchmark: cycles.py STYLE ENDPOINTS. driver.go describes its input and output."""

import asyncio
import functools
import importlib
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

Lock = Callable[[str], Any]  # returns a context manager for the lock with this name


def cycle_in_thread(lock: Lock, name: str, end: float) -> int:
    cycles = 0
    while time.monotonic() < end:
        with lock(name):
            cycles += 1
    return cycles


async def cycle_in_task(lock: Lock, name: str, end: float) -> int:
    cycles = 0
    while time.monotonic() < end:
        async with lock(name):
            cycles += 1
    return cycles


async def cycle_in_tasks(lock: Lock, names: list[str], end: float) -> int:
    return sum(await asyncio.gather(*(cycle_in_task(lock, name, end) for name in names)))


def cycle_in_threads(lock: Lock, names: list[str], end: float) -> int:
    with ThreadPoolExecutor(len(names)) as pool:
        return sum(pool.map(lambda name: cycle_in_thread(lock, name, end), names))


async def connect_aetcd(endpoint: str) -> Lock:
    aetcd: Any = importlib.import_module("aetcd")
    if ca := os.environ.get("CONCH_CACERT"):  # aetcd has no option for TLS
        grpc = importlib.import_module("grpc")
        credentials = grpc.ssl_channel_credentials(Path(ca).read_bytes())
        aetcd.rpc.insecure_channel = lambda target, options: grpc.aio.secure_channel(target, credentials, options)
    host, port = endpoint.split(":")
    client = aetcd.Client(host, int(port))
    await client.connect()
    # aetcd never revokes a lock's lease. This TTL outlasts the run, so that the expiry costs neither system any time.
    return lambda name: client.lock(name.encode(), ttl=3600)


def main() -> None:
    style, endpoints = sys.argv[1:]
    loop = asyncio.new_event_loop()
    if style == "aetcd":
        lock = loop.run_until_complete(connect_aetcd(endpoints.split(",")[0]))
    elif style.startswith("redis"):
        redis: Any = importlib.import_module("redis" if style == "redis-threads" else "redis.asyncio")
        lock = functools.partial(redis.Redis.from_url(f"redis://{endpoints}").lock, timeout=10)
    else:
        conch = importlib.import_module("conch")
        lock = (conch.Client if style == "threads" else conch.AsyncClient)(endpoints).lock
    for line in sys.stdin:
        callers, seconds = line.split()
        names, began = [f"{os.getpid()}/{caller}" for caller in range(int(callers))], time.monotonic()
        end = began + float(seconds)
        if style.endswith("threads"):
            cycles = cycle_in_threads(lock, names, end)
        else:
            cycles = loop.run_until_complete(cycle_in_tasks(lock, names, end))
        print(cycles, time.monotonic() - began, flush=True)


if __name__ == "__main__":
    main()
