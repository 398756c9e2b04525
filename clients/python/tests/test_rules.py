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
        assert waiting.result(TIMEOUT / 2) is False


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


@pytest.mark.parametrize("call", ["lock", "lead", "once"])
@pytest.mark.parametrize("returns", [False, True], ids=["raises", "returns"])
def test_cancelled_work_gets_the_lock_delay_unless_it_returns(name, call, returns):
    holds = []

    async def work(lock, *_):
        if holds:
            raise SystemExit
        holds.append(lock._hold())
        cli("sessions", "end", lock.session, "--reason", "test")
        with contextlib.suppress(*[asyncio.CancelledError] * returns):
            await asyncio.sleep(TIMEOUT)

    async def main():
        async with conch.AsyncClient() as client:
            with pytest.raises((conch.Lost, conch.NotGranted, SystemExit)):
                if call == "lock":
                    async with client.lock(name, lock_delay=600) as lock:
                        await work(lock)
                elif call == "lead":
                    await client.lead(name, work, wait=0, lock_delay=600)
                else:
                    await client.once(name, work, every=YEAR, lock_delay=600)

    asyncio.run(main())
    successor = (conch.elect if call == "lead" else conch.lock)(name)
    assert successor.acquire(blocking=False) == returns
    holds[0].confirm_at = _now()  # the lock delay is over
    assert returns or successor.acquire(timeout=TIMEOUT)
    successor.release()


@pytest.mark.parametrize(
    ("outer", "inner"), [("elect", "lock"), ("under", "lock"), ("lock", "uncancelled"), ("lock", "task"), ("lock", "once")]
)
def test_the_loss_of_an_outer_lock_delays_the_release_of_an_inner_lock(name, outer, inner):
    holds = []

    async def work(lock, *_):
        holds.append(lock._hold())
        cli("sessions", "end", holds[0].session, "--reason", "test")
        await asyncio.sleep(TIMEOUT)

    async def lock_inner(client, **options):
        async with client.lock(name + "/inner", lock_delay=600, cancel_on_loss=inner != "uncancelled", **options) as lock:
            await work(lock)

    async def main():
        async with conch.AsyncClient() as client:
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
    assert not free(name + "/inner") and holds[1].confirm_at == holds[0]._ended_at + 600
    holds[1].confirm_at = _now()  # the lock delay is over
    until(lambda: free(name + "/inner"))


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
    holds = []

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
        async with conch.AsyncClient() as client:
            with contextlib.suppress(conch.Lost):
                if outer == "lead":
                    await client.lead(name, lambda leader: work(client, leader), retry=False, lock_delay=600)
                async with client.lock(name, lock_delay=600, cancel_on_loss=outer != "uncancelled") as held:
                    await work(client, held)

    asyncio.run(main())
    successor = (conch.elect if outer == "lead" else conch.lock)(name)
    assert successor.acquire(blocking=False) != is_delayed
    if is_delayed:
        assert holds[0].confirm_at == holds[1]._ended_at + 600
        holds[0].confirm_at = _now()  # the lock delay is over
        assert successor.acquire(timeout=TIMEOUT)
    successor.release()


def test_the_default_lock_delay_counts_from_the_loss(name):
    async def main():
        with raises("CLAIM_BROKEN"):
            async with conch.lock(name) as lock:
                before = _now()
                break_lock(lock)
                await asyncio.sleep(TIMEOUT)
        assert before + 5.5 <= lock._hold().confirm_at <= _now() + 5.5

    asyncio.run(main())


@pytest.mark.parametrize("expires", [False, True], ids=["wakes in time", "wakes late"])
def test_a_grant_is_not_renewed_until_the_task_takes_it(name, expires):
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
        in_engine(client, lambda: dispatcher.renewals.renew_all(dispatcher.router.current, _now()))
        assert hold.has_missed_renewal and hold.renewed == renewed
        hold.deadline = _now() + (0 if expires else TIMEOUT)
        if expires:
            until(lambda: free(name))
        assert await waiting and waiter.remaining() > TIMEOUT and (waiter.token > hold.token) == expires
        await client.close()

    asyncio.run(main())


@pytest.mark.parametrize("wait", [0, 0.001, None])
def test_a_task_whose_event_loop_blocks_in_every_turn_gets_a_free_lock(name, wait, monkeypatch):
    tokens, request = [], conch._hold._Hold.request

    async def main():
        client = conch.AsyncClient()

        def request_and_block_the_loop(hold, limits):
            assert len(tokens) < 2, "the second grant has expired too"
            request(hold, limits)
            tokens.append(until(lambda: hold.token))
            dispatcher = hold.engine.dispatcher
            in_engine(client, lambda: dispatcher.renewals.renew_all(dispatcher.router.current, _now()))
            if hold.has_missed_renewal:
                hold.deadline = _now()
                until(lambda: hold.closed.is_set)

        monkeypatch.setattr(conch._hold._Hold, "request", request_and_block_the_loop)
        async with client, client.lock(name, wait=wait) as lock:
            assert tokens[1:] == [lock.token]

    asyncio.run(main())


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
