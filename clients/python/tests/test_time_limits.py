"""A signal that interrupts a loop inside a with statement frees the lock."""

import gc
import inspect
import signal

import pytest
from support import free, until


@pytest.fixture
def time_limit():
    """A function that starts a limit of CPU time, which can therefore end only inside a busy loop."""

    def interrupt(*_):
        raise TimeoutError

    before = signal.signal(signal.SIGVTALRM, interrupt)
    yield lambda: signal.setitimer(signal.ITIMER_VIRTUAL, 0.05)
    signal.signal(signal.SIGVTALRM, before)


def test_an_interrupted_loop_frees_a_shared_lock(client, name, time_limit):
    lock = client.lock(name, ttl=600)
    with pytest.raises(TimeoutError), lock:
        time_limit()
        for i in range(10**10):
            if i < 0:
                print(i)
    assert free(name)


def test_a_lock_that_its_with_statement_creates_is_freed(client, name, time_limit):
    def task():
        with client.lock(name, ttl=600):
            time_limit()
            for i in range(10**10):
                if i < 0:
                    print(i)

    with pytest.raises(TimeoutError):
        task()
    gc.collect()
    until(lambda: free(name))


def test_a_lock_stays_held_after_the_same_calls_as_those_of_a_skipped_exit(client, name, caplog):
    """ExitStack.pop_all makes these calls, as any helper may. The program goes on using the lock."""
    lock = client.lock(name, ttl=600)
    undo = inspect.getattr_static(type(lock), "__exit__").__get__(lock, type(lock))
    lock.__enter__()
    del undo
    until(lambda: f"keeping {name!r}" in caplog.text)
    assert lock.locked() and not free(name)
    lock.release()
