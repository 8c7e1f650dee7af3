"""Replays a year of calls, as the code of Celery, APScheduler and node-cron computes them. No call may be dropped without a warning."""

import json
import re
from collections import Counter
from datetime import UTC, datetime, timedelta
from uuid import uuid4
from zoneinfo import ZoneInfo

import celery
import pytest
from apscheduler.triggers.cron import CronTrigger
from celery.schedules import crontab

import quorlock

pytestmark = pytest.mark.slow

START, END = datetime(2025, 1, 1, tzinfo=UTC), datetime(2026, 1, 1, tzinfo=UTC)
# Santiago changes its clocks at midnight.
ZONES = ["Europe/Berlin", "America/New_York", "America/Santiago"]
EXPRESSIONS = ["0 0 * * *", "30 1 * * *", "30 2 * * *", "0 */2 * * *", "30 * * * sun", "*/20 0-3 * * sun", "0 9 * * mon-fri", "0 3 1 * *"]
SCHEDULERS = ["celery", "apscheduler", "node-cron"]

NODE_CRON = """
import cron from 'node-cron'
const [expression, timezone, start, end] = process.argv.slice(2)
const { timeMatcher } = cron.createTask(expression, () => {}, { timezone })
const calls = []
for (let time = new Date(start); (time = timeMatcher.getNextMatch(time)) < new Date(end); ) calls.push(time)
console.log(JSON.stringify(calls))
"""


def celery_calls(expression, zone):
    app = celery.Celery(set_as_current=False)
    app.conf.timezone = zone
    now = last = START
    minute, hour, day, month, weekday = expression.split()
    schedule = crontab(minute, hour, weekday, day, month, app=app, nowfun=lambda: now.astimezone(app.timezone))
    while now < END:
        is_due, sleep = schedule.is_due(last.astimezone(app.timezone))
        if is_due:
            yield (last := now)
        # Beat wakes up a little late.
        now += timedelta(seconds=sleep + 0.01)


def apscheduler_calls(expression, zone):
    trigger, last = CronTrigger.from_crontab(expression, ZoneInfo(zone)), None
    while (last := trigger.get_next_fire_time(last, last or START)) < END:
        yield last.astimezone(UTC)


@pytest.fixture
def calls_of(start, tmp_path):
    (tmp_path / "calls.mjs").write_text(NODE_CRON)

    def node_cron_calls(expression, zone):
        printed = start("node", "calls.mjs", expression, zone, START.isoformat(), END.isoformat()).exits().out
        return map(datetime.fromisoformat, json.loads(printed))

    return {"celery": celery_calls, "apscheduler": apscheduler_calls, "node-cron": node_cron_calls}


def warnings_of(client):
    return sum(map(int, re.findall(r"^quorlock_suspicious_skips_total\S+ (\d+)", client.prometheus(), re.MULTILINE)))


def replay(calls, expression, zone):
    """Counts the calls that ran, repeated a local time that had run, and warned. Any other call fails the test."""
    outcomes, ran = Counter(), set()
    with quorlock.Client(f"memory://{uuid4().hex}") as client:
        job = client.scheduled("job", cron=expression, tz=zone)
        for call in calls:
            local = call.astimezone(ZoneInfo(zone))
            if job.at(call).attempt(lambda run: None).ran:
                ran.add(f"{local:%F %R}")
                outcomes["ran"] += 1
            elif warnings_of(client) > outcomes["warned"]:
                outcomes["warned"] += 1
            else:
                assert local.fold and f"{local:%F %R}" in ran, f"{expression}: the call at {local} was dropped silently"
                outcomes["repeated"] += 1
    return outcomes


@pytest.mark.parametrize("zone", ZONES)
@pytest.mark.parametrize("scheduler", SCHEDULERS)
def test_with_the_same_schedule_each_call_runs_except_in_the_repeated_hour(scheduler, zone, calls_of):
    for expression in EXPRESSIONS:
        outcomes = replay(calls_of[scheduler](expression, zone), expression, zone)
        assert outcomes["ran"] >= 12 and outcomes["repeated"] <= 1 and outcomes["warned"] == 0, (expression, outcomes)


@pytest.mark.parametrize("scheduler", SCHEDULERS)
def test_with_another_time_zone_each_call_runs_or_warns(scheduler, calls_of):
    expression = "0 9-17 * * mon"
    outcomes = replay(calls_of[scheduler](expression, "Europe/Berlin"), expression, "America/New_York")
    assert outcomes["warned"] > 200 and outcomes["ran"] + outcomes["warned"] == 52 * 9
