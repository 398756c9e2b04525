"""A leader tells the cluster that its work has failed, and no retried error stays hidden."""

import asyncio
import sys

import conch
import pytest
from conch import _retry_log
from support import python, rpc, spy, until


def endings(name):
    return [(term["ended"], term.get("reason", "")) for term in rpc("ElectionHistory", name=name)["tenures"]]


def test_leader_reports_failures_until_a_success(client, name):
    client.lead(name, lambda leader: None)
    with pytest.raises(ValueError):
        client.lead(name, lambda leader: int("a secret"))
    with pytest.raises(SystemExit), client.elect(name):
        sys.exit(3)
    for stop in KeyboardInterrupt(), asyncio.CancelledError(), SystemExit(0):
        with pytest.raises(type(stop)), client.elect(name):
            raise stop
    client.lead(name, lambda leader: None)
    client.lead(name, lambda leader: None)
    reasons = ["failed: the function raised ValueError", "failed: the function raised SystemExit", "stopped", "stopped", "stopped", ""]
    assert endings(name) == [("END_CLOSED", ""), *[("END_RELEASED", reason) for reason in reasons], ("END_CLOSED", "")]


@pytest.mark.parametrize("option", ["retry=True", "attempts=2"])
def test_retried_error_of_a_job_is_printed_by_default(name, option):
    job = "lambda lock, run: 1 / (run.attempt - 1)"
    output = python(f"import conch, sys; sys.stderr = sys.stdout; conch.once({name!r}, {job}, every=366 * 86400, {option})")
    assert output == f"job {name!r}: ZeroDivisionError: division by zero; this attempt has failed\n"


def test_watch_reports_a_rejected_credential_and_resumes(client, name, caplog):
    rejections = []

    def reject(method, body):
        if len(rejections) < 5:
            rejections.append(method)
            raise conch.ConchError("UNAUTHENTICATED", "the token has expired")

    values = client.watch_leader(name)
    assert next(values) is None
    spy(client, reject)
    with conch.elect(name, value="here"):
        assert next(values) == "here"
    until(lambda: caplog.messages)
    assert caplog.messages == [f"{name!r}: ConchError: the token has expired (UNAUTHENTICATED); retrying until the credential is accepted"]


def test_lasting_cause_is_repeated_at_a_low_rate(monkeypatch):
    log, logged_at = _retry_log._RetryLog(), []
    monkeypatch.setattr(_retry_log, "_log_later", lambda *_: logged_at.append(_retry_log._now()))
    for second in range(70):
        monkeypatch.setattr(_retry_log, "_now", lambda second=second: second)
        log.warn("%r: %s", "name", OSError("first" if second < 65 else "second"))
    assert logged_at == [0, 30, 60, 65]
