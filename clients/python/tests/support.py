"""Helpers of the tests. They reach the node through CONCH_ENDPOINTS, which conftest.py sets."""

import asyncio
import contextlib
import json
import os
import re
import ssl
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

import conch
import pytest

PACKAGE = Path(conch.__file__).parent
BINARY = os.environ.get("CONCH_BINARY") or str(Path(__file__).resolve().parents[3] / "bin" / "conch")
TIMEOUT = 120  # seconds for what must happen, however busy the machine is


def cli(*arguments):
    return subprocess.run([BINARY, *map(str, arguments)], check=True, capture_output=True, timeout=TIMEOUT).stdout


def rpc(method, **body):
    """Call a method of the node as JSON over HTTP, without the client."""
    authorities = os.environ.get("CONCH_CACERT")
    url = f"http{'s' if authorities else ''}://{os.environ['CONCH_ENDPOINTS']}/text/conch.v1.Conch/{method}"
    handlers = [urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=authorities))] if authorities else []
    try:
        response = urllib.request.build_opener(urllib.request.ProxyHandler({}), *handlers).open(url, json.dumps(body).encode(), TIMEOUT)
    except urllib.error.HTTPError as e:
        response = e
    with response:
        answer = json.load(response)
    if "definite" in answer:
        raise conch.ConchError(answer["code"], answer["message"], answer)
    return answer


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


def end_lock_delays(client):
    """Act as if the lock delay of the client's cancelled work were over."""
    engine = client._engines.current
    engine.post(engine.end_delays)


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
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, [str(Path(__file__).parent), os.environ.get("PYTHONPATH")]))}
    done = subprocess.run([sys.executable, "-B", "-c", script], cwd=PACKAGE.parent, env=env, capture_output=True, text=True, timeout=240)
    assert done.returncode == 0, done.stderr
    return done.stdout


def example(page, text):
    """Return the first code block of a page in clients/python that contains a text."""
    blocks = re.findall(r"^```.+\n((?s:.*?))^```$", (Path(__file__).parents[1] / page).read_text(encoding="utf-8"), re.MULTILINE)
    return next(block for block in blocks if text in block)
