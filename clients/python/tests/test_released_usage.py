"""Programs for version 1.1, in which a with statement yielded the lock object itself."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import conch
from support import free, raises


def test_the_yielded_object_equals_the_lock_and_shares_its_attributes(name):
    lock = conch.lock(name)
    lock.purpose = "import"
    with mock.patch.object(lock, "put") as put, lock as held:
        assert held == lock and held in {lock} and held != conch.lock(name)
        held.put(name, "value")
        held.progress = 7
    assert (held.purpose, lock.progress, put.call_count) == ("import", 7, 1)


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
