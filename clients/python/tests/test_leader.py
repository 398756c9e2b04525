"""The move to the Raft leader. Relays to one node pass for the nodes of a cluster."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import conch
import pytest
from conch import _renewals, _router
from relay import DROP, Relay
from support import TIMEOUT, shown, until


class Cluster:
    """Three nodes, of which the first is the leader until the test elects another."""

    def __init__(self):
        self.nodes = [Relay() for _ in range(3)]
        self.endpoints = [node.endpoint for node in self.nodes]
        self._leader = self.endpoints[0]
        for node in self.nodes:
            node.on_response = lambda response, name=node.endpoint: self._rewrite(name, response)

    def _rewrite(self, name, response):
        if "hello" in response:
            response["hello"].update(node=name, leader={"endpoint": self._leader})

    def elect(self, index):
        self._leader = self.endpoints[index]
        for node in self.nodes:
            node.push({"leader": {"node": "leader"}})  # a node may not know the address at first
            node.push({"leader": {"endpoint": self._leader}})

    def used_by(self, client):
        """Return the index of the node that serves a call."""
        before = [node.operations.count("range") for node in self.nodes]
        client.get("key")
        return max(i for i, node in enumerate(self.nodes) if node.operations.count("range") > before[i])

    def close(self):
        for node in self.nodes:
            node.close()


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setattr(_router, "_MIN_MOVE_DELAY", 0)
    monkeypatch.setattr(_router, "_MAX_MOVE_DELAY", 0)
    with contextlib.closing(Cluster()) as cluster:
        yield cluster


def test_a_new_client_moves_to_the_leader(cluster):
    cluster.elect(2)
    with conch.Client(cluster.endpoints) as client:
        until(lambda: cluster.used_by(client) == 2)
    assert [node.accepted for node in cluster.nodes] == [1, 0, 1]


def test_a_move_keeps_a_lock_a_place_and_a_request(name, cluster):
    def take(client):
        with client.lock(name) as taken:
            return taken.token

    with ThreadPoolExecutor() as pool, conch.Client(cluster.endpoints) as client, conch.Client() as rival:
        with client.lock(name) as lock:
            first = pool.submit(take, client)
            until(lambda: len(shown(name).get("waiters", ())) == 1)
            second = pool.submit(take, rival)
            until(lambda: len(shown(name).get("waiters", ())) == 2)
            cluster.nodes[0].on_request = lambda operation, _: DROP if operation == "txn" else None
            write = pool.submit(lock.put, name, "written")
            until(lambda: "txn" in cluster.nodes[0].operations)
            cluster.elect(1)
            write.result(TIMEOUT)
            assert "txn" in cluster.nodes[1].operations and rival.get(name) == "written"
        assert lock.token < first.result(TIMEOUT) < second.result(TIMEOUT)


def test_a_move_waits_for_a_resize(name, cluster):
    follower, leader = cluster.nodes[:2]
    with ThreadPoolExecutor() as pool, conch.Client(cluster.endpoints) as client:
        client.get(name)
        withheld = []
        follower.on_response = lambda response: (withheld.append(response) or DROP) if "resizeSemaphore" in response else None
        resize = pool.submit(client.resize, name, 2)
        until(lambda: withheld)
        cluster.elect(1)
        until(lambda: leader.operations.count("whoAmI") > 1 or resize.done())
        follower.push(withheld[0])
        resize.result(TIMEOUT)
        until(lambda: cluster.used_by(client) == 1)
    assert "resizeSemaphore" not in leader.operations and leader.accepted == 1


def test_a_flapping_leader_causes_one_move(cluster, monkeypatch):
    monkeypatch.setattr(_router, "_MOVE_INTERVAL", 10 * TIMEOUT)
    cluster.elect(1)
    with conch.Client(cluster.endpoints) as client:
        until(lambda: cluster.used_by(client) == 1)
        for turn in range(30):
            cluster.elect(turn % 3)
            assert [cluster.used_by(client), cluster.used_by(client)] == [1, 1]
    assert [node.accepted for node in cluster.nodes] == [1, 1, 0]


def test_no_move_follows_a_failover_at_once(cluster):
    with conch.Client(cluster.endpoints) as client:
        assert cluster.used_by(client) == 0
        cluster.nodes[0].cut()
        assert cluster.used_by(client) == 1
        cluster.elect(2)
        assert {cluster.used_by(client) for _ in range(50)} == {1}
    assert cluster.nodes[2].accepted == 0


def test_the_client_follows_each_leader_that_lasts(cluster, monkeypatch):
    monkeypatch.setattr(_router, "_MOVE_INTERVAL", 0.05)
    with conch.Client(cluster.endpoints) as client:
        for leader in 0, 2, 1, 0:
            cluster.elect(leader)
            until(lambda leader=leader: cluster.used_by(client) == leader)


def test_an_unlisted_leader_gets_no_connection(cluster):
    cluster.elect(2)
    with conch.Client(cluster.endpoints[:2]) as client:
        assert {cluster.used_by(client) for _ in range(20)} == {0}
    assert [node.accepted for node in cluster.nodes] == [1, 0, 0]


def test_the_client_returns_to_its_first_node_if_the_leader_is_unreachable(cluster, monkeypatch):
    monkeypatch.setattr(_router, "_MOVE_INTERVAL", 0.05)
    first, _, leader = cluster.nodes
    cluster.elect(2)
    first.cut()
    leader.cut()
    with conch.Client(cluster.endpoints) as client:
        until(lambda: cluster.used_by(client) == 1 and leader.accepted)
        first.heal(on_response=first.on_response)
        until(lambda: cluster.used_by(client) == 0)


def test_a_client_stays_if_it_could_not_attach_its_sessions_in_time(name, cluster, monkeypatch):
    monkeypatch.setattr(_router, "_MOVE_INTERVAL", 0.05)
    monkeypatch.setattr(_renewals, "_ATTACH_TIME", 101)  # the TTL is 300 s
    with conch.Client(cluster.endpoints) as client:
        with client.lock(name):
            cluster.elect(1)
            assert {cluster.used_by(client) for _ in range(20)} == {0}
        until(lambda: cluster.used_by(client) == 1)


@pytest.mark.parametrize("ttl, step", [(10, 104_166_666), (0.5, 5_208_333), (60, 625_000_000)])
def test_keep_alives_are_due_on_the_grid_of_the_go_client(ttl, step, monkeypatch):
    """The steps are in nanoseconds."""
    for wall in range(1_800_000_000 * 10**9, 1_800_000_001 * 10**9, 37_000_001):
        monkeypatch.setattr(_renewals.time, "time_ns", lambda wall=wall: wall)
        group = _renewals._Group(ttl, 0)
        group.begin_round(ttl, 0)
        assert group.next_round == pytest.approx((wall // step * step + 32 * step - wall) / 1e9, abs=1e-6)
