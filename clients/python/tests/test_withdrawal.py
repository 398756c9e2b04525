"""A lock request that nobody waits for leaves no lock behind, however long the cluster fails to respond."""

import asyncio
import threading

import conch
import pytest
from support import TIMEOUT, async_until, free, raises, shown, spy, until


class Stall:
    """Loses the responses to OpenSession, and all other requests, until it is ended."""

    def __init__(self, client):
        self.lookups, self.over = 0, threading.Event()  # lookups are the requests for the session without the claim
        self._exchange, client._transport.exchange = client._transport.exchange, self._lose
        client._transport.timeout = lambda *_: 0  # each round of a withdrawal is one attempt
        client._transport._update_search = lambda *_: None

    def _lose(self, endpoint, method, body, timeout, *rest, **options):
        if self.over.is_set():
            return self._exchange(endpoint, method, body, TIMEOUT, *rest, **options)
        if "acquire" in body:
            self._exchange(endpoint, method, body, TIMEOUT, *rest, **options)
        else:
            self.lookups += 1
        raise conch.ConchError("UNKNOWN_OUTCOME", f"{endpoint} does not answer")


@pytest.fixture(autouse=True)
def no_first_round(monkeypatch):
    monkeypatch.setattr(conch._hold, "_LEAST", 0)


def test_cancelled_request_is_withdrawn_after_a_stall(name):
    async def main():
        async with conch.AsyncClient() as client:
            stall = Stall(client)
            request = asyncio.ensure_future(client.lock(name).acquire())
            await async_until(lambda: shown(name).get("holders"))
            request.cancel()
            await async_until(lambda: stall.lookups >= 3)
            stall.over.set()
            await async_until(lambda: free(name))

    asyncio.run(main())


def test_request_that_has_timed_out_is_withdrawn_after_a_stall(client, name, monkeypatch):
    monkeypatch.setattr(conch._acquisition, "_LEAST", 0)
    stall = Stall(client)
    with raises("UNAVAILABLE"):
        client.lock(name, wait=0).acquire()
    assert not free(name)
    stall.over.set()
    until(lambda: free(name) and not client._runtimes.current.unconfirmed)


def test_close_ends_the_withdrawal_with_a_warning(client, name, monkeypatch, caplog):
    monkeypatch.setattr(conch._acquisition, "_LEAST", 0)
    stall, lock = Stall(client), client.lock(name, wait=0)
    with raises("UNAVAILABLE"):
        lock.acquire()
    until(lambda: stall.lookups)
    client.close()
    assert lock._hold().withdrawn.wait(TIMEOUT)
    assert until(lambda: caplog.text).count(f"so {name} may stay held") == 1


def test_request_that_has_never_had_a_connection_is_not_withdrawn(name):
    async def main():
        async with conch.AsyncClient() as client:
            bodies = []
            spy(client, lambda _, body: bodies.append(body))

            def refuse(*_):
                raise ConnectionRefusedError

            client._transport._dialer.connect = refuse
            client._transport._update_search = lambda *_: None
            lock = client.lock(name)
            request = asyncio.ensure_future(lock.acquire())
            await async_until(lambda: bodies)
            hold = lock._hold()
            request.cancel()
            await async_until(lambda: hold.closing.done.is_set)
            assert [body for body in bodies if "acquire" not in body] == []

    asyncio.run(main())
