"""What a watch yields after a reconnect, and to a slow caller."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import conch
import pytest
from relay import rejecting
from support import TIMEOUT, raises, rpc, until


def put(key, *values):
    for value in values:
        rpc("Txn", success=[{"put": {"key": key, "value": value}}])


@pytest.fixture
def values(relay, relayed, name, monkeypatch):
    """The watch of a missing key, which has yielded None and follows the changes."""
    monkeypatch.setattr(conch._watch, "_SLOW_CALLER", TIMEOUT)
    values = relayed.watch(name)
    assert next(values) is None
    until(lambda: relayed._engines.current.dispatcher.streams)
    return values


def test_another_thread_closes_a_watch(relay, relayed, name):
    with ThreadPoolExecutor(1) as pool:
        with contextlib.closing(relayed.watch_leader(name)) as leaders:
            watching = pool.submit(list, leaders)
            until(lambda: "watch" in relay.operations and leaders._watch._has_value)
        assert watching.result(TIMEOUT) == [None]
    until(lambda: "cancelWatch" in relay.operations)


def test_a_watch_misses_nothing_in_an_outage(relay, name, values):
    relay.cut()
    put(name, "1", "2")
    rpc("Txn", success=[{"delete": {"key": name}}])
    put(name, "3")
    relay.heal(rejecting("watch", "LAGGING", times=1))
    assert [next(values) for _ in range(4)] == ["1", "2", None, "3"]


def test_compacted_values_are_skipped_with_a_warning(relay, name, values, caplog):
    relay.cut()
    put(name, "1", "2")
    relay.heal(rejecting("watch", "COMPACTED", times=1))
    assert next(values) == "2"
    until(lambda: "skipping any missed values" in caplog.text)


def test_a_watch_reads_the_value_again_from_a_restored_cluster(relay, name, values):
    relay.cut()
    put(name, "1", "2")
    relay.heal(on_response=lambda response: "hello" in response and response["hello"].update(life=42))
    assert next(values) == "2"
    put(name, "3")
    assert next(values) == "3"


@pytest.mark.parametrize("limit, value", [("_watch._SLOW_CALLER", 0), ("_subscription._MAX_UNREAD_BYTES", 100)])
def test_a_slow_caller_gets_the_newest_value(relayed, name, values, monkeypatch, limit, value):
    monkeypatch.setattr(f"conch.{limit}", value)
    put(name, "1", "2", "3")
    until(lambda: list(values._watch._subscription._unread)[-1:] == [b"3"])
    assert next(values) == "3"


def test_the_time_for_each_value_decides_whether_a_caller_is_slow(relayed, name, values, monkeypatch):
    clock = [conch._watch._now() - TIMEOUT / 4]
    monkeypatch.setattr(conch._watch, "_now", lambda: clock[0])

    def receive(*burst):
        put(name, *burst)
        until(lambda: list(values._watch._subscription._unread)[-1:] == [burst[-1].encode()])

    def next_after(seconds):
        clock[0] += seconds
        return next(values)

    receive("1", "2", "3")
    assert [next_after(0.6 * TIMEOUT) for _ in range(3)] == ["1", "2", "3"]
    receive("4", "5", "6")
    assert next_after(0.6 * TIMEOUT) == "4"
    assert next_after(2 * TIMEOUT) == "6"


def test_a_lost_permission_ends_a_watch(relay, values):
    relay.reject("watch", "PERMISSION_DENIED")
    relay.disconnect()
    with raises("PERMISSION_DENIED"):
        next(values)
