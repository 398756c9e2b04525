"""Runs driver.py, which plays the conformance cases, under the runtime that the argument names. Its callers are greenlets."""

import sys

from patching import patch

patch(sys.argv[1])

# ruff: noqa: E402
import functools
import importlib
import select
from pathlib import Path
from types import SimpleNamespace

library = importlib.import_module(sys.argv[1].partition("-")[0])
path, driver = Path(__file__).resolve().parents[2] / "driver.py", {}


def greenlet_as_thread(target, args, daemon):
    return SimpleNamespace(start=functools.partial(library.spawn, target, *args))


def requests(file):
    """Yield the lines of a file, and let other greenlets run in between. The driver has finished its imports when this begins."""
    driver["threading"] = SimpleNamespace(Thread=greenlet_as_thread)
    driver["queue"] = importlib.import_module(library.__name__ + ".queue")
    pending = b""
    while select.select([file], [], []) and (data := file.read(65536)):
        *complete, pending = (pending + data).split(b"\n")
        yield from complete


sys.path.insert(0, str(path.parent))
sys.stdin = requests(sys.__stdin__.buffer.raw)
exec(compile(path.read_text(encoding="utf-8"), path, "exec"), driver)
