"""Calls of once that begin while the cluster is unavailable."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from conch import _dispatcher, _schedule
from support import TIMEOUT, raises, until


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
