"""What another process sees and does. The programs use it to check their outcome in the cluster, without the client under test."""

import gc
import json
import os
import subprocess
import time
import urllib.error
import urllib.request


def shown(name):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(f"http://{os.environ['CONCH_ENDPOINTS']}/locks/{name}") as response:
            return json.load(response).get("lock", {})
    except urllib.error.HTTPError as e:
        assert e.code == 404, e
        return {}


def state(name):
    return "held" if shown(name).get("holders") else "free"


def until(condition, seconds=30):
    end = time.monotonic() + seconds
    while not (result := condition()) and time.monotonic() < end:
        time.sleep(0.02)
    return result


def state_after_collection(name):
    """Return the state of a lock after a client has had ample time to release what the garbage collector has found."""
    gc.collect()
    until(lambda: state(name) == "free", 4)
    return state(name)


def break_lock(lock):
    command = [os.environ["CONCH"], "locks", "break", lock.name, "--token", str(lock.token), "--reason", "test"]
    subprocess.run(command, check=True, capture_output=True)
