"""A generator wraps the lock, and serves as a with statement and as a decorator."""

import contextlib

import conch
from _outside import state


@contextlib.contextmanager
def exclusive(name):
    with conch.lock(name, wait=5) as lock:
        yield lock.name


@exclusive("helper")
def work():
    return state("helper")


with exclusive("helper") as name:
    print(name, state(name))
print(work(), work(), state("helper"))
