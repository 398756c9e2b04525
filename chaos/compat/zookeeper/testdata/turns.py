"""Takes turns with kazoo's lock among six clients, and prints when each begins and ends."""

import os
import sys
import threading
import time

from kazoo.client import KazooClient
from kazoo.retry import KazooRetry


def work(name):
    again = dict(max_tries=-1, delay=0.05, max_delay=0.5)
    client = KazooClient(sys.argv[1], timeout=30, connection_retry=again, command_retry=again)
    client.start(timeout=120)
    lock = client.Lock("/jobs/turns", name)
    while True:
        KazooRetry(**again)(lock.acquire)
        os.write(1, f"enter {name} lock {lock.node[-10:]}\n".encode())
        time.sleep(0.002)
        os.write(1, f"leave {name} lock\n".encode())
        lock.release()


for i in range(6):
    threading.Thread(target=work, args=(f"kazoo-{i}",)).start()
