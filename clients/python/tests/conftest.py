"""Starts one node for all tests. CONCH_BINARY names the program, which is bin/conch of the repository by default."""

import os
import re
import subprocess

import conch
import pytest
from support import BINARY, Relay, rpc, until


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
