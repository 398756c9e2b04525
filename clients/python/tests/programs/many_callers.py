"""Many tasks take short locks at once, and some of them share a lock."""

import asyncio
import collections

import conch
from _outside import state

client, inside, tokens = conch.AsyncClient(), set(), collections.defaultdict(list)


async def work(name):
    for _ in range(5):
        async with client.lock(name) as lock:
            assert name not in inside
            inside.add(name)
            tokens[name].append(lock.token)
            await asyncio.sleep(0)
            inside.remove(name)


async def main():
    await asyncio.gather(*(work(f"caller-{i % 12}") for i in range(16)))


asyncio.run(main())
print(sum(map(len, tokens.values())), all(seen == sorted(set(seen)) for seen in tokens.values()), {state(name) for name in tokens})
