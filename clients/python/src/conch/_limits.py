"""Timeouts and limits that several modules share. Times are seconds."""

from __future__ import annotations

import os

_SAFE = 0.9  # of the TTL: the part in which the holder may rely on its session
_PAUSE = 0.1  # between attempts at most, at the start of an outage
_MAX_PAUSE = 0.5  # the same, in a long outage
_REPEAT = {"UNKNOWN_OUTCOME", "NO_LEADER", "OVERLOADED", "UNAVAILABLE"}  # the codes after which a request is sent again
_RENEWED = {*_REPEAT, "UNAUTHENTICATED"}  # the same for a session, which outlives an access token that is renewed
_OPENING = 30.0  # for a cluster without a leader, unless the caller waits for less
_LEAST = 5.0  # the same, however short the caller waits, and for finding a node that answers
_FIRST = 1.0  # for the first response of a node; a node that hangs costs no more
_LISTEN = 30.0  # for which a long poll may be silent
_PROBE = 3.0  # between the linearizable reads by which holders, waiters and watches check their node
_PROBE_TIMEOUT = 4.0  # for such a read at most, so that two nodes that hang delay a change by less than 10 s
_POLL_DELAY = 0.1  # for which a holder has no long poll, because most holds are shorter

# Each request in progress takes a connection and a thread. Requests beyond these limits of a client wait in a queue.
_MAX_REQUESTS = 32  # that a node answers at once; also the limit for releases
_MAX_CHECKS = 16  # by watches at once; a client keeps as many idle connections
_MAX_POLLS = 256  # long polls of waiters; also the limit for those of leaders and watches, of which the rest only probe
_MAX_LOCK_POLLS = 16  # long polls of lock holders; further locks are checked in batches


def _descriptor_limit() -> int:
    """Return how many files the process may open."""
    limit = os.sysconf("SC_OPEN_MAX") if hasattr(os, "sysconf") else -1
    return limit if limit > 0 else 1 << 20
