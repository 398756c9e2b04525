"""A user's asyncio program. worker.go describes its arguments. The CALL service is lead with the guide's shutdown, but without FastAPI."""

import asyncio
import logging
import os
import signal
import sys
import time
from typing import Awaitable, Optional

import conch

CALL, WORK, WAIT = sys.argv[1:]


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def block_loop() -> None:
    time.sleep(3600)


def hang_on_signal() -> None:
    say("hanging")
    block_loop()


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
    if WORK == "fail":
        raise OSError("the work fails")
    if WORK == "exit":
        sys.exit(3)
    if WORK == "hang":
        block_loop()
    while WORK == "steps":
        await asyncio.sleep(0.1)
        say("working")


async def run_locked(client: conch.AsyncClient, wait: Optional[float]) -> None:
    async with client.lock("billing/outbox", wait=wait):
        await work(client)


async def lead(client: conch.AsyncClient) -> None:
    await client.lead("billing/outbox", lambda _: work(client))


async def report(call: Awaitable[None]) -> None:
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
        if CALL == "service":
            task = asyncio.create_task(lead(client))
            loop.add_signal_handler(signal.SIGTERM, task.cancel)
            await asyncio.wait([task])
        elif CALL == "background":
            task = asyncio.create_task(run_locked(client, None))
            if await lines.readline() == b"fail\n":
                raise OSError("the main code fails")
        else:
            await report(lead(client) if CALL == "lead" else run_locked(client, float(WAIT) or None))
            async for _ in lines:
                await report(run_locked(client, 2))


logging.basicConfig(level=logging.INFO)
asyncio.run(main())
