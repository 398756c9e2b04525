"""Exceptions and calls from signal handlers. A trace function plays the handler, at every line that the caller's thread runs."""

import asyncio
import contextlib
import gc
import itertools
import signal
import sys
import threading
import traceback

import conch
import pytest
from support import PACKAGE, free, python, raises, rpc, shown, until

MAX_LINES = 3000
pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")


def run_with_handler(line, handler, function):
    """Call function, and call handler before the given line of the client. Report whether the client ran that many lines."""
    lines, reached = itertools.count(), []

    def trace(frame, event, _):
        if not frame.f_code.co_filename.startswith(str(PACKAGE)):
            return None
        if event == "line" and next(lines) == line:
            reached.append(line)
            handler()
        return trace

    gc.disable()  # the finalizers of earlier objects would count as lines
    sys.settrace(trace)
    try:
        function()
    finally:
        sys.settrace(None)
        gc.enable()
    return bool(reached)


def with_statement(lock):
    with lock:
        pass


def async_with_statement(lock):
    async def main():
        async with lock:
            pass

    asyncio.run(main())


def exit_stack(lock):
    with contextlib.ExitStack() as stack:
        stack.enter_context(lock)


def interrupt_at_every_line(attempt, error_type, keep_frames=True):
    """Call attempt(line) for ever later lines, and return the exceptions, whose tracebacks keep all frames alive."""
    errors = []

    def handler():
        errors.append(error_type("the time limit is over"))
        raise errors[-1]

    for line in range(MAX_LINES):
        try:
            reached = run_with_handler(line, handler, attempt(line))
        except error_type as e:
            assert e is errors[-1]
            if not keep_frames:
                traceback.clear_frames(e.__traceback__)
        else:
            assert not reached, f"the exception was swallowed at {errors[-1].__traceback__.tb_frame}"
            assert line > 100
            return errors
    raise AssertionError("interrupted calls leave state behind, which makes each call longer")


@pytest.mark.slow
@pytest.mark.parametrize(
    "use, options, error_type",
    [
        (with_statement, {}, TimeoutError),
        pytest.param(with_statement, {"ttl": 600, "capacity": 1, "lock_delay": 600}, RuntimeError, marks=pytest.mark.full),
        (async_with_statement, {}, ValueError),
        pytest.param(exit_stack, {}, KeyboardInterrupt, marks=pytest.mark.full),
    ],
)
def test_exception_at_every_line_frees_the_lock(client, name, use, options, error_type):
    locks = []

    def attempt(line):
        locks.append(client.lock(f"{name}/{line}", **options))
        return lambda: use(locks[-1])

    errors = interrupt_at_every_line(attempt, error_type, keep_frames=use is not exit_stack)  # frames of contextlib refer to __exit__
    for lock in locks:
        until(lambda name=lock.name: free(name))
    for lock in locks:  # the objects and the client still work
        with lock:
            lock.check()
    assert errors


@pytest.mark.slow
def test_exception_at_every_line_leaves_the_object_usable_at_once(client, name):
    lock = client.lock(name)

    def attempt(_):
        with_statement(lock)
        return lambda: with_statement(lock)

    interrupt_at_every_line(attempt, TimeoutError)


@pytest.mark.full
@pytest.mark.parametrize("call", ["acquire", "once", "cron", "cron with a failure", "lead"])
def test_exception_at_every_line_of_other_calls(client, name, call):
    locks = []

    def attempt(line):
        lock = client.lock(f"{name}/{line}")
        locks.append(lock)
        return {
            "acquire": lock.acquire,
            "once": lambda: client.once(f"{name}/{line}", lambda *_: None, every=3600),
            "cron": lambda: client.once(f"{name}/{line}", lambda *_: None, cron="@yearly"),
            "cron with a failure": lambda: fail_and_skip(f"{name}/{line}"),
            "lead": lambda: client.lead(f"{name}/{line}", lambda _: None, retry=False),
        }[call]

    def fail_and_skip(job):
        with contextlib.suppress(ZeroDivisionError):
            client.once(job, lambda *_: 1 / 0, cron="@yearly", attempts=1)
        assert not client.once(job, print, cron="@yearly", attempts=1)

    error_type = KeyboardInterrupt if call == "cron with a failure" else TimeoutError  # with attempts, an Exception may be retried
    errors = interrupt_at_every_line(attempt, error_type)
    if call == "acquire":
        locks.pop().release()

    for lock in locks:
        until(lambda name=lock.name: not has_leader(name) if call == "lead" else free(name))
    assert errors


def has_leader(name):
    try:
        return "leader" in rpc("ShowElection", name=name)["election"]
    except conch.ConchError as e:
        assert e.code == "NOT_FOUND", e
        return False


@pytest.mark.slow
@pytest.mark.parametrize(
    "call", ["put", *[pytest.param(call, marks=pytest.mark.full) for call in ("release", "same object", "same name", "other name")]]
)
def test_call_at_every_line_does_not_deadlock(client, name, call):
    lock, codes = client.lock(name), set()
    calls = {
        "release": lock.release,
        "put": lambda: lock.put(name, "from the handler"),
        "same object": lambda: with_statement(lock),
        "same name": lambda: with_statement(client.lock(name)),
        "other name": lambda: with_statement(client.lock(name + "/other")),
    }

    def handler():
        try:
            calls[call]()
            codes.add("done")
        except conch.ConchError as e:
            codes.add(e.code)

    def work():
        with contextlib.suppress(conch.Lost) if call == "release" else contextlib.nullcontext(), lock:
            lock.put(name, "from the body")

    line = 0
    while run_with_handler(line, handler, work):
        line += 1
    refusal = {"release": [], "put": ["NOT_HOLDER"], "same object": ["INVALID_ARGUMENT"], "same name": ["DEADLOCK"], "other name": []}
    assert {"done", *refusal[call]} <= codes <= {"done", "NOT_HOLDER", *refusal[call]}
    until(lambda: free(name))


@pytest.mark.parametrize("error_type", [TimeoutError, ValueError, InterruptedError])
def test_exception_of_a_real_signal_reaches_a_waiter(client, name, error_type):
    def handler(*_):
        raise error_type("from the handler")

    def interrupt():
        until(lambda: shown(name).get("waiterCount"))
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    previous = signal.signal(signal.SIGUSR1, handler)
    try:
        with conch.lock(name), pytest.raises(error_type, match="from the handler"):
            threading.Thread(target=interrupt).start()
            client.lock(name).acquire(timeout=600)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    until(lambda: free(name))


def test_only_a_lock_from_acquire_stays_held_without_a_reference(client, name, caplog):
    client.lock(name + "/acquired").acquire()
    kept = client.lock(name + "/kept").__enter__()
    client.lock(name + "/dropped").__enter__()
    gc.collect()
    until(lambda: free(name + "/dropped") and f"releasing '{name}/dropped', whose __exit__ was not called" in caplog.text)
    assert not free(name + "/acquired") and not free(name + "/kept")
    kept.__exit__(None, None, None)
    assert free(name + "/kept")


@pytest.mark.parametrize("kept", ["lock", "yielded"])
def test_a_lock_outlives_its_exit_stack_while_it_can_be_reached(client, name, caplog, kept):
    with contextlib.ExitStack() as stack:
        objects = {"lock": client.lock(name, ttl=600)}
        objects["yielded"] = stack.enter_context(objects["lock"])
        stack.pop_all()
    objects = [objects[kept]]
    until(lambda: f"keeping '{name}'" in caplog.text)
    objects[0].check()
    assert not free(name)
    objects.clear()
    until(lambda: gc.collect() >= 0 and free(name))
    assert caplog.text.count(f"keeping '{name}'") == 1


def test_an_exception_before_the_first_line_of_exit_frees_a_reachable_lock(client, name):
    def trace(frame, *_):
        if frame.f_code.co_name == "__exit__" and frame.f_code.co_filename.startswith(str(PACKAGE)):
            raise TimeoutError

    lock = client.lock(name, ttl=600)
    try:
        with pytest.raises(TimeoutError), lock:
            sys.settrace(trace)
    finally:
        sys.settrace(None)
    until(lambda: free(name))


def test_a_stored_exit_method_does_not_end_another_lock(client, name):
    first, second, canary = (client.lock(f"{name}/{i}") for i in range(3))
    with contextlib.ExitStack() as stack:
        first.__enter__()
        stack.push(first)
        second.__enter__()
    canary.__enter__()
    del canary, stack
    gc.collect()
    until(lambda: free(f"{name}/2"))
    second.check()
    second.__exit__(None, None, None)
    with raises("NOT_HOLDER"):
        first.check()


def test_release_at_exit(name):
    python(f"""
import atexit, conch
first, second = conch.lock("{name}/1", ttl=600), conch.lock("{name}/2", ttl=600)
first.acquire(), second.acquire()
atexit.register(first.release)

class Owner:
    def __del__(self, release=second.release):  # it runs after the interpreter has stopped the other threads
        release()

owner = Owner()
""")
    assert free(name + "/1") and free(name + "/2")


def test_a_process_without_threads_can_read_but_not_lock(client, name, monkeypatch):
    monkeypatch.setattr("conch._engine._start_native_thread", lambda *_: False)
    assert client.get(name) is None
    with pytest.raises(RuntimeError, match="cannot start a thread"):
        client.lock(name).acquire()


def test_finalizers_on_the_thread_of_the_engine_do_not_stop_it(name):
    printed = python(f"""
import gc, conch, support

class Export:
    def __init__(self, client):
        self.client, self.rows = client, self.read()
        next(self.rows)

    def read(self):
        with self.client.lock("{name}", ttl=600):
            yield

class Owner:
    def __init__(self, client):
        self.client, self.cycle = client, self

    def __del__(self):
        try:
            self.client.get("key")
        except RuntimeError as e:
            print(e)
        self.client.close()
        print("closed")

gc.disable()
with conch.Client() as client:
    for create in Export, Owner:
        create(client)
        collected = conch._events._Event()
        client._engines.current.post(lambda: (gc.collect(), collected.set()))
        assert collected.wait(60)
        support.until(lambda: support.free("{name}"))
""")
    assert printed.splitlines() == ["conch cannot wait for the cluster in a finalizer: only release and close work there", "closed"]


def test_fork_while_the_engine_sends_raises_nothing_in_the_child():
    python("""
import os, sys, threading, conch

def send():
    while True:
        conch.get("key")

conch.get("key")
for _ in range(3):
    threading.Thread(target=send, daemon=True).start()
sys.unraisablehook = lambda _: os._exit(1)
for _ in range(30):
    child = os.fork()
    if not child:
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
""")
