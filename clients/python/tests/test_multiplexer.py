"""With many callers, one thread makes the first attempts of their requests, and leaves every failure to the worker threads."""

import asyncio
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import conch
import pytest
from conch import _acquisition, _connections, _hold, _multiplexer
from support import TIMEOUT, async_until, free, raises, rpc, shown, spy, until


@pytest.fixture(autouse=True)
def no_hand_over_by_time(monkeypatch):
    for module in _acquisition, _hold:
        monkeypatch.setattr(module, "_FIRST", 2 * TIMEOUT)


@pytest.fixture
def multiplexed(client, name, monkeypatch):
    """Make every request use the multiplexer. Returns the methods that worker threads have sent or continued."""
    client.get(name)  # leaves an idle connection
    monkeypatch.setattr(_multiplexer, "_MIN_CONCURRENCY", 0)
    methods = []
    spy(client, lambda method, _: method.endswith(("OpenSession", "CloseSession")) and methods.append(method))
    return methods


def replace_response(monkeypatch, replacement):
    """Replace the next response, which the node has sent in full."""
    receive, replacements = _connections._Stream.receive, [replacement]

    def replaced(stream, limit):
        received = receive(stream, limit)
        return replacements.pop() if replacements else received

    monkeypatch.setattr(_connections._Stream, "receive", replaced)


def response(status, **fields):
    body = json.dumps(fields).encode()
    return b"HTTP/1.1 %d Status\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)


def test_many_callers_get_their_own_grants_and_exclude_each_other(client, name):
    inside, on_workers = set(), []
    spy(client, lambda method, _: method == "OpenSession" and on_workers.append(method))

    def cycles(caller):
        lock_name = f"{name}/{caller % 40}"
        for _ in range(10):
            with client.lock(lock_name) as lock:
                assert lock._hold().grant["names"] == [lock_name] and lock_name not in inside
                inside.add(lock_name)
                lock.check()
                inside.remove(lock_name)

    with ThreadPoolExecutor(48) as pool:
        list(pool.map(cycles, range(48)))
    assert len(on_workers) < 480
    assert all(free(f"{name}/{i}") for i in range(40))


def test_a_cycle_needs_no_worker_thread(client, name, multiplexed, monkeypatch):
    monkeypatch.setattr("conch._observer._POLL_DELAY", 600)
    monkeypatch.setattr("conch._sessions._PROBE", 600)
    with client.lock(name) as lock:
        assert shown(name)["holders"][0]["token"] == str(lock.token)
    assert free(name) and multiplexed == []


def test_a_held_lock_is_not_granted(client, name, multiplexed):
    with conch.lock(name), raises("HELD"), client.lock(name, wait=0):
        pytest.fail("the lock has two holders")
    assert "OpenSession" not in multiplexed


@pytest.mark.parametrize(
    "replacement",
    [b"", response(503, code="NO_LEADER", message="", definite=True), response(200, code="UNKNOWN_OUTCOME", message="", definite=False)],
    ids=["closed", "rejected", "late error"],
)
def test_a_failed_first_attempt_is_retried_in_the_same_session(client, name, multiplexed, monkeypatch, replacement):
    request = _connections._Connection.request

    def at_end(connection, *arguments):
        if connection.received is not None:
            connection.stream.shut_down()
        return request(connection, *arguments)

    if not replacement:
        monkeypatch.setattr(_connections._Connection, "request", at_end)
    replace_response(monkeypatch, replacement)
    with client.lock(name, wait=0) as lock:
        assert "OpenSession" in multiplexed and shown(name)["holders"][0]["session"] == lock.session
    assert free(name)


def test_a_definite_error_reaches_the_caller_without_a_second_request(client, name, multiplexed, monkeypatch):
    replace_response(monkeypatch, response(403, code="PERMISSION_DENIED", message="injected", definite=True))
    with raises("PERMISSION_DENIED"):
        client.lock(name).acquire()


def test_a_worker_continues_a_slow_request_without_sending_it_again(client, name, multiplexed, monkeypatch):
    sent, send = [], _connections._Connection.send
    monkeypatch.setattr(_acquisition, "_FIRST", 0)
    monkeypatch.setattr(client._transport, "receive_first", lambda *_: None)
    monkeypatch.setattr(_connections._Connection, "send", lambda c, *request: (sent.append(request[1]), send(c, *request))[1])
    with client.lock(name):
        pass
    assert multiplexed == ["OpenSession", "CloseSession"] and free(name)
    assert [path.rpartition("/")[2] for path in sent if path.endswith(("OpenSession", "CloseSession"))] == multiplexed


def test_the_deadline_counts_from_the_first_attempt(client, name, multiplexed, monkeypatch):
    receive_first, sent = client._transport.receive_first, []
    monkeypatch.setattr(client._transport, "receive_first", lambda first, c: (sent.append(first.sent), receive_first(first, c)))
    with client.lock(name, ttl=300) as lock:
        assert lock._hold().deadline == sent[0] + 270


def test_a_request_that_is_cancelled_while_it_is_open_is_withdrawn(client, name, multiplexed, monkeypatch):
    receive_first, cancelled = client._transport.receive_first, threading.Event()
    monkeypatch.setattr(client._transport, "receive_first", lambda *request: cancelled.wait(TIMEOUT) and receive_first(*request))

    async def main():
        request = asyncio.ensure_future(client.lock(name).__aenter__())
        await async_until(lambda: shown(name).get("holders"))
        request.cancel()
        await asyncio.sleep(0)
        cancelled.set()
        await async_until(lambda: free(name))

    asyncio.run(main())
    multiplexer = client._runtimes.current.multiplexer
    until(lambda: not multiplexer._running and not multiplexer.requests.started and not multiplexer.releases.started)


def test_a_release_that_needs_its_own_request_gets_it(client, name, multiplexed):
    with client.lock(name, lock_delay=600):
        pass
    assert rpc("LockHistory", name=name)["tenures"][0]["ended"] == "END_RELEASED"


@pytest.mark.parametrize(
    "received",
    [
        response(200)[:-1],
        response(200) + b"x",
        response(404),
        response(200).replace(b"HTTP/1.1", b"HTTP/1.0"),
        response(200).replace(b"Content-Length", b"Connection: Close\r\nContent-Length"),
        response(200).replace(b"Content-Length", b"Transfer-Encoding: chunked\r\nContent-Length"),
        response(200).replace(b"Content-Length", b"X-Content-Length"),
    ],
)
def test_only_a_plain_and_complete_response_bypasses_the_http_parser(received):
    assert _connections._body_if_complete(response(200)) == b"{}"
    assert _connections._body_if_complete(received) is None
