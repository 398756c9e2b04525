"""A helper enters the object that an earlier with statement has yielded. The program keeps only the original object."""

import conch
from _outside import state, state_after_collection

lock = conch.lock("reentered", ttl=60)


def resume():
    with lock as held:
        pass
    held.__enter__()


resume()
print(state_after_collection("reentered"))
lock.__exit__(None, None, None)
print(state("reentered"))
