"""A program calls __enter__, and drops the lock object."""

import conch
from _outside import state_after_collection

conch.lock("dropped", ttl=60).__enter__()
conch.lock("acquired", ttl=60).acquire()
print("after __enter__:", state_after_collection("dropped"))
print("after acquire:", state_after_collection("acquired"))
