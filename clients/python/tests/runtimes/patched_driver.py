"""Runs driver.py, which plays the conformance cases, under the runtime that the argument names."""

import sys

from patching import patch

patch(sys.argv[1])

import runpy  # noqa: E402
import select  # noqa: E402
from pathlib import Path  # noqa: E402


def lines(file):
    """Yield the lines of a file, and let other greenlets run in between."""
    pending = b""
    while select.select([file], [], []) and (data := file.read(65536)):
        *complete, pending = (pending + data).split(b"\n")
        yield from complete


client = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(client))
original = sys.stdin  # closes the descriptor when it is collected
sys.stdin = lines(original.buffer.raw)
runpy.run_path(str(client / "driver.py"))
