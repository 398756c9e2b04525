"""Distributed locks and leader election with Conch, for Python 3.15 and later. Install the package, or copy conch.py.

    import conch

    with conch.lock("backup") as lock:
        upload(token=lock.token)         # give the resource the fencing token before any read, and with every write
        lock.check()                     # raises Lost if the lock is no longer held
        lock.put("backup/last", "done")  # sets a key, but only while the lock is held

The environment variable CONCH_URL has the URL that conch access prints. Without a URL, CONCH_ENDPOINTS lists the nodes as host:port,
separated by commas. Client(url) and Client("host:port,host:port") override them. CONCH_CREDENTIAL_FILE names the file with the access
token, and CONCH_CACERT, CONCH_CERT and CONCH_KEY name the files for TLS, as for the conch command.

A background thread renews each lock, and notices when an operator breaks it. If the cluster is unreachable, the client reports
the lock as lost before the cluster can grant it to another client.
"""

import atexit

from ._claim import AsyncClaim, Claim
from ._client import AsyncClient, Client
from ._default import elect, get, lead, lock, once, resize
from ._errors import ConchError, Lost, NotGranted
from ._exit import _finish_at_exit
from ._job_result import JobResult, JobRun
from ._messages import Candidate, Predecessor

__all__ = [
    "Client", "Claim", "AsyncClient", "AsyncClaim", "ConchError", "NotGranted", "Lost", "Predecessor", "Candidate",
    "JobRun", "JobResult", "lock", "elect", "lead", "once", "resize", "get",
]
__version__ = "1.9.0"

for _name in __all__:  # pickles, tracebacks and help then have the same names for the package and for the single file
    globals()[_name].__module__ = __name__
del _name

atexit.register(_finish_at_exit)
