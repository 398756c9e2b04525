"""The rules that all clients follow when something goes wrong. docs/semantics.md states them."""

import asyncio
import contextlib
import logging
import socket
from concurrent.futures import ThreadPoolExecutor

import conch
import pytest
from conch import _dispatcher, _lead, _loop_monitor, _session, _standby_log
from conch._clock import _now
from support import TIMEOUT, async_until, break_lock, cli, free, python, raises, rpc, shown, until

YEAR = 366 * 86400


def queued(name):
    return shown(name).get("waiterCount")


def in_engine(client, function):
    """Run a function on the engine's thread, and then inspect all holds and tasks."""
    engine, done = client._engines.current, conch._events._Event()
    engine.post(lambda: (function(), engine._inspect(_now()), done.set()))
    assert done.wait(TIMEOUT)


def age_sessions(client):
    """Make the client's sessions look as after an outage that has outlasted their TTL."""

    def age():
        for session in client._engines.current.dispatcher.renewals.sessions.values():
            session.acknowledged = session._hold.deadline = _now() - 1000

    until(lambda: client._engines.current.dispatcher.router.failing_since)
    in_engine(client, age)


def test_a_waiter_with_a_timeout_outlasts_an_outage_and_the_expiry_of_its_session(name, relay, relayed):
    waiter = relayed.lock(name, wait=600)
    with ThreadPoolExecutor(1) as pool:
        with conch.lock(name):
            waiting = pool.submit(waiter.acquire)
            session = until(lambda: queued(name) and waiter.session)
            relay.cut()
            age_sessions(relayed)
            assert waiter._hold().is_live() and not waiter._hold().failure
            rpc("CloseSession", session=session)
            relay.heal()
            until(lambda: queued(name))
        assert waiting.result(TIMEOUT) and waiter.session != session


def test_a_timeout_ends_a_wait_during_an_outage(name, relay, relayed, monkeypatch):
    monkeypatch.setattr(_session, "_OUTAGE_GRACE", 0)
    relay.on_request = lambda _, fields: fields.get("acquire", {}).update(waitMs=600_000)  # the cluster's clock stands still
    waiter = relayed.lock(name, wait=0.5)
    with ThreadPoolExecutor(1) as pool, conch.lock(name):
        waiting = pool.submit(waiter.acquire)
        until(lambda: waiter.session)
        relayed.get(name)  # the client has handled the first response
        relay.cut()
        error = waiting.exception(TIMEOUT / 2)
        assert type(error) is conch.ConchError and error.code == "UNAVAILABLE"


def test_a_timeout_behind_a_thread_that_waits_for_the_cluster_is_an_outage(name, relay, relayed, monkeypatch):
    monkeypatch.setattr(conch._lock, "_OUTAGE_GRACE", 0)
    lock = relayed.lock(name)
    with ThreadPoolExecutor(1) as pool:
        with conch.lock(name):
            waiting = pool.submit(lock.acquire)
            until(lambda: queued(name))
            assert lock.acquire(timeout=0.001) is False
            relay.cut()
            until(lambda: relayed._engines.current.dispatcher.router.failing_since)
            with raises("UNAVAILABLE"):
                lock.acquire(timeout=0.001)
            relay.heal()
        assert waiting.result(TIMEOUT)


def test_a_timeout_that_a_reachable_cluster_reports_late_is_no_outage(name, relay, relayed, monkeypatch):
    monkeypatch.setattr(_session._Session, "_timeout_at", lambda session, _: 0 if session._was_queued else float("inf"))
    with conch.lock(name):
        assert relayed.lock(name, wait=600).acquire() is False


@pytest.mark.parametrize("kind", ["lock", "elect"])
def test_a_waiter_queues_again_if_the_cluster_does_not_know_its_session(name, relay, relayed, kind):
    waiter = getattr(relayed, kind)(name)
    with ThreadPoolExecutor(1) as pool:
        with getattr(conch, kind)(name):
            waiting = pool.submit(waiter.acquire)
            session = until(lambda: waiter.session)
            relay.cut()
            rpc("CloseSession", session=session)  # long before the waiter's deadline
            relay.heal()
            until(lambda: waiting.done() or waiter.session not in ("", session))
        assert waiting.result(TIMEOUT)


def test_lead_waits_for_a_cluster_that_starts_later(name, relay, relayed, caplog, monkeypatch):
    monkeypatch.setattr(_dispatcher, "_SILENCE_TIMEOUT", 0.1)
    relay.cut()
    with ThreadPoolExecutor(1) as pool:
        leading = pool.submit(relayed.lead, name, lambda _: "led", retry=False)
        until(lambda: "campaigning again" in caplog.text)
        monkeypatch.setattr(_dispatcher, "_SILENCE_TIMEOUT", TIMEOUT)
        relay.heal()
        assert leading.result(TIMEOUT) == "led"


@pytest.mark.parametrize("wait", [0, 0.5])
def test_the_timeout_of_lead_counts_across_failed_campaigns(name, relay, relayed, monkeypatch, wait):
    monkeypatch.setattr(_dispatcher, "_SILENCE_TIMEOUT", 0.1)
    monkeypatch.setattr(_session, "_SILENCE_TIMEOUT", 0.1)
    relay.cut()
    with ThreadPoolExecutor(1) as pool, relayed:
        began = _now()
        assert pool.submit(relayed.lead, name, print, wait=wait).exception(TIMEOUT).code == "UNAVAILABLE"
        assert _now() - began >= wait


def test_the_timeout_of_lead_starts_again_after_a_term(client, name, monkeypatch):
    terms = []

    def work(leader):
        terms.append(leader._hold()._session._wait.seconds)
        if len(terms) == 1:
            monkeypatch.setattr(_lead, "_now", lambda: _now() + 1000)
            raise ValueError("a long term has failed")

    client.lead(name, work, wait=600)
    assert terms[1] > 600 - TIMEOUT


def test_a_holder_confirms_its_stop_after_an_outage_of_any_length(name, relay, relayed):
    with raises("SESSION_OVER"), relayed.lock(name):
        relay.cut()
        age_sessions(relayed)
    in_engine(relayed, lambda: None)
    assert not free(name)
    relay.heal()
    until(lambda: free(name))


@pytest.mark.parametrize("outer", ["lock", "elect", "under", "lead inside"])
def test_the_loss_of_an_outer_lock_ends_an_inner_wait(client, name, outer):
    inner, held = name + "/inner", []

    def nest():
        if outer == "under":
            held.append(client.lock(name))
            held[0].acquire()
            return client.lock(inner, under=held).acquire()
        with (client.elect if outer == "elect" else client.lock)(name) as lock:
            held.append(lock)
            return client.lead(inner, print) if outer == "lead inside" else client.lock(inner).acquire()

    def waiters():
        return rpc("ShowElection", name=inner)["election"].get("candidateCount") if outer == "lead inside" else queued(inner)

    with ThreadPoolExecutor(1) as pool, (conch.elect if outer == "lead inside" else conch.lock)(inner):
        nested = pool.submit(nest)
        until(waiters)
        cli("sessions", "end", held[0].session, "--reason", "test")
        error = nested.exception(TIMEOUT)
        assert isinstance(error, conch.Lost) and error.message.startswith(f"{name}: ")
        until(lambda: not waiters())


def test_a_free_lock_is_not_granted_under_a_lost_lock_but_to_other_tasks(name):
    async def main():
        client = conch.AsyncClient()
        with raises("CLAIM_BROKEN"):
            async with client.lock(name, cancel_on_loss=False) as outer:
                break_lock(outer)
                await outer.wait_lost(TIMEOUT)
                with raises("CLAIM_BROKEN"):
                    await client.lock(name + "/inner").acquire()
                return_values.append(await asyncio.create_task(use(client)))

    async def use(client):
        async with client.lock(name + "/inner") as lock:
            return lock.locked()

    return_values = []
    asyncio.run(main())
    assert return_values == [True]


def test_the_release_of_a_named_lock_ends_no_wait(client, name):
    outer = client.lock(name)
    outer.acquire()
    with ThreadPoolExecutor(1) as pool:
        with conch.lock(name + "/inner"):
            waiting = pool.submit(client.lock(name + "/inner", under=[outer]).acquire)
            until(lambda: queued(name + "/inner"))
            outer.release()
        assert waiting.result(TIMEOUT)


def test_an_untaken_grant_is_renewed(name):
    async def main():
        client, holder = conch.AsyncClient(), conch.lock(name)
        holder.acquire()
        waiter = client.lock(name)
        waiting = asyncio.ensure_future(waiter.acquire())
        await async_until(lambda: queued(name))
        holder.release()  # from here on, the event loop is blocked
        hold, dispatcher = waiter._hold(), client._engines.current.dispatcher
        until(lambda: hold.token)
        renewed = hold.renewed
        in_engine(client, lambda: dispatcher.renewals.renew_all(dispatcher.router.current, _now() + 0.01))
        until(lambda: hold.renewed > renewed)
        hold.deadline = _now() + TIMEOUT  # less than half the TTL, as after an outage
        assert await waiting and waiter.remaining() > TIMEOUT and waiter.token == hold.token
        await client.close()

    asyncio.run(main())


@pytest.mark.parametrize(("call", "wait"), [("lock", None), ("lock", 0), ("lock", 0.001), ("lead", None), ("once", None)])
def test_an_untaken_grant_is_given_back_and_the_next_grant_has_twice_the_time(name, call, wait, monkeypatch):
    timeouts, predecessors, request = [], [], conch._hold._Hold.request
    with (conch.elect if call == "lead" else conch.lock)(name) as first:
        first.set_value("row 700")

    async def work(lock, *_):
        predecessors.append((lock.predecessor.token, lock.predecessor.value))

    async def main():
        client = conch.AsyncClient()

        def request_and_block_the_loop(hold, limits):
            timeouts.append(limits.take_timeout)
            request(hold, limits)
            if len(timeouts) < 3:
                until(lambda: hold.token)
                hold.take_deadline = _now()
                in_engine(client, lambda: None)
                assert hold.withdrawn.wait(TIMEOUT) and free(name)

        monkeypatch.setattr(conch._hold._Hold, "request", request_and_block_the_loop)
        async with client:
            if call == "lock":
                async with client.lock(name, wait=wait) as lock:
                    await work(lock)
            else:
                await (client.lead(name, work) if call == "lead" else client.once(name, work, every=YEAR))

    asyncio.run(main())
    assert (timeouts, predecessors) == ([15, 30, 60], [(first.token, "row 700")])


def test_a_task_that_wakes_after_its_timeout_does_not_queue_again(name):
    async def main():
        async with conch.AsyncClient() as client:
            waiter = client.lock(name, wait=0.001)
            waiting = asyncio.ensure_future(waiter.acquire())
            await asyncio.sleep(0)  # from here on, the event loop is blocked
            until(lambda: waiter.token)
            waiter._hold().take_deadline = _now()
            in_engine(client, lambda: None)
            with conch.lock(name):
                assert await waiting is False

    asyncio.run(main())


@pytest.mark.parametrize("taken_first", [True, False])
def test_a_grant_is_either_taken_or_given_back(name, taken_first, monkeypatch):
    tokens, decide = [], conch._hold._Hold.decide_delivery

    def decide_at_the_deadline(hold, deliver):
        if deliver and not tokens:
            tokens.append(hold.token)
            if taken_first:
                decide(hold, True)
            hold.take_deadline = _now()
            in_engine(client, lambda: None)
        return decide(hold, deliver)

    monkeypatch.setattr(conch._hold._Hold, "decide_delivery", decide_at_the_deadline)
    with conch.Client() as client, client.lock(name) as lock:
        assert (lock.token == tokens[0]) == taken_first and not free(name)


def test_a_holder_with_a_blocked_event_loop_keeps_its_lock_and_warns_once(client, name, caplog, monkeypatch):
    monkeypatch.setattr(_loop_monitor, "_LOOP_CHECK_INTERVAL", 0)
    monkeypatch.setattr(_loop_monitor, "_HUNG_LOOP", 0)

    async def main():
        async with client.lock(name):
            for _ in range(5):
                in_engine(client, lambda: None)

    asyncio.run(main())
    client.close()  # waits for the log
    assert caplog.text.count("the event loop has been blocked") == 1


def test_an_exit_withdraws_waiters_silently_and_keeps_held_locks(name):
    with conch.lock(name):
        printed = python(f"""
import conch, support, sys, threading
sys.stderr = sys.stdout
conch.lock("{name}/held", ttl=600).acquire()
threading.Thread(target=conch.lock("{name}", ttl=600).acquire, daemon=True).start()
support.until(lambda: support.shown("{name}").get("waiterCount"))
""")
        assert (printed, queued(name), free(name + "/held")) == ("", None, False)


def test_a_candidate_logs_its_standby_an_outage_and_its_election(name, relay, relayed, caplog, monkeypatch):
    caplog.set_level(logging.INFO, "conch")
    monkeypatch.setattr(_standby_log, "_WARNING_INTERVAL", 0)
    with ThreadPoolExecutor(1) as pool:
        with conch.elect(name):
            leading = pool.submit(relayed.lead, name, lambda leader: leader.token)
            until(lambda: f"election {name!r}: standby; the leader is on {socket.gethostname()}" in caplog.messages)
            relay.cut()
            age_sessions(relayed)
            until(lambda: len([r for r in caplog.records if r.levelno == logging.WARNING and "still campaigning" in r.getMessage()]) > 1)
            relay.heal()
        token = leading.result(TIMEOUT)
    until(lambda: f"election {name!r}: elected with token {token}" in caplog.messages)


def test_a_waiter_never_gets_lost(client, name):
    waiter = client.lock(name)
    with ThreadPoolExecutor(1) as pool, conch.lock(name):
        waiting = pool.submit(waiter.acquire)
        cli("sessions", "end", until(lambda: queued(name) and waiter.session), "--reason", "test")
        assert type(waiting.exception(TIMEOUT)) is conch.ConchError and waiting.exception().code == "SESSION_OVER"


def test_a_lock_fails_beside_the_leader_of_another_process(client, name, caplog, monkeypatch):
    token = python(f"import conch; leader = conch.elect('{name}', ttl=600); leader.acquire(); print(leader.token)").strip()
    with raises("INVALID_ARGUMENT") as caught:
        client.lock(name).acquire()
    assert type(caught.value) is conch.ConchError and "rename the lock" in str(caught.value) and free(name)
    assert client.once(name, lambda *_: None, every=YEAR).ran
    until(lambda: f"job {name!r}: an election of that name has a leader" in caplog.text)
    for variable, value in ("CONCH_TOKEN", token), ("CONCH_UNDER", f"1 0a0b0c0d {token} 5"):
        with monkeypatch.context() as patch:
            patch.setenv(variable, value)
            with client.lock(name):
                pass


def test_a_forked_child_of_a_leader_may_lock_the_name_of_the_election(name):
    printed = python(f"""
import conch, os
with conch.elect("{name}", ttl=600):
    if not os.fork():
        print(conch.lock("{name}", ttl=600).acquire(), flush=True)
        os._exit(0)
    os.wait()
""")
    assert printed == "True\n"


def test_a_leader_may_lock_its_own_name_and_only_warns_of_a_foreign_lock(client, name, caplog):
    with conch.elect(name), client.lock(name):
        pass
    cli("locks", "acquire", name, "--ttl", "10m")
    with client.elect(name):
        until(lambda: "a lock of that name is held" in caplog.text)


@pytest.mark.parametrize(("code", "fails"), [("PERMISSION_DENIED", True), ("INTERNAL", False)])
def test_only_a_permanent_rejection_of_hello_fails_a_call(name, relay, relayed, code, fails):
    relay.reject("hello", code, times=1)
    with raises(code) if fails else contextlib.nullcontext():
        assert relayed.get(name) is None
