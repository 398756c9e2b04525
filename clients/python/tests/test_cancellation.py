"""Cancelled work gets the lock delay to stop, whatever has cancelled it."""

import asyncio
import contextlib

import conch
import pytest
from conch._clock import _now
from support import TIMEOUT, async_until, break_lock, cli, end_lock_delays, free, python, raises, until

YEAR = 366 * 86400
DELAY = 600  # seconds; a test ends the lock delay itself


async def call_with(client, call, name, work):
    if call == "lock":
        async with client.lock(name, lock_delay=DELAY) as lock:
            await work(lock)
    elif call == "lead":
        await client.lead(name, work, wait=0, retry=False, lock_delay=DELAY)
    else:
        await client.once(name, lambda lock, _: work(lock), every=YEAR, lock_delay=DELAY)


def expect_handover(client, call, name, is_delayed):
    successor = (conch.elect if call == "lead" else conch.lock)(name)
    assert successor.acquire(blocking=False) != is_delayed
    if is_delayed:
        end_lock_delays(client)
        assert successor.acquire(timeout=TIMEOUT)
    successor.release()


@pytest.mark.parametrize("call", ["lock", "lead", "once"])
@pytest.mark.parametrize("origin", ["loss", "cancel", "timeout"])
@pytest.mark.parametrize("ending", ["raises", "wraps", "returns"])
def test_cancelled_work_gets_the_lock_delay_unless_it_returns(name, call, origin, ending):
    client, terms = conch.AsyncClient(), []

    async def main():
        task, timeout = asyncio.current_task(), asyncio.timeout(None)

        async def work(lock):
            if terms:  # lead campaigns again after a loss
                raise SystemExit
            terms.append(lock)
            if origin == "loss":
                cli("sessions", "end", lock.session, "--reason", "test")
            elif origin == "cancel":
                task.cancel()
            else:
                timeout.reschedule(0)
            with contextlib.suppress(*[asyncio.CancelledError] * (ending != "raises")):
                await asyncio.sleep(TIMEOUT)
            if ending == "wraps":
                raise OSError("aborted")

        with contextlib.suppress(conch.Lost, conch.NotGranted, SystemExit, OSError, asyncio.CancelledError):
            async with timeout:
                await call_with(client, call, name, work)

    asyncio.run(main())
    expect_handover(client, call, name, ending != "returns")


async def time_out():
    await asyncio.wait_for(asyncio.sleep(TIMEOUT), 0)


async def fail():
    raise OSError("the work has failed")


async def fail_in_task_group():
    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.sleep(TIMEOUT))
        group.create_task(fail())


async def fail_after_a_handled_timeout():
    with contextlib.suppress(TimeoutError):
        await time_out()
    await fail()


@pytest.mark.parametrize("call", ["lock", "lead", "once"])
@pytest.mark.parametrize(
    ("work", "is_delayed"), [(time_out, True), (fail_in_task_group, True), (fail, False), (fail_after_a_handled_timeout, False)]
)
def test_a_cancellation_inside_the_work_counts_if_it_ends_the_work(name, call, work, is_delayed):
    client = conch.AsyncClient()
    with pytest.raises((OSError, ExceptionGroup)):
        asyncio.run(call_with(client, call, name, lambda _: work()))
    expect_handover(client, call, name, is_delayed)


def test_a_failure_in_the_cleanup_of_a_cancelled_task_hands_over_at_once(name):
    async def main():
        asyncio.current_task().cancel()
        try:
            await asyncio.sleep(TIMEOUT)
        finally:
            await call_with(conch.AsyncClient(), "lock", name, lambda _: fail())

    with pytest.raises(OSError, match="the work has failed"):
        asyncio.run(main())
    assert free(name)


def test_a_cancellation_delays_a_plain_with_statement_in_a_task(client, name):
    async def main():
        with client.lock(name, lock_delay=DELAY):
            await time_out()

    with pytest.raises(TimeoutError):
        asyncio.run(main())
    expect_handover(client, "lock", name, True)


@pytest.mark.parametrize("call", ["lock", "lead", "once"])
@pytest.mark.parametrize("origin", ["cancel", "close"])
def test_close_waits_for_the_lock_delay_and_hands_over(name, call, origin):
    async def main():
        client, started = conch.AsyncClient(), asyncio.Event()

        async def work(_):
            started.set()
            await asyncio.sleep(TIMEOUT)

        worker = asyncio.ensure_future(call_with(client, call, name, work))
        await started.wait()
        if origin == "cancel":
            worker.cancel()
            await asyncio.wait([worker])
        closing = asyncio.ensure_future(client.close())
        await asyncio.gather(worker, return_exceptions=True)
        successor = (conch.elect if call == "lead" else conch.lock)(name)
        await async_until(lambda: client._engines.current.delayed)
        assert not successor.acquire(blocking=False) and not (await asyncio.wait([closing], timeout=0.02))[0]
        end_lock_delays(client)
        await closing
        assert successor.acquire(blocking=False)
        successor.release()

    asyncio.run(main())


@pytest.mark.parametrize(
    ("leftover", "is_free"),
    [
        ("", True),
        ("subprocess.Popen(['true'], stdout=subprocess.PIPE).stdout.read()", True),
        ("child = subprocess.Popen(['cat'], stdin=subprocess.PIPE)", False),
        ("threading.Thread(target=threading.Event().wait, daemon=True).start()", False),
    ],
    ids=["nothing", "ended child", "child", "thread"],
)
def test_an_exit_hands_over_early_only_if_no_work_is_left(name, leftover, is_free):
    python(f"""
import asyncio, conch, contextlib, subprocess, threading
conch._exit._DEFAULT_LOCK_DELAY = {TIMEOUT if is_free else 0}
async def main():
    async with asyncio.timeout(None) as timeout, conch.lock("{name}", ttl=600, lock_delay={DELAY}):
        timeout.reschedule(0)
        await asyncio.sleep({TIMEOUT})
with contextlib.suppress(TimeoutError):
    asyncio.run(main())
{leftover}
""")
    assert free(name) == is_free


def test_an_exit_with_work_left_hands_over_after_the_lock_delay(name):
    python(f"""
import asyncio, conch, contextlib, threading
async def main():
    async with conch.lock("{name}", ttl=600, lock_delay=0.3):
        await asyncio.wait_for(asyncio.sleep({TIMEOUT}), 0)
threading.Thread(target=threading.Event().wait, daemon=True).start()
with contextlib.suppress(TimeoutError):
    asyncio.run(main())
""")
    assert free(name)


@pytest.mark.parametrize(
    ("outer", "inner"), [("elect", "lock"), ("under", "lock"), ("lock", "uncancelled"), ("lock", "task"), ("lock", "once")]
)
def test_the_loss_of_an_outer_lock_delays_the_release_of_an_inner_lock(name, outer, inner):
    client, holds = conch.AsyncClient(), []

    async def work(lock, *_):
        holds.append(lock._hold())
        cli("sessions", "end", holds[0].session, "--reason", "test")
        await asyncio.sleep(TIMEOUT)

    async def lock_inner(client, **options):
        async with client.lock(name + "/inner", lock_delay=600, cancel_on_loss=inner != "uncancelled", **options) as lock:
            await work(lock)

    async def main():
        with pytest.raises((conch.Lost, asyncio.CancelledError)):
            if outer == "under":
                held = client.lock(name, cancel_on_loss=True)
                await held.acquire()
                holds.append(held._hold())
                await lock_inner(client, under=[held])
            async with getattr(client, outer)(name) as held:
                holds.append(held._hold())
                running = client.once(name + "/inner", work, every=YEAR, lock_delay=600) if inner == "once" else lock_inner(client)
                await (asyncio.ensure_future(running) if inner == "task" else running)

    asyncio.run(main())
    assert holds[1].confirm_at >= holds[0]._ended_at + 600
    expect_handover(client, "lock", name + "/inner", True)


@pytest.mark.parametrize(
    ("outer", "inner", "is_delayed"),
    [
        ("lock", "cancelled", True),
        ("lead", "cancelled", True),
        ("uncancelled", "cancelled", True),
        ("lock", "acquired", True),
        ("lock", "checked", True),
        ("lock", "caught", False),
        ("lock", "uncancelled", False),
    ],
)
def test_the_loss_of_an_inner_lock_delays_the_release_of_an_outer_lock(name, outer, inner, is_delayed):
    client, holds = conch.AsyncClient(), []

    async def lose(lock):
        holds.append(lock._hold())
        break_lock(lock)
        if inner in ("checked", "uncancelled"):
            until(lambda: not lock.locked())  # it blocks the event loop, so no cancellation arrives
            lock.check()
        await asyncio.sleep(TIMEOUT)

    async def work(client, held):
        holds.append(held._hold())
        lock = client.lock(name + "/inner", cancel_on_loss=inner != "uncancelled")
        if inner == "acquired":
            await lock.acquire()
            try:
                await lose(lock)
            finally:
                await lock.release()
        with contextlib.suppress(*[conch.Lost] * (inner == "caught")):
            async with lock:
                await lose(lock)

    async def main():
        with contextlib.suppress(conch.Lost):
            if outer == "lead":
                await client.lead(name, lambda leader: work(client, leader), retry=False, lock_delay=600)
            async with client.lock(name, lock_delay=600, cancel_on_loss=outer != "uncancelled") as held:
                await work(client, held)

    asyncio.run(main())
    assert (holds[0].confirm_at >= holds[1]._ended_at + 600) == is_delayed
    expect_handover(client, outer, name, is_delayed)


def test_the_default_lock_delay_counts_from_the_loss(name):
    async def main():
        with raises("CLAIM_BROKEN"):
            async with conch.lock(name) as lock:
                before = _now()
                break_lock(lock)
                await asyncio.sleep(TIMEOUT)
        assert before + 5.5 <= lock._hold().confirm_at <= _now() + 5.5

    asyncio.run(main())
