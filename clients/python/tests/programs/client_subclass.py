"""A subclass adds a prefix to lock names, and has methods and attributes of its own."""

import conch
from _outside import state


class TeamClient(conch.Client):
    def __init__(self, team):
        super().__init__()
        self.team, self.closed = team, False

    def lock(self, name, **options):
        return super().lock(f"{self.team}-{name}", **{"ttl": 30, **options})

    def close(self):
        self.closed = True


client = TeamClient("billing")
with client.lock("invoices") as lock:
    print(lock.name, state("billing-invoices"))
client.close()
print(client.closed, client.once("report", lambda lock, run: lock.name, every=3600).value)
