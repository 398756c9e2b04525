"""Unit tests give the code under test a mock with the client's interface."""

import asyncio
from unittest import mock

import conch

client = mock.create_autospec(conch.Client, instance=True)
client.lock.return_value = mock.create_autospec(conch.Claim, instance=True)
with client.lock("a", wait=1):
    print(client.lock.call_args)
try:
    client.lock("a", timeout=1)
except TypeError:
    print("timeout is no option")


async def main():
    lock = mock.create_autospec(conch.AsyncClaim, instance=True)
    async with lock:
        await lock.put("key", "value")
    print(lock.put.await_count, lock.__aenter__.await_count, lock.__aexit__.await_count)


asyncio.run(main())
