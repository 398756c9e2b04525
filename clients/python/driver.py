"""Plays the client's part in clients/cases.txt, whose header has the rules."""

import json
import logging
import math
import queue
import sys
import threading
from typing import Any, Dict, List

import conch

# Some cases let a job fail. Any other warning goes to standard error, where the suite accepts only losses.
logging.getLogger("conch").addFilter(lambda record: not record.getMessage().endswith("ChildProcessError; this attempt has failed"))

DURATIONS = {
    "waitMs": "wait", "ttlMs": "ttl", "lockDelayMs": "lock_delay", "atLeastMs": "at_least", "atMostMs": "at_most", "tenureMs": "tenure", "agingMs": "aging",
}

claims: Dict[str, "queue.Queue[Dict[str, Any]]"] = {}
rejections: Dict[str, str] = {}  # by claim
seen: Dict[str, List[str]] = {}  # by watch: whether it is connected, and then its values


def say(claim: str, answer: object) -> None:
    sys.stdout.write(f"{claim} {answer}\n")
    sys.stdout.flush()


def act(held: conch.Claim, q: Dict[str, Any]) -> object:
    if q["do"] == "put":
        held.put(q["key"], q["value"], temporary=q.get("temporary", False))
        return "done"
    if q["do"] == "remaining":
        return math.ceil(held.remaining() * 1000)  # 0 means that it is lost
    if q["do"] == "names":
        return " ".join(held.names)
    if q["do"] == "predecessor":
        return f"{held.predecessor.ended}:{held.predecessor.value}" if held.predecessor else "none"
    if q["do"] == "setValue":
        held.set_value(q["value"])
        return "done"
    if q["do"] == "transfer":
        held.transfer(next((c for c in held.candidates() if c.value == q["value"]), held.session))
        return "done"
    try:
        held.check()
    except conch.Lost as e:
        if q["do"] == "reason":
            return e.message
        raise
    return "held"


def serve(claim: str, held: conch.Claim, requests: "queue.Queue[Dict[str, Any]]") -> None:
    """Answer requests until that for its release."""
    for q in iter(requests.get, None):
        if q["do"] == "release":
            break
        try:
            say(claim, act(held, q))
        except conch.ConchError as e:
            say(claim, f"{type(e).__name__} {e.code}")


def hold(claim: str, q: Dict[str, Any], requests: "queue.Queue[Dict[str, Any]]") -> None:
    options = {to: q[of] / 1000 for of, to in DURATIONS.items() if of in q}
    options.update({k: q[k] for k in ("shared", "value", "labels", "permits", "capacity", "priority", "preempt") if k in q})
    options.update({f"{k}_": q[k] for k in ("and", "or") if k in q})
    try:
        taken = (conch.lock if q["do"] == "lock" else conch.elect)(q["name"], **options)
    except conch.ConchError as e:
        return say(claim, f"{type(e).__name__} {e.code}")
    try:
        with taken as held:
            say(claim, f"granted {held.token}")
            serve(claim, held, requests)
        say(claim, "released")
    except conch.ConchError as e:
        rejections[claim] = e.message
        say(claim, f"{type(e).__name__} {e.code}")
    serve(claim, taken, requests)


def once(q: Dict[str, Any]) -> str:
    def job(lock: conch.Claim, _: conch.JobRun) -> None:
        lock.check()
        if q.get("fail"):
            raise ChildProcessError

    options = {to: q[of] / 1000 for of, to in (("ttlMs", "ttl"), ("everyMs", "every"), ("graceMs", "grace")) if of in q}
    options.update({to: q[of] for of, to in (("cron", "cron"), ("timeZone", "zone"), ("retry", "retry"), ("attempts", "attempts")) if of in q})
    try:
        return "ran" if conch.once(q["name"], job, **options) else "skipped"
    except ChildProcessError:
        return "failed"


def resize(q: Dict[str, Any]) -> str:
    try:
        conch.resize(q["name"], q["capacity"])
    except conch.ConchError as e:
        return f"{type(e).__name__} {e.code}"
    return "done"


def follow(report: List[str], q: Dict[str, Any]) -> None:
    def on_connection(connected: bool) -> None:
        report[0] = "connected" if connected else "disconnected"

    client = conch.Client()
    watch, name = (client.watch, q["key"]) if q["do"] == "watch" else (client.watch_leader, q["name"])
    for value in watch(name, on_connection=on_connection):
        if value:
            report.append(value)


for line in sys.stdin:
    request = json.loads(line)
    name = request["claim"]
    if request["do"] == "ready":
        say(name, "ready")
    elif request["do"] == "get":
        value = conch.get(request["key"])
        say(name, "none" if value is None else value)
    elif request["do"] in ("watch", "observe"):
        seen[name] = ["connected"]
        threading.Thread(target=follow, args=(seen[name], request), daemon=True).start()
        say(name, "started")
    elif request["do"] == "once":
        say(name, once(request))
    elif request["do"] == "resize":
        say(name, resize(request))
    elif request["do"] == "rejection":
        say(name, rejections[name])
    elif request["do"] == "seen":
        say(name, " ".join(seen[name]))
    elif request["do"] in ("lock", "elect"):
        claims[name] = queue.Queue()
        threading.Thread(target=hold, args=(name, request, claims[name]), daemon=True).start()
    else:
        claims[name].put(request)
