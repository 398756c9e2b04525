"""A leader tells the cluster that its work has failed, and no retried error stays hidden."""

import asyncio
import contextlib
import sys
from unittest import mock

import conch
import pytest
from conch import _retry_log
from support import TIMEOUT, async_until, cli, python, raises, rpc, until


def endings(name):
    return [(term["ended"], term.get("reason", "")) for term in rpc("ElectionHistory", name=name)["tenures"]]


def test_leader_reports_failures_until_a_success(client, name):
    client.lead(name, lambda leader: None)
    with pytest.raises(ValueError):
        client.lead(name, lambda leader: int("a secret"), retry=False)
    with pytest.raises(SystemExit), client.elect(name):
        sys.exit(3)
    for stop in KeyboardInterrupt(), asyncio.CancelledError(), SystemExit(0):
        with pytest.raises(type(stop)), client.elect(name):
            raise stop
    client.lead(name, lambda leader: None)
    client.lead(name, lambda leader: None)
    reasons = ["failed: the function raised ValueError", "failed: the function raised SystemExit", "stopped", "stopped", "stopped", ""]
    assert endings(name) == [("END_CLOSED", ""), *[("END_RELEASED", reason) for reason in reasons], ("END_CLOSED", "")]


@pytest.mark.parametrize("error", [OSError("the database is down"), conch.NotGranted("HELD", "another lock")], ids=["own", "other lock"])
def test_lead_campaigns_again_and_logs_the_traceback(name, caplog, error):
    async def work(leader):
        if leader.term < 3:
            raise error
        return leader.term

    assert asyncio.run(conch.AsyncClient().lead(name, work)) == 3
    until(lambda: caplog.records)
    assert caplog.messages == [f"election {name!r}: {type(error).__name__}: {error}; campaigning again"]
    assert caplog.records[0].exc_info[1] is error
    assert [reason for _, reason in endings(name)] == [f"failed: the function raised {type(error).__name__}"] * 2 + [""]


def test_lead_repeats_a_rejected_campaign(relay, relayed, name):
    relay.reject("openSession", "PERMISSION_DENIED", times=1)
    assert relayed.lead(name, lambda leader: leader.term) == 1 and relay.operations.count("openSession") == 2


def test_lead_ends_when_another_term_cannot_help(client, name):
    with pytest.raises(SystemExit):
        client.lead(name, lambda leader: sys.exit(0))
    with pytest.raises(TypeError, match="use AsyncClient.lead"):
        client.lead(name, lambda leader: asyncio.Future(loop=mock.Mock()))
    with raises("INVALID_ARGUMENT"):
        client.lead(name, print, priority=5000)
    with conch.elect(name), raises("HELD"):
        client.lead(name, print, wait=0)
    with raises("CLOSED"):
        client.lead(name, lambda leader: client.close())


def test_error_that_ends_a_background_task_is_printed_by_default(name):
    task = f"asyncio.wait([asyncio.ensure_future(conch.AsyncClient().lead({name!r}, lambda leader: 1 / 0, ttl=600, retry=False))])"
    output = python(f"import asyncio, conch, sys\nsys.stderr = sys.stdout\nasync def main(): await {task}\nasyncio.run(main())")
    assert f"election {name!r}: ZeroDivisionError: division by zero; no longer campaigning\nTraceback" in output
    assert "in <lambda>" in output


@pytest.mark.parametrize("option", ["retry=True", "attempts=2"])
def test_retried_error_of_a_job_is_printed_by_default(name, option):
    job = "lambda lock, run: 1 / (run.attempt - 1)"
    output = python(f"import conch, sys; sys.stderr = sys.stdout; conch.once({name!r}, {job}, every=366 * 86400, {option})")
    assert output.startswith(f"job {name!r}: ZeroDivisionError: division by zero; this attempt has failed\nTraceback")
    assert "in <lambda>" in output


def test_watch_reports_a_rejected_credential_and_resumes(relay, relayed, name, caplog):
    values = relayed.watch_leader(name)
    assert next(values) is None
    relay.reject("hello", "UNAUTHENTICATED", times=2)
    relay.disconnect()
    with conch.elect(name, value="here"):
        assert next(values) == "here"
    until(lambda: caplog.messages)
    assert caplog.messages == [f"{name!r}: ConchError: injected (UNAUTHENTICATED); retrying until the credential is accepted"]


def test_lasting_cause_is_repeated_at_a_low_rate(monkeypatch):
    log, logged_at = _retry_log._RetryLog(), []
    monkeypatch.setattr(_retry_log, "_log_later", lambda *_, **__: logged_at.append(_retry_log._now()))
    for second in range(70):
        monkeypatch.setattr(_retry_log, "_now", lambda second=second: second)
        log.warn("%r: %s", "name", OSError("first" if second < 65 else "second"))
    assert logged_at == [0, 30, 60, 65]


def test_lead_outlasts_the_cancellation_of_a_subtask(name, caplog):
    terms = []

    async def work(leader):
        terms.append(leader.token)
        subtask = asyncio.ensure_future(asyncio.Event().wait())
        if len(terms) == 1:
            subtask.cancel()
        await subtask

    async def main():
        async with conch.AsyncClient() as client:
            worker = asyncio.ensure_future(client.lead(name, work, lock_delay=0))
            await async_until(lambda: len(terms) == 2 or worker.done())
            assert not worker.done()
            worker.cancel()
            await asyncio.wait([worker])
            assert worker.cancelled() and len(terms) == 2

    asyncio.run(main())
    until(lambda: "was cancelled" in caplog.text)


def test_lead_without_retry_reports_the_cancellation_of_a_subtask(name):
    async def work(leader):
        subtask = asyncio.ensure_future(asyncio.Event().wait())
        subtask.cancel()
        await subtask

    with pytest.raises(RuntimeError, match="was cancelled"):
        asyncio.run(conch.AsyncClient().lead(name, work, retry=False))


@pytest.mark.parametrize("shutdown", [SystemExit(0), KeyboardInterrupt()], ids=repr)
@pytest.mark.parametrize("blocking", [True, False])
def test_shutdown_ends_lead_although_the_cleanup_fails(name, caplog, shutdown, blocking):
    def work(leader):
        if leader.term == 1:
            try:
                raise shutdown
            finally:
                raise OSError("cannot flush")

    with pytest.raises(type(shutdown)):
        conch.lead(name, work) if blocking else asyncio.run(conch.AsyncClient().lead(name, work))
    assert endings(name) == [("END_CLOSED", "")]
    until(lambda: "cannot flush; this happened during the shutdown" in caplog.text)


@pytest.mark.parametrize("deposed", [False, True], ids=["leading", "after a loss"])
@pytest.mark.parametrize("cleanup_fails", [True, False])
def test_cancellation_ends_lead_whatever_the_cleanup_does(name, deposed, cleanup_fails):
    async def main():
        waiting = asyncio.Event()

        async def work(leader):
            if leader.term > 1:
                return
            with contextlib.suppress(asyncio.CancelledError):
                if deposed:
                    cli("sessions", "end", leader.session, "--reason", "test")
                    await asyncio.sleep(TIMEOUT)
            with contextlib.suppress(asyncio.CancelledError):
                waiting.set()
                await asyncio.sleep(TIMEOUT)
            if cleanup_fails:
                raise OSError("cannot roll back")

        async with conch.AsyncClient() as client:
            worker = asyncio.ensure_future(client.lead(name, work, lock_delay=0))
            await asyncio.wait_for(waiting.wait(), TIMEOUT)
            worker.cancel()
            await asyncio.wait([worker])
            assert worker.cancelled()

    asyncio.run(main())
    assert len(endings(name)) == 1


def test_neither_a_timeout_nor_an_earlier_interrupt_passes_for_a_shutdown(name):
    def work(leader):
        if leader.term == 1:
            asyncio.run(asyncio.wait_for(asyncio.sleep(TIMEOUT), 0.001))
        return leader.term

    try:
        raise KeyboardInterrupt
    except KeyboardInterrupt:
        assert conch.lead(name, work) == 2


def test_async_leader_that_campaigns_against_itself_gets_an_error(name):
    async def work(leader):
        async with conch.elect(name):
            pass

    with raises("DEADLOCK"):
        asyncio.run(asyncio.wait_for(conch.AsyncClient().lead(name, work, retry=False), TIMEOUT))
