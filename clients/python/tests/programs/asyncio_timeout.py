"""Tasks limit their waits with asyncio.wait_for."""

import asyncio

import conch
from _outside import shown, state, until


async def main():
    client = conch.AsyncClient()
    async with client.lock("awaited"):
        try:
            await asyncio.wait_for(asyncio.create_task(client.lock("awaited").acquire()), 0.3)
        except TimeoutError:
            print("timed out, queue is empty:", until(lambda: not shown("awaited").get("waiters")))
    lock = client.lock("awaited")
    print(await asyncio.wait_for(lock.acquire(), 30), state("awaited"))
    await asyncio.shield(lock.release())
    print(state("awaited"))


asyncio.run(main())
