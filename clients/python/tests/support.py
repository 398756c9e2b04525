"""Helpers of the tests. They reach the node through CONCH_ENDPOINTS, which conftest.py sets."""

import asyncio
import contextlib
import os
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

import conch
import pytest
from conch._clock import _now
from conch._default import _default_client

PACKAGE = Path(conch.__file__).parent
BINARY = os.environ.get("CONCH_BINARY") or str(Path(__file__).resolve().parents[3] / "bin" / "conch")
TIMEOUT = 120  # seconds for what must happen, however busy the machine is


def cli(*arguments):
    return subprocess.run([BINARY, *map(str, arguments)], check=True, capture_output=True, timeout=TIMEOUT).stdout


def rpc(method, **body):
    return _default_client()._transport.repeat(method, body, _now() + TIMEOUT)


def shown(name):
    try:
        return rpc("ShowLock", name=name)["lock"]
    except conch.ConchError as e:
        assert e.code == "LOCK_NOT_FOUND", e
        return {}


def free(name):
    return not shown(name).get("holders")


def break_lock(lock):
    cli("locks", "break", lock.name, "--token", lock.token, "--reason", "test")


@contextlib.contextmanager
def raises(code):
    with pytest.raises(conch.ConchError) as caught:
        yield caught
    assert caught.value.code == code, caught.value


def until(condition):
    end = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < end, "the condition did not become true"
        time.sleep(0.01)
    return result


async def async_until(condition):
    await asyncio.get_running_loop().run_in_executor(None, until, condition)


def python(script):
    """Run a script in a new process, and return its output."""
    env = {**os.environ, "PYTHONPATH": str(Path(__file__).parent)}
    done = subprocess.run([sys.executable, "-B", "-c", script], cwd=PACKAGE.parent, env=env, capture_output=True, text=True, timeout=240)
    assert done.returncode == 0, done.stderr
    return done.stdout


def spy(client, observe):
    """Call observe(method, body) before each request of a client. It may raise in place of the response."""
    exchange = client._transport.exchange

    def observed(endpoint, method, body, *rest, **options):
        observe(method, body)
        return exchange(endpoint, method, body, *rest, **options)

    client._transport.exchange = observed


class Relay:
    """A TCP proxy in front of the node. While it is cut, it closes every connection. It delays data by half a round trip."""

    def __init__(self, round_trip=0):
        self._delay = round_trip / 2
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._sockets, self._cut = [], False
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        host, port = os.environ["CONCH_ENDPOINTS"].split(":")
        with contextlib.suppress(OSError):
            while True:
                client, node = self._listener.accept()[0], socket.create_connection((host, int(port)))
                self._sockets += client, node
                for source, target in (client, node), (node, client):
                    source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=self._copy, args=(source, target), daemon=True).start()

    def _copy(self, source, target):
        with contextlib.suppress(OSError):
            while (data := source.recv(65536)) and not self._cut:
                time.sleep(self._delay)
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def cut(self):
        self._cut = True
        for connection in self._sockets:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def heal(self):
        self._cut = False

    def close(self):
        self.cut()
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        for connection in [self._listener, *self._sockets]:
            connection.close()
