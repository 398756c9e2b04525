"""The health check of lead, and the error for a leader's function that ignores its loss."""

import asyncio
import contextlib
import itertools
import logging
import queue
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import conch
import pytest
from conch._clock import _now
from conch._health import _CheckCall
from support import TIMEOUT, async_until, cli, end_lock_delays, raises, rpc, until
from test_rules import in_engine

DELAY = 600  # seconds; a test ends the lock delay itself
QUICK = {"health_interval": 0.001, "health_timeout": TIMEOUT}


def election(name):
    return rpc("ShowElection", name=name)["election"]


def first_term(name):
    term = rpc("ElectionHistory", name=name)["tenures"][0]
    return term.get("ended"), term.get("reason", ""), term.get("unhealthy", False)


def lead(kind, name, **options):
    """Lead with a function that returns the term at once."""
    if kind == "threads":
        return conch.lead(name, lambda leader: leader.term, **options)
    return asyncio.run(conch.AsyncClient().lead(name, lambda leader: asyncio.sleep(0, leader.term), **options))


def time_out_round(client):
    """Let the running check time out."""
    [hold] = until(lambda: [hold for hold in list(client._engines.current.holds) if hold.health and hold.health._round_deadline])
    monitor = hold.health
    in_engine(client, lambda: setattr(monitor, "_round_deadline", _now()))


class ScriptedCheck:
    """A check that waits for each result from the test."""

    def __init__(self):
        self._results, self._has_started = queue.Queue(), threading.Semaphore(0)

    def __call__(self):
        self._has_started.release()
        return self._results.get(timeout=TIMEOUT)

    def answer(self, *results):
        for result in results:
            self.await_start()
            self._results.put(result)

    def await_start(self):
        assert self._has_started.acquire(timeout=TIMEOUT)

    def await_verdict(self):
        """Wait until the last result has had its effect, which is before the next check starts."""
        self.await_start()
        self._has_started.release()

    def pass_from_now_on(self):
        self._results.get = lambda **_: True
        self._results.put(True)


def fail():
    raise OSError("the database is down")


async def async_false():
    return False


@pytest.mark.parametrize("kind", ["threads", "asyncio"])
def test_a_check_fails_only_by_raising_or_by_false(name, kind, caplog):
    for check in lambda: None, lambda: True, lambda: 0, lambda: asyncio.sleep(0):
        assert lead(kind, name, health_check=check, wait=0, **QUICK)
    for check, cause in (fail, "OSError: the database is down"), (lambda: False, "returned False"), (async_false, "returned False"):
        with raises("UNHEALTHY") as caught:
            lead(kind, name, health_check=check, wait=0, **QUICK)
        assert type(caught.value) is conch.ConchError and cause in str(caught.value)
    until(lambda: ", in fail\n" in caplog.text)


@pytest.mark.parametrize("options", [{"health_interval": 0}, {"health_timeout": -1}, {"health_failures": 0}], ids=str)
def test_invalid_options_end_lead(name, options):
    with raises("INVALID_ARGUMENT"):
        lead("threads", name, health_check=lambda: True, **options)


@pytest.mark.parametrize("check", [True, lambda leader: True, lambda: (yield)], ids=["value", "argument", "generator"])
def test_a_check_that_cannot_run_ends_lead(name, check):
    with pytest.raises(TypeError, match="health_check must be a function"):
        lead("threads", name, health_check=check)


def test_a_candidate_is_queued_only_while_it_is_healthy(client, name):
    check = ScriptedCheck()
    with ThreadPoolExecutor(1) as pool:
        with conch.elect(name):
            leading = pool.submit(client.lead, name, lambda _: "led", health_check=check, **QUICK)
            check.answer(False)
            check.await_verdict()
            assert not election(name).get("candidates")
            check.answer(True)
            until(lambda: election(name).get("candidates"))
            check.answer(False)
            until(lambda: not election(name).get("candidates"))
        check.pass_from_now_on()
        assert leading.result(TIMEOUT) == "led"


def test_a_timeout_and_close_end_the_wait_of_an_unhealthy_candidate(client, name, caplog):
    calls = itertools.count()

    def check():
        raise OSError(f"failure {next(calls)}")

    with ThreadPoolExecutor(1) as pool:
        leading = pool.submit(client.lead, name, print, health_check=check, **QUICK)
        until(lambda: next(calls) > 200)
        client.close()
        assert leading.exception(TIMEOUT).code == "CLOSED"
    assert len([message for message in caplog.messages if "health check failed" in message]) <= 1 + TIMEOUT // 30
    with raises("UNHEALTHY"):
        lead("threads", name, health_check=check, wait=0.05, **QUICK)


def test_a_leader_steps_down_after_three_failures_in_a_row_and_resigns_when_it_returns(client, name):
    check = ScriptedCheck()

    def work(leader):
        if leader.term > 1:
            return "led again"
        check.answer(False, False, True, False, False)
        check.await_verdict()
        leader.put(name, "written")
        check.answer(False)
        assert leader.wait_lost(TIMEOUT)
        for call in leader.check, lambda: leader.put(name, "late"):
            with pytest.raises(conch.Lost, match=r"the health check failed: it returned False \(UNHEALTHY\)"):
                call()
        client.get(name)  # a resignation would have been sent before this request
        assert election(name)["leader"]["session"] == leader.session
        check.pass_from_now_on()

    with ThreadPoolExecutor(1) as pool:
        leading = pool.submit(client.lead, name, work, retry=False, lock_delay=DELAY, health_check=check, **QUICK)
        check.answer(True)
        assert leading.result(TIMEOUT) == "led again"
    assert first_term(name) == ("END_RELEASED", "", True)
    client.close()
    engine = client._engines.current
    assert not engine.holds and not engine.delayed and not engine.dispatcher.renewals.sessions


def test_a_hung_check_times_out_and_no_second_check_runs_beside_it(client, name):
    calls, may_return = [], threading.Event()

    def check():
        calls.append(may_return.is_set())
        may_return.wait(TIMEOUT)

    with ThreadPoolExecutor(1) as pool:
        leading = pool.submit(client.lead, name, lambda _: "led", health_check=check, **QUICK)
        until(lambda: calls)
        for _ in range(3):
            time_out_round(client)
        assert calls == [False]
        may_return.set()
        assert leading.result(TIMEOUT) == "led" and calls[1], "the late result of the first check has counted"


def test_a_timeout_cancels_an_async_check(name):
    async def main():
        calls = []

        async def check():
            calls.append("started")
            if len(calls) == 1:
                try:
                    await asyncio.sleep(2 * TIMEOUT)
                finally:
                    calls.append("cancelled")

        async with conch.AsyncClient() as client:
            leading = asyncio.create_task(client.lead(name, lambda _: asyncio.sleep(0), health_check=check, **QUICK))
            await async_until(lambda: calls)
            time_out_round(client)
            await leading
        assert calls[:3] == ["started", "cancelled", "started"]

    asyncio.run(main())


def test_a_candidate_whose_loop_hangs_leaves_the_queue(name):
    async def main():
        async with conch.AsyncClient() as client:
            with conch.elect(name):
                leading = asyncio.create_task(client.lead(name, lambda _: asyncio.sleep(0, "led"), health_check=lambda: True, **QUICK))
                await async_until(lambda: election(name).get("candidates"))
                block_until_unhealthy(client)
                until(lambda: not election(name).get("candidates"))
            assert await leading == "led"

    asyncio.run(main())


def test_a_check_that_awaits_nothing_needs_one_turn_of_the_loop():
    async def main():
        call = _CheckCall(lambda: True, 5, lambda: None)
        call.start_task()
        assert (call.is_done, call.failure) == (True, None)

    asyncio.run(main())


def block_until_unhealthy(client):
    """Block the event loop, and let each round of checks time out."""
    [hold] = [hold for hold in list(client._engines.current.holds) if hold.is_live()]

    def time_out():
        if hold.health and hold.health._round_deadline:
            hold.health._round_deadline = _now()

    until(lambda: in_engine(client, time_out) or hold.is_unhealthy())


def test_a_leader_whose_loop_hangs_is_replaced_after_the_lock_delay_and_is_cancelled_when_it_wakes(name):
    client, events = conch.AsyncClient(), []

    async def work(leader):
        if events:
            return
        block_until_unhealthy(client)
        assert election(name)["leader"]["session"] == leader.session
        end_lock_delays(client)
        until(lambda: "leader" not in election(name))
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(TIMEOUT)
            events.append("not cancelled")
        events.append("returned")

    asyncio.run(client.lead(name, work, retry=False, lock_delay=DELAY, health_check=lambda: True, **QUICK))
    assert events == ["returned"] and first_term(name) == ("END_RELEASED", "", True)


def test_an_unhealthy_leader_that_its_cancellation_ends_keeps_the_lock_delay(name):
    async def main():
        client, terms = conch.AsyncClient(), []

        async def work(leader):
            terms.append(leader)
            await asyncio.sleep(TIMEOUT)

        leading = asyncio.create_task(client.lead(name, work, lock_delay=DELAY, health_check=lambda: not terms, **QUICK))
        await async_until(lambda: terms and terms[0]._pinned.given_back)
        in_engine(client, lambda: None)
        await client.get(name)
        assert election(name)["leader"]["session"] == terms[0].session
        leading.cancel()
        end_lock_delays(client)
        await client.close()

    asyncio.run(main())
    assert first_term(name) == ("END_RELEASED", "", True)


@pytest.mark.deadline
def test_a_lock_delay_longer_than_the_ttl_ends_the_term_as_unhealthy(client, name):
    leaders = []

    def work(leader):
        leaders.append(leader)
        leader.wait_lost()
        began = time.monotonic()
        until(lambda: "leader" not in election(name))
        assert 2.5 < time.monotonic() - began < 3.9
        raise SystemExit

    with pytest.raises(SystemExit):
        client.lead(name, work, retry=False, ttl=1, lock_delay=3, health_check=lambda: not leaders, **QUICK)
    assert first_term(name) == ("END_RELEASED", "", True)


@pytest.mark.parametrize("loss", ["operator", "unhealthy"])
def test_a_function_that_ignores_its_loss_is_logged_after_the_lock_delay_and_then_every_30_s(client, name, caplog, loss):
    leaders, logged_at = [], []

    def work(leader):
        if leaders:
            return
        leaders.append(leader)
        if loss == "operator":
            cli("sessions", "end", leader.session, "--reason", "test")
        assert leader.wait_lost(TIMEOUT)
        hold = leader._pinned
        for second in DELAY - 1, DELAY + 1, DELAY + 30, DELAY + 32:
            before = hold._ignored_loss_logged_at
            in_engine(client, lambda second=second: hold in hold.engine.holds and hold.inspect(hold._ended_at + second))
            logged_at.extend([second] * (hold._ignored_loss_logged_at != before))

    check = (lambda: not leaders or bool(logged_at)) if loss == "unhealthy" else None
    client.lead(name, work, retry=False, lock_delay=DELAY, health_check=check, **QUICK)
    client.close()  # waits for the log
    errors = [record.getMessage() for record in caplog.records if record.levelno == logging.ERROR]
    assert logged_at == [DELAY + 1, DELAY + 32] and len(errors) == 2
    assert all("has not returned" in error and "is not a standby" in error for error in errors)
