"""Which node a client uses: names that hang, redirects, distance, and the return to the first endpoint."""

import json
import os
import socket
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import conch
import pytest
from conch import _connections, _transport
from support import TIMEOUT, Relay, free, spy, until


@pytest.fixture(autouse=True)
def no_earlier_failures():
    _connections._failed.clear()


@pytest.fixture
def endpoint():
    return os.environ["CONCH_ENDPOINTS"]


@pytest.fixture
def hung():
    """An endpoint that accepts connections, and never responds."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"


class MockNode(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.methods.append(self.path.rpartition("/")[2])
        self.send_response(503)
        self.end_headers()
        self.wfile.write(json.dumps({"message": "mock", "definite": True, **self.server.error}).encode())


@pytest.fixture
def mock_node():
    """A node that rejects every request with its attribute error."""
    with ThreadingHTTPServer(("127.0.0.1", 0), MockNode) as server:
        server.endpoint, server.methods = f"127.0.0.1:{server.server_port}", []
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.slow
@pytest.mark.parametrize("wait", [None, 0])
@pytest.mark.deadline
def test_a_name_whose_lookup_hangs_fails_no_call(name, endpoint, monkeypatch, wait):
    over, resolve = threading.Event(), socket.getaddrinfo

    def hang(host, *arguments):
        if host.endswith(".test"):
            over.wait(TIMEOUT)
            raise socket.gaierror("the name server is away")
        return resolve(host, *arguments)

    monkeypatch.setattr(socket, "getaddrinfo", hang)
    try:
        with conch.Client(["n1.test:1", "n2.test:1", endpoint]) as client, client.lock(name, wait=wait):
            assert not free(name)
    finally:
        over.set()


@pytest.mark.slow
@pytest.mark.parametrize("hung_first", [True, False])
@pytest.mark.deadline
def test_a_hung_endpoint_does_not_block_a_redirect(name, endpoint, hung, mock_node, hung_first):
    mock_node.error = {"code": "CELL_ELSEWHERE", "endpoints": [endpoint]}
    endpoints = [hung, mock_node.endpoint] if hung_first else [mock_node.endpoint, hung]
    with conch.Client(endpoints) as client, client.lock(name, wait=0):
        assert not free(name)


def test_a_redirect_keeps_the_order_of_the_listed_nodes(name, endpoint, relay, mock_node):
    mock_node.error = {"code": "CELL_ELSEWHERE", "endpoints": [relay.endpoint, endpoint]}
    with conch.Client([mock_node.endpoint, endpoint]) as client:
        client.get(name)
        assert client._transport.endpoints == [endpoint, relay.endpoint, mock_node.endpoint]


def test_the_client_returns_to_the_first_node_that_serves_again(name, endpoint, relay, mock_node, monkeypatch):
    mock_node.error = {"code": "NO_LEADER"}
    monkeypatch.setattr(_transport, "_FIRST", 600)  # a busy machine must not cause a switch
    relay.cut()
    with conch.Client([mock_node.endpoint, relay.endpoint, endpoint]) as client, client.lock(name, ttl=600) as lock:
        transport = client._transport
        relay.heal()
        client.get(name)
        assert transport._serving == endpoint
        assert "WhoAmI" not in mock_node.methods

        for failed in _connections._failed:
            _connections._failed[failed] -= _transport._RETURN_INTERVAL
        until(lambda: client.get(name) or transport._serving == relay.endpoint)
        assert mock_node.methods == ["OpenSession", "WhoAmI"]  # no call went to the node that has no quorum
        lock.check()


def test_the_check_of_a_hung_first_node_delays_no_call(name, endpoint, hung, monkeypatch):
    monkeypatch.setattr(_transport, "_FIRST", 600)
    monkeypatch.setattr(_transport, "_LEAST", 600)
    _connections._failed[hung] = conch._clock._now() - _transport._RETURN_INTERVAL
    methods = []
    with conch.Client([hung, endpoint]) as client:
        spy(client, lambda method, _: methods.append(method))
        until(lambda: client.get(name) or "WhoAmI" in methods)
        for _ in range(3):
            client.get(name)
        assert not client._transport._return_checks.has_free_slot()
    assert methods.count("WhoAmI") == 1


@pytest.mark.slow
@pytest.mark.parametrize("round_trip", [0.15, pytest.param(0.3, marks=pytest.mark.full)])
@pytest.mark.deadline
def test_a_distant_node(name, round_trip):
    far = Relay(round_trip)
    try:
        with conch.Client(far.endpoint) as client:
            with client.lock(name) as lock:
                assert not client.lock(name).acquire(timeout=0.1)
                assert not lock.wait_lost(4)  # includes a keep-alive and a probe
                lock.put(name, "far")
            assert free(name)
            assert client.get(name) == "far"
            assert client.once(name + "/job", lambda *_: None, cron="@yearly").ran
    finally:
        far.close()


def test_an_address_of_an_unsupported_family_is_skipped(name, monkeypatch):
    """That is what localhost has on a machine without IPv6."""
    port = int(os.environ["CONCH_ENDPOINTS"].rpartition(":")[2])
    unsupported = 255, socket.SOCK_STREAM, 0, "", ("::1", port, 0, 0)
    usable = socket.getaddrinfo("127.0.0.1", port, 0, socket.SOCK_STREAM)
    monkeypatch.setitem(_connections._addresses, f"localhost:{port}", [unsupported, *usable])
    monkeypatch.setitem(_connections._failed_addresses, f"127.0.0.1:{port}", 0)
    with conch.Client(f"localhost:{port}") as client:
        assert "kvs" not in client._transport.attempt("Range", {"key": name}, TIMEOUT)
