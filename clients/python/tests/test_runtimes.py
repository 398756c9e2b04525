"""The client under each runtime that the README names, in a new process."""

import importlib.util
import os
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from support import BINARY, PACKAGE, TIMEOUT, cli

TESTS = Path(__file__).parent
RUNTIMES = ["threads", "asyncio", "gevent", "gevent-native-threads", "eventlet", "eventlet-native-threads"]
SCENARIOS = [
    "take_turns",
    "outlive_the_ttl_and_hear_of_a_loss",
    "write_more_than_the_socket_buffers_hold",
    "outlive_the_ttl_without_yielding",
    "release_for_a_caller_that_has_ended",
    "close_with_a_waiter",
    "child_leaves_the_parent_alone",
    "child_takes_no_response_of_the_parent",
]
pytestmark = [pytest.mark.full, pytest.mark.deadline, pytest.mark.parametrize("runtime", RUNTIMES)]


def play(runtime, scenario, name, **variables):
    library = runtime.partition("-")[0]
    if library != "threads" and not importlib.util.find_spec(library):
        pytest.skip(f"{library} is not installed")
    path = os.pathsep.join([str(PACKAGE.parent), str(TESTS), *filter(None, [os.environ.get("PYTHONPATH")])])
    command = [sys.executable, "-B", TESTS / "runtimes" / "scenarios.py", runtime, scenario, name]
    done = subprocess.run(command, env={**os.environ, "PYTHONPATH": path, **variables}, capture_output=True, text=True, timeout=2 * TIMEOUT)
    assert all(line.startswith(f"lost lock {name}: broken by an operator") for line in done.stderr.splitlines()), done.stderr
    return done.returncode, done.stdout


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_scenario(runtime, scenario, name):
    assert play(runtime, scenario, name) == (0, "done\n")


def test_the_locks_of_a_killed_parent_expire(runtime, name):
    assert play(runtime, "child_renews_nothing", name) == (-signal.SIGKILL, "expired\n")


@pytest.fixture(scope="module")
def tls_node(tmp_path_factory):
    """The variables for a node with TLS, which the client finds by name."""
    folder = tmp_path_factory.mktemp("tls")
    cli("certs", "create", "--dir", folder, "--node", "n1=localhost")
    with socket.create_server(("127.0.0.1", 0)) as unused:
        peer = f"127.0.0.1:{unused.getsockname()[1]}"
    command = [BINARY, "serve", "--name=n1", f"--data-dir={folder}/data", "--listen-client=127.0.0.1:0", f"--listen-peer={peer}"]
    files = ["--cert", folder / "n1.pem", "--key", folder / "n1.key", "--cacert", folder / "nodes-ca.pem"]
    with subprocess.Popen([*command, *files], stderr=subprocess.PIPE, text=True) as node:
        try:
            port = next(found[1] for line in node.stderr if (found := re.search(r'"client":"127\.0\.0\.1:(\d+)', line)))
            yield {"CONCH_ENDPOINTS": f"localhost:{port}", "CONCH_CACERT": str(folder / "nodes-ca.pem")}
        finally:
            node.kill()


@pytest.mark.parametrize("scenario", SCENARIOS[:3])
def test_scenario_with_tls(runtime, scenario, name, tls_node):
    assert play(runtime, scenario, name, **tls_node) == (0, "done\n")
