"""A constructor uses ExitStack only to clean up after a failure. The object keeps the lock, and releases it later."""

import contextlib

import conch
from _outside import state, state_after_collection


class Migration:
    def __init__(self):
        self.lock = conch.lock("migration", ttl=60)
        with contextlib.ExitStack() as stack:
            stack.enter_context(self.lock)
            stack.pop_all()


migration = Migration()
print(state_after_collection("migration"), migration.lock.locked())
migration.lock.release()
print(state("migration"))
