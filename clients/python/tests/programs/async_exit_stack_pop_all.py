"""A service keeps only what AsyncExitStack has returned, and another task ends the lock with __aexit__."""

import asyncio
import contextlib

import conch
from _outside import state, state_after_collection


async def start():
    async with contextlib.AsyncExitStack() as stack:
        held = await stack.enter_async_context(conch.AsyncClient().lock("service", ttl=60))
        stack.pop_all()
    return held


async def main():
    held = await asyncio.create_task(start())
    print(state_after_collection("service"), held.locked())
    await held.__aexit__(None, None, None)
    print(state("service"))


asyncio.run(main())
