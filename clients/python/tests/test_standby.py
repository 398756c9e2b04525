"""The standby connection, and the connection attempts of a client, at mock nodes with TLS."""

import contextlib
import json
import socket
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import conch
import pytest
from conch import _connections, _dialer, _observer, _sessions, _standby
from conch._clock import _now
from support import TIMEOUT, cli, raises, until

GRANTED = {"session": "1", "token": "1", "revision": "1"}


class Node(ThreadingHTTPServer):
    """Grants everything, and leaves long polls open. It records each connection, and starts its handshake once may_shake is set."""

    def __init__(self, context):
        super().__init__(("127.0.0.1", 0), Handler)
        self.context, self.endpoint = context, f"127.0.0.1:{self.server_port}"
        self.connections, self.hung, self.may_shake = [], False, threading.Event()
        self.may_shake.set()

    def finish_request(self, plain, address):
        connection = SimpleNamespace(methods=[], socket=plain, closed=False, standby=False)
        self.connections.append(connection)
        with contextlib.suppress(OSError):
            connection.standby = b"conch-standby" in plain.recv(4096, socket.MSG_PEEK)
            self.may_shake.wait(TIMEOUT)
            with self.context.wrap_socket(plain, server_side=True) as connection.socket:
                Handler(connection.socket, connection, self)
        connection.closed = True

    def standbys(self):
        return [c for c in self.connections if c.standby and not c.closed]

    def cut(self):
        for connection in self.connections:
            with contextlib.suppress(OSError):
                socket.socket.shutdown(connection.socket, socket.SHUT_RDWR)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.client_address.methods.append("poll")

    def do_POST(self):
        request, method = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), self.path.rpartition("/")[2]
        self.client_address.methods.append(method)
        answers = {"KeepAlive": {"alive": request.get("sessions")}, "ShowSession": {"session": {"locks": ["a"]}}}
        body = json.dumps(answers.get(method, {**GRANTED, "acquire": GRANTED})).encode()
        if not self.server.hung:
            self.wfile.write(b"HTTP/1.1 200 -\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    directory = tmp_path_factory.mktemp("standby") / "certs"
    cli("certs", "create", "--dir", directory, "--node", "n1=127.0.0.1", "--node", "n2=127.0.0.1")
    return directory


@pytest.fixture
def nodes(certificates, monkeypatch):
    """Three nodes. Their clients open a standby without delay, and send no probe and no second long poll."""
    monkeypatch.setenv("CONCH_CACERT", str(certificates / "nodes-ca.pem"))
    monkeypatch.setattr(_standby, "_STANDBY_DELAY", 0.01)
    monkeypatch.setattr(_standby, "_STANDBY_CHECK", 600)
    monkeypatch.setattr(_sessions, "_PROBE", 600)
    monkeypatch.setattr(_observer, "_REPOLL_DELAY", (600, 600))
    monkeypatch.setattr(_dialer, "_LEAST", TIMEOUT)
    _connections._failed.clear()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates / "n1.pem", certificates / "n1.key")
    started = [Node(context) for _ in range(3)]
    for server in started:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    yield started
    for server in started:
        server.may_shake.set()
        server.cut()
        server.shutdown()
        server.server_close()


@pytest.fixture
def holder(nodes):
    """A client whose lock has a long poll, was renewed once, and has a standby."""
    with conch.Client([node.endpoint for node in nodes]) as client:
        lock, sessions = client.lock("a"), client._runtimes.current.sessions
        lock.acquire()
        until(lambda: any("poll" in c.methods for c in nodes[0].connections))
        assert not nodes[1].connections, "a standby was opened before the first keep-alive"
        assert sessions.renew([lock._hold().observer])
        until(sessions.standby.route)
        yield SimpleNamespace(client=client, lock=lock, sessions=sessions)
        nodes[0].hung = False


def test_a_broken_connection_is_followed_by_a_keep_alive_on_the_standby(nodes, holder):
    nodes[0].cut()
    until(nodes[2].standbys)  # the next one
    assert [c.methods for c in nodes[1].connections] == [["WhoAmI", "KeepAlive"]]
    holder.lock.release()
    assert len(nodes[1].connections) == 1


def test_an_overdue_keep_alive_is_followed_by_one_on_the_standby(nodes, holder):
    nodes[0].hung = True
    hold = SimpleNamespace(session="1", ttl=0.6, renewed=0, deadline=_now() + 600, is_live=lambda: True, extend=lambda _: None)
    observer, before = SimpleNamespace(hold=hold, follow=lambda: None), len(nodes[0].connections)
    assert not holder.sessions.renew([observer])
    hold.ttl = 600
    assert holder.sessions.renew([observer])
    assert [c.methods for c in nodes[1].connections] == [["WhoAmI", "KeepAlive"]]
    assert len(nodes[0].connections) == before
    assert holder.client._transport._best() == nodes[1].endpoint


def test_a_keep_alive_waits_for_the_probe_and_then_leaves_the_node_that_has_failed_it(nodes):
    with conch.Client([node.endpoint for node in nodes]) as client:
        sessions = client._runtimes.current.sessions
        sessions._probed = SimpleNamespace(wait=lambda _: setattr(client._transport, "node_failed", _now() + 1) or True)
        hold = SimpleNamespace(session="1", ttl=600, renewed=0, is_live=lambda: True, extend=lambda _: None)
        nodes[0].hung = True
        assert sessions.renew([SimpleNamespace(hold=hold, follow=lambda: None)])
        assert [c.methods for c in nodes[1].connections] == [["KeepAlive"]]


def test_a_late_failure_at_the_old_node_leaves_the_new_connection_open(nodes, holder):
    sent = _now()
    nodes[0].cut()
    until(nodes[2].standbys)
    holder.client._transport._avoid(nodes[0].endpoint, conch.ConchError("UNKNOWN_OUTCOME", "timed out"), sent)
    holder.lock.release()
    assert len(nodes[1].connections) == 1


def test_a_standby_that_its_node_closes_is_replaced(nodes, holder):
    nodes[1].cut()
    until(lambda: len(nodes[1].connections) == 2 and holder.sessions.standby.route())


def test_a_check_keeps_the_standby_unless_the_certificate_has_changed(nodes, holder, certificates, monkeypatch):
    standby = holder.sessions.standby
    standby._due = 0
    until(lambda: standby._due and standby.route())
    assert [c.methods for c in nodes[1].connections] == [["WhoAmI", "WhoAmI"]]
    monkeypatch.setenv("CONCH_KEY", str(certificates / "n2.key"))
    monkeypatch.setenv("CONCH_CERT", str(certificates / "n2.pem"))
    standby._due = 0
    until(lambda: [c.closed for c in nodes[1].connections] == [True, False])


def test_a_client_without_sessions_closes_its_standby(nodes, holder):
    assert len(nodes[1].standbys()) == 1
    holder.lock.release()
    until(lambda: not nodes[1].standbys())


def test_requests_share_one_handshake_that_outlives_their_timeouts(nodes):
    nodes[0].may_shake.clear()
    with conch.Client(nodes[0].endpoint) as client, ThreadPoolExecutor(8) as threads:

        def time_out():
            with raises("UNKNOWN_OUTCOME"):
                client._transport.attempt("Txn", {}, 0.1, probe=True)

        for call in [threads.submit(time_out) for _ in range(16)]:
            call.result()
        nodes[0].may_shake.set()
        assert client._transport.attempt("Txn", {}, TIMEOUT, probe=True)
        assert [c.methods for c in nodes[0].connections] == [["Txn"]]
