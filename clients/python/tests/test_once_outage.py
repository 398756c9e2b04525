"""Calls of once that begin while the cluster is unavailable."""

import contextlib
import ssl
from concurrent.futures import ThreadPoolExecutor

import conch
import pytest
from conch import _dispatcher, _schedule
from relay import Relay
from support import TIMEOUT, cli, raises, until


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
