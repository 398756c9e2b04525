"""Which node a client uses: names that hang, redirects, distance, and the return to the first endpoint."""

import contextlib
import os
import socket
import ssl
import threading
from pathlib import Path

import conch
import pytest
from conch import _router
from relay import DROP, Relay, rejecting
from support import TIMEOUT, cli, free, raises, until


@pytest.fixture
def endpoint():
    return os.environ["CONCH_ENDPOINTS"]


@pytest.fixture
def hung():
    """An endpoint that accepts connections, and never responds."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"


@pytest.fixture
def other():
    """A second relay, which passes for another node."""
    with contextlib.closing(Relay()) as relay:
        relay.on_response = lambda response: "hello" in response and response["hello"].update(node="other")
        yield relay


@pytest.mark.slow
@pytest.mark.parametrize("wait", [None, 0])
@pytest.mark.deadline
def test_a_name_whose_lookup_hangs_fails_no_call(name, endpoint, monkeypatch, wait):
    over = threading.Event()

    def hang(*_):
        over.wait(TIMEOUT)
        raise socket.gaierror("the name server is away")

    with monkeypatch.context() as patch:
        patch.setattr(socket, "getaddrinfo", hang)
        client = conch.Client(["n1.test:1", "n2.test:1", endpoint])
        client.get(name)
    try:
        with client, client.lock(name, wait=wait):
            assert not free(name)
    finally:
        over.set()


@pytest.mark.slow
@pytest.mark.parametrize("hung_first", [True, False])
@pytest.mark.deadline
def test_a_hung_endpoint_does_not_block_a_redirect(name, endpoint, hung, relay, hung_first):
    relay.reject("hello", "CELL_ELSEWHERE", endpoints=[endpoint])
    with conch.Client([hung, relay.endpoint] if hung_first else [relay.endpoint, hung]) as client, client.lock(name, wait=0):
        assert not free(name)


@pytest.mark.slow
@pytest.mark.deadline
def test_a_slow_node_that_has_replaced_a_silent_one_gets_time_for_its_responses(name, relay):
    """Otherwise a client switches between slow nodes, and never receives an acknowledgement."""
    with contextlib.closing(Relay(round_trip=1.1)) as slow, conch.Client([relay.endpoint, slow.endpoint]) as client:
        client.get(name)
        relay.on_response = lambda _: DROP
        client.get(name)
        client.get(name)
        assert relay.accepted == 1


def test_a_redirect_keeps_the_order_of_the_listed_nodes(name, endpoint, relay, other):
    relay.reject("hello", "CELL_ELSEWHERE", endpoints=[endpoint, other.endpoint])
    with conch.Client([relay.endpoint, other.endpoint]) as client:
        assert client.get(name) is None
    assert "range" in other.operations


def test_the_client_returns_to_the_first_node_that_serves_again(name, relay, other, monkeypatch):
    monkeypatch.setattr(_router, "_MOVE_INTERVAL", 0.05)
    relay.cut()
    with conch.Client([relay.endpoint, other.endpoint]) as client, client.lock(name) as lock:
        relay.heal(rejecting("whoAmI", "NO_LEADER"))
        until(lambda: client.get(name) or relay.operations.count("whoAmI") > 1)
        assert set(relay.operations) == {"hello", "whoAmI"}  # no call goes to a node without a quorum
        relay.heal()
        until(lambda: client.get(name) or "range" in relay.operations)
        lock.put(name, "moved")
        assert "txn" in relay.operations


def test_the_check_of_a_hung_first_node_delays_no_call(name, relay, other, monkeypatch):
    monkeypatch.setattr(_router, "_MOVE_INTERVAL", 0.01)
    relay.cut()
    with conch.Client([relay.endpoint, other.endpoint]) as client:
        client.get(name)
        relay.heal(on_response=lambda _: DROP)
        until(lambda: client.get(name) or "whoAmI" in relay.operations)
        for _ in range(20):
            client.get(name)
    assert relay.operations == ["hello", "whoAmI"]


@pytest.mark.slow
@pytest.mark.deadline
def test_a_call_fails_if_no_node_has_a_leader_for_long(name, relay, relayed, monkeypatch):
    def reject(operation, _):
        if operation != "hello":
            raise conch.ConchError("NO_LEADER", "injected")

    monkeypatch.setattr(conch._dispatcher, "_CALL_TIMEOUT", 6)  # longer than the timeout for silence
    relay.on_request = reject
    with raises("NO_LEADER"):
        relayed.get(name)


@pytest.mark.slow
@pytest.mark.parametrize("round_trip", [0.15, pytest.param(0.3, marks=pytest.mark.full)])
@pytest.mark.deadline
def test_a_distant_node(name, round_trip):
    with contextlib.closing(Relay(round_trip)) as far, conch.Client(far.endpoint) as client:
        with client.lock(name) as lock:
            assert not client.lock(name).acquire(timeout=0.1)
            assert not lock.wait_lost(4)  # includes a keep-alive and a probe
            lock.put(name, "far")
        assert free(name)
        assert client.get(name) == "far"
        assert client.once(name + "/job", lambda *_: None, cron="@yearly").ran


def test_an_address_of_an_unsupported_family_is_skipped(name, endpoint, monkeypatch):
    """That is what localhost has on a machine without IPv6."""
    port = int(endpoint.rpartition(":")[2])
    unsupported = 255, socket.SOCK_STREAM, 0, "", ("::1", port, 0, 0)
    usable = socket.getaddrinfo("127.0.0.1", port, 0, socket.SOCK_STREAM)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: [unsupported, *usable])
    with conch.Client(f"localhost:{port}") as client:
        assert client.get(name) is None


@pytest.fixture
def tls_relay(tmp_path, monkeypatch):
    """A relay that requires a client certificate. The environment names the files of the node n2 as the client's."""
    cli("certs", "create", "--dir", tmp_path, *[f"--node=n{i}=127.0.0.1" for i in (1, 2, 3)])
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(tmp_path / "nodes-ca.pem"))
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(tmp_path / "n1.pem", tmp_path / "n1.key")
    context.set_alpn_protocols(["conch-standby"])
    for variable, file in {"CONCH_CACERT": "nodes-ca.pem", "CONCH_CERT": "n2.pem", "CONCH_KEY": "n2.key"}.items():
        monkeypatch.setenv(variable, str(tmp_path / file))
    with contextlib.closing(Relay(tls=context)) as relay:
        yield relay


def test_a_renewed_client_certificate_is_used(name, tls_relay, tmp_path):
    def serial_number():
        client.get(name)
        return tls_relay.clients[-1].socket.getpeercert()["serialNumber"]

    tls_relay.on_response = lambda response: "hello" in response and response["hello"].update(credentialExpiresInMs=100)
    with conch.Client(tls_relay.endpoint) as client:
        first = serial_number()
        for suffix in "pem", "key":
            (tmp_path / f"n3.{suffix}").replace(tmp_path / f"n2.{suffix}")
        until(lambda: client.get(name) or tls_relay.accepted > 1)
        assert serial_number() != first


@pytest.mark.parametrize("fault", ["empty", "missing", "another directory"])
def test_a_holder_reconnects_while_its_files_are_unusable(name, tls_relay, tmp_path, monkeypatch, fault):
    files = {"CONCH_CREDENTIAL_FILE": "token", "CONCH_CACERT": "nodes-ca.pem", "CONCH_CERT": "n2.pem", "CONCH_KEY": "n2.key"}
    monkeypatch.chdir(tmp_path)
    Path("token").write_text("conch_token")
    for variable, file in files.items():
        monkeypatch.setenv(variable, file)
    sent = []
    tls_relay.on_request = lambda operation, fields: operation == "hello" and sent.append(fields.get("credential"))
    damage = {"empty": lambda file: Path(file).write_text(""), "missing": os.remove, "another directory": lambda _: os.chdir("/")}[fault]
    with conch.Client(tls_relay.endpoint) as client, client.lock(name) as lock:
        for file in files.values():
            damage(file)
        tls_relay.disconnect()
        lock.put(name, "written")
    assert len(sent) >= 2  # On a busy machine, the holder also opens its standby connection.
    assert set(sent) == {"conch_token"}


@pytest.mark.slow
@pytest.mark.deadline
def test_a_holder_announces_its_standby(name, tls_relay, monkeypatch):
    monkeypatch.setattr(_router, "_STANDBY_DELAY", 0.01)
    tls_relay.on_response = lambda response: "hello" in response and response["hello"].update(node=f"n{tls_relay.accepted}")
    with conch.Client(tls_relay.endpoint) as client, client.lock(name, ttl=3):
        until(lambda: len(tls_relay.clients) == 2)
        assert [peer.socket.selected_alpn_protocol() for peer in tls_relay.clients] == [None, "conch-standby"]


def test_a_wrong_cluster_key_fails_a_call_at_once(name, tls_relay):
    key = "fPJ7GI0DT36KUjgDBLUaw8CJaeJ38hs1pgtI_EdmmXgHd1UQ247QQCk9msafdDDbun2t5jzpgimeBLedInhz0Q"
    with conch.Client(f"conch://{key}@{tls_relay.endpoint}") as client, raises("UNAVAILABLE") as caught:
        client.get(name)
    assert "the cluster key in CONCH_URL does not match" in caught.value.message and "CONCH_CACERT" not in caught.value.message
    assert tls_relay.accepted == 1


def test_a_renewed_token_is_sent_before_the_old_one_expires(name, relay, tmp_path, monkeypatch):
    """The node has no authentication, and rejects only WhoAmI with such tokens."""
    file, sent = tmp_path / "token", []
    file.write_text("conch_old")
    monkeypatch.setenv("CONCH_CREDENTIAL_FILE", str(file))
    relay.on_response = lambda response: "hello" in response and response["hello"].update(credentialExpiresInMs=100)
    relay.on_request = lambda _, fields: "credential" in fields and (sent.append(fields["credential"]), file.write_text("conch_new"))
    with conch.Client(relay.endpoint) as client, client.lock(name):
        until(lambda: len(sent) == 2)
        client.resize(name + "/semaphore", 2)
    assert sent == ["conch_old", "conch_new"] and relay.accepted == 1
