"""The services of the guide, run from its text."""

import os
import subprocess
import sys

import pytest
from support import PACKAGE, TIMEOUT, example


def run_in_unknown_cell(directory, source, *arguments):
    (directory / "service.py").write_text(source)
    env = {**os.environ, "PYTHONPATH": str(PACKAGE.parent), "CONCH_CELL": "nosuch"}
    return subprocess.run([sys.executable, "-B", *arguments], cwd=directory, env=env, capture_output=True, text=True, timeout=TIMEOUT)


@pytest.mark.parametrize("text", ["signal.signal", "add_signal_handler"], ids=["threads", "asyncio"])
def test_a_service_exits_with_an_error_if_lead_fails_for_good(tmp_path, text):
    done = run_in_unknown_cell(tmp_path, example("README.md", text), "service.py")
    assert done.returncode == 1 and "CELL_NOT_FOUND" in done.stderr


@pytest.mark.full
def test_the_fastapi_service_stops_with_an_error_if_lead_fails_for_good(tmp_path):
    pytest.importorskip("fastapi")
    source = example("README.md", "add_signal_handler").partition("async def main")[0] + example("README.md", "lifespan")
    done = run_in_unknown_cell(tmp_path, source, "-m", "uvicorn", "service:app", "--port", "0")
    assert done.returncode != 0 and "CELL_NOT_FOUND" in done.stderr
