"""`quorlock status` shows the ticks that a scheduled job has missed, and lists all jobs."""

import json
import time
from datetime import UTC, datetime

import pytest
from shared_fixtures import on_backends

from .helpers import with_builds

pytestmark = with_builds("wheel")

DAY = 86400


class Nightly:
    """A schedule whose latest tick was about 12 hours ago, so that no test crosses a tick."""

    def __init__(self):
        self.latest = (int(time.time()) // 3600 - 12) * 3600
        self.cron = f"0 {self.latest % DAY // 3600} * * *"

    def flags(self, days):
        return [f"--schedule={self.cron}", "--tz=UTC", f"--tick={self.latest + days * DAY}"]

    def tick(self, days):
        return datetime.fromtimestamp(self.latest + days * DAY, UTC).strftime("%FT%TZ")


@pytest.fixture
def nightly():
    return Nightly()


def test_status_shows_the_next_and_the_missed_ticks(run, cli, nightly):
    assert "has no recorded success" in cli("status", "job", "--overdue").exits(1).err
    run("true", *nightly.flags(-2)).exits()
    shown = cli("status", "job", "--max-age=26h", "--overdue", TZ="Asia/Tokyo").exits(1)
    assert f"cron    {nightly.cron} in UTC\n  next    tick {nightly.tick(1)}, in " in shown.out
    assert f"missed  2 ticks, the first at {nightly.tick(-1)}\n" in shown.out and '"job" is overdue' in shown.err
    fields = json.loads(cli("status", "job", "--json", "--grace=14h").exits().out)
    expected = {"schedule": nightly.cron, "tz": "UTC", "next_tick": nightly.tick(1), "due_tick": nightly.tick(-1), "missed_ticks": 1}
    assert {key: fields[key] for key in expected} == expected
    cli("status", "job", "--overdue", "--grace=2d").exits()
    run("true", *nightly.flags(0)).exits()
    assert "missed  none\n" in cli("status", "job", "--overdue").exits().out


def test_a_record_without_a_schedule_shows_it_as_unknown(run, cli, bed, nightly):
    run("true", *nightly.flags(0)).exits()
    # An earlier version drops the lines that it does not know.
    drop = r"redis.call('SET', KEYS[1], (string.gsub(redis.call('GET', KEYS[1]), 'success%-schedule.*', '')))"
    bed.cmd(0, "EVAL", drop, 1, "lock:{job}:result:result")
    assert cli("status", "job").exits().out.endswith("cron    unknown\n")
    assert json.loads(cli("status", "job", "--json").exits().out)["missed_ticks"] is None
    assert "its schedule is unknown" in cli("status", "job", "--overdue").exits(1).err


@on_backends("redis", "postgresql", "mysql", "etcd", "zookeeper", slow=["mysql", "etcd", "zookeeper"])
def test_all_jobs_are_listed_but_nothing_else(cli, client, nightly):
    for name, days in [("all/ü 1%", 0), ("all/late", -1), ("all/{tag}s", 0), ("all/forgotten", 0), ("other", 0)]:
        cli("run", name, *nightly.flags(days), "--", "true").exits()
    cli("forget", "all/forgotten").exits()
    client.run_once("all/once", keep=60).run(lambda lease: "result")
    with client.lock("all/lock"):
        jobs = json.loads(cli("status", "--jobs", "--prefix=all/", "--json").exits().out)
    assert [(job["name"], job["missed_ticks"]) for job in jobs] == [("all/late", 1), ("all/{tag}s", 0), ("all/ü 1%", 0)]
    checked = cli("status", "--jobs", "--prefix=all/", "--overdue").exits(1)
    assert checked.out.startswith("all/late:\n  success ") and checked.err.count("is overdue") == 1
    page = cli("status", "--jobs", "--prometheus").exits().out
    assert 'quorlock_job_missed_ticks{name="all/late"} 1\n' in page
    assert f'quorlock_job_next_tick_timestamp_seconds{{name="other"}} {nightly.latest + DAY}\n' in page


def test_a_check_of_all_jobs_fails_if_there_is_none_or_a_record_is_damaged(run, cli, bed, nightly):
    assert cli("status", "--jobs", "--json").exits().out == "[]\n"
    assert "no scheduled job has a record" in cli("status", "--jobs", "--overdue").exits(1).err
    run("true", *nightly.flags(0)).exits()
    cli("status", "--jobs", "--overdue", "--max-age=1h").exits()
    bed.cmd(0, "SET", "lock:{bad}:result:result", "damaged")
    shown = cli("status", "--jobs").exits(77)
    assert shown.out.startswith("job:\n") and "is not the record of a job" in shown.err


@pytest.mark.parametrize("flags", [["--overdue"], ["--prometheus"], ["job", "--jobs"], ["job", "--overdue", "--prometheus"]])
def test_flags_that_do_not_fit_are_refused(cli, flags):
    cli("status", *flags).exits(64)
