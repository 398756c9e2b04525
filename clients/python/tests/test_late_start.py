"""Work does not start with much less than its maximum hold time, however long the event loop was blocked."""

import asyncio
import json

import conch
import pytest
from conch import _hold, _lead, _lock
from conch._clock import _now
from support import raises, until

YEAR = 366 * 86400


def call(client, kind, name, work, **options):
    async def locked():
        async with client.lock(name, **options) as lock:
            await work(lock)

    if kind == "once":
        return client.once(name, lambda lock, _: work(lock), every=YEAR, **options)
    return client.lead(name, work, **options) if kind == "lead" else locked()


def tokens_of_work(kind, name, **options):
    tokens = []

    async def work(lock):
        tokens.append(lock.token)

    async def main():
        async with conch.AsyncClient() as client:
            await call(client, kind, name, work, **options)

    asyncio.run(main())
    return tokens


def miss_grants(monkeypatch, count, miss):
    """Block the caller until it has a grant, and call miss(hold), for the first requests. Return all holds with their take timeouts."""
    requests, request = [], _hold._Hold.request

    def request_and_miss(hold, wait):
        requests.append((hold, wait.take_timeout))
        request(hold, wait)
        if len(requests) <= count:
            until(lambda: hold.token)
            miss(hold)

    monkeypatch.setattr(_hold._Hold, "request", request_and_miss)
    return requests


def pass_start_deadline(hold):
    hold.start_deadline = _now()


def expire(hold):
    hold.end("CLAIM_EXPIRED", "its maximum hold time (at_most) is over")


@pytest.mark.parametrize("kind", ["lock", "lead", "once"])
def test_the_take_timeout_doubles_from_a_tenth_but_four_fifths_are_left(name, kind, monkeypatch):
    requests = miss_grants(monkeypatch, 3, pass_start_deadline)
    assert tokens_of_work(kind, name, at_most=100) == [requests[-1][0].token]
    assert [timeout for _, timeout in requests][-4:] == [10, 20, 40, 80]
    last = requests[-1][0]
    assert last.max_hold_deadline - last.take_deadline == pytest.approx(80)


@pytest.mark.parametrize("wait", [None, 0])
def test_a_caller_queues_again_if_its_untaken_grant_has_expired(name, wait, monkeypatch):
    requests = miss_grants(monkeypatch, 1, expire)
    assert tokens_of_work("lock", name, at_most=600, wait=wait) == [requests[1][0].token]


def test_a_call_with_a_timeout_does_not_miss_grants_forever(name, monkeypatch):
    requests = miss_grants(monkeypatch, 100, pass_start_deadline)
    with raises("CLAIM_EXPIRED") as caught:
        tokens_of_work("lock", name, at_most=600, wait=0)
    assert type(caught.value) is conch.ConchError and len(requests) == _lock._MAX_MISSED_GRANTS


def test_a_call_without_a_timeout_warns_of_many_missed_grants(name, monkeypatch, caplog):
    miss_grants(monkeypatch, _lock._MAX_MISSED_GRANTS + 1, pass_start_deadline)
    assert tokens_of_work("lock", name, at_most=600)
    assert caplog.text.count("too little of its maximum hold time") == 1


def test_a_leader_whose_task_starts_late_campaigns_again(name, monkeypatch):
    leaders, run_as_task = [], _lead._run_as_task

    def start_late(function, leader):
        leaders.append(leader.token)
        if len(leaders) == 1:
            pass_start_deadline(leader._hold())
        return run_as_task(function, leader)

    monkeypatch.setattr(_lead, "_run_as_task", start_late)
    assert tokens_of_work("lead", name, at_most=600) == leaders[1:]


@pytest.mark.parametrize("has_history", [False, True])
def test_a_job_that_is_late_after_its_start_was_recorded_starts_over(name, monkeypatch, has_history):
    if has_history:
        with pytest.raises(ZeroDivisionError):
            conch.once(name, lambda *_: 1 / 0, every=YEAR)
    writers, apply_txn = [], _hold._Hold.apply_txn

    async def write_and_wake_late(hold, *arguments):
        written = await apply_txn(hold, *arguments)
        writers.append(hold.token)
        if len(writers) == 1:
            pass_start_deadline(hold)
        return written

    monkeypatch.setattr(_hold._Hold, "apply_txn", write_and_wake_late)
    assert tokens_of_work("once", name, at_most=600, retry=has_history) == [writers[-1]] != [writers[0]]
    runs = json.loads(conch.get(f"once/{name}"))["runs"]
    assert [(run["token"], run["attempt"]) for run in runs] == [(writers[-1], 1 + has_history)]
