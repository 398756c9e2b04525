"""The settings, options and life cycle of a client."""

import asyncio
import contextlib
import http.server
import inspect
import json
import logging
import pickle
import ssl
import threading
import typing
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import conch
import pytest
from support import TIMEOUT, async_until, cli, free, raises, rpc, shown, spy, until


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


def test_endpoints_as_a_list(name, relay, caplog, monkeypatch):
    for limit in "_FIRST", "_LEAST":  # a busy machine must not cause the switch
        monkeypatch.setattr(conch._transport, limit, 600)
    conch._connections._failed.clear()
    caplog.set_level(logging.INFO, "conch")
    node = conch.Client()._transport.endpoints[0]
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


@pytest.mark.parametrize("unanswered", ["CancelClaim", "OpenSession"])
@pytest.mark.deadline
def test_close_warns_of_a_request_that_it_cannot_withdraw(client, name, caplog, monkeypatch, unanswered):
    monkeypatch.setattr(conch._hold, "_LEAST", 0.2)
    sent, lock = threading.Event(), client.lock(name)

    def lose(method, _):
        if method == unanswered:
            lock._hold().opening_interrupter.was_sent = True
            sent.set()
            raise conch.ConchError("UNKNOWN_OUTCOME", "the node does not answer")

    spy(client, lose)
    with ThreadPoolExecutor(1) as pool, conch.lock(name):
        waiting = pool.submit(lock.acquire)
        until(lambda: sent.is_set() or shown(name).get("waiterCount"))
        client.close()
        assert until(lambda: caplog.text).count(f"so {name} may stay held for up to 15.5 s") == 1
        assert waiting.exception(TIMEOUT).code == "CLOSED"


def test_another_thread_closes_a_watch(client, name):
    polling = threading.Event()
    spy(client, lambda method, _: "after=" in method and polling.set())
    with ThreadPoolExecutor(1) as pool:
        with contextlib.closing(client.watch_leader(name)) as leaders:
            watching = pool.submit(list, leaders)
            assert polling.wait(TIMEOUT)
        assert watching.result(TIMEOUT) == [None]


@pytest.mark.slow
def test_a_rejected_probe_is_no_failure_of_the_node(name, monkeypatch):
    monkeypatch.setattr(conch._sessions, "_PROBE", 0.6)  # longer than any pause after a failure
    client, probes = conch.Client(), []

    def reject(method, _):
        if method == "ShowSession":
            probes.append(conch._clock._now())
            raise conch.ConchError("OVERLOADED", "rate limit")

    spy(client, reject)
    monkeypatch.setattr(client._transport, "_avoid", lambda _, error, sent: probes.append(0) if error.code == "OVERLOADED" else None)
    with client.lock(name, ttl=600):
        until(lambda: len(probes) >= 2)
    assert probes[1] - probes[0] >= 0.6


def test_a_session_that_is_being_closed_does_not_fill_the_quota(client, name):
    """The node allows one session, and closes it only after it has rejected the next one."""
    sessions, rejected = [], threading.Event()

    def limit(method, _):
        if method == "CloseSession":
            rejected.wait(TIMEOUT)
            sessions.clear()
        if method == "OpenSession" and sessions:
            rejected.set()
            raise conch.ConchError("LIMIT_REACHED", "1 of 1 sessions are in use")

    spy(client, limit)
    with client.lock(name, lock_delay=600, ttl=600):
        sessions.append(1)
    with client.lock(name, ttl=600):
        sessions.append(2)
        with raises("LIMIT_REACHED"):
            client.lock(name + "/other").acquire()


def test_pauses_are_random_and_grow_with_the_outage(client, monkeypatch):
    transport, clock = client._transport, [100.0]
    monkeypatch.setattr(conch._transport, "_now", lambda: clock[0])

    def pauses(code):
        return [transport.backoff(conch.ConchError(code, "", {"retry_after_ms": 700})) for _ in range(200)]

    transport._avoid("unused.invalid:1", conch.ConchError("NO_LEADER", ""), clock[0])
    assert 0 <= min(pauses("NO_LEADER")) < 0.03 and 0.07 < max(pauses("NO_LEADER")) <= 0.1 and min(pauses("OVERLOADED")) >= 0.7
    clock[0] = 160.0
    assert 0.4 < max(pauses("NO_LEADER")) <= 0.5
    transport._record_response("unused.invalid:1", 160.0)
    assert max(pauses("NO_LEADER")) <= 0.1


def test_a_renewed_client_certificate_is_used(tmp_path, monkeypatch):
    """A mock node requires a client certificate, responds with its serial number, and closes each connection."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps({"kvs": [{"value": self.connection.getpeercert()["serialNumber"]}]}).encode())

    cli("certs", "create", "--dir", tmp_path, *[f"--node=n{i}=127.0.0.1" for i in (1, 2, 3)])
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(tmp_path / "nodes-ca.pem"))
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(tmp_path / "n1.pem", tmp_path / "n1.key")
    for variable, file in {"CONCH_CACERT": "nodes-ca.pem", "CONCH_CERT": "n2.pem", "CONCH_KEY": "n2.key"}.items():
        monkeypatch.setenv(variable, str(tmp_path / file))
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server, conch.Client(f"127.0.0.1:{server.server_port}") as client:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            first = client.get("serial")
            assert first == client.get("serial")
            for suffix in "pem", "key":
                (tmp_path / f"n3.{suffix}").replace(tmp_path / f"n2.{suffix}")
            assert client.get("serial") not in (first, None)
        finally:
            server.shutdown()
