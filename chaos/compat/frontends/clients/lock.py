"""Takes, extends and gives back a lock of redis-py for each line of standard input, and answers yes or no."""
import json
import sys

import redis
import redis.sentinel

s = json.loads(sys.argv[2])
login = {"username": s["User"] or None, "password": s["Password"] or None, "socket_timeout": 20}
addresses = [(a.split(":")[0], int(a.split(":")[1])) for a in s["Addresses"]]
if len(addresses) > 1:
    client = redis.sentinel.Sentinel(addresses, **login).master_for("mymaster")
else:
    client = redis.Redis(*addresses[0], **login)
lock = client.lock(s["Name"], timeout=s["Seconds"])
steps = {"take": lambda: lock.acquire(blocking=False), "extend": lambda: lock.extend(s["Seconds"]), "give": lambda: lock.release() is None}
for line in sys.stdin:
    try:
        print("yes" if steps[line.strip()]() else "no", flush=True)
    except redis.RedisError as e:
        print("failed:", repr(e), flush=True)
