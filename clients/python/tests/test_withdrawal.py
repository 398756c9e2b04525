"""A lock request that nobody waits for leaves no lock behind, however long the cluster fails to respond."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import conch
import pytest
from relay import DROP
from support import TIMEOUT, async_until, free, raises, shown, until


def stall(relay):
    """Let only OpenSession with a claim reach the node, and lose its response."""
    relay.on_request = lambda operation, fields: None if operation in ("hello", "whoAmI") or "acquire" in fields else DROP
    relay.on_response = lambda response: DROP if "openSession" in response else None


def end_stall(relay):
    relay.heal()
    relay.disconnect()


def time_out_when(condition, monkeypatch):
    monkeypatch.setattr(conch._session._Session, "give_up_at", lambda _: 0 if condition() else float("inf"))


@pytest.fixture(autouse=True)
def no_wait_for_withdrawals(long_timeouts, monkeypatch):
    monkeypatch.setattr(conch._closing, "_SILENCE_TIMEOUT", 0)


def test_cancelled_request_is_withdrawn_after_a_stall(relay, name):
    async def main():
        async with conch.AsyncClient(relay.endpoint) as client:
            stall(relay)
            request = asyncio.ensure_future(client.lock(name).acquire())
            await async_until(lambda: shown(name).get("holders"))
            request.cancel()
            await asyncio.wait([request])
            assert not free(name)
            end_stall(relay)
            await async_until(lambda: free(name))

    asyncio.run(main())


def test_request_that_has_timed_out_is_withdrawn_after_a_stall(relay, relayed, name, monkeypatch):
    time_out_when(lambda: not free(name), monkeypatch)
    stall(relay)
    with raises("UNAVAILABLE"):
        relayed.lock(name, wait=0).acquire()
    assert not free(name)
    end_stall(relay)
    until(lambda: free(name) and not relayed._engines.current.dispatcher.tasks)


def test_close_ends_the_withdrawal_with_a_warning(relay, relayed, name, monkeypatch, caplog):
    time_out_when(lambda: not free(name), monkeypatch)
    stall(relay)
    with raises("UNAVAILABLE"):
        relayed.lock(name, wait=0).acquire()
    relayed.close()
    assert until(lambda: caplog.text).count(f"so {name} may stay held") == 1
    until(lambda: not relay.clients)


@pytest.mark.parametrize("unanswered", ["cancelClaim", "openSession"])
def test_close_warns_of_a_request_that_it_cannot_withdraw(relay, relayed, name, caplog, unanswered):
    relay.on_request = lambda operation, _: DROP if operation == unanswered else None
    with ThreadPoolExecutor(1) as pool, conch.lock(name):
        waiting = pool.submit(relayed.lock(name, ttl=10).acquire)
        until(lambda: unanswered in relay.operations or shown(name).get("waiterCount"))
        relayed.close()
        assert until(lambda: caplog.text).count(f"so {name} may stay held for up to 15.5 s") == 1
        assert waiting.exception(TIMEOUT).code == "CLOSED"


def test_request_that_no_node_has_accepted_is_not_withdrawn(relay, relayed, name):
    relay.reject("hello", "UNAUTHENTICATED", times=1)
    with raises("UNAUTHENTICATED"):
        relayed.lock(name).acquire()
    assert relayed.get(name) is None and "openSession" not in relay.operations


def test_request_that_a_node_without_a_leader_has_rejected_is_not_withdrawn(relay, relayed, name, monkeypatch):
    monkeypatch.setattr(conch._session._Session, "give_up_at", lambda task: 0 if task in task.dispatcher._paused else float("inf"))
    relay.reject("openSession", "NO_LEADER")
    with raises("NO_LEADER"):
        relayed.lock(name).acquire()
    assert not relayed._engines.current.dispatcher.withdrawals


def test_calls_that_fail_in_one_outage_have_separate_errors(relay, relayed, name, monkeypatch):
    router = relayed._engines.current.dispatcher.router
    monkeypatch.setattr(conch._call._Call, "give_up_at", lambda _: 0 if router.rejection else float("inf"))
    relay.reject("hello", "OVERLOADED", times=1)
    relay.on_response = lambda _: DROP
    errors = []
    for _ in range(2):
        with raises("OVERLOADED") as caught:
            relayed.get(name)
        errors.append(caught.value)
    assert errors[0] is not errors[1]
