"""A client of the run, with clients/python/conch.py: two threads and a task of asyncio that share their locks.

It writes the messages of worker.go to standard output, a line each. A belief lasts until the client begins to give the
lock back. After a loss it works on for a while, which counts for as long as the lock delay promises.
"""

import asyncio
import json
import logging
import os
import random
import sys
import threading
import time
from typing import Any, Dict, Iterator, Tuple

sys.path.insert(0, "clients/python")
import conch

spec = json.loads(os.environ["CONCH_CHAOS_CLIENT"])
who = {"Client": spec["Name"]}
ttl, pace = spec["TTL"] / 1e9, 0.03
max_stop, promised_stop_ns = 0.3, 5 * 10**9
chance = random.Random(spec["Seed"])
ended = {"CLAIM_BROKEN": "broken", "CLAIM_TRANSFERRED": "transferred", "CLAIM_CANCELLED": "released"}
writing = threading.Lock()
uses = 0

# What is protected, and for how long it is held at most. These clients hold a slow lock most of the time, so that one of them
# is usually stopped or cut off while it does. Operators take the last two away.
claims = [
    *(("acquire", conch.lock(f"slow/{i}", ttl=ttl), 1.0) for i in range(4)),
    *(("acquire", conch.lock(f"hot/{i}", ttl=ttl), pace) for i in range(2)),
    ("campaign", conch.elect("boss", spec["Name"], ttl=ttl), pace),
    ("acquire", conch.lock("brittle", ttl=ttl), 1.0),
    ("campaign", conch.elect("contested", spec["Name"], ttl=ttl), 1.0),
]


def now() -> int:
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


def say(**message: Any) -> None:
    with writing:
        sys.stdout.write(json.dumps(message) + "\n")
        sys.stdout.flush()


class Use:
    """One use of a lock or an election, from the request to the end."""

    def __init__(self) -> None:
        global uses
        with writing:
            uses += 1
            self.id = uses
        kind, self.claim, self.most = chance.choice(claims)
        self.operation: Dict[str, Any] = {**who, "Kind": kind, "Claim": [{"Name": self.claim.name}], "Invoke": now()}
        self.safe = 0  # until when the client has said that it holds the lock
        self.promised = 0  # until when no other holder may start if the lock is lost
        say(Begin=self.operation, ID=self.id)

    def steps(self) -> Iterator[float]:
        """Hold what was granted, and yield how long to wait before each look at it."""
        at = now()
        self.operation.update(Return=at, Until=at, Outcome="done", Session=int(self.claim.session), Token=self.claim.token)
        say(End=self.operation, ID=self.id)
        say(Write=self.claim.name, Token=self.claim.token)
        end = time.monotonic() + chance.uniform(0, self.most)
        while self.believes() and time.monotonic() < end:
            yield pace / 3

    def stop_time(self) -> float:
        return 0 if self.believes() else chance.uniform(0, max_stop)

    def gives_back(self) -> None:
        if self.believes():
            at = now()
            say(Until=min(at, self.safe), ID=self.id)
            say(Session={**self.session(), "Closed": at})
        else:
            say(Until=min(now(), self.promised), ID=self.id)

    def believes(self) -> bool:
        at, left = now(), self.claim.remaining()
        if left > 0:
            self.safe = at + int(left * 1e9)
            self.promised = max(self.safe, at + promised_stop_ns)
            say(Until=self.safe, ID=self.id)
        return left > 0

    def session(self) -> Dict[str, Any]:
        return {**who, "ID": self.operation["Session"], "TTL": spec["TTL"], "Safe": self.safe}

    def refused(self, code: str) -> None:
        self.operation.update(Return=now(), Outcome="refused", Code=code)
        say(End=self.operation, ID=self.id)

    def lost(self, e: conch.Lost) -> None:
        if not self.safe:
            return  # it was not granted, as far as the client knows
        name, token, session = self.claim.name, self.operation["Token"], self.operation["Session"]
        if e.code in ended:
            say(Notice={**who, "Session": session, "Name": name, "Token": token, "Ended": ended[e.code], "At": now()})
        else:
            say(Session=self.session())
            say(Lost={**who, "Session": session, "TTL": spec["TTL"], "At": min(now(), self.safe), "Reason": str(e)})
        say(Write=name, Token=token)  # like a process that was paused and does not know


def record_repeat(record: logging.LogRecord) -> bool:
    """Record the request that the client abandons when it retries with a new session. The cluster may have granted it."""
    for kind, claim, _ in claims:
        if f"requesting {claim.name!r} again" in record.getMessage():
            say(Begin={**who, "Kind": kind, "Claim": [{"Name": claim.name}], "Invoke": now()})
            say(Count="requests that the client for Python repeated with a new session")
    if record.getMessage().endswith("; still campaigning"):  # a candidate must warn of a long outage
        return False
    return record.levelno > logging.INFO and not record.getMessage().startswith("lost ")  # Use.lost records a loss


logging.getLogger("conch").setLevel(logging.INFO)
logging.getLogger("conch").addFilter(record_repeat)


def work() -> None:
    """Use locks as those of threading."""
    while True:
        use = Use()
        how: Tuple[Any, ...] = chance.choice([(), (), (True, chance.random()), (False,)])
        try:
            if use.claim.acquire(*how):
                for pause in use.steps():
                    time.sleep(pause)
                time.sleep(use.stop_time())
                use.gives_back()
                use.claim.release()
            else:
                use.refused("HELD")
        except conch.Lost as e:
            use.lost(e)
        except conch.ConchError:
            say(Count="errors of the client for Python")
        time.sleep(chance.uniform(0, pace))


async def task() -> None:
    """Use locks in a task, which is cancelled now and then."""

    async def hold(use: Use) -> None:
        async with use.claim:
            try:
                for pause in use.steps():
                    await asyncio.sleep(pause)
            finally:
                try:
                    await asyncio.sleep(use.stop_time())
                finally:
                    use.gives_back()

    while True:
        use = Use()
        try:
            await asyncio.wait_for(hold(use), chance.choice([None, None, chance.random()]))
        except conch.Lost as e:
            use.lost(e)
        except (conch.ConchError, asyncio.TimeoutError):
            say(Count="tasks that were cancelled")
        await asyncio.sleep(chance.uniform(0, pace))


for _ in range(2):
    threading.Thread(target=work, daemon=True).start()
asyncio.run(task())
