"""The Host header of the requests of watches."""

import os
import socket

import conch
import pytest
from conch import _connections
from conch._clock import _now
from support import TIMEOUT


def read_twice(monkeypatch, host, routes_by_name):
    """Send two GET requests to the node under a name, and return for each request on the wire whether it had that name."""
    port = int(os.environ["CONCH_ENDPOINTS"].split(":")[1])
    endpoint, named, request = f"{host}:{port}", [], _connections._Connection.request

    def through_proxy(connection, verb, path, headers, *rest):
        if path == "/locks":
            named.append(headers["Host"] == endpoint)
            if routes_by_name and not named[-1]:
                return 404, b"no such host"
        return request(connection, verb, path, headers, *rest)

    monkeypatch.setattr(_connections._Connection, "request", through_proxy)
    monkeypatch.setitem(_connections._addresses, endpoint, socket.getaddrinfo("127.0.0.1", port, 0, socket.SOCK_STREAM))
    with conch.Client(endpoint) as client:
        monkeypatch.setattr(client._transport, "timeout", lambda *_: TIMEOUT)
        for _ in range(2):
            client._transport.repeat("/locks", None, _now() + TIMEOUT)
    return named


def test_a_proxy_that_routes_by_host_name_always_gets_the_name(monkeypatch):
    assert read_twice(monkeypatch, "conch.localhost", routes_by_name=True) == [True, True]


def test_a_node_that_rejects_the_name_gets_its_address_from_then_on(monkeypatch):
    assert read_twice(monkeypatch, "conch.test", routes_by_name=False) == [True, False, False]


def test_the_error_names_the_flag_if_a_proxy_needs_a_name_that_the_node_rejects(monkeypatch):
    with pytest.raises(conch.ConchError, match="--allow-host conch"):
        read_twice(monkeypatch, "conch.test", routes_by_name=True)
