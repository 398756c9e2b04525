"""Keep-alives behind a round-robin TCP load balancer, one of whose nodes is bad."""

import contextlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import conch
import pytest
from conch import _sessions, _transport
from conch._clock import _now
from support import TIMEOUT, until

ALIVE = 200, {"alive": [{"session": "1"}]}
NO_LEADER = 503, {"code": "NO_LEADER", "message": "the node is cut off", "definite": True}
OVERLOADED = 429, {"code": "OVERLOADED", "message": "rate limit", "definite": True}
LATE_ERROR = 200, {"code": "UNKNOWN_OUTCOME", "message": "the leader failed", "definite": False}
BAD_GATEWAY = 502, "the proxy cannot reach the node"
HANG = None


class Balancer(ThreadingHTTPServer):
    """Plays the nodes too: each connection gets the response of the next node. A test sets next, as other connections would."""

    def __init__(self, nodes):
        super().__init__(("127.0.0.1", 0), Node)
        self.nodes, self.next, self.requests, self.open = nodes, 0, [], {}

    def process_request(self, connection, address):
        self.open[connection] = self.next % len(self.nodes)
        self.next += 1
        super().process_request(connection, address)

    def shutdown_request(self, connection):
        del self.open[connection]
        super().shutdown_request(connection)


class Node(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        node = self.server.open[self.connection]
        self.server.requests.append(node)
        if self.server.nodes[node] is not HANG:
            status, message = self.server.nodes[node]
            body = message if isinstance(message, bytes) else json.dumps(message).encode()
            with contextlib.suppress(OSError):  # another probe has won
                self.wfile.write(b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))


@pytest.fixture
def balancer(monkeypatch):
    """Has the function renew, which sends one keep-alive for a session whose TTL is so long that no timeout matters."""
    monkeypatch.setattr(_sessions, "_jitter", lambda _: 0)
    hold = SimpleNamespace(session="1", ttl=6 * TIMEOUT, renewed=0, is_live=lambda: True, extend=lambda _: None)
    observer = SimpleNamespace(hold=hold, follow=lambda: None)
    with Balancer([NO_LEADER, ALIVE, ALIVE]) as server, conch.Client(f"127.0.0.1:{server.server_port}") as client:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        server.renew = lambda: client._runtimes.current.sessions.renew([observer])
        yield server
        server.shutdown()


@pytest.mark.parametrize("fault", [NO_LEADER, HANG], ids=["cut off", "hung"])
def test_the_second_keep_alive_gets_past_the_bad_node(balancer, fault):
    assert not balancer.renew()
    balancer.nodes[0], balancer.next = fault, 0  # the rotation is at the bad node again
    assert balancer.renew()
    until(lambda: 0 not in balancer.open.copy().values())  # the probe at the bad node has ended
    before = len(balancer.requests)
    assert balancer.renew()
    assert len(balancer.requests) == before + 1, "after a success, a keep-alive is one request"


@pytest.mark.parametrize("fault", [NO_LEADER, LATE_ERROR, BAD_GATEWAY], ids=["cut off", "late error", "bad gateway"])
def test_a_late_copy_does_not_reuse_the_connection_to_the_bad_node(balancer, monkeypatch, fault):
    balancer.nodes[0] = fault
    monkeypatch.setattr(_transport._Transport, "_avoid", lambda *_: None)  # as if the next request began before the pool was emptied
    assert not balancer.renew()
    assert balancer.renew()
    assert balancer.requests.count(0) == 1


def test_an_overloaded_node_gets_no_second_copy(balancer):
    balancer.nodes = [OVERLOADED]
    assert [balancer.renew(), balancer.renew(), len(balancer.requests)] == [False, False, 2]


@pytest.mark.parametrize("response", [(200, b""), (200, b"  "), (200, b' {"lock": {"na'), (409, b'{"code": "HE')])
def test_a_response_that_a_proxy_cut_short_is_retried(balancer, response):
    balancer.nodes = [response, (200, {"lock": {"name": "a"}})]
    with conch.Client(f"127.0.0.1:{balancer.server_port}") as client:
        assert client._runtimes.current.transport.call("ShowLock", {"name": "a"}, _now(), TIMEOUT) == {"lock": {"name": "a"}}
    assert balancer.requests == [0, 1]


def test_the_page_of_another_server_is_not_retried(balancer):
    balancer.nodes = [(200, b"<html>")]
    with conch.Client(f"127.0.0.1:{balancer.server_port}") as client, pytest.raises(conch.ConchError, match="not of Conch"):
        client._runtimes.current.transport.call("ShowLock", {"name": "a"}, _now(), TIMEOUT)
    assert balancer.requests == [0]
