"""A framework inspects the functions and classes that it is given."""

import contextlib
import inspect
import pydoc
import typing

import conch

for function in conch.lock, conch.elect, conch.Client.lock:
    parameters = inspect.signature(function).parameters
    print(function.__name__, parameters["ttl"].default, parameters["wait"].kind, typing.get_type_hints(function)["name"])
lock = conch.lock("inspected")
print(isinstance(lock, contextlib.AbstractContextManager), isinstance(lock, contextlib.AbstractAsyncContextManager))
print(inspect.iscoroutinefunction(conch.AsyncClaim.acquire), inspect.iscoroutinefunction(conch.Claim.acquire))
print("acquire(self" in pydoc.render_doc(conch, renderer=pydoc.plaintext), type(lock).__module__, type(lock).__name__)
