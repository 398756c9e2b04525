"""Requests behind a load balancer that picks the bad node many times in a row."""

import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import conch
import pytest
from conch import _connection_search, _connections, _transport
from conch._clock import _now
from support import raises, until

pytestmark = pytest.mark.deadline

SERVING = 200, b'{"alive": [{"session": "1"}]}'
NO_LEADER = 503, b'{"code": "NO_LEADER", "message": "the node is cut off", "definite": true}'
OVERLOADED = 429, b'{"code": "OVERLOADED", "message": "rate limit", "definite": true}'
UNAUTHENTICATED = 401, b'{"code": "UNAUTHENTICATED", "message": "the token has expired", "definite": true}'
GENEROUS = 30  # seconds for a call, however busy the machine is
HANG, CLOSE = "hang", "close"


class Balancer(ThreadingHTTPServer):
    """Plays the nodes too. The first connections get the behaviours in draws, and all later ones get rest."""

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Node)
        self.draws, self.rest, self.delay, self.version = [], SERVING, 0, b"1.1"
        self.requests, self.open = [], {}

    def process_request(self, connection, address):
        self.open[connection] = self.draws.pop(0) if self.draws else self.rest
        super().process_request(connection, address)

    def shutdown_request(self, connection):
        del self.open[connection]
        super().shutdown_request(connection)

    def handle_error(self, *_):
        """The client closes the connections that it no longer needs."""


class Node(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        node = self.server.open[self.connection]
        self.server.requests.append((self.path.rpartition("/")[2], node))
        self.close_connection = node == CLOSE
        if node not in (HANG, CLOSE):
            time.sleep(self.server.delay)
            self.wfile.write(b"HTTP/%s %d -\r\nContent-Length: %d\r\n\r\n%s" % (self.server.version, node[0], len(node[1]), node[1]))


@pytest.fixture
def balancer(monkeypatch):
    """Has a client that gives up on a silent node, and searches, much faster than usual."""
    monkeypatch.setattr(_transport, "_FIRST", 0.2)
    monkeypatch.setattr(_transport, "_LEAST", GENEROUS)
    monkeypatch.setattr(_connection_search, "_SEARCH_INTERVAL", 0.015)
    monkeypatch.setattr(_connection_search, "_SLOW_SEARCH_INTERVAL", 0.04)
    with Balancer() as server, conch.Client(f"127.0.0.1:{server.server_port}") as client:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        server.client, server.runtime = client, client._runtimes.current
        server.call = lambda: client._transport.call("Txn", {}, _now(), GENEROUS)
        yield server
        server.shutdown()


@pytest.mark.parametrize("fault", [HANG, NO_LEADER, CLOSE], ids=["hung", "cut off", "closed"])
def test_a_write_gets_past_ten_bad_connections_without_copies(balancer, fault):
    balancer.draws = [HANG] + [fault] * 10
    assert balancer.call()
    assert [node for method, node in balancer.requests if method == "Txn" and node != SERVING] == [HANG]
    until(lambda: fault not in balancer.open.copy().values())


def resolve_to(monkeypatch, balancer, ports):
    """Give the endpoint several addresses. They differ by port, because not every system has a second loopback address."""
    addresses = [socket.getaddrinfo("127.0.0.1", port, 0, socket.SOCK_STREAM)[0] for port in ports]
    monkeypatch.setitem(_connections._addresses, balancer.runtime.transport.endpoints[0], addresses)


def test_a_balancer_with_two_addresses_gets_a_search(balancer, monkeypatch):
    resolve_to(monkeypatch, balancer, [balancer.server_port] * 2)
    balancer.draws = [HANG] * 4
    assert balancer.call()
    assert balancer.requests.count(("Txn", HANG)) == 1


def test_the_search_leaves_silent_addresses(balancer, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        resolve_to(monkeypatch, balancer, [first.getsockname()[1], second.getsockname()[1], balancer.server_port])
        assert balancer.call()


def test_a_search_does_not_extend_a_deadline(balancer):
    transport, timeouts = balancer.runtime.transport, {}
    exchange = transport.exchange

    def record_timeout(endpoint, method, body, timeout, *rest, **options):
        timeouts[method] = timeout
        return exchange(endpoint, method, body, timeout, *rest, **options)

    transport.exchange, transport.timeout, balancer.delay = record_timeout, lambda *_: GENEROUS, 0.2
    transport._search.activate()
    assert transport.repeat("Release", {}, _now() + GENEROUS)
    assert timeouts["Release"] <= GENEROUS - 0.1


def test_close_ends_the_probes(balancer):
    balancer.rest, transport = HANG, balancer.runtime.transport
    transport._search.activate()
    with raises("UNKNOWN_OUTCOME"):
        transport.attempt("Txn", {}, 0.2)
    balancer.client.close()
    assert not transport._search._probes
    until(lambda: not balancer.open)


def test_a_search_without_a_success_goes_on_with_one_probe_at_a_time(balancer):
    balancer.rest, transport = HANG, balancer.runtime.transport
    transport._search.activate()
    with raises("UNKNOWN_OUTCOME"):
        transport.attempt("Txn", {}, 1)
    assert balancer.requests == [("WhoAmI", HANG)] * 12
    for connection in list(balancer.open):
        connection.shutdown(socket.SHUT_RDWR)
    with raises("UNKNOWN_OUTCOME"):
        transport.attempt("Txn", {}, 1)
    assert len(balancer.requests) == 13


def test_concurrent_calls_share_one_search(balancer):
    balancer.rest = HANG
    with ThreadPoolExecutor(32) as threads:
        calls = [threads.submit(balancer.call) for _ in range(32)]
        until(lambda: balancer.requests.count(("WhoAmI", HANG)) == 12 and len(balancer.open) == 12)
        balancer.rest = SERVING
        for connection in list(balancer.open):
            connection.shutdown(socket.SHUT_RDWR)
        assert all(call.result() for call in calls)


def test_a_slow_node_has_time_to_respond(balancer):
    balancer.delay = 0.5
    assert balancer.call()


def test_a_proxy_that_keeps_no_connection_ends_the_search(balancer):
    balancer.draws, balancer.version = [HANG], b"1.0"
    assert balancer.call()


@pytest.mark.parametrize(("code", "response"), [("OVERLOADED", OVERLOADED), ("UNAUTHENTICATED", UNAUTHENTICATED), ("NO_LEADER", NO_LEADER)])
def test_the_caller_gets_the_rejection_that_the_search_meets(balancer, code, response):
    balancer.draws, balancer.rest = [HANG], response
    transport = balancer.runtime.transport
    with raises("UNKNOWN_OUTCOME"):
        transport.attempt("Txn", {}, 0.2)

    def is_rejected():
        with pytest.raises(conch.ConchError) as caught:
            transport.attempt("Txn", {}, 0.2)
        return caught.value.code == code

    until(is_rejected)
    assert transport._search.is_active() == (code == "NO_LEADER")


def test_the_checks_of_a_holder_do_not_search(balancer):
    balancer.runtime.transport._search.activate()
    assert balancer.runtime.transport.attempt("ShowSession", {}, GENEROUS, probe=True)
    assert balancer.requests == [("ShowSession", SERVING)]


def test_the_second_keep_alive_gets_past_ten_more_bad_connections(balancer):
    balancer.draws, extended = [HANG] * 11, threading.Event()
    hold = SimpleNamespace(session="1", ttl=6, renewed=0, is_live=lambda: True, extend=lambda _: extended.set())
    for _ in range(2):
        balancer.runtime.sessions._keep_alive([SimpleNamespace(hold=hold, follow=lambda: None)])
    assert extended.wait(GENEROUS)
