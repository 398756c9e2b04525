"""A user's asyncio program. worker.go describes its arguments."""

import asyncio
import logging
import os
import signal
import sys
import time
from collections.abc import Awaitable

import conch

CALL, WORK, WAIT = sys.argv[1:]
has_worked = asyncio.Event()


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def block_loop() -> None:
    time.sleep(3600)


def is_gate_open() -> bool:
    return os.path.exists(os.environ["GATE"])


def hang_on_signal() -> None:
    say("hanging")
    time.sleep(float(os.environ["BLOCK_SECONDS"]))


async def work(client: conch.AsyncClient) -> None:
    if WORK == "nested":
        say("outer")
        async with client.lock("inner"):
            say("working")
        return
    if WORK == "child":
        child = await asyncio.create_subprocess_exec(os.environ["CHILD"])
        try:
            await child.wait()
        finally:
            child.terminate()
    say("working")
    has_worked.set()
    if WORK == "fail":
        raise OSError("the work fails")
    if WORK == "exit":
        sys.exit(3)
    if WORK in ("hang", "unhealthy"):
        block_loop()
    while WORK == "gated" and not is_gate_open():
        await asyncio.sleep(0.1)
    while WORK == "steps":
        await asyncio.sleep(0.1)
        say("working")


async def run_locked(client: conch.AsyncClient, wait: float | None) -> None:
    async with client.lock("billing/outbox", wait=wait):
        await work(client)


async def lead(client: conch.AsyncClient) -> None:
    health_check = (lambda: not has_worked.is_set()) if WORK == "unhealthy" else None
    await client.lead("billing/outbox", lambda _: work(client), health_check=health_check)


async def run_until(timeout: asyncio.Timeout, client: conch.AsyncClient) -> None:
    try:
        async with timeout:
            await run_locked(client, None)
    except (asyncio.CancelledError, TimeoutError) as error:
        say(f"ended error {error!r}")


async def run_in_background(client: conch.AsyncClient, lines: asyncio.StreamReader) -> None:
    timeout = asyncio.timeout(None)
    task = asyncio.create_task(run_until(timeout, client))
    async for line in lines:
        if line == b"cancel\n":
            task.cancel()
        elif line == b"timeout\n":
            timeout.reschedule(0)
        elif line == b"fail\n":
            raise OSError("the main code fails")
        else:
            return


async def report(call: Awaitable[object]) -> None:
    try:
        await call
        say("ended done")
    except conch.Lost as error:
        say(f"ended lost {error}")
    except conch.NotGranted as error:
        say(f"ended not-granted {error}")
    except (OSError, conch.ConchError) as error:
        say(f"ended error {error}")


async def main() -> None:
    loop, lines = asyncio.get_running_loop(), asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    loop.add_signal_handler(signal.SIGUSR2, hang_on_signal)
    async with conch.AsyncClient() as client:
        if CALL == "background":
            await run_in_background(client, lines)
        elif CALL == "once":
            await report(client.once("billing/outbox", lambda _lock, _run: work(client), cron="@yearly", zone="UTC", attempts=2))
        else:
            await report(lead(client) if CALL == "lead" else run_locked(client, float(WAIT) or None))
            async for _ in lines:
                await report(run_locked(client, 2))


logging.basicConfig(level=logging.INFO)
asyncio.run(main())
