"""Plays one scenario under one runtime: scenarios.py RUNTIME SCENARIO NAME. test_runtimes.py starts it."""

import sys

from patching import patch

RUNTIME, SCENARIO, NAME = sys.argv[1:]
patch(RUNTIME)

# ruff: noqa: E402
import asyncio
import contextlib
import inspect
import os
import signal
import threading
import time
import traceback
import warnings

import conch
from support import free, rpc, shown, until


class Blocking:
    """Gives Client and AsyncClient one interface. Each call runs to its end, and spawn starts a concurrent caller."""

    new_client = conch.Client

    def call(self, function, *arguments, **options):
        return function(*arguments, **options)

    def spawn(self, function):
        """Return the function that waits for the caller's end."""
        if RUNTIME.startswith("gevent"):
            return sys.modules["gevent"].spawn(function).get
        if RUNTIME.startswith("eventlet"):
            return sys.modules["eventlet"].spawn(function).wait
        thread = threading.Thread(target=function, daemon=True)
        thread.start()
        return thread.join

    @contextlib.contextmanager
    def holding(self, lock):
        with lock as held:
            yield held


class Asyncio(Blocking):
    """Runs all calls of a process as tasks of one event loop."""

    new_client = conch.AsyncClient

    def __init__(self):
        self._loops = {}

    def call(self, function, *arguments, **options):
        async def run():
            result = function(*arguments, **options)
            return await result if inspect.isawaitable(result) else result

        new = asyncio.new_event_loop()
        loop = self._loops.setdefault(os.getpid(), new)
        if loop is new:
            threading.Thread(target=loop.run_forever, daemon=True).start()
        else:
            new.close()
        return asyncio.run_coroutine_threadsafe(run(), loop).result()

    @contextlib.contextmanager
    def holding(self, lock):
        stack = contextlib.AsyncExitStack()
        held = self.call(stack.enter_async_context, lock)
        try:
            yield held
        finally:
            self.call(stack.aclose)


runtime = Asyncio() if RUNTIME == "asyncio" else Blocking()
call, client = runtime.call, runtime.new_client()


def in_child(function):
    """Run a function in a forked process, and return the function that checks its success."""
    warnings.filterwarnings("ignore", "This process .* is multi-threaded", DeprecationWarning)
    child = os.fork()
    if child == 0:
        try:
            function()
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)

    def join():
        status = os.waitpid(child, 0)[1]
        assert status == 0, f"the child ended with the status {status}"

    return join


def error_code(function):
    try:
        call(function)
    except conch.ConchError as e:
        return e.code
    return None


def take_turns():
    inside, tokens = [], []

    def work():
        for lock in shared, client.lock(NAME):
            with runtime.holding(lock) as held:
                inside.append(held)
                time.sleep(0.02)
                tokens.append((held.token, len(inside)))
                inside.pop()

    shared = client.lock(NAME)
    for join in [runtime.spawn(work) for _ in range(5)]:
        join()
    assert [holders for _, holders in tokens] == [1] * 10, tokens
    assert tokens == sorted(set(tokens)), tokens
    assert free(NAME)


def outlive_the_ttl_and_hear_of_a_loss():
    def on_lost(error):
        threads.append(conch._green._unpatched("_thread", "get_ident")())
        losses.append(error)

    losses, threads = [], []
    lock = client.lock(NAME, ttl=4, on_lost=on_lost)
    assert call(lock.acquire)
    assert not call(lock.wait_lost, 5)
    rpc("BreakLock", name=NAME, token=lock.token, reason="test")
    assert until(lambda: losses)[0].code == "CLAIM_BROKEN", losses
    if RUNTIME in ("gevent", "eventlet"):  # the callback may use the library's objects
        assert threads == [conch._green._unpatched("_thread", "get_ident")()]


def outlive_the_ttl_without_yielding():
    with runtime.holding(client.lock(NAME, ttl=2)) as lock:
        end = time.monotonic() + 3
        while time.monotonic() < end:
            pass
        lock.check()


def write_more_than_the_socket_buffers_hold():
    value = os.urandom(500_000).hex()
    with runtime.holding(client.lock(NAME, ttl=600)) as lock:
        call(lock.put, NAME, value)
    assert call(client.get, NAME) == value


def release_for_a_caller_that_has_ended():
    lock = client.lock(NAME)
    with runtime.holding(lock):
        pass
    runtime.spawn(lambda: call(lock.acquire))()
    assert not free(NAME)
    call(lock.release)
    assert free(NAME)


def close_with_a_waiter():
    codes = []
    with conch.lock(NAME):
        join = runtime.spawn(lambda: codes.append(error_code(client.lock(NAME, ttl=600).acquire)))
        until(lambda: shown(NAME).get("waiterCount"))
        call(client.close)
        assert not shown(NAME).get("waiterCount")
        join()
    assert codes == ["CLOSED"], codes


def child_leaves_the_parent_alone():
    """The child uses and closes the client, while the parent holds two locks and waits for a third."""
    losses, codes = [], []
    acquired, blocker = client.lock(NAME + "/acquired", ttl=600, on_lost=losses.append), conch.lock(NAME + "/awaited", ttl=600)
    assert call(acquired.acquire) and blocker.acquire()
    waiter = client.lock(blocker.name, ttl=600)
    join = runtime.spawn(lambda: codes.append(error_code(waiter.acquire)))
    until(lambda: shown(blocker.name).get("waiterCount"))

    links = client._engines.current.dispatcher.router.links

    def child():
        assert links and all(link.is_closed for link in links), links
        time.sleep(1.5)  # an inherited greenlet looks at its wait once a second
        assert not losses, losses
        assert codes in ([], ["CLOSED"]), codes  # a greenlet survives the fork
        assert not held.locked()
        assert error_code(acquired.release) == "NOT_HOLDER"
        with runtime.holding(client.lock(NAME + "/child")):
            assert not free(NAME + "/child")
        call(client.close)

    with runtime.holding(client.lock(NAME + "/entered", ttl=600)) as held:
        in_child(child)()
        assert not free(held.name)
    assert not free(acquired.name)
    assert shown(blocker.name).get("waiterCount") == 1
    blocker.release()
    join()
    assert codes == [None], codes
    assert waiter.locked()


def child_takes_no_response_of_the_parent():
    """The parent's grant arrives while the child runs."""
    blocker, waiter, claims = conch.lock(NAME, ttl=600), client.lock(NAME, ttl=600), []
    assert blocker.acquire()
    join = runtime.spawn(lambda: claims.append(error_code(waiter.acquire)))
    until(lambda: shown(NAME).get("waiterCount"))
    parent = os.getpid()

    def child():
        os.kill(parent, signal.SIGSTOP)
        try:
            rpc("BreakLock", name=NAME, forceToken=blocker.token, reason="test")
            time.sleep(1)  # an inherited greenlet would read the grant now
        finally:
            os.kill(parent, signal.SIGCONT)

    in_child(child)()
    until(lambda: claims)
    join()
    assert waiter.locked()


def child_renews_nothing():
    """The holder is killed. Its child lives until the lock and the leadership have expired, and does not campaign."""

    def lead(leader):
        if os.getpid() == holder:
            call(client.lock(NAME, ttl=3).acquire)
            leading.append(leader)
        return leader.wait_lost()

    def child():
        until(lambda: os.getppid() != holder and free(NAME))
        election = until(lambda: (e := rpc("ShowElection", name=NAME)["election"]) and "leader" not in e and e)
        assert election["term"] == "1", election
        print("expired", flush=True)

    holder, leading = os.getpid(), []
    if RUNTIME == "asyncio":
        assert call(client.lock(NAME, ttl=3).acquire) and call(client.elect(NAME, ttl=3).acquire)
    else:
        runtime.spawn(lambda: error_code(lambda: client.lead(NAME, lead, ttl=3)))
        until(lambda: leading)
    in_child(child)
    os.kill(holder, signal.SIGKILL)


globals()[SCENARIO]()
print("done")
