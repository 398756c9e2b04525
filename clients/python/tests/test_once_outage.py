"""Calls of once that begin or end while the cluster is unavailable."""

import asyncio
import contextlib
import json
import ssl
from concurrent.futures import ThreadPoolExecutor

import conch
import pytest
from conch import _closing, _dispatcher, _once, _schedule
from relay import Relay
from support import TIMEOUT, cli, free, raises, rpc, until


def test_the_job_runs_when_the_cluster_returns(relay, relayed, name, monkeypatch, caplog):
    relay.cut()
    with ThreadPoolExecutor(1) as threads:
        with monkeypatch.context() as outage:
            outage.setattr(_dispatcher, "_SILENCE_TIMEOUT", 0.1)
            call = threads.submit(relayed.once, name, lambda *_: "done", cron="@yearly", zone="UTC")
            until(lambda: "waiting for the cluster" in caplog.text or call.done())
        relay.heal()
        assert call.result(TIMEOUT).value == "done"


def test_the_wait_ends_with_the_grace_time(relay, relayed, name, monkeypatch):
    monkeypatch.setattr(_dispatcher, "_SILENCE_TIMEOUT", 0.1)
    relay.cut()
    with raises("UNAVAILABLE"):
        relayed.once(name, print, cron="@yearly", zone="UTC", grace=2)


def runs(name):
    return [(run.get("attempt", 1), run.get("exit")) for run in json.loads(conch.get(f"once/{name}"))["runs"]]


@contextlib.contextmanager
def outage_at_the_end_of_a_job(relay, relayed, name, monkeypatch, caplog, error=None):
    """Yield the call and the lock of a job that has ended under its lock, in an outage that has since cost the lock."""
    locks = []

    def job(lock, _):
        locks.append(lock)
        outage.setattr(_dispatcher, "_SILENCE_TIMEOUT", 0.1)
        relay.cut()
        if error:
            raise error
        return "done"

    monkeypatch.setattr(_once, "_OUTAGE_PAUSE", 0.05)
    with ThreadPoolExecutor(1) as threads:
        with monkeypatch.context() as outage:
            call = threads.submit(relayed.once, name, job, cron="@yearly", zone="UTC", attempts=1 if error else 2)
            until(lambda: "waiting for the cluster to record" in caplog.text or "not be recorded" in caplog.text)
        locks[0]._hold().deadline = 0
        assert not locks[0].locked()
        yield call, locks[0]


@pytest.mark.parametrize("error", [None, OSError("the job has failed")], ids=["success", "failure"])
def test_a_result_is_recorded_after_an_outage_before_the_lock_passes_on(relay, relayed, name, monkeypatch, caplog, error):
    with outage_at_the_end_of_a_job(relay, relayed, name, monkeypatch, caplog, error) as (call, _):
        relay.operations.clear()
        relay.heal()
        assert call.exception(TIMEOUT) is error and (error or (call.result().value, call.result().record_error) == ("done", None))
    until(lambda: free(name))
    relayed.close()  # waits for the log
    assert runs(name) == [(1, 1 if error else 0)] and "lost lock" not in caplog.text
    assert relay.operations.index("txn") < relay.operations.index("closeSession")


def test_a_late_result_leaves_a_later_attempt_alone(relay, relayed, name, monkeypatch, caplog):
    with outage_at_the_end_of_a_job(relay, relayed, name, monkeypatch, caplog) as (call, lock):
        rpc("CloseSession", session=lock.session)
        with pytest.raises(ZeroDivisionError):
            conch.once(name, lambda *_: 1 / 0, cron="@yearly", zone="UTC", attempts=2)
        before = conch.get(f"once/{name}")
        relay.heal()
        assert call.result(TIMEOUT).value == "done"
    assert conch.get(f"once/{name}") == before


def test_the_tries_to_record_a_result_end_with_the_grace_time(relay, relayed, name, monkeypatch):
    def job(lock, _):
        lock._hold().ttl = 0  # the tries last for at least the TTL
        for module in _closing, _dispatcher:
            monkeypatch.setattr(module, "_SILENCE_TIMEOUT", 0.1)
        relay.cut()
        return "done"

    result = relayed.once(name, job, cron="@yearly", zone="UTC", grace=1)
    assert (result.value, result.record_error.code) == ("done", "UNAVAILABLE")


def test_a_cancelled_job_does_not_wait_for_the_end_of_an_outage(relay, name, monkeypatch):
    async def job(*_):
        monkeypatch.setattr(_dispatcher, "_SILENCE_TIMEOUT", 0.1)
        relay.cut()
        await asyncio.wait_for(asyncio.sleep(TIMEOUT), 0)

    async def main():
        async with asyncio.timeout(TIMEOUT):
            with pytest.raises(TimeoutError):
                await conch.AsyncClient(relay.endpoint).once(name, job, cron="@yearly", zone="UTC")

    asyncio.run(main())


@pytest.mark.parametrize("cause", ["certificate verify failed", "does not use TLS"])
def test_wrong_tls_settings_are_no_outage(name, tmp_path, monkeypatch, caplog, cause):
    cli("certs", "create", "--dir", tmp_path, "--node=n1=127.0.0.1", "--client=ann")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(tmp_path / "n1.pem", tmp_path / "n1.key")
    monkeypatch.setenv("CONCH_CACERT", str(tmp_path / "clients-ca.pem"))
    monkeypatch.setattr(_dispatcher, "_SILENCE_TIMEOUT", 2.0)
    with contextlib.closing(Relay(tls=context)) as relay:
        with conch.Client(relay.endpoint if "certificate" in cause else None) as client, pytest.raises(conch.ConchError, match=cause):
            client.once(name, print, cron="@yearly", zone="UTC", grace=10)
    assert "waiting for the cluster" not in caplog.text


@pytest.mark.parametrize(
    ("fields", "seconds"),
    [
        ({"cron": "30 2 * * *"}, 600),
        ({"cron": "*/5 * * * *"}, 30),
        ({"cron": "@daily", "graceMs": 3_600_000}, 3600),
        ({"everyMs": 60_000}, 30),
        ({"everyMs": 60_000, "graceMs": 3_600_000}, 60),
    ],
)
def test_the_wait_follows_the_schedule(fields, seconds):
    assert _schedule._outage_wait(fields) == seconds
