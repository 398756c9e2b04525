"""How a holder learns of a loss, and how waiters and leaders go on after one."""

import asyncio
import ctypes
import logging
import queue
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import conch
import pytest
from relay import DROP
from support import PACKAGE, TIMEOUT, async_until, break_lock, cli, free, python, raises, rpc, shown, until


def depose(leader):
    cli("sessions", "end", leader.session, "--reason", "test")


def test_wait_lost_on_lost_and_the_log(client, name, caplog):
    errors, stop = queue.Queue(), threading.Event()
    with client.lock(name, on_lost=errors.put) as lock:
        assert not lock.wait_lost(0.01)
    assert lock.wait_lost()  # a release ends the wait, but is no loss
    for callback in errors.put, stop.set:
        with raises("CLAIM_BROKEN"), client.lock(name, on_lost=callback) as lock:
            break_lock(lock)
            assert lock.wait_lost(TIMEOUT)
    assert errors.get(timeout=TIMEOUT).code == "CLAIM_BROKEN" and stop.wait(TIMEOUT) and errors.empty()
    until(lambda: len([r for r in caplog.records if r.levelno == logging.WARNING and f"lost lock {name}" in r.getMessage()]) == 2)


@pytest.mark.slow
@pytest.mark.deadline
def test_a_deadline_is_reported_without_a_response(name, relay):
    errors = queue.Queue()
    lock = conch.Client(relay.endpoint).lock(name, ttl=2, on_lost=errors.put)
    assert lock.acquire()
    relay.cut()
    assert errors.get(timeout=TIMEOUT).code == "SESSION_OVER"


def test_on_lost_may_release_and_may_fail(client, name, caplog):
    lock = client.lock(name, on_lost=lambda: lock.release())
    lock.acquire()
    break_lock(lock)
    until(lambda: f"on_lost of {name!r} failed" in caplog.text)  # release raises Lost
    assert lock.acquire()


def test_invalid_options(client, name):
    async def callback():
        pass

    with pytest.raises(TypeError, match="on_lost must be a function"):
        client.lock(name, on_lost=lambda a, b: None)
    with pytest.raises(TypeError, match="coroutine function"):
        client.lock(name, on_lost=callback).acquire()
    with pytest.raises(conch.ConchError, match="cancel_on_loss requires async with"):
        client.lock(name, cancel_on_loss=True).acquire()
    for function in callback, lambda: None, None:
        with pytest.raises(TypeError, match="lead"):
            client.lead(name, function)
    assert free(name)


def test_a_loss_cancels_async_with(name):
    async def main():
        client, told = conch.AsyncClient(), asyncio.Event()

        async def on_lost(error):
            told.set()

        with raises("CLAIM_BROKEN"):
            async with client.lock(name, on_lost=on_lost) as lock:
                assert not await lock.wait_lost(0.01)
                break_lock(lock)
                await asyncio.sleep(TIMEOUT)
                raise AssertionError("the task was not cancelled")
        await asyncio.wait_for(told.wait(), TIMEOUT)
        assert not asyncio.current_task().cancelling()

        # A loss that the task sees first does not cancel what follows the with statement.
        with raises("CLAIM_BROKEN"):
            async with client.lock(name, on_lost=told.clear) as lock:
                break_lock(lock)
                until(lambda: not lock.locked())
        await async_until(lambda: not told.is_set())

        # Another cancellation stays a cancellation.
        with pytest.raises(asyncio.CancelledError):
            async with client.lock(name):
                asyncio.current_task().cancel()
                await asyncio.sleep(TIMEOUT)

    asyncio.run(main())


def test_a_loss_cancels_neither_acquire_nor_a_block_that_opts_out(name):
    async def main():
        client, told = conch.AsyncClient(), asyncio.Queue()
        with raises("CLAIM_BROKEN"):
            async with client.lock(name, cancel_on_loss=False, on_lost=told.put_nowait) as lock:
                break_lock(lock)
                reported = await told.get()
        lock = client.lock(name, on_lost=told.put_nowait)
        await lock.acquire()
        break_lock(lock)
        assert reported.code == (await told.get()).code == "CLAIM_BROKEN"

    asyncio.run(main())


def test_a_task_that_closes_its_client_is_not_cancelled(name):
    async def main():
        client, told = conch.AsyncClient(), asyncio.Event()
        with raises("CLOSED"):
            async with client.lock(name, on_lost=told.set):
                await client.close()
                closed = await told.wait()
        assert closed

    asyncio.run(main())


def test_a_loss_cancels_an_async_job_which_is_then_retried(name):
    async def job(lock, run):
        if run.attempt == 1:
            break_lock(lock)
            await asyncio.sleep(TIMEOUT)
            raise SystemExit("the job was not cancelled")
        return run.attempt

    async def main():
        client = conch.AsyncClient()
        assert (await client.once(name, job, every=366 * 86400, attempts=2)).value == 2
        with raises("CLAIM_BROKEN"):
            await client.once(name + "/single", job, every=366 * 86400)
        assert not asyncio.current_task().cancelling()

    asyncio.run(main())


def test_close_confirms_the_stop_of_a_lost_lock_from_acquire(client, name):
    errors = queue.Queue()
    lock = client.lock(name, on_lost=errors.put)
    lock.acquire()
    break_lock(lock)
    errors.get(timeout=TIMEOUT)
    assert not conch.lock(name).acquire(blocking=False)
    client.close()
    with conch.lock(name, wait=0) as successor:
        assert successor.predecessor.ended == "broken"


def test_a_loss_is_printed_without_logging_setup(name):
    printed = python(f"""
import contextlib, sys, conch, support
sys.stderr = sys.stdout
with contextlib.suppress(conch.Lost), conch.lock("{name}", ttl=600) as lock:
    support.break_lock(lock)
    lock.wait_lost()
""")
    assert f"lost lock {name}: " in printed


def test_a_holder_that_gives_its_session_up_closes_it_as_lost_after_its_work(client, name):
    errors = queue.Queue()
    with raises("SESSION_OVER"), client.lock(name, on_lost=errors.put) as lock:
        lock.set_value("unfinished")
        lock._hold().deadline = 0
        errors.get(timeout=TIMEOUT)
        assert not free(name)
    until(lambda: free(name))
    with client.lock(name) as lock:
        assert (lock.predecessor.ended, lock.predecessor.reason) == ("closed", "lost")


@pytest.mark.parametrize(
    ("options", "ttl_ms", "delay_ms"),
    [
        ({}, 15500, None),
        ({"lock_delay": 0}, 10000, None),
        ({"lock_delay": 2}, 10000, 2000),
        ({"at_most": 60}, 10000, 5500),
        ({"at_most": 60, "lock_delay": 0}, 10000, None),
    ],
    ids=str,
)
def test_the_default_lock_delay_extends_the_session(client, options, ttl_ms, delay_ms):
    requested = client.lock("unused", ttl=10, **options)._lock.options
    assert (requested.session_ttl * 1000, requested.fields.get("lockDelayMs")) == (ttl_ms, delay_ms)


def test_a_break_during_a_reconnect_has_its_reason_and_no_keep_alive_extends_the_lock(relay, relayed, name):
    acknowledged = threading.Event()
    with raises("CLAIM_BROKEN"), relayed.lock(name) as lock:
        deadline = lock._hold().deadline
        relay.cut()
        break_lock(lock)
        relay.heal(lambda operation, _: DROP if operation == "attachSession" else None, lambda r: "alive" in r and acknowledged.set())
        assert acknowledged.wait(TIMEOUT)
        relayed.get(name)  # the client has handled the acknowledgement
        assert lock._hold().deadline == deadline
        relay.heal()
        relay.disconnect()
        assert lock.wait_lost(TIMEOUT)


def test_a_write_that_finds_the_lock_lost_gives_the_reason(relay, relayed, name):
    relay.on_response = lambda response: DROP if "claim" in response else None
    for write in lambda lock: lock.put(name, "late"), lambda lock: lock.set_value("late"):
        with raises("CLAIM_BROKEN"), relayed.lock(name) as lock:
            break_lock(lock)
            write(lock)
    assert relayed.get(name) is None


def test_a_write_whose_response_is_lost_takes_effect_once(relay, relayed, name):
    def lose(response):
        if "txn" in response:
            relay.heal()
            relay.disconnect()
            return DROP

    with relayed.lock(name) as lock:
        relay.on_response = lose
        lock.put(name, "once")
    assert relay.operations.count("txn") == 2 and rpc("Range", key=name)["kvs"][0]["version"] == "1"


@pytest.mark.slow
@pytest.mark.deadline
def test_a_loss_names_its_cause(name, relay, relayed):
    with pytest.raises(conch.Lost, match="the cluster was not reached in time"), relayed.lock(name + "/outage", ttl=1) as lock:
        relay.cut()
        lock.wait_lost(TIMEOUT)
    relay.heal()
    with pytest.raises(conch.Lost, match="rejects the credential: injected"), relayed.lock(name + "/token", ttl=1) as lock:
        relay.reject("hello", "UNAUTHENTICATED")
        relay.disconnect()
        lock.wait_lost(TIMEOUT)
    with pytest.raises(conch.Lost, match="because it was stalled for"), conch.lock(name + "/stall", ttl=1):
        ctypes.PyDLL(None).sleep(2)  # PyDLL keeps the interpreter's lock


@pytest.mark.slow
@pytest.mark.deadline
def test_a_stall_that_outlasts_the_session_is_still_the_cause(name):
    script = f"""
import conch, sys
with conch.lock("{name}", ttl=2, lock_delay=0, on_lost=print) as lock:
    print("held")
    sys.stdin.read()
"""
    pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
    with subprocess.Popen([sys.executable, "-Buc", script], cwd=PACKAGE.parent, text=True, **pipes) as holder:
        assert holder.stdout.readline() == "held\n"
        holder.send_signal(signal.SIGSTOP)
        try:
            until(lambda: free(name))
        finally:
            holder.send_signal(signal.SIGCONT)
        assert "because it was stalled for" in holder.stdout.readline()
        holder.communicate(timeout=TIMEOUT)


@pytest.mark.slow
@pytest.mark.deadline
def test_a_frozen_clock_costs_no_lock(client, name, monkeypatch):
    """freezegun and time-machine replace these functions."""
    with monkeypatch.context() as patch:
        for function in "time", "monotonic", "perf_counter":
            patch.setattr(time, function, lambda: 1e9)
        lock = client.lock(name, ttl=1)
        assert lock.acquire() and not lock.wait_lost(1.5)
    assert not lock.wait_lost(1.5)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["lock", "elect"])
@pytest.mark.deadline
def test_a_standby_keeps_its_place_through_an_outage(name, relay, relayed, kind):
    with ThreadPoolExecutor(2) as pool:
        standby, limited = getattr(relayed, kind)(name, ttl=2, wait=600), getattr(relayed, kind)(name, ttl=2, wait=2)
        with getattr(conch, kind)(name, ttl=600):
            waiting, giving_up = pool.submit(standby.acquire), pool.submit(limited.acquire)
            session = until(lambda: limited.session and standby.session)
            relay.cut()
            assert giving_up.exception(TIMEOUT).code == "UNAVAILABLE"
            relay.heal()
        assert waiting.result(TIMEOUT) and standby.session == session and standby.remaining() > 0.9


@pytest.mark.slow
@pytest.mark.deadline
def test_threads_that_share_a_standby_queue_again_after_their_session_has_expired(name, relay, relayed, caplog):
    caplog.set_level(logging.INFO, "conch")

    def use():
        with standby as lock:
            return lock.token

    with ThreadPoolExecutor(2) as pool:
        standby = relayed.lock(name, ttl=1, lock_delay=0)
        with conch.lock(name, ttl=600):
            uses = [pool.submit(use) for _ in range(2)]
            until(lambda: standby.session and len(standby._lock.holds.open) == 2)
            relay.cut()
            until(lambda: not shown(name).get("waiterCount"))
            relay.heal()
            until(lambda: f"requesting {name!r} again" in caplog.text)  # chaos/procs/client.py recognizes a repeated request by this text
        assert all([use.result(TIMEOUT) for use in uses])


def test_a_claim_is_sent_again_if_its_session_ends_before_the_response(relay, relayed, name, caplog):
    caplog.set_level(logging.INFO, "conch")
    tokens = []

    def end_first_session(response):
        if "openSession" in response and not tokens:
            tokens.append(response["openSession"]["acquire"]["token"])
            rpc("CloseSession", session=response["openSession"]["session"])
            relay.disconnect()
            return DROP

    relay.on_response = end_first_session
    with relayed.lock(name) as lock:
        assert lock.token > tokens[0]
    until(lambda: f"requesting {name!r} again" in caplog.text)


def test_an_operator_can_end_a_wait(client, name):
    waiter = client.lock(name, ttl=600)
    with ThreadPoolExecutor(1) as pool, conch.lock(name):
        waiting = pool.submit(waiter.acquire)
        until(lambda: shown(name).get("waiterCount"))
        depose(waiter)
        assert waiting.exception(TIMEOUT).code.startswith("SESSION_")


def test_lead_campaigns_again_after_a_loss(client, name):
    terms = []

    def work(leader):
        terms.append(leader.term)
        if len(terms) < 3:
            depose(leader)
            assert leader.wait_lost(TIMEOUT)
        if len(terms) == 2:
            leader.check()
        return len(terms)

    assert client.lead(name, work, value="here") == 3 and terms == [1, 2, 3]
    assert not rpc("ShowElection", name=name)["election"].get("leader")


@pytest.mark.parametrize("error", [ZeroDivisionError(), conch.Lost("CLAIM_BROKEN", "another lock")], ids=["own", "other lock"])
def test_lead_without_retry_resigns_and_raises_other_errors(name, error):
    def work(_):
        raise error

    with pytest.raises(type(error)):
        conch.lead(name, work, retry=False)
    with conch.elect(name, wait=0), raises("HELD"):
        conch.lead(name, work, wait=0)


def test_async_lead_cancels_a_deposed_leader(name):
    async def work(leader):
        if leader.term == 1:
            depose(leader)
            await asyncio.sleep(TIMEOUT)
            raise AssertionError("the task was not cancelled")
        return leader.term

    assert asyncio.run(conch.AsyncClient().lead(name, work)) == 2


@pytest.mark.slow
@pytest.mark.deadline
def test_lead_starts_during_an_outage(name, relay, caplog):
    relay.cut()
    with conch.Client(relay.endpoint) as client, ThreadPoolExecutor(1) as pool:
        leading = pool.submit(client.lead, name, lambda leader: leader.term)
        until(lambda: "campaigning again" in caplog.text)
        relay.heal()
        assert leading.result(TIMEOUT) == 1
