"""An adapter stores the bound methods once, and calls them many times."""

import conch
from _outside import state

lock = conch.lock("stored")
leave, enter = lock.__exit__, lock.__enter__
for _ in range(3):
    enter()
    print(state("stored"), end=" ")
    leave(None, None, None)
    print(state("stored"))
