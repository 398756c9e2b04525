"""An object refers to its own unfinished generator. The collector closes the generator, which cleans up under its lock."""

import gc

import conch
from _outside import state, state_after_collection


class Export:
    def __init__(self):
        self.rows = self.read()

    def read(self):
        with conch.lock("export", ttl=60):
            try:
                yield
            finally:
                print(state_after_collection("export"))


next(Export().rows)
gc.collect()
print(state("export"))
