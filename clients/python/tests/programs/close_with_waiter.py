"""A service closes its client at shutdown, while a daemon thread waits for a lock."""

import contextlib
import threading

import conch
from _outside import shown, until

client = conch.Client()


def wait():
    with contextlib.suppress(conch.ConchError), client.lock("contended", ttl=300):
        pass


with conch.lock("contended"):
    threading.Thread(target=wait, daemon=True).start()
    until(lambda: shown("contended").get("waiters"))
    getattr(client, "close", lambda: None)()
    until(lambda: not shown("contended").get("waiters"), 4)
    print("waiters:", len(shown("contended").get("waiters", [])))
