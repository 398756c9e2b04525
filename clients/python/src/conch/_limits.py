"""Timeouts and limits that several modules share."""

from __future__ import annotations

_SAFE = 0.9  # of the TTL: the part in which the holder may rely on its session
_PAUSE = 0.1  # seconds between attempts at most, at the start of an outage
_MAX_PAUSE = 0.5  # the same, in a long outage
_MAX_RETRY_AFTER = 1.0  # seconds by which an overloaded node can extend a pause
_RELISTEN = 1.0  # seconds over which holders spread their new long polls after a node has failed
_REPEAT = {"UNKNOWN_OUTCOME", "NO_LEADER", "OVERLOADED", "UNAVAILABLE"}
_RENEWED = {*_REPEAT, "UNAUTHENTICATED"}  # of a session: it outlives an access token that is renewed
_UNREPEATABLE = {"ResizeSemaphore"}  # writes that neither a sequence number nor a nonce protects
_OPENING = 30.0  # seconds for a cluster without a leader, unless the caller waits for less
_LEAST = 5.0  # the same, however short the caller waits, and for finding a node that answers
_FIRST = 1.0  # seconds for the first answer of a node; a node that hangs costs no more
_DEFAULT_TTL = 10.0  # seconds; a claim with a longer TTL does not travel with OpenSession
_YEAR = 31536000.0  # seconds; the cell counts no longer wait
_MOST_NODES = 128  # that a client knows of
_LISTEN = 30.0  # seconds in which a connection that waits for news may be silent
_PROBE = 3.0  # seconds between the linearizable reads by which holders, waiters and watches check their node
_PROBE_TIMEOUT = 4.0  # seconds for such a read at most, so that two nodes that hang delay a change by less than 10 s

# Each request in progress takes a connection and a thread. Requests beyond these limits of a client wait in a queue.
_MAX_REQUESTS = 32  # that a node answers at once; also the limit for releases, background closes and idle connections
_MAX_POLLS = 256  # long polls of waiters; also the limit for those of holders and watches, of which the rest only probe
_MAX_WAITERS = _MAX_POLLS * 3 // 4  # in the cluster's queues; further waiters queue in the client ...
_MIN_WAITERS = 4  # ... if this many of the client's waiters for the same lock are ahead of them
_MAX_SINGLE_PROBES = 32  # holders that are checked one by one; more are checked in batches, if the client is permitted to

_MAX_KEEP_ALIVES = 1024  # sessions in one request, as the cluster allows
_MAX_COMPARES = 128  # in one transaction, as the cluster allows
_MAX_UNDER = 64  # tokens in one request, as the cluster allows
_MAX_LABELS, _MAX_LABEL_BYTES = 16, 1024  # in one request, as the cluster allows
_UPGRADE_TIMEOUT = 1.0  # seconds that a new cluster may take to enable its newest features
_SEPARATE_CLAIMS = 60.0  # seconds for which sessions open without their claims, after a node has rejected the combination
_MAX_MISSED = 1000  # values that a watch reads from the history at a time
_SLOW_CALLER = 1.0  # seconds; a caller that takes longer for the values of a key is given the newest one next
