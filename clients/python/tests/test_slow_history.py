"""Watches and loss reports read the history, and a history that fails or hangs delays them only briefly."""

import itertools
import math
import queue
import socket
import threading
import time

import conch
import pytest
from conch._clock import _now
from support import TIMEOUT, cli, raises, rpc, spy, until

HISTORIES = "ElectionHistory", "LockHistory", "Range"


def break_history(client, code, count=math.inf):
    """Let up to count requests for a history fail with a code, or time out for None. Returns their timeouts."""
    exchange, requests = client._transport.exchange, []

    def broken(endpoint, method, body, timeout, *rest, **options):
        if method not in HISTORIES or len(requests) >= count:
            return exchange(endpoint, method, body, timeout, *rest, **options)
        requests.append(timeout)
        if code:
            raise conch.ConchError(code, "injected")
        time.sleep(timeout)
        raise conch.ConchError("UNKNOWN_OUTCOME", "injected") from socket.timeout()

    client._transport.exchange = broken
    return requests


@pytest.mark.parametrize("code", ["OVERLOADED", "UNAVAILABLE", "UNAUTHENTICATED", "COMPACTED", None])
@pytest.mark.deadline
def test_watch_skips_missed_leaders_and_continues(client, name, caplog, monkeypatch, code):
    monkeypatch.setattr("conch._watch._HISTORY_TIMEOUT", 0.5 if code else 0.1)
    values = client.watch_leader(name)
    assert next(values) is None
    break_history(client, code)
    with conch.elect(name, value="missed"):
        pass
    with conch.elect(name, value="current"):
        assert next(values) == "current"
    assert next(values) is None
    assert until(lambda: [m for m in caplog.messages if name in m and "skipping any missed values" in m])


@pytest.mark.parametrize(("failures", "first"), [(1, "missed"), (math.inf, "current")])
@pytest.mark.deadline
def test_key_watch_skips_missed_values_only_if_the_history_keeps_failing(client, name, failures, first):
    values = client.watch(name)
    assert next(values) is None
    break_history(client, "OVERLOADED", failures)
    with conch.lock(name) as lock:
        lock.put(name, "missed")
        lock.put(name, "current")
    assert next(values) == first


@pytest.mark.deadline
def test_hanging_histories_of_queued_checks_do_not_add_up(client, name, monkeypatch):
    monkeypatch.setattr("conch._watch._HISTORY_TIMEOUT", 0.5)
    monkeypatch.setattr("conch._watch._PROBE", 0.01)
    monkeypatch.setattr(client._transport.__class__, "timeout", lambda *_: TIMEOUT)
    monkeypatch.setattr(conch._workers._Pool, "has_free_slot", lambda _: False)  # so that the watches have no long polls
    watches, seen, start = [client.watch_leader(name) for _ in range(80)], queue.Queue(), threading.Event()
    assert [next(values) for values in watches] == [None] * len(watches)
    requests = break_history(client, None)
    with conch.elect(name, value="missed"):
        pass
    with conch.elect(name, value="current"):
        for values in watches:
            threading.Thread(target=lambda values=values: start.wait() and seen.put(next(values)), daemon=True).start()
        start.set()
        assert {seen.get(timeout=TIMEOUT) for _ in watches} == {"current"}
    assert sum(requests) < 0.5 * len(watches) / 2


def write_values(name, count):
    with conch.lock(name) as lock:
        for value in range(count):
            lock.put(name, str(value))
    return [str(value) for value in range(count)]


@pytest.mark.parametrize("polls", [True, False])
def test_watch_catches_up_for_as_long_as_the_history_responds(client, name, monkeypatch, polls):
    """Each read takes half of the timeout, on a clock that only the reads advance."""
    elapsed = []
    monkeypatch.setattr("conch._watch._HISTORY_TIMEOUT", 2 * TIMEOUT)
    monkeypatch.setattr("conch._watch._SLOW_CALLER", math.inf)
    monkeypatch.setattr("conch._watch._PROBE", 0.01)
    monkeypatch.setattr(client._runtimes.current.polls, "has_free_slot", lambda: polls)
    for module in "conch._watch", "conch._transport":
        monkeypatch.setattr(f"{module}._now", lambda: _now() + sum(elapsed))
    values = client.watch(name)
    assert next(values) is None
    spy(client, lambda method, _: method == "Range" and elapsed.append(TIMEOUT))
    written = write_values(name, 10)
    assert list(itertools.takewhile(written[-1].__ne__, values)) == written[:-1]


def test_watch_skips_nothing_after_an_outage_in_the_catch_up(client, name, monkeypatch):
    monkeypatch.setattr("conch._watch._SLOW_CALLER", math.inf)
    values, failures = client.watch(name), []
    assert next(values) is None

    def fail(method, _):
        if (method == "Range" or failures) and set(failures) <= {"Range"}:  # until the watch has tried another request
            failures.append(method)
            raise conch.ConchError("NO_LEADER", "injected")

    def read_once(watch, method, body, deadline):
        return watch._transport.read_history(method, body, _now() + TIMEOUT)

    monkeypatch.setattr(conch._watch._Watch, "_read_history", read_once)
    spy(client, fail)
    written = write_values(name, 3)
    assert next(values) == written[0] and len(failures) == 2


@pytest.fixture
def long_lookup(client, monkeypatch):
    monkeypatch.setattr(client._transport, "timeout", lambda *_: TIMEOUT)  # the node may be slow on a busy machine


@pytest.mark.parametrize("noticed_by", ["poll", "put"])
def test_on_lost_and_check_report_the_reason_of_the_operator(client, name, long_lookup, monkeypatch, noticed_by):
    errors = queue.Queue()
    if noticed_by == "put":
        monkeypatch.setattr("conch._observer._POLL_DELAY", 600)
    with raises("SESSION_OVER"), client.lock(name, ttl=600, on_lost=errors.put) as lock:
        rpc("EndSession", session=lock.session, reason="maintenance", by="ada")
        if noticed_by == "put":
            with pytest.raises(conch.Lost, match=r"operator \(ada\): maintenance"):
                lock.put(name, "late")
        assert "ended by an operator (ada): maintenance" in errors.get(timeout=TIMEOUT).message
        with pytest.raises(conch.Lost, match=r"operator \(ada\): maintenance"):
            lock.check()


def test_release_asks_again_for_the_reason_if_the_history_has_failed(client, name, long_lookup):
    break_history(client, "OVERLOADED", 1)
    with raises("SESSION_OVER") as caught, client.lock(name, ttl=600) as lock:
        cli("sessions", "end", lock.session, "--reason", "maintenance")
        assert lock.wait_lost(TIMEOUT)
        with pytest.raises(conch.Lost, match="the cluster has ended the session"):
            lock.check()
    assert "ended by an operator" in caught.value.message and "maintenance" in caught.value.message


def test_release_during_the_lookup_reports_the_loss(client, name, long_lookup):
    asked, released = threading.Event(), threading.Event()

    def hang_once(method, _):
        if method == "LockHistory" and not asked.is_set():
            asked.set()
            released.wait(TIMEOUT)

    spy(client, hang_once)
    with raises("SESSION_OVER"), client.lock(name, ttl=600) as lock:
        cli("sessions", "end", lock.session, "--reason", "maintenance")
        assert asked.wait(TIMEOUT)
    released.set()
