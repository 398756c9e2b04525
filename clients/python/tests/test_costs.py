"""What locks and watches cost in threads, connections and file descriptors. Counts of a process are taken in a new process."""

import os
import shutil
import ssl
from unittest import mock

import conch
import pytest
from support import TIMEOUT, break_lock, cli, python, spy, until

COUNTERS = """
import asyncio, conch, os, resource, stat, sys, threading, time
from support import *

events = []  # the connections and threads that were started
sys.addaudithook(lambda event, _: event == "socket.connect" and events.append("connection"))
start = threading.Thread.start
threading.Thread.start = lambda thread: (thread.name == "conch" and events.append("thread"), start(thread))
conch._transport._FIRST = conch._transport._LEAST = 600  # a busy machine must not cause a second attempt

def sockets():
    count = 0
    for descriptor in range(3, 2048):
        try:
            count += stat.S_ISSOCK(os.fstat(descriptor).st_mode)
        except OSError:
            pass
    return count
"""


def test_short_holds_start_no_connection_and_no_thread(name):
    python(COUNTERS + f"""
# On a busy machine no hold is short by the clock.
conch._observer._POLL_DELAY = conch._sessions._PROBE = conch._workers._LONG_LINGER = conch._workers._MIN_IDLE = 600

async def main():
    client = conch.AsyncClient()
    for _ in range(100):
        with conch.lock("{name}", ttl=600):
            pass
        async with client.lock("{name}", ttl=600):
            await asyncio.sleep(0.001)

asyncio.run(main())
assert events.count("connection") == 2 and events.count("thread") <= 6, events
""")


def test_a_holder_polls_only_after_a_delay(client, name):
    polled = []
    spy(client, lambda method, body: body is None and polled.append(conch._clock._now()))
    before = conch._clock._now()
    with client.lock(name):
        assert until(lambda: polled)[0] - before >= 0.1


def test_a_lock_cycle_gets_no_error_status(client, name, monkeypatch):
    """Tracing libraries and proxies report each such status as an error."""
    statuses, decode = [], client._transport._decode
    monkeypatch.setattr(client._transport, "_decode", lambda *response: (statuses.append(response[3]), decode(*response))[1])
    for claim in client.lock(name), client.lock(name, lock_delay=1), client.elect(name):
        with claim as held:
            observer = held._hold().observer
            until(lambda observer=observer: observer._poll and observer.interrupter._abort)
        assert observer._poll.done.wait(TIMEOUT)
    assert set(statuses) == {200}


def test_a_poll_leaves_the_idle_connection_to_the_release(name):
    python(COUNTERS + f"""
conch._sessions._PROBE = 600
with conch.lock("{name}", ttl=600) as lock:
    until(lambda: lock._hold().observer.interrupter._abort and events.count("connection") > 1)
assert events.count("connection") == 2, events
""")


def test_an_idle_watch_keeps_its_connections(name):
    python(COUNTERS + f"""
conch._watch._PROBE, conch._watch._PROBE_TIMEOUT, conch._watch._LISTEN, conch._workers._LONG_LINGER = 0.02, 600, 600, 600
client, requests = conch.Client(), []
spy(client, lambda method, _: requests.append(method))
watch, values = client.watch("{name}"), []
threading.Thread(target=lambda: values.extend(watch)).start()
until(lambda: len(requests) > 30)
assert events.count("connection") == 2 and events.count("thread") <= 3, events
assert len([path for path in requests if "after=" in path]) == 1, requests
cli("kv", "put", "{name}", "changed")
until(lambda: values == [None, "changed"])
watch.close()
""")


@pytest.mark.slow
def test_a_thousand_locks(name):
    python(COUNTERS + f"""
client, batches = conch.AsyncClient(), []
locks = [client.lock(f"{name}/{{i}}", ttl=600) for i in range(1000)]
spy(client, lambda method, _: method == "Txn" and batches.append(method))

async def main():
    assert all(await asyncio.gather(*(lock.acquire() for lock in locks)))

asyncio.run(main())
until(lambda: len(batches) >= 24)
until(lambda: threading.active_count() <= 20 and sockets() <= 50)
assert sum(1 for lock in locks if lock._hold().observer._poll) >= 16
sessions = client._runtimes.current.sessions
assert sessions._probe_interval([lock._hold().observer for lock in locks]) == 1
last = [lock for lock in locks if not lock._hold().observer._poll][-1]
break_lock(last)
until(lambda: not last.locked())
with raises("CLAIM_BROKEN"):
    last.check()
assert sum(lock.locked() for lock in locks) == 999
asyncio.run(client.close())
until(lambda: threading.active_count() == 1 and sockets() == 0)
""")


@pytest.mark.slow
def test_all_locks_poll_if_batches_are_refused(client, name):
    polls = set()

    def refuse_batches(method, body):
        if body is None:
            polls.add(method)
        if method == "Txn":
            raise conch.ConchError("PERMISSION_DENIED", "no permission to observe elections")

    spy(client, refuse_batches)
    locks = [client.lock(f"{name}/{i}", ttl=600) for i in range(40)]
    assert all([lock.acquire() for lock in locks])
    until(lambda: len({path.partition("?")[0] for path in polls}) == 40)
    break_lock(locks[-1])
    until(lambda: not locks[-1].locked())


@pytest.mark.slow
@pytest.mark.parametrize("own_files", [0, 95])
def test_polls_leave_descriptors_to_the_program(name, own_files):
    python(COUNTERS + f"""
resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128))
files = [open(os.devnull) for _ in range({own_files})]
clients = [conch.Client() for _ in range(4)]
leaders = [clients[i % 4].elect(f"{name}/{{i}}", ttl=600) for i in range(160)]
assert all([leader.acquire() for leader in leaders])
for client in clients:
    polls = client._runtimes.current.polls
    until(lambda: not polls.has_free_slot() or any(l._hold().observer._poll and l._hold().observer._poll.done.is_set for l in leaders))
files += [open(os.devnull) for _ in range(8)]
assert all(leader.locked() for leader in leaders)
for client in clients:
    client.close()
""")


def test_unchanged_tls_files_are_parsed_once(tmp_path, monkeypatch):
    for folder in "old", "new":
        cli("certs", "create", "--dir", tmp_path / folder, "--node", "n1=127.0.0.1")
    contexts, create = [], ssl.create_default_context

    def strict_context(cadata):
        contexts.append(create(cadata=cadata))
        contexts[-1].verify_flags |= ssl.VERIFY_X509_STRICT  # as from Python 3.13
        return contexts[-1]

    monkeypatch.setattr(ssl, "create_default_context", strict_context)
    monkeypatch.setenv("CONCH_CACERT", str(tmp_path / "old" / "nodes-ca.pem"))
    for _ in range(3):
        conch.lock("unused")
        context = conch.Client()._transport.credentials.tls()
    assert contexts == [context]
    assert not context.verify_flags & ssl.VERIFY_X509_STRICT and context.check_hostname and context.verify_mode == ssl.CERT_REQUIRED

    shutil.copy(tmp_path / "new" / "nodes-ca.pem", os.environ["CONCH_CACERT"])
    assert conch.Client()._transport.credentials.tls() is contexts[1]
    os.remove(os.environ["CONCH_CACERT"])
    with pytest.raises(FileNotFoundError):
        conch.Client()


def test_the_connections_of_a_burst_are_closed_one_by_one(monkeypatch):
    idle, connections, clock = conch._connections._IdleConnections(), [mock.Mock() for _ in range(20)], [0]
    monkeypatch.setattr(conch._connections, "_now", lambda: clock[0])
    for connection in connections:
        idle.put("node", connection)
    clock[0], closed = 60, []
    for _ in range(6):
        idle.put("node", idle.take("node"))
        closed.append(sum(connection.close.called for connection in connections))
    assert closed == [1, 2, 3, 4, 4, 4]
