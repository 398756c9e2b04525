"""Starts one node for all tests. CONCH_BINARY names the program, which is bin/conch of the repository by default."""

import inspect
import os
import re
import subprocess

import conch
import pytest
from conch import _closing, _dispatcher, _router, _session
from relay import Relay
from support import BINARY, TIMEOUT, rpc, until


@pytest.fixture(scope="session", autouse=True)
def node():
    for variable in [name for name in os.environ if name.startswith("CONCH_") and name != "CONCH_BINARY"]:
        del os.environ[variable]
    with subprocess.Popen([BINARY, "dev", "--nodes", "1", "--listen", "127.0.0.1:0"], stdout=subprocess.PIPE, text=True) as process:
        try:
            ready = next(line for line in process.stdout if "ready" in line)
            os.environ["CONCH_ENDPOINTS"] = re.search(r"127\.0\.0\.1:\d+", ready)[0]
            until(lambda: rpc("Status").get("level", 0) >= 5)  # a new cluster enables its features after a moment
            yield
        finally:
            process.terminate()


@pytest.fixture(autouse=True)
def long_timeouts(request, monkeypatch):
    """Replace the default TTL and the timeouts of requests, so that a test without the marker deadline passes on a busy machine."""
    if request.node.get_closest_marker("deadline"):
        return
    ttl = 300.0  # less than the 600 s with which tests request a session apart from its claim
    for method in conch.Client.lock, conch.Client.elect, conch.Client.once, conch.AsyncClient.once:
        monkeypatch.setitem(inspect.unwrap(method).__kwdefaults__, "ttl", ttl)
    monkeypatch.setattr(_session, "_MAX_COMBINED_TTL", ttl)
    for module in _closing, _dispatcher, _session:
        monkeypatch.setattr(module, "_SILENCE_TIMEOUT", TIMEOUT)
    monkeypatch.setattr(_router._Router, "_overdue_at", lambda _, link, now: link.asked + TIMEOUT)
    monkeypatch.setattr(_router, "_LINK_TIMEOUT", TIMEOUT)


@pytest.fixture
def name(request):
    """A lock name that no other test uses."""
    return request.node.name


@pytest.fixture
def client():
    with conch.Client() as client:
        yield client


@pytest.fixture
def relay():
    relay = Relay()
    yield relay
    relay.close()


@pytest.fixture
def relayed(relay):
    """A client whose only endpoint is the relay."""
    with conch.Client(relay.endpoint) as client:
        yield client
        relay.heal()
