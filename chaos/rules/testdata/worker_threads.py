"""A user's Python program with threads. worker.go describes its arguments."""

import logging
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable

import conch

CALL, WORK, WAIT = sys.argv[1:]
has_worked = threading.Event()


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def work(lock: conch.Claim) -> None:
    if WORK == "nested":
        say("outer")
        with conch.lock("inner"):
            say("working")
        return
    if WORK == "child":
        with subprocess.Popen([os.environ["CHILD"]]) as child:
            lock.wait_lost()
            child.terminate()
        return
    say("working")
    has_worked.set()
    if WORK == "fail":
        raise OSError("the work fails")
    if WORK == "exit":
        sys.exit(3)
    if WORK in ("hang", "unhealthy"):
        time.sleep(3600)
    while WORK == "gated" and not os.path.exists(os.environ["GATE"]):
        time.sleep(0.1)
    while WORK == "steps" and not lock.wait_lost(0.1):
        say("working")


def run_locked(wait: float | None) -> None:
    with conch.lock("billing/outbox", wait=wait) as lock:
        work(lock)


def report(call: Callable[[], object]) -> None:
    try:
        call()
        say("ended done")
    except conch.Lost as error:
        say(f"ended lost {error}")
    except conch.NotGranted as error:
        say(f"ended not-granted {error}")
    except (OSError, conch.ConchError) as error:
        say(f"ended error {error}")


def main() -> None:
    if CALL == "background":
        threading.Thread(target=run_locked, args=(None,), daemon=True).start()
        if input() == "fail":
            raise OSError("the main code fails")
        return
    if CALL == "once":
        report(lambda: conch.once("billing/outbox", lambda lock, _: work(lock), cron="@yearly", zone="UTC", attempts=2))
        return
    health_check = (lambda: not has_worked.is_set()) if WORK == "unhealthy" else None
    report(lambda: conch.lead("billing/outbox", work, health_check=health_check) if CALL == "lead" else run_locked(float(WAIT) or None))
    for _ in sys.stdin:
        report(lambda: run_locked(2))


logging.basicConfig(level=logging.INFO)
main()
