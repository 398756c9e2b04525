"""Results and errors travel through a task queue."""

import copy
import dataclasses
import pickle

import conch

with conch.lock("pickled") as lock:
    lock.set_value("row 7")
with conch.lock("pickled") as lock:
    predecessor = pickle.loads(pickle.dumps(lock.predecessor))
    print(predecessor == lock.predecessor, predecessor.ended, dataclasses.asdict(predecessor)["value"])
    try:
        with conch.lock("pickled", wait=0):
            pass
    except conch.NotGranted as e:
        error = pickle.loads(pickle.dumps(e))
        print(type(error).__name__, error.code, str(error) == str(e), copy.deepcopy(e).details == e.details)
result = conch.once("pickled-job", lambda lock, run: [run.attempt], every=86400)
print(pickle.loads(pickle.dumps(result)) == result, result.value)
