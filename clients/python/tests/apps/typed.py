"""A program that must pass mypy --strict. An ignore comment marks a line that must not."""

import contextlib
import threading
from datetime import timedelta

import conch


def count(lock: conch.Claim, run: conch.JobRun) -> int:
    return run.attempt


def main(stop: threading.Event) -> int:
    with conch.Client(["127.0.0.1:7654"]) as client, contextlib.closing(client.watch("key")) as values:
        print(next(values))
        with client.lock("a", ttl=timedelta(seconds=30), on_lost=stop.set) as lock:
            lock.wait_lost(1)
        with contextlib.ExitStack() as stack:
            stack.enter_context(client.lock("b", on_lost=lambda error: print(error.code))).check()
    conch.lead("a", print, prioritie=1)  # type: ignore[call-arg]
    result = conch.once("job", count, every=60)
    print(result.value + 1)  # type: ignore[operator]
    if result.ran:
        return result.value + result.run.attempt
    return conch.lead("a", lambda leader: leader.token, priority=1, health_check=stop.is_set, health_timeout=timedelta(seconds=1))


async def task(client: conch.AsyncClient) -> bool:
    async with client.lock("a", cancel_on_loss=True) as lock:
        return await lock.wait_lost()
