"""The client in real Celery and FastAPI processes, and under a type checker."""

import contextlib
import os
import runpy
import shutil
import socket
import subprocess
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import conch
import pytest
from support import PACKAGE, TIMEOUT, free, shown, until

pytestmark = [pytest.mark.full, pytest.mark.deadline]
APPS = Path(__file__).parent / "apps"


@contextlib.contextmanager
def running(command, **options):
    env = {**os.environ, "PYTHONPATH": str(PACKAGE.parent)}
    with subprocess.Popen([sys.executable, "-B", "-m", *command.split()], cwd=APPS, env=env, **options) as process:
        try:
            yield
        finally:
            process.terminate()


def test_celery_with_a_soft_time_limit(tmp_path, monkeypatch):
    exceptions = pytest.importorskip("celery.exceptions")
    monkeypatch.setenv("QUEUE", str(tmp_path))
    for folder in "messages", "results":
        (tmp_path / folder).mkdir()
    app = runpy.run_path(str(APPS / "worker.py"))["app"]
    with running("celery --app worker --quiet worker --concurrency 2 --without-mingle --without-gossip --loglevel critical"):
        with conch.lock("celery/held"):
            results = [app.send_task("wait", ["celery/held"]), *(app.send_task("cycle", [item]) for item in range(30))]
            for result in results:
                assert isinstance(result.get(TIMEOUT, propagate=False, interval=0.05), exceptions.SoftTimeLimitExceeded)
            until(lambda: not shown("celery/held").get("waiterCount"))
        assert conch.get("celery/last") is not None
        until(lambda: all(free(f"celery/{item}") for item in ["shared", *range(30)]))  # while the workers still live


def test_fastapi_with_module_level_locks():
    pytest.importorskip("fastapi")
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(8) as pool:

        def get(path):
            with urllib.request.urlopen(f"http://127.0.0.1:{listener.getsockname()[1]}/{path}", timeout=TIMEOUT) as response:
                return int(response.read())

        with running(f"uvicorn web:app --fd {listener.fileno()} --log-level warning", pass_fds=[listener.fileno()]):
            assert len(set(pool.map(get, ["with", "acquire"] * 50))) == 100
            assert len(set(pool.map(get, ["semaphore"] * 20))) == 20
            until(lambda: free("web/lock") and free("web/semaphore"))


@pytest.mark.parametrize("source", [PACKAGE.parent, PACKAGE.parents[1]], ids=["package", "single file"])
def test_types_with_mypy(tmp_path, source):
    if not shutil.which("mypy"):
        pytest.skip("mypy is not on PATH")
    version = f"{sys.version_info.major}.{sys.version_info.minor}"  # mypy itself may run on an older Python.
    command = ["mypy", "--strict", "--python-version", version, "--cache-dir", tmp_path, "typed.py"]
    checked = subprocess.run(command, cwd=APPS, env={**os.environ, "MYPYPATH": str(source)}, capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout
