"""`quorlock ticks` prints the next ticks of an expression, without a server."""

import json

from .helpers import with_builds

pytestmark = with_builds("wheel")


def test_ticks_are_printed_in_utc_and_in_local_time(cli):
    shown = cli("ticks", " 30 2 * * Saturday-Monday\n", "--after=2026-03-27T12:00:00Z", "-n3", CRON_TZ="Europe/Berlin", QUORLOCK_URL=None).exits()
    assert shown.err == "quorlock: time zone: Europe/Berlin (from CRON_TZ)\n"
    assert shown.out.splitlines() == [
        "2026-03-28T01:30:00Z  Sat 2026-03-28 02:30:00 +01:00",
        "2026-03-29T01:00:00Z  Sun 2026-03-29 03:00:00 +02:00",
        "2026-03-30T00:30:00Z  Mon 2026-03-30 02:30:00 +02:00",
    ]
    assert len(json.loads(cli("ticks", "@every 1h", "--json", CRON_TZ="Asia/Tokyo").exits().out)) == 5


def test_seven_days_with_one_weekday_cause_a_warning_unless_both_are_required(cli):
    flags = ["--tz=UTC", "--after=2026-05-01T12:00:00Z", "-n2", "--json"]
    assert "put + before the weekday" in cli("ticks", "0 3 1-7 * mon", *flags).exits().err
    assert cli("ticks", "0 3 1-7 * mon", "--quiet", *flags).exits().err == ""
    assert repr(cli("ticks", "0 3 1-7 * +mon", *flags).exits()) == '["2026-05-04T03:00:00Z","2026-06-01T03:00:00Z"]\n'


def test_invalid_input_is_named(cli):
    assert 'the month field "13"' in cli("ticks", "0 3 * 13 *").exits(64).err
    assert 'CRON_TZ = "Berlin"' in cli("ticks", "@daily", CRON_TZ="Berlin").exits(64).err
    assert "after = " in cli("ticks", "@daily", "--tz=UTC", "--after=5").exits(64).err
    assert "from 1 to 10000" in cli("ticks", "@daily", "--count=0").exits(64).err
