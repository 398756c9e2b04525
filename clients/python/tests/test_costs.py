"""What locks and watches cost in threads, connections and file descriptors. Counts of a process are taken in a new process."""

import os
import shutil
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor

import conch
import pytest
from support import TIMEOUT, cli, python

pytestmark = pytest.mark.skipif(not os.path.isdir("/proc/self/task"), reason="counts the threads in /proc")

COUNTERS = """
import asyncio, conch, gc, os
from support import *

conch._router._LINK_TIMEOUT = conch._dispatcher._SILENCE_TIMEOUT = 600  # a busy machine must not cause a second attempt
conch._router._Router._overdue_at = lambda _, link, now: now + 600

def threads():
    return len(os.listdir("/proc/self/task"))

def descriptors():
    return len(os.listdir("/proc/self/fd"))

at_start = descriptors()
"""


def test_short_holds_share_one_connection_and_one_thread(name, relay):
    python(COUNTERS + f"""
async def main():
    client = conch.Client("{relay.endpoint}")
    for _ in range(100):
        with client.lock("{name}", ttl=600):
            pass
        async with client.lock("{name}", ttl=600):
            await asyncio.sleep(0)
    until(lambda: threads() == 2)

asyncio.run(main())
""")
    assert relay.accepted == 1


@pytest.mark.slow
@pytest.mark.deadline
def test_idle_waiters_watches_and_semaphore_holders_cost_only_keep_alives(name):
    """The relay needs three threads, so the client's threads are those beyond them."""
    python(COUNTERS + f"""
from relay import Relay
conch._router._STANDBY_DELAY = 600  # a standby belongs to the client, whatever the number of waiters

async def main():
    relay, responses = Relay(), []
    relay.on_response = lambda response: responses.extend(response.keys() - {{"id"}})
    client = conch.AsyncClient(relay.endpoint)
    holder, permit = client.lock("{name}", ttl=3), client.lock("{name}/semaphore", capacity=2, ttl=3)
    assert await holder.acquire() and await permit.acquire()
    waiters = [asyncio.ensure_future(client.lock("{name}", ttl=3).acquire()) for _ in range(100)]
    watches = [client.watch(f"{name}/{{i}}") for i in range(50)]
    assert [await watch.__anext__() for watch in watches] == [None] * 50
    while responses.count("watch") < 50 or responses.count("openSession") < 102:
        await asyncio.sleep(0.01)
    assert shown("{name}")["waiterCount"] == 100

    relay.operations.clear()
    responses.clear()
    for _ in range(5):
        cli("lock", "{name}/semaphore", "--permits", 1, "--capacity", 2, "--", "true")
    until(lambda: relay.operations.count("keepAlive") >= 6)
    assert set(relay.operations) == {{"keepAlive", "whoAmI"}} and set(responses) == {{"alive", "whoAmI"}}, (relay.operations, responses)
    assert relay.operations.count("whoAmI") <= relay.operations.count("keepAlive") + 1
    assert relay.accepted == 1 and threads() - 3 == 2
    assert permit.locked() and not any(waiter.done() for waiter in waiters)
    await client.close()
    await asyncio.gather(*waiters, return_exceptions=True)

asyncio.run(main())
""")


def test_holds_need_no_garbage_collector(name):
    python(COUNTERS + f"""
async def main():
    gc.collect()
    gc.disable()
    for _ in range(50):
        async with conch.lock("{name}", ttl=600):
            pass
    assert sum(isinstance(one, conch._hold._Hold) for one in gc.get_objects()) < 5

asyncio.run(main())
""")


@pytest.mark.slow
def test_a_thousand_locks(name):
    python(COUNTERS + f"""
client = conch.AsyncClient()
locks = [client.lock(f"{name}/{{i}}", ttl=600) for i in range(1000)]

async def main():
    assert all(await asyncio.gather(*(lock.acquire() for lock in locks)))

asyncio.run(main())
until(lambda: threads() == 2 and descriptors() == at_start + 3)
break_lock(locks[-1])
until(lambda: not locks[-1].locked())
with raises("CLAIM_BROKEN"):
    locks[-1].check()
assert sum(lock.locked() for lock in locks) == 999
asyncio.run(client.close())
until(lambda: threads() == 1 and descriptors() == at_start)
""")


@pytest.mark.parametrize("linger", [0, 600])
def test_a_client_without_a_reference_leaves_nothing(name, linger):
    python(COUNTERS + f"""
conch._engine._LINGER = {linger}
for _ in range(10):
    client = conch.Client()
    with client.lock("{name}", ttl=600):
        next(client.watch("{name}"))
if not conch._engine._LINGER:  # an idle client keeps only its connection
    until(lambda: threads() == 1 and descriptors() == at_start + 1)
    assert client.get("{name}") is None
del client
until(lambda: threads() == 1 and descriptors() == at_start)
""")


def test_unchanged_tls_files_are_parsed_once(tmp_path, monkeypatch):
    for folder in "old", "new":
        cli("certs", "create", "--dir", tmp_path / folder, "--node", "n1=127.0.0.1")
    contexts, create = [], ssl.create_default_context

    def strict_context(cadata):
        contexts.append(create(cadata=cadata))
        contexts[-1].verify_flags |= ssl.VERIFY_X509_STRICT  # the default of ssl
        return contexts[-1]

    monkeypatch.setattr(ssl, "create_default_context", strict_context)
    monkeypatch.setenv("CONCH_CACERT", str(tmp_path / "old" / "nodes-ca.pem"))
    for _ in range(3):
        conch.lock("unused")
        context = conch.Client()._engines.settings.credentials.tls()
    assert contexts == [context]
    assert not context.verify_flags & ssl.VERIFY_X509_STRICT and context.check_hostname and context.verify_mode == ssl.CERT_REQUIRED

    shutil.copy(tmp_path / "new" / "nodes-ca.pem", os.environ["CONCH_CACERT"])
    assert conch.Client()._engines.settings.credentials.tls() is contexts[1]
    os.remove(os.environ["CONCH_CACERT"])
    with pytest.raises(FileNotFoundError):
        conch.Client()


def test_threads_that_make_their_first_calls_at_once_share_one_client(name, relay, monkeypatch):
    all_inside = threading.Barrier(4, timeout=TIMEOUT)

    def new_client(original=conch.Client):
        all_inside.wait()
        return original(relay.endpoint)

    monkeypatch.setattr(conch, "Client", new_client)
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(conch.get, [name] * 4)) == [None] * 4
    assert relay.accepted == 1


def test_attributes_of_a_hold_are_in_slots(name):
    with conch.Client().lock(name):
        (hold,) = [one for one in conch._holds._enclosing.get() if one.name == name]
        assert vars(hold) == {}
