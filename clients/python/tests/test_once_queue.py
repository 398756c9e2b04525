"""Calls of once that queue for the job's lock before another call records the period's run."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import conch
import pytest
from support import TIMEOUT, async_until, shown, until

pytestmark = pytest.mark.slow

SCHEDULES = pytest.mark.parametrize("schedule", [{"every": 366 * 86400}, {"cron": "@yearly", "zone": "UTC"}], ids=["every", "cron"])


def count_waiters(name):
    return len(shown(name).get("waiters", []))


@SCHEDULES
def test_queued_calls_return_while_the_winner_runs(name, schedule):
    finish, callers = threading.Event(), 6

    with ThreadPoolExecutor(callers) as threads:
        try:
            with conch.lock(name):
                calls = [threads.submit(conch.once, name, lambda *_: finish.wait(), **schedule) for _ in range(callers)]
                until(lambda: count_waiters(name) >= 2)
            until(lambda: sum(call.done() for call in calls) == callers - 1)
            assert [call.result().run.exit for call in calls if call.done()] == [None] * (callers - 1)
            until(lambda: count_waiters(name) == 0)
        finally:
            finish.set()
        assert sum(call.result(TIMEOUT).ran for call in calls) == 1


@SCHEDULES
def test_a_queued_task_returns_while_the_winner_runs(name, schedule):
    async def main():
        finish = asyncio.Event()
        async with conch.AsyncClient() as client:
            async with client.lock(name):
                calls = [asyncio.ensure_future(client.once(name, lambda *_: finish.wait(), **schedule)) for _ in range(2)]
                await async_until(lambda: count_waiters(name) == 2)
            done, running = await asyncio.wait(calls, timeout=TIMEOUT, return_when=asyncio.FIRST_COMPLETED)
            finish.set()
            assert [call.result().ran for call in done] == [False]
            assert (await running.pop()).ran

    asyncio.run(main())
