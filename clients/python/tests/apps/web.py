"""A FastAPI application with module-level locks. FastAPI runs each step of a request on any thread of its pool."""

import asyncio
import time
from typing import Annotated

import conch
from fastapi import Depends, FastAPI

app = FastAPI()
LOCK = conch.lock("web/lock", ttl=600)
SEMAPHORE = conch.AsyncClient().lock("web/semaphore", capacity=4, ttl=600)
inside, full = [], asyncio.Event()


def with_statement():
    with LOCK:
        yield


def acquire_and_release():
    LOCK.acquire()
    try:
        yield
    finally:
        LOCK.release()


def work():
    inside.append(1)
    time.sleep(0.005)
    LOCK.check()
    assert len(inside) == 1
    inside.pop()
    return LOCK.token


@app.get("/with")
def first(_: Annotated[None, Depends(with_statement)]):
    return work()


@app.get("/acquire")
def second(_: Annotated[None, Depends(acquire_and_release)]):
    return work()


@app.get("/semaphore")
async def third():
    """Respond only when four requests are inside at once."""
    async with SEMAPHORE:
        inside.append(1)
        assert len(inside) <= 4
        if len(inside) == 4:
            full.set()
        await full.wait()
        inside.pop()
        return SEMAPHORE.token
