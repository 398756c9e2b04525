"""The boundary between a program and the engine's thread."""

import asyncio
import contextlib
import contextvars
import ctypes
import importlib.util
import queue
import sys

import conch
import pytest
from conch._websocket import _WebSocket
from support import TIMEOUT, break_lock, free, python, shown, until

request_id = contextvars.ContextVar("request_id", default="none")


def test_a_call_without_a_free_file_descriptor_times_out_and_the_next_one_works(name):
    printed = python(f"""
import conch, os, resource
from conch import _dispatcher
client, files = conch.Client(), []
resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
try:
    while True:
        files.append(os.open(os.devnull, os.O_RDONLY))
except OSError:
    _dispatcher._SILENCE_TIMEOUT = 0.5
try:
    client.lock("{name}", wait=1).acquire()
except conch.ConchError as e:
    print(e)
_dispatcher._SILENCE_TIMEOUT = 120
os.close(files.pop())  # enough for the connection, but not for the engine's pair of sockets
with client.lock("{name}", ttl=600):
    print("locked")
os.close(files.pop())  # glibc opens a library to end a thread
""")
    assert "Too many open files" in printed and printed.endswith("(UNAVAILABLE)\nlocked\n")


@pytest.mark.parametrize(
    ("library", "setup"),
    [
        ("gevent", "import gevent.monkey; gevent.monkey.patch_all(); in_pool = gevent.get_hub().threadpool.apply"),
        ("eventlet", "import eventlet; eventlet.monkey_patch(); from eventlet.tpool import execute as in_pool"),
    ],
    ids=["gevent", "eventlet"],
)
@pytest.mark.full
def test_on_lost_runs_if_the_first_call_came_from_a_thread_pool(name, library, setup):
    if not importlib.util.find_spec(library):
        pytest.skip(f"{library} is not installed")
    printed = python(f"""
{setup}
import conch, support, time
def on_lost(error):
    time.sleep(0.01)
    errors.append(error.code)
for number, call in enumerate([in_pool, lambda acquire: acquire()]):
    errors = []
    lock = conch.lock(f"{name}/{{number}}", ttl=600, on_lost=on_lost)
    call(lock.acquire)
    support.break_lock(lock)
    print(*support.until(lambda: errors))
""")
    assert printed == "CLAIM_BROKEN\n" * 2


def test_a_client_works_after_its_working_directory_is_deleted(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    tmp_path.rmdir()
    with conch.Client() as client, client.lock(name) as lock:
        assert lock.locked()


@pytest.mark.skipif(sys.platform != "linux", reason="counts native threads in /proc")
def test_a_closed_client_leaves_no_thread(name):
    python(f"""
import conch, os, support
conch._engine._LINGER = 600
for _ in range(10):
    with conch.Client() as client, client.lock("{name}", ttl=600):
        assert len(os.listdir("/proc/self/task")) > 1
support.until(lambda: len(os.listdir("/proc/self/task")) == 1)
""")


def test_writes_in_a_loop_let_the_event_loop_turn(name):
    async def main():
        async with conch.AsyncClient().lock(name) as lock:
            timer = asyncio.ensure_future(asyncio.sleep(0.01))
            for _ in range(1000):
                await lock.put(name, "step")
                if timer.done():
                    return True

    assert asyncio.run(main())


def test_on_lost_runs_in_the_context_of_the_lock_call(client, name):
    seen = queue.Queue()

    async def main():
        request_id.set("task")
        lock = conch.AsyncClient().lock(name + "/task", on_lost=lambda: seen.put(request_id.get()))
        await lock.acquire()
        request_id.set("later")
        break_lock(lock)
        return await asyncio.get_running_loop().run_in_executor(None, seen.get, True, TIMEOUT)

    assert asyncio.run(main()) == "task"
    lock, context = client.lock(name, on_lost=lambda: seen.put(request_id.get())), contextvars.Context()
    context.run(request_id.set, "thread")
    context.run(lock.acquire)
    break_lock(lock)
    assert seen.get(timeout=TIMEOUT) == "thread"


def test_a_closed_event_loop_loses_its_locks_without_a_release_and_withdraws_its_requests(client, name):
    shared, held, loop = client.lock(name), [], asyncio.new_event_loop()

    async def use(lock):
        async with lock as acquired:
            held.append(acquired)
            await asyncio.sleep(TIMEOUT)

    with conch.lock(name + "/busy"):
        tasks = [loop.create_task(use(lock)) for lock in (shared, client.lock(name + "/busy"))]
        loop.run_until_complete(loop.run_in_executor(None, until, lambda: held and shown(name + "/busy").get("waiterCount")))
        loop.close()
        until(lambda: not shown(name + "/busy").get("waiterCount"))
    assert held[0].wait_lost(TIMEOUT) and not free(name)
    with pytest.raises(conch.Lost, match="event loop of its task was closed"):
        held[0].check()
    until(lambda: not client._engines.current.dispatcher.renewals.sessions)
    held[0]._hold().deadline = -1e9  # the TTL and the lock delay are over
    assert shared.acquire(timeout=TIMEOUT)
    for task in tasks:
        task._log_destroy_pending = False
        with contextlib.suppress(RuntimeError):  # as garbage collection would, but without a warning in a later test
            task.get_coro().close()


def test_a_lock_from_acquire_outlasts_the_event_loop_of_a_finished_task(name):
    client = conch.AsyncClient()
    lock = client.lock(name)
    assert asyncio.run(lock.acquire())
    engine = client._engines.current
    engine.post(engine._inspect, conch._clock._now())
    asyncio.run(client.get(name))
    assert lock.locked()
    asyncio.run(lock.release())


@pytest.mark.parametrize("style", ["threads", "asyncio"])
def test_finished_operations_retain_nothing(name, style):
    printed = python(f"""
import asyncio, conch, gc, support
client = conch.Client()
async def operate(numbers):
    for n in numbers:
        options = dict(ttl=3600 + n / 7, labels={{"n": str(n)}}, wait=600 + n, on_lost=print if n % 3 else None, lock_delay=n % 4 or None)
        claim = (client.lock if n % 2 else client.elect)(f"{name}/{{n}}", **options)
        if "{style}" == "threads":
            with claim as held:
                held.put(f"{name}/{{n}}", "value", temporary=True)
        else:
            async with claim:
                pass
def count(numbers):
    asyncio.run(operate(numbers))
    support.until(client._engines.current._is_idle)
    gc.collect()
    objects = gc.get_objects()
    return len(objects) + sum(len(o) for o in objects if type(o) in (dict, list, set) and o is not objects)
count(range(12))
before = count(range(12, 24))
print(count(range(24, 324)) - before)
""")
    assert int(printed) < 150


@pytest.mark.slow
@pytest.mark.deadline
def test_repeated_calls_into_c_keep_the_lock_or_are_named_as_the_cause(name):
    def call_into_c(seconds, times):
        with conch.lock(f"{name}/{seconds}") as lock:
            for _ in range(times):
                ctypes.PyDLL(None).usleep(int(seconds * 1e6))  # PyDLL keeps the interpreter lock
                lock.check()

    call_into_c(1.5, 14)
    try:
        call_into_c(3, 8)  # the scheduler decides whether the lock survives these
    except conch.Lost as e:
        assert "because it was stalled for" in str(e)


@pytest.mark.parametrize(
    ("endpoint", "uses_tls", "host"),
    [("a.test:443", True, "a.test"), ("a.test:80", False, "a.test"), ("a.test:80", True, "a.test:80"), ("[::1]:443", False, "[::1]:443")],
)
def test_the_host_header_has_no_default_port(endpoint, uses_tls, host):
    assert f"\r\nHost: {host}\r\n".encode() in _WebSocket(endpoint, uses_tls).output
