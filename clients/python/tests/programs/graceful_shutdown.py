"""A service cancels its leader, which waits for its batch and returns."""

import asyncio
import time

import conch


async def main():
    started = asyncio.Event()

    async def work(leader):
        batch = asyncio.create_task(asyncio.to_thread(time.sleep, 0.2))
        started.set()
        try:
            await asyncio.shield(batch)
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            await batch

    async with conch.AsyncClient() as client:
        worker = asyncio.create_task(client.lead("graceful", work))
        await started.wait()
        worker.cancel()
        await asyncio.wait([worker])
        print("cancelled:", worker.cancelled())
        async with client.elect("graceful", wait=0) as successor:
            print("the next term:", successor.term)


asyncio.run(main())
