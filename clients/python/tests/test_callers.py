"""Threads, tasks and pools that share a lock object."""

import asyncio
import contextlib
import contextvars
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import conch
import pytest
from support import BINARY, TIMEOUT, async_until, cli, free, python, raises, shown, until


@pytest.fixture
def threads():
    """Three functions, each of which makes calls in a thread of its own."""
    with ThreadPoolExecutor(1) as a, ThreadPoolExecutor(1) as b, ThreadPoolExecutor(1) as c:
        yield [lambda call, *args, thread=thread: thread.submit(call, *args).result(TIMEOUT) for thread in (a, b, c)]


def test_stale_releases_leave_the_next_holder_alone(name, threads):
    lock, (a, b, c) = conch.lock(name), threads
    a(lock.acquire), a(lock.release), b(lock.acquire)
    assert not c(lock.acquire, False)
    for stale in a, c:
        with pytest.warns(RuntimeWarning, match=r"release\(token="):
            stale(lock.release)
    b(lock.check), lock.check()
    with raises("NOT_HOLDER"):
        a(lock.check)
    with raises("NOT_HOLDER"):
        a(lock.put, name, "by a former holder")
    b(lock.release)
    assert free(name)


def test_release_for_a_thread_that_has_ended(name, threads):
    lock, c = conch.lock(name), threads[2]

    def acquire_in_a_thread():
        with ThreadPoolExecutor(1) as thread:
            thread.submit(lock.acquire).result()

    with lock:
        pass
    acquire_in_a_thread()
    lock.release()
    acquire_in_a_thread()
    assert not c(lock.acquire, False)
    c(lock.release)
    assert free(name)


@pytest.mark.parametrize("pairs", [[(0, 2), (1, 2), (0, 2), (0, 2)], [(0, 1), (1, 0), (0, 1)]])
def test_one_thread_releases_for_another(name, threads, pairs):
    lock = conch.lock(name)
    for taker, giver in pairs:
        assert threads[taker](lock.acquire, False)
        threads[giver](lock.release)
        assert free(name)
    with lock:
        threads[giver](lock.release)
        lock.check()


def test_release_from_outside_frees_the_lock_after_the_with_statement(name, threads):
    lock = conch.lock(name)
    with raises("NOT_HOLDER"), lock:
        threads[0](lock.release)
        assert not lock.locked() and not free(name)
    assert free(name)
    with lock:
        lock.release()
        assert free(name)


def test_a_token_says_which_acquisition_to_release(name, threads):
    lock, (a, b, _) = conch.lock(name), threads
    a(lock.acquire)
    stale = lock.token
    a(lock.release), b(lock.acquire)
    b(lambda: lock.release(token=stale))
    assert not free(name)
    a(lambda: lock.release(token=lock.token))
    assert free(name)


def test_jobs_of_an_executor_are_separate_callers(name):
    lock, pool, barrier = conch.lock(name), ThreadPoolExecutor(2), threading.Barrier(2)

    def on_thread(index, call):
        def job():
            barrier.wait()
            return threading.current_thread().name.endswith(f"_{index}") and call()

        return any([future.result() for future in [pool.submit(job), pool.submit(job)]])

    for taker, giver in (0, 0), (1, 0), (1, 1), (0, 1), (1, 0):
        assert on_thread(taker, lambda: lock.acquire(False))
        on_thread(giver, lock.release)
        assert free(name), (taker, giver)

    def release_twice():
        lock.acquire(), lock.release(), pool.submit(lock.acquire).result(), lock.release()

    with pytest.warns(RuntimeWarning):
        pool.submit(release_twice).result()
    assert not free(name)
    pool.submit(lock.release).result()
    assert free(name)


@pytest.mark.parametrize("style", ["with", "acquire"])
def test_pool_of_a_web_framework(name, threads, style):
    """Such a pool runs each step of a request on any thread, in a copy of the request's context."""
    lock = conch.lock(name)

    def dependency():
        if style == "with":
            with lock:
                yield
        else:
            lock.acquire()
            yield
            lock.release()

    def step(thread, call, *args):
        return threads[thread](contextvars.copy_context().run, call, *args)

    for first, second, third in (0, 0, 0), (1, 0, 0), (0, 1, 1), (1, 1, 0):
        request = dependency()
        step(first, next, request)
        step(second, lock.check)
        step(third, next, request, None)
        assert free(name)

    # The thread that has begun one request waits for the lock in another.
    earlier, later = dependency(), dependency()
    step(0, next, earlier)
    with ThreadPoolExecutor(1) as background:
        waiting = background.submit(step, 0, next, later)
        until(lambda: waiting.done() or len(lock._lock.holds.open) == 2)
        step(1, next, earlier, None)
        waiting.result()
    step(1, next, later, None)
    assert free(name)


@pytest.mark.parametrize("options", [{"capacity": 3}, {"capacity": 3, "wait": 0}, {"shared": True}, {"or_": ["or/b", "or/c"]}], ids=str)
def test_a_shared_object_admits_all_that_the_lock_allows(name, options):
    lock, barrier = conch.lock(name, **options), threading.Barrier(3)

    def use():
        with lock as held:
            barrier.wait(TIMEOUT)
            assert (lock.token, lock.name) == (held.token, held.name)
            assert "shared" in options or not lock.acquire(blocking=False)
            lock.check()
            barrier.wait(TIMEOUT)
            return held

    with ThreadPoolExecutor(3) as pool:
        uses = [future.result() for future in [pool.submit(use) for _ in range(3)]]
    assert len({held.token for held in uses}) == 3 and not lock.locked() and free(name)


def test_permits_are_released_one_at_a_time(name, threads):
    semaphore, (a, b, c) = conch.lock(name, capacity=3), threads
    holders = lambda: len(shown(name).get("holders", []))  # noqa: E731
    a(semaphore.acquire), a(semaphore.acquire), b(semaphore.acquire)
    a(semaphore.release), a(semaphore.release)
    with pytest.warns(RuntimeWarning):
        a(semaphore.release)
    assert holders() == 1
    a(semaphore.acquire)
    c(semaphore.release)  # for the oldest holder, which then returns the permit that is left
    b(semaphore.release)
    assert holders() == 0


def test_each_with_statement_ends_its_own_acquisition(name):
    semaphore = conch.lock(name, capacity=2)

    def dependency():
        with semaphore as held:
            yield held

    older, newer = dependency(), dependency()
    first, second = next(older), next(newer)
    next(older, None)
    assert not first.locked() and second.locked()
    with semaphore as third:
        first.release()
        with raises("NOT_HOLDER"):
            first.put(name, "stale")
        assert first.token < second.token < third.token and third.locked()
    next(newer, None)
    with first:  # it is a lock object like any other
        first.check()
        assert first.token > third.token


def test_waiting_for_oneself_is_an_error(name):
    lock = conch.lock(name)
    with lock, raises("INVALID_ARGUMENT"):
        lock.acquire()
    with conch.elect(name), raises("DEADLOCK"):
        conch.elect(name).acquire()

    async def main():
        lock.acquire()  # blocks the thread, and with it the holder

    lock.acquire()
    with raises("INVALID_ARGUMENT"):
        asyncio.run(main())
    lock.release()


def test_a_nested_lock_passes_a_waiter_for_the_enclosing_lock(name):
    a, b = name + "/a", name + "/b"
    with conch.lock(a):
        both = subprocess.Popen([BINARY, "lock", a, "--and", b, "--quiet", "--", "true"])
        until(lambda: shown(a).get("waiterCount"))
        with conch.lock(b):
            pass
        with raises("DEADLOCK"):
            conch.lock(a).acquire()
        assert not conch.lock(a).acquire(timeout=0.05) and not free(a)
    assert both.wait() == 0


def test_a_child_task_is_not_nested(name):
    async def child():
        async with conch.lock(name):
            pass

    async def main():
        async with conch.lock(name):
            task = asyncio.create_task(child())
            await async_until(lambda: task.done() or shown(name).get("waiterCount"))
        await task

    asyncio.run(main())


def test_exit_of_the_interpreter_hands_over_no_lock_whose_body_runs(name):
    python(f"""
import atexit, conch, threading
lock, inside = conch.lock("{name}", ttl=600), threading.Event()
def work():
    with lock:
        inside.set(), threading.Event().wait()
atexit.register(lock.release)
threading.Thread(target=work, daemon=True).start()
inside.wait()
""")
    assert not free(name)


@pytest.mark.filterwarnings("ignore:lock .* was ignored")
def test_second_release_of_a_task_under_wait_for(name):
    lock = conch.AsyncClient().lock(name)

    async def hold(held, done):
        await asyncio.wait_for(lock.acquire(), TIMEOUT)
        held.set()
        await done.wait()
        lock.check()
        await asyncio.shield(lock.release())

    async def main():
        held, done = asyncio.Event(), asyncio.Event()
        await asyncio.wait_for(lock.acquire(), TIMEOUT)
        second = asyncio.create_task(hold(held, done))
        await asyncio.wait_for(lock.release(), TIMEOUT)
        await held.wait()
        await asyncio.wait_for(lock.release(), TIMEOUT)
        assert not free(name)
        done.set()
        await second
        assert free(name)

    asyncio.run(main())


def test_cancelled_waits_and_watches_leave_nothing(name):
    client = conch.AsyncClient()
    lock, dispatcher = client.lock(name), client._engines.current.dispatcher

    async def wait(other):
        try:
            await other.acquire()
        finally:
            with contextlib.suppress(conch.Lost):
                await other.release()

    async def main():
        async with lock:
            waits = [wait(lock) for _ in range(30)] + [wait(client.lock(name)) for _ in range(30)]
            watches = [client.watch(name) for _ in range(10)]
            await asyncio.gather(*(w.__anext__() for w in watches))
            tasks = [asyncio.ensure_future(w) for w in (*waits, *(w.__anext__() for w in watches))]
            await async_until(lambda: shown(name).get("waiterCount") == 30)
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            await async_until(lambda: not shown(name).get("waiterCount"))
            await async_until(lambda: len(dispatcher.tasks) == 1 and not dispatcher.streams)
            lock.check()

    asyncio.run(main())


def test_a_waiter_that_is_cancelled_at_its_grant_keeps_the_predecessor(name):
    async def main():
        first = conch.lock(name)
        first.acquire()
        waiter = asyncio.create_task(conch.AsyncClient().lock(name).acquire())
        await async_until(lambda: shown(name).get("waiterCount"))
        cli("locks", "break", name, "--token", first.token, "--reason", "test", "--force")  # blocks the event loop
        waiter.cancel()
        await asyncio.wait([waiter])
        assert waiter.cancelled()

    asyncio.run(main())
    with conch.lock(name) as lock:
        assert lock.predecessor.reason == "test"


def test_exit_stack_releases_the_pushed_acquisition_and_not_a_later_one(client, name):
    lock = client.lock(name, shared=True)
    with contextlib.ExitStack() as stack:
        pushed = stack.push(lock.__enter__())
        later = lock.__enter__()
    assert not pushed.locked()
    assert later.locked()
    later.__exit__(None, None, None)
    assert free(name)


def test_the_yielded_object_stands_for_a_later_acquire_of_its_own_thread(name):
    lock = conch.lock(name)
    with lock as held:
        pass
    lock.acquire()
    with ThreadPoolExecutor(1) as thread, raises("NOT_HOLDER"):
        thread.submit(held.release).result()
        thread.submit(held.check).result()
    held.check()
    assert held.token == lock.token
    held.release()
    assert free(name)


def test_an_autospec_supports_with_statements():
    lock, async_lock = (mock.create_autospec(spec, instance=True) for spec in (conch.Claim, conch.AsyncClaim))

    async def main():
        async with async_lock:
            with lock:
                pass

    asyncio.run(main())
    assert lock.__exit__.call_count == async_lock.__aexit__.await_count == 1
