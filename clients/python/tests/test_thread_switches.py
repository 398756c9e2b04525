"""Races between threads. Each test pauses one thread at the worst moment, and lets another thread run."""

import gc
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from conch import _lock, _workers
from support import TIMEOUT, break_lock, spy, until


class Pause:
    def __init__(self):
        self.reached, self.over = threading.Event(), threading.Event()

    def wait(self):
        self.reached.set()
        self.over.wait(TIMEOUT)


@pytest.fixture
def pause():
    """Ends with the test at the latest, because all tests share the monitor's thread."""
    pause = Pause()
    yield pause
    pause.over.set()


def test_acquire_returns_while_the_monitor_checks_the_guard(client, name, pause):
    lock = client.lock(name, ttl=600)

    def pause_monitor(*_):
        if not pause.reached.is_set():
            guard = lock._hold().guard
            is_over = guard.is_over
            guard.is_over = lambda: pause.wait() or is_over()
            pause.reached.wait(TIMEOUT)

    spy(client, pause_monitor)
    assert lock.acquire()
    assert pause.reached.is_set()
    pause.over.set()
    until(lambda: lock._hold().observer._poll or not lock.locked())  # the monitor has continued
    lock.check()


def test_a_loss_just_before_acquire_returns_is_reported(client, name, pause):
    losses = []
    lock = client.lock(name, ttl=600, on_lost=losses.append)
    remember = lock._lock.holds.remember

    def lose_before_delivery(caller, hold):
        remember(caller, hold)
        if hold:
            report = hold.report_loss
            hold.report_loss = lambda: report() or pause.wait()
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


@pytest.mark.parametrize("allocations", range(6))
def test_a_background_job_ends_during_a_garbage_collection(allocations):
    workers, thresholds = _workers._Workers(), gc.get_threshold()
    workers._background = dict.fromkeys(range(20), workers._closes)

    def end_a_job(*_):
        workers._background.pop(19, None)

    gc.collect()
    dicts = [{} for _ in range(200)]  # a dict from the free list would start no collection
    gc.callbacks.append(end_a_job)
    gc.set_threshold(gc.get_count()[0] + allocations)
    try:
        closing = workers.closing_sessions()
    finally:
        gc.set_threshold(*thresholds)
        gc.callbacks.remove(end_a_job)
    del dicts
    assert closing[:19] == list(range(19))
