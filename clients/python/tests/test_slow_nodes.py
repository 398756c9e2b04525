"""Keep-alives and writes while nodes are slow or silent."""

import math
import threading
from types import SimpleNamespace

import conch
import pytest
from conch import _keep_alive
from conch._clock import _now
from conch._hold_state import _HoldState
from conch._observer import _Observer
from support import TIMEOUT, until


class SlowCluster:
    """A session at nodes that respond only once their event is set. Its keep-alives are overdue after 0.1 s."""

    def __init__(self, name, count):
        self.endpoints = [f"{name}.invalid:{i + 1}" for i in range(count)]  # nothing connects to them
        self.responds = [threading.Event() for _ in range(count)]
        self.asked = []
        self._runtime = conch.Client(self.endpoints)._runtimes.current
        self._runtime.transport.exchange = self._exchange
        self.hold = _HoldState(self._runtime.transport, SimpleNamespace(kind="locks", name="a", ttl=0.6), lambda: None)
        self._observer = _Observer(self.hold)

    def _exchange(self, endpoint, method, body, *_, **__):
        self.asked.append(endpoint)
        self.responds[self.endpoints.index(endpoint)].wait(TIMEOUT)
        return {"alive": body["sessions"]}

    def renew(self):
        self._runtime.sessions._keep_alive([self._observer])

    def best(self):
        return self.endpoints.index(self._runtime.transport._best())


@pytest.fixture
def cluster(name):
    cluster = SlowCluster(name, 12)
    yield cluster
    for event in cluster.responds:
        event.set()


def test_seven_other_nodes_get_the_next_keep_alive(cluster, monkeypatch):
    monkeypatch.setattr(_keep_alive, "_now", lambda: _now() + TIMEOUT)  # the first keep-alive stays recent on a busy machine
    cluster.renew()
    until(lambda: cluster.asked)
    cluster.renew()
    until(lambda: len(cluster.asked) >= 8)
    assert sorted(cluster.asked) == sorted(cluster.endpoints[:8]), "the first node, which has yet to respond, is not asked again"


def test_a_node_is_left_only_while_another_responds_sooner(cluster):
    cluster.renew()
    cluster.renew()
    assert cluster.best() == 0
    cluster.responds[4].set()
    until(lambda: cluster.hold.deadline < math.inf)
    assert cluster.best() == 4
    cluster.responds[0].set()
    until(lambda: cluster.best() == 0)


def test_a_late_response_counts_from_its_request(cluster, monkeypatch):
    sent = _now()
    monkeypatch.setattr(_keep_alive, "_now", lambda: sent)
    cluster.renew()
    cluster.responds[0].set()
    until(lambda: cluster.hold.deadline < math.inf)
    assert cluster.hold.deadline - sent == pytest.approx(0.54)


def test_a_response_after_the_deadline_revives_no_session(cluster):
    cluster.renew()
    deadline = cluster.hold.deadline = _now()
    cluster.responds[0].set()
    assert cluster.hold.ended.wait(TIMEOUT)
    assert cluster.hold.deadline == deadline


@pytest.mark.deadline
def test_the_timeout_of_a_write_grows_with_its_size(client, name):
    timeouts, attempt = [], client._transport.attempt

    def observed(method, body, timeout, **options):
        if method == "Txn":
            timeouts.append(timeout)
        return attempt(method, body, timeout, **options)

    client._transport.attempt = observed
    with client.lock(name, ttl=60) as lock:
        lock.put(name, "x")
        lock.put(name, "x" * 1_400_000)
    assert timeouts[0] < 3 and timeouts[-1] >= 11
