"""Once-per-period jobs. The server's tests cover the rules of the schedule."""

import asyncio
import json
import os
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta, timezone, tzinfo

import conch
import pytest
from support import TIMEOUT, break_lock, cli, free, python, raises

YEAR = 366 * 86400


def record(name):
    return json.loads(conch.get("once/" + name))


def test_a_call_is_skipped_while_the_job_runs_and_a_failed_job_is_retried(name):
    def flaky(lock, run):
        with ThreadPoolExecutor(1) as thread:
            other = thread.submit(conch.once, lock.name, lambda *_: None, every=YEAR).result()
        assert not other and other.run.exit is None
        if run.attempt == 1:
            raise OSError("first attempt")
        return "value"

    result = conch.once(name, flaky, every=YEAR, retry=True)
    assert result and (result.value, result.run.attempt, result.run.exit) == ("value", 2, 0)


def test_fields_of_newer_writers_survive(name):
    def extend(lock, run):
        extended = {**record(name), "future": [1]}
        extended["runs"][0]["future"] = 2
        cli("kv", "put", "once/" + name, json.dumps(extended))

    assert conch.once(name, extend, every=YEAR)
    got = record(name)
    assert (got["future"], got["runs"][0]["future"], got["runs"][0]["exit"]) == ([1], 2, 0)


def test_a_pause_during_a_run_ends_the_retries(name):
    def pause(lock, run):
        cli("jobs", "pause", name)
        raise conch.ConchError("FAILED", "before the pause")

    with raises("FAILED"):
        conch.once(name, pause, every=YEAR, retry=True)
    with conch.lock(name):
        assert conch.once(name, print, every=YEAR, retry=True).paused
    cli("jobs", "resume", name)
    resumed = conch.once(name, print, every=YEAR, retry=True)
    assert (resumed.ran, resumed.paused) == (False, False)


def test_a_job_that_is_removed_while_it_runs_stays_removed(name):
    assert conch.once(name, lambda lock, run: cli("jobs", "rm", name), every=YEAR)
    assert conch.get("once/" + name) is None


def test_a_job_that_loses_its_lock_has_no_result(name):
    def lose(lock, run):
        break_lock(lock)
        assert lock.wait_lost(TIMEOUT)

    with raises("CLAIM_BROKEN"):
        conch.once(name, lose, every=YEAR)
    assert record(name)["runs"][0]["exit"] is None


def test_not_granted_within_the_job_is_a_failure(name):
    def job(lock, run):
        with conch.lock(name, wait=0):
            pass

    with raises("HELD"):
        conch.once(name, job, every=YEAR)
    assert record(name)["runs"][0]["exit"] == 1


def test_a_cancelled_job_fails_without_a_retry(name):
    async def main():
        started = asyncio.Event()

        async def job(lock, run):
            started.set()
            await asyncio.Event().wait()

        task = asyncio.ensure_future(conch.AsyncClient().once(name, job, every=YEAR, retry=True, lock_delay=0))
        await started.wait()
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled() and record(name)["runs"][0]["exit"] == 130 and free(name)

    asyncio.run(main())


def test_an_invalid_call_does_not_use_up_the_period(name):
    for options in {"every": 0.5}, {"every": 60, "at": "24:00"}:
        with raises("INVALID_ARGUMENT"):
            conch.once(name, print, **options)
    for job, problem in (lambda: None, "two arguments"), (lambda lock, run: (yield), "generator function"):
        with pytest.raises(TypeError, match=problem):
            conch.once(name, job, every=YEAR)
    assert conch.once(name, lambda *_: None, every=YEAR)


@pytest.mark.parametrize("count, value", [(16, "v"), (4, "v" * 254)], ids=["many", "long"])
def test_the_record_names_the_host_even_without_default_labels(name, count, value):
    labels = {f"k{i}": value for i in range(count)}
    assert conch.once(name, lambda *_: None, every=YEAR, labels=labels).run.host == os.uname().nodename


def test_a_result_that_cannot_be_recorded_is_reported(name, caplog):
    result = conch.once(name, lambda lock, run: cli("kv", "put", "once/" + name, "text") and "value", every=YEAR)
    assert (result.value, result.record_error.code) == ("value", "INVALID_ARGUMENT")
    assert "could not be recorded" in caplog.text


class Unnamed(tzinfo):
    def utcoffset(self, _):
        return timedelta(hours=-3, minutes=-30)

    def dst(self, _):
        return timedelta()


@pytest.mark.parametrize("at", ["00:00", "02:30", "23:45"])
@pytest.mark.parametrize("zone", [timezone(timedelta(hours=5, minutes=30)), Unnamed()], ids=["offset", "unnamed"])
def test_a_week_begins_on_monday_in_a_zone_without_a_name(name, zone, at):
    run = conch.once(name, lambda *_: None, every=timedelta(weeks=1), at=at, zone=zone).run
    assert (f"{run.begin.astimezone(zone):%u %H:%M}", run.end - run.begin) == (f"1 {at}", timedelta(weeks=1))


def test_an_offset_shares_its_periods_with_the_named_zone(name):
    schedule = {"every": YEAR, "at": "00:15"}
    run = conch.once(name, lambda *_: None, zone="Asia/Kolkata", **schedule).run
    assert conch.once(name, print, zone=timezone(timedelta(hours=5, minutes=30)), **schedule).run == run


def test_a_period_of_an_hour_ignores_the_offset(name):
    assert conch.once(name, lambda *_: None, every=3600, zone=Unnamed()).run.begin.minute == 0


@pytest.mark.parametrize("variable", ["IST-5:30", "CET-1CEST,M3.5.0,M10.5.0/3", "<+0545>-5:45", "PST"])
def test_a_machine_whose_zone_has_no_name_uses_its_offset(name, monkeypatch, variable):
    monkeypatch.setenv("TZ", variable)
    begin = f"conch.once({name!r}, lambda *_: None, every=86400, at='12:30', ttl=600).run.begin"
    assert python(f"import conch; print({begin}.astimezone().time())") == "12:30:00\n"


def test_a_period_ends_at_the_local_time_after_the_offset_has_changed(name):
    change = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=1)

    class Changing(Unnamed):
        def fromutc(self, t):
            utc = t.replace(tzinfo=UTC)
            return utc.astimezone(timezone(timedelta(hours=-4 if utc < change else -5)))

    at = f"{(change - timedelta(hours=12)).astimezone(Changing()):%H:%M}"
    run = conch.once(name, lambda *_: None, every=86400, at=at, zone=Changing()).run
    assert run.end - run.begin == timedelta(hours=25)


@pytest.mark.parametrize(("cleanup_fails", "exit_code"), [(False, 0), (True, 1)])
def test_a_cancellation_that_the_job_catches_ends_the_call_after_the_result_is_recorded(name, cleanup_fails, exit_code):
    async def main():
        async def job(lock, run):
            try:
                if run.attempt == 1:
                    call.cancel()
                await asyncio.sleep(0)
            except asyncio.CancelledError:
                if cleanup_fails:
                    raise OSError("cannot roll back") from None

        async with conch.AsyncClient() as client:
            call = asyncio.create_task(client.once(name, job, every=YEAR, attempts=2, lock_delay=0))
            await asyncio.wait([call])
            assert call.cancelled()

    asyncio.run(main())
    assert [(run["attempt"], run["exit"]) for run in record(name)["runs"]] == [(1, exit_code)]
