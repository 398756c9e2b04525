"""The settings, options and life cycle of a client."""

import asyncio
import inspect
import logging
import os
import pickle
import runpy
import typing
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from decimal import Decimal

import conch
import pytest
from relay import DROP
from support import PACKAGE, TIMEOUT, async_until, free, raises, rpc, shown, until


def test_released_names():
    names = "Client AsyncClient Claim AsyncClaim ConchError NotGranted Lost Predecessor Candidate JobRun JobResult"
    for name in [*names.split(), "lock", "elect", "once", "resize", "get"]:
        assert name in conch.__all__ and getattr(conch, name).__module__ == "conch"
    assert pickle.loads(pickle.dumps(conch.Lost("CLAIM_BROKEN", "why"))).code == "CLAIM_BROKEN"


@pytest.mark.parametrize("function", ["lock", "elect", "lead", "once", "resize", "get"])
def test_a_function_of_the_module_has_the_help_of_its_method(function):
    assert inspect.getdoc(getattr(conch, function)).startswith(inspect.getdoc(getattr(conch.Client, function)))


def test_the_help_of_lock_explains_every_option():
    options = list(inspect.signature(conch.lock).parameters)[1:]
    assert [option for option in options if f"\n{option}:" not in inspect.getdoc(conch.lock)] == []


def test_all_public_annotations_can_be_resolved():
    for public in [getattr(conch, name) for name in conch.__all__]:
        typing.get_type_hints(public)
        for name, method in inspect.getmembers(public, inspect.isfunction):
            assert name.startswith("_") or "return" in typing.get_type_hints(method), name


def test_all_annotations_can_be_evaluated_in_the_single_file():
    """Python evaluates an annotation only when a tool asks for it. In a class, a method such as set then hides the built-in type."""
    single_file = runpy.run_path(str(PACKAGE.parents[1] / "conch.py"), run_name="single_file")
    for value in single_file.values():
        if getattr(value, "__module__", None) == "single_file":
            for annotated in value, *(vars(value).values() if inspect.isclass(value) else ()):
                if inspect.isclass(annotated) or inspect.isfunction(annotated):
                    inspect.get_annotations(annotated)


def test_callbacks_may_have_annotations_that_only_a_type_checker_can_resolve(client, name):
    def on_lost(error: ImportedForTypeChecker):  # noqa: F821
        pass

    def job(lock: ImportedForTypeChecker, run):  # noqa: F821
        return "done"

    with client.lock(name, on_lost=on_lost):
        pass
    assert client.once(name, job, every=3600).value == "done"
    with pytest.raises(TypeError, match="must accept the two arguments"):
        client.once(name, on_lost, every=3600)


def test_endpoints_as_a_list(name, relay, caplog):
    caplog.set_level(logging.INFO, "conch")
    node = os.environ["CONCH_ENDPOINTS"]
    with conch.Client([relay.endpoint, node]) as client:
        assert repr(client) == f"<conch.Client {relay.endpoint},{node}>"
        assert client.get(name) is None
        relay.cut()
        assert client.get(name) is None
    until(lambda: f"switched from node {relay.endpoint} to node {node}" in caplog.text)
    assert node in repr(conch.Client([]))  # an empty value stands for the environment
    with pytest.raises(TypeError, match="not a list of strings"):
        conch.Client([("127.0.0.1", 7654)])


def test_timedelta(client, name):
    minute = timedelta(minutes=1)
    with client.lock(name, wait=minute, ttl=10 * minute, lock_delay=minute, at_most=20 * minute) as lock:
        assert 300 < lock.remaining() <= 540 and not lock.wait_lost(timedelta(0))
        assert not client.lock(name).acquire(timeout=timedelta(milliseconds=10))
        assert repr(lock) == f"<conch.Claim lock {name!r}: held, token {lock.token}>"
    assert repr(lock) == f"<conch.Claim lock {name!r}: not held>"
    with client.elect(name, tenure=minute, aging=minute):
        pass
    run = client.once(name, lambda *_: None, every=timedelta(hours=1)).run
    assert run.end - run.begin == timedelta(hours=1)
    with raises("INVALID_ARGUMENT"):
        client.lock(name, at_least=-minute)


def test_no_duration_raises_an_exception_in_the_engine(client, name):
    async def main():
        async with conch.AsyncClient() as other:
            with raises("INVALID_ARGUMENT"):
                await asyncio.wait_for(other.lock(name, ttl=float("inf")).acquire(), TIMEOUT)
            assert await asyncio.wait_for(other.lock(name, wait=Decimal(60), ttl=Decimal(600)).acquire(), TIMEOUT)

    asyncio.run(main())
    with pytest.raises(TypeError, match="is text"):
        client.lock(name, ttl="10")


@pytest.mark.parametrize(
    "options", [{"permits": 1}, {"capacity": 0}, {"capacity": 2, "shared": True}, {"at_most": -1}, {"lock_delay": float("nan")}], ids=str
)
def test_invalid_options(client, name, options):
    with client.lock(name, permits=1, capacity=2, at_most=600, lock_delay=1):
        pass
    with raises("INVALID_ARGUMENT"):
        client.lock(name, **options)


def test_requests_that_are_rejected(client, name):
    with raises("INVALID_ARGUMENT"):
        client.lock(name, and_=[name]).acquire()
    with pytest.raises(conch.ConchError, match="at_least requires an exclusive lock"):
        client.lock(name, shared=True, at_least=1).acquire()
    with client.lock(name) as lock, raises("INVALID_ARGUMENT"):
        lock.transfer("1")


def test_labels_of_the_user_displace_the_default_ones(client, name):
    labels = {f"label{i}": "x" for i in range(15)}
    with client.lock(name, labels=labels):
        got = shown(name)["holders"][0]["labels"]
    assert len(got) == 16 and labels.items() <= got.items()


def test_a_transfer_ends_a_with_statement_like_a_release(name):
    losses = []

    async def main():
        async with conch.AsyncClient() as client:
            successor = client.elect(name, "next", labels={"zone": "b"})
            async with client.elect(name, at_most=600, on_lost=losses.append, cancel_on_loss=True) as leader:
                elected = asyncio.ensure_future(successor.acquire())
                while not (candidates := await leader.candidates()):
                    await asyncio.sleep(0.02)
                assert candidates[0].labels["zone"] == "b"
                await leader.set_value("drained")
                await leader.transfer(candidates[0])
            assert await elected and successor.term == leader.term + 1
            assert (successor.predecessor.token, successor.predecessor.value) == (leader.token, "drained")

    asyncio.run(main())
    assert not losses


def test_close(client, name):
    client.lock(name + "/acquired", ttl=600).acquire()
    values = client.watch(name)
    assert next(values) is None
    with ThreadPoolExecutor(3) as pool, conch.elect(name):
        with raises("CLOSED"), client.lock(name) as lock:
            calls = pool.submit(client.lock(name).acquire), pool.submit(client.lead, name, print)
            watching = pool.submit(list, values)
            until(lambda: shown(name).get("waiterCount") and rpc("ShowElection", name=name)["election"].get("candidates"))
            client.close()
            assert free(name + "/acquired") and not free(name) and not lock.locked()
            assert [call.exception(TIMEOUT).code for call in calls] == ["CLOSED", "CLOSED"] and watching.result(TIMEOUT) == []
    until(lambda: free(name))
    for call in client.lock(name).acquire, lambda: client.get(name), lambda: next(client.watch(name)):
        with raises("CLOSED"):
            call()


@pytest.mark.parametrize("granted", [False, True])
def test_close_withdraws_the_request_of_a_waiter_that_does_not_run(client, name, granted):
    """The waiter is a task whose event loop is blocked. A daemon thread may not run again either, if the process exits."""
    blocker = conch.lock(name)

    async def wait():
        async with client.lock(name, ttl=600):
            pytest.fail("the body ran after close()")

    async def main():
        waiter = asyncio.ensure_future(wait())
        await async_until(lambda: shown(name).get("waiterCount"))
        if granted:
            blocker.release()
        client.close()
        assert not shown(name).get("waiterCount")
        assert free(name) == granted
        with raises("CLOSED"):
            await waiter

    blocker.acquire()
    asyncio.run(main())
    blocker.release()


def test_close_just_before_a_with_statement_gets_its_lock(client, name):
    lock = client.lock(name, ttl=600)
    freed = []

    def close_at_the_grant(_, hold):
        if hold:
            client.close()
            freed.append(free(name))

    lock._lock.holds.remember = close_at_the_grant
    with raises("CLOSED"), lock:
        pytest.fail("the body ran after close()")
    assert freed == [True]


def test_a_session_that_is_being_closed_does_not_fill_the_quota(relay, relayed, name):
    """The node allows one session, and closes it only after it has rejected the next one."""
    with relayed.lock(name, lock_delay=600):
        relay.on_response = lambda response: DROP if "closeSession" in response else None
    relay.reject("openSession", "LIMIT_REACHED", times=1)
    with relayed.lock(name):
        relay.heal()
        relay.disconnect()  # the client repeats CloseSession
        until(lambda: not relayed._engines.current.dispatcher.background_closes)
        relay.reject("openSession", "LIMIT_REACHED", times=1)
        with raises("LIMIT_REACHED"):
            relayed.lock(name + "/other").acquire()


def test_values_that_the_protocol_cannot_carry_are_rejected_without_a_request(relay, relayed, name):
    with relayed.lock(name) as lock:
        lock.put(name, "small")
        with raises("INVALID_ARGUMENT"):
            lock.put(name, "x" * (5 << 20))
        lock.put(name, "small again")
    for options in {"priority": 1.5}, {"priority": 1 << 40}, {"priority": None}, {"value": 5}:
        with raises("INVALID_ARGUMENT"):
            relayed.elect(name, **options).acquire()
    assert relay.operations.count("txn") == 2 and "campaign" not in relay.operations and relay.accepted == 1


def test_a_cluster_that_is_starting_is_waited_for(relay, relayed, name):
    relay.reject("range", "NOT_ENABLED", times=2, retryAfterMs=1)
    assert relayed.get(name) is None
    relay.reject("range", "NOT_ENABLED", times=1)
    with raises("NOT_ENABLED"):
        relayed.get(name)


def test_an_exception_in_the_engine_costs_no_lock(relay, relayed, name, caplog):
    with relayed.lock(name) as lock:
        for _ in range(3):
            relayed._engines.current.post(divmod, 1, 0)
        lock.put(name, "written")
    relayed.close()
    assert until(lambda: caplog.text).count("internal error") == 1 and "ZeroDivisionError" in caplog.text
    assert relay.accepted == 2
