"""The scheduled jobs of the node-cron and NestJS pages work as printed, in two processes."""

import re
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest
from programs import eventually

from .pages import commands, page_of, write_page

pytestmark = pytest.mark.slow

FILES = {"node-cron": "schedule.mjs", "nestjs": "schedule.mts"}
REPORT = "console.log('report', run.tick, 'since', run.lastTick)"


@pytest.fixture
def machines(start, tmp_path):
    """Starts a page's program twice, with `work` before its report. It fires every second, but only in the page's time zone."""

    def machines(name, work):
        hour = datetime.now(ZoneInfo("Europe/Berlin")).hour
        hours = ",".join(str((hour + later) % 24) for later in range(3))
        changes = [("'0 3 * * *'", f"'* * {hours} * * *'"), (REPORT, f"{work}\n{REPORT}")]
        page = write_page(page_of(FILES[name]), tmp_path, 8000, changes)
        *builds, command = commands(page[page.rindex("```sh\n") :])
        for build in builds:
            start(*build).exits()
        started = [start(*command, TZ=zone, NO_COLOR="1") for zone in ("Pacific/Auckland", "America/Los_Angeles")]
        for machine in started:
            machine.expect("started\n")
        return started

    return machines


def reports(machines):
    """Returns the tick and the last successful tick of each report, in order."""
    return sorted(found for machine in machines for found in re.findall(r"^report (\S+) since (\S+)\n", machine.out, re.MULTILINE))


@pytest.mark.parametrize("name", ["node-cron", "nestjs"])
def test_each_tick_succeeds_once_and_an_error_ends_no_process(name, machines, client):
    # Every first attempt fails, so a tick succeeds only if the other process takes it over.
    both = machines(name, "if (run.attempt === 1) throw new RangeError('no data yet')")

    def consecutive_ticks():
        found = reports(both)
        ticks = [tick for tick, _ in found]
        return len(ticks) >= 3 and [last_tick for _, last_tick in found] == ["null", *ticks[:-1]] and ticks

    ticks = eventually(consecutive_ticks, both.__repr__)
    assert len(set(ticks)) == len(ticks) and all(tick.endswith(".000Z") for tick in ticks)
    assert client.job_record("report").last_success.attempt == 2
    assert "no data yet" in repr(both)
    assert [machine.process.poll() for machine in both] == [None, None]
