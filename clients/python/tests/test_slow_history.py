"""A history that fails or hangs delays neither the current leader nor the report of a lost session."""

import math
import queue
import socket
import threading
import time

import conch
import pytest
from support import TIMEOUT, cli, raises, until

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
    monkeypatch.setattr("conch._watch._CATCH_UP", 0.5 if code else 0.1)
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
    monkeypatch.setattr("conch._watch._CATCH_UP", 0.5)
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


def test_lost_session_is_reported_before_its_cause_is_requested(client, name):
    lock = client.lock(name, ttl=600)
    requests = break_history(client, "OVERLOADED")
    with raises("SESSION_OVER"), lock:
        cli("sessions", "end", lock.session, "--reason", "test")
        assert lock.wait_lost(TIMEOUT)
        assert requests == []


def test_release_reports_the_reason_of_the_operator(client, name, monkeypatch):
    monkeypatch.setattr(client._transport, "timeout", lambda *_: TIMEOUT)  # the node may be slow on a busy machine
    with raises("SESSION_OVER") as caught, client.lock(name, ttl=600) as lock:
        cli("sessions", "end", lock.session, "--reason", "maintenance")
        assert lock.wait_lost(TIMEOUT)
    assert "ended by an operator" in caught.value.message and "maintenance" in caught.value.message
