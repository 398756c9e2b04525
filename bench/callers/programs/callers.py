"""Runs calls as tasks of asyncio: callers.py DIRECTORY_OF_CLIENT. callers.go describes its input and output."""

import asyncio
import importlib
import sys
from collections import defaultdict
from typing import Any

CAPACITY = 10


async def call(client: Any, number: str, operation: str, name: str) -> None:
    try:
        if operation == "watch":
            async for value in client.watch(name):
                if value:
                    print(number, "ready", flush=True)
        else:
            async with client.lock(name, **({"capacity": CAPACITY} if operation == "permit" else {})) as lock:
                print(number, "ready", flush=True)
                await lock.wait_lost()
    except Exception as e:
        print(number, "ended", e, flush=True)


async def main() -> None:
    sys.path.insert(0, sys.argv[1])
    clients: dict[str, Any] = defaultdict(importlib.import_module("conch").AsyncClient)
    lines, tasks = asyncio.StreamReader(), []
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async for line in lines:
        number, client, operation, name = line.decode().split()
        tasks.append(asyncio.create_task(call(clients[client], number, operation, name)))


if __name__ == "__main__":
    asyncio.run(main())
