"""Jobs with cron, grace or attempts."""

import asyncio
import json
import time
from datetime import UTC, timedelta, timezone

import conch
import pytest
from conch import _call, _schedule, _zone_name
from support import TIMEOUT, break_lock, cli, free, raises, shown, until

YEARLY = "30 2 1 7 *"


def first_run(name):
    return json.loads(conch.get("once/" + name))["runs"][0]


def test_a_cron_job_shares_its_period_with_the_command(name):
    def job(lock, run):
        other = conch.once(name, print, cron=YEARLY, zone="Asia/Tokyo")
        assert not other and other.run == run
        return "value"

    result = conch.once(name, job, cron=YEARLY, zone="Asia/Tokyo", grace=timedelta(minutes=10))
    assert (result.value, result.run.exit, result.run.begin.strftime("%m-%d %H:%M")) == ("value", 0, "06-30 17:30")
    assert [first_run(name)[field] for field in ("cron", "tz", "grace_ms", "exit")] == [YEARLY, "Asia/Tokyo", 600_000, 0]
    assert cli("once", name, "--cron", YEARLY, "--tz", "Asia/Tokyo", "--", "echo", "ran") == b""
    assert conch.once(name, print, cron=YEARLY, zone="Asia/Tokyo").run == result.run


def test_grace_keeps_the_periods_of_every(name):
    schedule = {"every": 366 * 86400, "at": "02:30", "zone": timezone(timedelta(hours=9))}
    planned = conch.once(name, lambda *_: None, grace=60, **schedule).run
    plain = conch.once(name + "/plain", lambda *_: None, **schedule).run
    assert (planned.begin, planned.end) == (plain.begin, plain.end)
    assert not conch.once(name, print, **schedule)


@pytest.mark.slow
def test_attempts_are_counted_for_all_callers(name):
    async def flaky(lock, run):
        if run.attempt < 3:
            raise OSError(f"attempt {run.attempt}")
        return run.attempt

    def call(attempts):
        return asyncio.run(conch.AsyncClient().once(name, flaky, cron=YEARLY, attempts=attempts))

    with pytest.raises(OSError, match="attempt 2"):
        call(2)
    skipped = call(2)
    assert not skipped and (skipped.run.attempt, skipped.run.exit) == (2, 1)
    assert call(3).value == 3


def test_a_pause_is_kept_when_it_races_with_the_record(relay, relayed, name):
    client, pauses = relayed, []

    def pause_before_the_write(method, body):
        if method == "txn" and pauses:
            cli("jobs", "pause", pauses.pop())

    def job(lock, run):
        pauses.append(name)
        raise OSError("before the pause")

    relay.on_request = pause_before_the_write
    with pytest.raises(OSError, match="before the pause"):
        client.once(name, job, cron=YEARLY, attempts=5)
    assert first_run(name)["exit"] == 1 and client.once(name, print, cron=YEARLY, attempts=5).paused


def test_a_call_waits_for_an_ordinary_holder(name):
    async def main():
        async with conch.lock(name):
            call = asyncio.ensure_future(conch.AsyncClient().once(name, lambda *_: asyncio.sleep(0), cron=YEARLY))
            await asyncio.get_running_loop().run_in_executor(None, until, lambda: shown(name).get("waiterCount"))
        assert await call

    asyncio.run(main())


def test_a_cron_job_that_loses_its_lock_has_no_result(name):
    def lose(lock, run):
        break_lock(lock)
        assert lock.wait_lost(TIMEOUT)

    with raises("CLAIM_BROKEN"):
        conch.once(name, lose, cron=YEARLY, attempts=1)
    assert first_run(name)["exit"] is None


def test_a_cancelled_cron_job_fails_without_a_retry(name):
    async def job(lock, run):
        asyncio.current_task().cancel()
        await asyncio.Event().wait()

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(conch.AsyncClient().once(name, job, cron=YEARLY, attempts=3, lock_delay=0))
    assert first_run(name)["exit"] == 130 and free(name)


def test_a_wrong_clock_is_reported(name, monkeypatch):
    monkeypatch.setattr(_call, "_wall_clock", lambda: int(time.time() + 400 * 86400) * 1000)
    for ran in True, False:
        with raises("CLOCK_SKEW") as caught:
            conch.once(name, lambda *_: None, cron=YEARLY)
        assert caught.value.details == {"ran": ran}


def test_invalid_options_do_not_use_up_the_period(name):
    assert conch.once(name + "/valid", lambda *_: None, cron=YEARLY, grace=1, attempts=1, zone=UTC)
    for options, problem in [
        ({"cron": "61 * * * *"}, "minute"),
        ({"cron": ""}, "cron is empty"),
        ({"every": 60}, "remove every and at"),
        ({"at": "02:30"}, "remove every and at"),
        ({"grace": 0}, "grace must be"),
        ({"attempts": 0}, "attempts must be"),
        ({"attempts": 1.5}, "attempts must be"),
        ({"zone": "Europe/Roma"}, "Europe/Roma"),
        ({"zone": timezone(timedelta(minutes=90))}, "has no name"),
    ]:
        with raises("INVALID_ARGUMENT") as caught:
            conch.once(name, print, **{"cron": YEARLY, **options})
        assert problem in str(caught.value)
    with pytest.raises(TypeError, match="needs cron or every"):
        conch.once(name, print)
    assert conch.get("once/" + name) is None and free(name)


def test_the_default_time_zone_is_that_of_the_machine(name, monkeypatch, tmp_path):
    def default():
        return _schedule._default_cron_zone(name)

    monkeypatch.setenv("CRON_TZ", "Asia/Tokyo")
    monkeypatch.setenv("TZ", ":Europe/Rome")
    assert conch.once(name, lambda *_: None, cron=YEARLY) and first_run(name)["tz"] == "Asia/Tokyo"
    monkeypatch.delenv("CRON_TZ")
    monkeypatch.delenv("TZ")
    local, named, zones = tmp_path / "localtime", tmp_path / "timezone", tmp_path / "zoneinfo"
    for constant, path in ("_LOCAL_TIME_FILE", local), ("_ZONE_NAME_FILE", named), ("_ZONE_DIRECTORY", zones):
        monkeypatch.setattr(_zone_name, constant, str(path))
    monkeypatch.setattr(time, "timezone", -3600)
    zones.mkdir()
    (zones / "Poland").write_text("data of Poland")
    monkeypatch.setenv("TZ", ":Poland")
    assert default() == "Poland"
    monkeypatch.delenv("TZ")
    local.symlink_to(zones / "Poland")
    assert default() == "Poland"
    local.unlink()
    local.write_text("data of Poland")
    named.write_text("Poland\n")
    assert default() == "Poland"
    local.write_text("data of another zone")
    with raises("INVALID_ARGUMENT"):
        default()
