"""Locks and elections of Conch, for Python 3.8 and later. Install the package, or copy conch.py.

    import conch

    with conch.lock("backup") as lock:
        upload(token=lock.token)         # the resource gets the token before any read, and with every write
        lock.check()                     # raises Lost once the lock may be another's
        lock.put("backup/last", "done")  # sets a key, but only while the lock is held

Nodes are found in the environment variable CONCH_ENDPOINTS (host:port, with commas between them), or
given as Client("host:port,host:port"). The access token is in the file that CONCH_CREDENTIAL_FILE names,
and CONCH_CACERT, CONCH_CERT and CONCH_KEY name the files for TLS, as for the conch command. Background
threads keep sessions alive, and hear from the cluster when a lock is taken away. The lock counts
as lost before the cluster ends its session: the time counts from when the last keep-alive that was heard
was sent.
"""

from ._claim import AsyncClaim, Claim
from ._client import AsyncClient, Client
from ._default import elect, get, lead, lock, once, resize
from ._errors import ConchError, Lost, NotGranted
from ._job_result import JobResult, JobRun
from ._messages import Candidate, Predecessor

__all__ = [
    "Client", "Claim", "AsyncClient", "AsyncClaim", "ConchError", "NotGranted", "Lost", "Predecessor", "Candidate",
    "JobRun", "JobResult", "lock", "elect", "lead", "once", "resize", "get",
]
__version__ = "1.2.0"

for _name in __all__:  # pickles, tracebacks and help then have the same names for the package and for the single file
    globals()[_name].__module__ = __name__
del _name
