"""Races between threads. Each test pauses one thread at the worst moment, and lets another thread run."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from conch import _lock
from support import TIMEOUT, break_lock, until


class Pause:
    def __init__(self):
        self.reached, self.over = threading.Event(), threading.Event()

    def wait(self):
        self.reached.set()
        self.over.wait(TIMEOUT)


@pytest.fixture
def pause():
    """Ends with the test at the latest, because the client's engine may be waiting in it."""
    pause = Pause()
    yield pause
    pause.over.set()


def test_acquire_returns_while_the_engine_checks_the_guard(client, name, pause):
    lock = client.lock(name, ttl=600)
    remember = lock._lock.holds.remember

    def pause_engine_before_delivery(caller, hold):
        remember(caller, hold)
        if hold:
            is_over = hold.guard.is_over
            hold.guard.is_over = lambda: pause.wait() or is_over()
            assert pause.reached.wait(TIMEOUT)

    lock._lock.holds.remember = pause_engine_before_delivery
    assert lock.acquire()
    pause.over.set()
    lock.put(name, "the engine has continued")


def test_a_loss_just_before_acquire_returns_is_reported(client, name, pause):
    losses = []
    lock = client.lock(name, ttl=600, on_lost=losses.append)
    remember = lock._lock.holds.remember

    def lose_before_delivery(caller, hold):
        remember(caller, hold)
        if hold:
            report = hold.handle_end
            hold.handle_end = lambda: report() or pause.wait()
            break_lock(lock)
            assert pause.reached.wait(TIMEOUT)

    lock._lock.holds.remember = lose_before_delivery
    assert lock.acquire()
    pause.over.set()
    until(lambda: losses)


@pytest.mark.parametrize("release", [lambda lock, _: lock.release(), lambda _, hold: hold.give_back()], ids=["release", "give_back"])
def test_two_releases_at_once_are_no_loss(client, name, release):
    lock = client.lock(name, ttl=600)
    assert lock.acquire()
    hold, this_thread = lock._hold(), threading.current_thread()
    is_live = hold.is_live

    def release_in_another_thread():
        if threading.current_thread() is this_thread:
            hold.is_live = is_live
            with ThreadPoolExecutor(1) as other:
                other.submit(hold.give_back).result()
        return is_live()

    hold.is_live = release_in_another_thread
    release(lock, hold)
    assert not hold._was_lost


def test_two_threads_first_use_a_lock_after_a_fork(client, name, monkeypatch):
    lock, new_holds = client.lock(name, ttl=600), _lock._Holds
    lock._lock.holds.process = 0  # as in a forked process

    def acquire_in_another_thread(exclusive):
        monkeypatch.setattr(_lock, "_Holds", new_holds)
        with ThreadPoolExecutor(1) as other:
            assert other.submit(lock.acquire).result()
        return new_holds(exclusive)

    monkeypatch.setattr(_lock, "_Holds", acquire_in_another_thread)
    assert not lock.acquire(blocking=False)
    assert lock.locked()
