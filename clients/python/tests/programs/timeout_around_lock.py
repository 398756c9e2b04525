"""A timeout cancels a task that holds a lock. The task then takes the lock again."""

import asyncio

import conch
from _outside import state


async def main():
    async with conch.AsyncClient() as client:
        try:
            async with asyncio.timeout(None) as timeout, client.lock("timed"):
                timeout.reschedule(0)
                await asyncio.sleep(60)
        except TimeoutError:
            print("timed out:", state("timed"))
        async with client.lock("timed", wait=30):
            print("again:", state("timed"))
    print(state("timed"))


asyncio.run(main())
