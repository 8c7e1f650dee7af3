"""`quorlock run` as a scheduled job, and its record in `quorlock status`."""

import json
import os
import time
from datetime import datetime

import pytest
from programs import eventually
from shared_fixtures import on_backends

from .helpers import AWAIT_GO, with_builds

pytestmark = with_builds("wheel")

FIRST, SECOND, THIRD = (f"--tick=2026-05-0{day}T03:00:00Z" for day in (1, 2, 3))
PRINT_TICKS = 'echo "$QUORLOCK_TICK,$QUORLOCK_LAST_TICK"'


def status(cli):
    return json.loads(cli("status", "job", "--json").exits().out)


def test_a_tick_runs_once_and_the_other_machines_stay_silent(run):
    assert run(PRINT_TICKS, FIRST).exits().out == "2026-05-01T03:00:00Z,\n"
    assert repr(run(PRINT_TICKS, FIRST).exits()) == ""
    assert "has succeeded on" in run(PRINT_TICKS, FIRST, terminal=True).exits().out
    assert run(PRINT_TICKS, "--tick= 1777777200\n").exits().out == "2026-05-03T03:00:00Z,2026-05-01T03:00:00Z\n"
    assert run(PRINT_TICKS, SECOND).exits().out == ""


@pytest.mark.parametrize(
    ("flags", "env", "tick"),
    [
        ([], {"TZ": "Asia/Tokyo", "CRON_TZ": "Europe/Berlin"}, "2026-05-01T01:00:00Z"),
        (["--tz=utc"], {"CRON_TZ": "Europe/Berlin"}, "2026-05-01T03:00:00Z"),
        (["--tz=Europe/Berlin"], {"TZDIR": "/nonexistent"}, "2026-05-01T01:00:00Z"),
    ],
)
def test_the_time_zone_is_the_flag_or_the_crontabs(run, flags, env, tick):
    assert run(PRINT_TICKS, "--schedule=0 3 * * *", "--tick=2026-05-01T12:00:00Z", *flags, **env).exits().out == f"{tick},\n"


def test_without_a_time_the_clock_selects_the_tick(run):
    tick = datetime.fromisoformat(run("echo $QUORLOCK_TICK", "--every=1h").exits().out.strip()).timestamp()
    assert tick % 3600 == 0 and -6 < time.time() - tick < 3660


@pytest.mark.parametrize("end", ["fails", "is killed"])
def test_a_waiting_machine_takes_over(run, cli, client, tmp_path, end):
    first = run(f"echo started; {AWAIT_GO}; exit 3", FIRST, "--ttl=3s")
    first.expect("started")
    second = run("echo took over", FIRST)
    eventually(lambda: client.inspect("job").waiters)
    (tmp_path / "go").touch() if end == "fails" else first.kill()
    assert second.exits().out == "took over\n"
    assert status(cli)["last_success"]["attempt"] == 2


def test_a_tick_is_skipped_or_waits_while_another_runs(run, client, tmp_path):
    first = run(f"echo started; {AWAIT_GO}", FIRST)
    first.expect("started")
    assert "tick 2026-05-01T03:00:00Z is still running on" in run("echo ran", SECOND, "--ttl=1s").exits().err
    assert repr(run("echo ran", SECOND, "--skip", "--wait=0").exits()) == ""
    run("echo ran", FIRST, "--wait=0").exits(75)
    waiting = run(PRINT_TICKS, THIRD, "--overlap=Wait")
    eventually(lambda: client.inspect("job").waiters)
    (tmp_path / "go").touch()
    assert waiting.exits().out == "2026-05-03T03:00:00Z,2026-05-01T03:00:00Z\n"


@pytest.mark.parametrize("end", ["terminate", "kill"])
def test_a_tick_runs_if_its_predecessor_is_dying(run, client, tmp_path, end):
    old = run(f"trap '{AWAIT_GO}; exit 143' TERM; echo started; while :; do sleep 0.1; done", FIRST, "--ttl=3s")
    old.expect("started")
    getattr(old.process, end)()
    new = run("echo ran", SECOND)
    eventually(lambda: client.inspect("job").waiters or new.process.poll() is not None)
    (tmp_path / "go").touch()
    assert new.exits().out == "ran\n"


def test_the_machines_time_zone_is_no_default(run):
    refused = run("echo ran", "--schedule=0 3 * * *", TZ="Asia/Tokyo").exits(64)
    assert refused.out == "" and "set tz" in refused.err
    assert repr(run("echo ran", "--schedule=*/5 * * * *", TZ="Asia/Tokyo").exits()) == "ran\n"


def test_a_skip_far_from_its_tick_warns_and_names_the_zone(run):
    def call(time, *flags):
        return run("echo ran", "--schedule=0 9-17 * * *", f"--tick=2026-05-01T{time}Z", *flags, CRON_TZ="America/Los_Angeles").exits()

    assert repr(call("09:00:00")) == "ran\n"
    warned = call("10:00:00", "--skip")
    assert warned.out == "" and "warning: skipped a call that is far from its tick" in warned.err
    assert "tick=2026-05-01T00:00:00Z late_by=10h schedule=0 9-17 * * * zone=America/Los_Angeles (from CRON_TZ)" in warned.err
    assert repr(call("10:00:00", "--quiet")) == repr(call("00:05:00")) == ""


def test_a_skip_for_a_success_with_another_schedule_warns(run):
    run("true", "--schedule=0 3 * * *", "--tz=UTC", FIRST).exits()
    warning = run("echo ran", "--schedule=0 3 * * fri", "--tz=UTC", FIRST).exits().err
    assert "another schedule" in warning and "zone=UTC (from tz) recorded=0 3 * * * in UTC" in warning


def test_the_first_run_with_another_schedule_warns_but_a_run_by_hand_does_not(run):
    def warning(zone, *flags):
        return run("true", "--schedule=0 3 * * *", f"--tz={zone}", *flags).exits().err

    assert warning("UTC", FIRST) == warning("Asia/Tokyo", SECOND, "--again") == ""
    assert "schedule has changed since its last run" in warning("Asia/Tokyo", THIRD)
    assert warning("Asia/Tokyo", "--tick=2026-05-04T03:00:00Z") == ""


def test_again_repeats_a_tick_with_its_last_tick_and_keeps_the_schedule(run, cli):
    run("true", "--schedule=0 3 * * *", "--tz=UTC", FIRST).exits()
    first = run(PRINT_TICKS, "--schedule=0 3 * * *", "--tz=UTC", THIRD).exits().out
    assert run(PRINT_TICKS, THIRD, "--again").exits().out == first
    run("true", SECOND, "--again").exits()
    assert (status(cli)["last_success"]["tick"], status(cli)["schedule"]) == ("2026-05-03T03:00:00Z", "0 3 * * *")


def test_forget_says_what_it_has_cleared(run, cli, bed):
    assert "nothing to forget" in cli("forget", "job").exits().err
    run("false", FIRST).exits(1)
    assert "had attempts but no success" in cli("forget", "job").exits().err
    run("true", FIRST).exits()
    assert "last success was tick 2026-05-01T03:00:00Z" in cli("forget", "job").exits().err
    assert "nothing to forget" in cli("forget", "job").exits().err
    bed.cmd(0, "SET", "lock:{job}:result:result", "damaged")
    assert "cleared the damaged record" in cli("forget", "job").exits().err


def test_a_scheduled_job_waits_for_shared_jobs_without_using_an_attempt(run, cli, tmp_path):
    run(f"echo started; {AWAIT_GO}; echo shared >> log", "--shared").expect("started")
    run("echo ran", FIRST, "--wait=0", "--max-attempts=1").exits(75)
    scheduled = run("cat log", FIRST, "--max-attempts=1")
    eventually(lambda: status(cli)["waiters"])
    (tmp_path / "go").touch()
    assert scheduled.exits().out == "shared\n"


def test_max_attempts_and_retry_after_apply_to_one_tick(run):
    run("exit 3", FIRST).exits(3)
    assert "may not be retried yet" in run("true", FIRST, "--retry-after=1h", "--wait=1m").exits(75).err
    assert "used up its attempts" in run("true", FIRST, "--max-attempts=1", "--skip").exits(77).err
    run("true", SECOND, "--max-attempts=1", "--retry-after=1h").exits()


def test_an_outage_ends_the_default_wait_but_not_an_explicit_one(run, bed):
    unreachable = {"QUORLOCK_URL": bed.ask("proxy", 0)}
    bed.ask("proxy-set", 0, "refuse")
    waiting = run("echo ran", FIRST, "--ttl=3s", "--wait=forever", **unreachable)
    waiting.expect("warning")
    run("echo ran", FIRST, "--ttl=4s", **unreachable).exits(69)
    bed.ask("proxy-set", 0, "pass")
    assert waiting.exits().out == "ran\n"


def test_status_warns_of_a_record_that_it_cannot_read(cli, bed):
    bed.cmd(0, "SET", "lock:{job}:result:result", "damaged")
    shown = cli("status", "job").exits()
    assert shown.out == "job: free\n" and "is not the record of a job" in shown.err
    cli("status", "job", "--max-age=1h").exits(77)


def test_status_shows_how_the_last_run_ended(run, cli):
    assert (status(cli)["last_success"], status(cli)["last_attempt"]) == (None, None)
    run("exit 3", FIRST).exits(3)
    text = cli("status", "job").exits().out
    assert "success never" in text and "attempt tick 2026-05-01T03:00:00Z: failed with status 3 on" in text
    run("sleep 60", FIRST, "--max-time=100ms").exits(124)
    assert status(cli)["last_attempt"]["exit_status"] == 124
    run("true", FIRST).exits()
    assert "\n  attempt" not in cli("status", "job").exits().out
    crashing = run("echo started; sleep 60", SECOND, "--ttl=3s")
    crashing.expect("started")
    assert status(cli)["last_attempt"]["outcome"] == "running"
    crashing.kill()
    eventually(lambda: status(cli)["last_attempt"]["outcome"] == "lost")
    success = status(cli)["last_success"]
    assert (success["tick"], success["host"], success["outcome"]) == ("2026-05-01T03:00:00Z", os.uname().nodename, "succeeded")
    assert 'quorlock_job_last_attempt_outcome{name="job",outcome="lost"} 1\n' in cli("status", "job", "--prometheus").exits().out


def test_max_age_fails_without_a_recent_success(run, cli):
    assert "has no recorded success" in cli("status", "job", "--max-age=26h").exits(1).err
    run("true", FIRST).exits()
    run("false", SECOND).exits(1)
    cli("status", "job", "--max-age=26h").exits()
    assert "last succeeded" in cli("status", "job", "--max-age=1ms", "--json").exits(1).err


def test_a_success_in_the_future_is_reported_until_it_is_forgotten(run, cli, bed):
    run("true", FIRST).exits()
    key = "lock:{job}:result:result"
    bed.cmd(0, "EVAL", "redis.call('SET', KEYS[1], (string.gsub(redis.call('GET', KEYS[1]), '1777604400000', '4000000000000')))", 1, key)
    assert "last success is in the future" in run("echo ran", SECOND).exits().err
    assert "quorlock forget" in cli("status", "job", "--max-age=26h").exits(1).err
    cli("forget", "job").exits()
    assert run("echo ran", SECOND).exits().out == "ran\n"


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--schedule=0 3 * *"], "must have 5 fields"),
        (["--schedule=@daily", "--tz=Berlin"], "is not a time zone"),
        (["--schedule=@daily", "--every=1h"], "cannot be used with"),
        (["--schedule=0 3 * * sundae"], 'the weekday field "sundae"'),
        (["--schedule=CRON_TZ=UTC @daily", "--tz=Asia/Tokyo"], "set only one"),
        (["--again"], "required"),
        (["--every=0"], "at least 1 ms"),
        (["--every=1h", "--once"], "cannot be used with"),
        (["--every=1h", "--shared"], "cannot be used with"),
        (["--every=1h", "--overlap=queue"], "skip or wait"),
        (["--tick=2026-05-01 03:00"], "UTC offset"),
        (["--max-attempts=2"], "required"),
    ],
)
def test_invalid_flags_are_refused_before_anything_is_sent(run, flags, message):
    assert message in run("echo ran", *flags, QUORLOCK_URL="redis://127.0.0.1:1").exits(64).err


@on_backends("redis", "postgresql", "mysql", "etcd", "zookeeper", slow=["postgresql", "mysql", "etcd", "zookeeper"])
def test_a_tick_outwaits_a_run_that_has_crashed_with_its_whole_ttl_left(run):
    old = run("echo started; sleep 60", FIRST, "--ttl=7s")
    old.expect("started")
    old.kill()
    assert run("echo ran", SECOND, "--ttl=7s").exits().out == "ran\n"
