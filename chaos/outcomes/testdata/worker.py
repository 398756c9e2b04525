"""A user's Python service with default settings. worker.go describes its variables."""

import os
import socket
import sys
import time

import conch

NAME = os.environ["WORK_NAME"]
PERIOD = int(os.environ["WORK_PERIOD"])


def connect(timeout: float | None = None) -> socket.socket:
    host, port = os.environ["WORK_RESOURCE"].split(":")
    return socket.create_connection((host, int(port)), timeout)


def check_health() -> None:
    with connect(timeout=5) as resource, resource.makefile() as responses:
        resource.sendall(f"check {os.environ['WORK_MACHINE']} 0\n".encode())
        response = responses.readline().strip()
        if response != "done":
            raise OSError(response)


def work(lock: conch.Claim, _run: object = None) -> None:
    with connect() as resource, resource.makefile() as responses:
        while True:
            lock.check()
            resource.sendall(f"work {os.environ['WORK_MACHINE']} 0\n".encode())
            response = responses.readline().strip()
            if response == "done":
                return
            if response == "hang":
                lock.wait_lost()
            elif response != "more":
                raise OSError(response)


def schedule() -> None:
    guard = {"at_most": int(os.environ["WORK_GUARD"])} if "WORK_GUARD" in os.environ else {}
    while True:
        time.sleep(PERIOD - time.time() % PERIOD + 0.1)
        try:
            conch.once(NAME, work, every=PERIOD, attempts=int(os.environ["WORK_ATTEMPTS"]), **guard)
        except (OSError, conch.ConchError) as error:
            print(f"{NAME}: {error}", file=sys.stderr)


if PERIOD:
    schedule()
else:
    try:
        conch.lead(NAME, work, health_check=check_health if "WORK_GUARD" in os.environ else None)
    except (OSError, conch.ConchError) as error:
        sys.exit(f"{NAME}: {error}")
