"""Prints the CPU time in milliseconds of one acquire and release, with "threads" or "asyncio". PYTHONPATH selects the client."""

import asyncio
import sys
import time

import conch

CYCLES = 500


async def measure(style):
    client = conch.Client() if style == "threads" else conch.AsyncClient()
    for _ in range(2):  # the first round warms up
        began = time.process_time()
        for _ in range(CYCLES):
            if style == "threads":
                with client.lock("cycle"):
                    pass
            else:
                async with client.lock("cycle"):
                    pass
    return (time.process_time() - began) * 1000 / CYCLES


print(asyncio.run(measure(sys.argv[1])))
