"""No time in a flag and no stored value makes the command panic or print a control character. The random cases are seeded."""

import json
import random

import pytest
import redis

from .helpers import with_builds

pytestmark = with_builds("wheel")

NUMBERS = ["0", "1", "1.5", "-1", "1000", "1e400", "nan", "253402300800", "9223372036854775808", "18446744073709551615", "18446744073709551616"]
UNITS = ["", " ", "ns", "µs", "ms", "s", "s ", "m", "h", "d", "y", "é", "\x1b"]
HOSTILE = "größe\x1b[31m\x9b2J\x7f\u202e\u2028\r\t"
RECORD = "lock:{job}:result:result"


def assert_clean(program, statuses):
    printed = repr(program.exits(None))
    assert program.process.returncode in statuses and "panicked" not in printed, (program.process.args, printed)
    assert printed.replace("\n", "").isprintable(), (program.process.args, printed)


@pytest.mark.parametrize("time", ["18446744073709551615s 1000ms", "18446744073709551615.5s500ms", "18446744073709551616"])
def test_a_time_of_2_to_the_64_seconds_is_a_usage_error(cli, time):
    assert_clean(cli("run", "job", f"--wait={time}", "--", "true"), [64])


def test_the_terms_of_a_time_add_up(cli):
    assert "over --max-age" not in cli("status", "job", "--max-age=364d 23h59m 60 s").exits(1).err
    assert "over a year" in cli("status", "job", "--max-age=364d 23h59m 60 s1ms").exits(64).err
    for time in ("", "h", "1h 30", "1h-1m"):
        assert "expected a time" in cli("status", "job", f"--max-age={time}").exits(64).err


def test_a_lock_from_after_the_year_9999_has_no_time(cli, client, bed):
    with client.lock("job"):
        bed.cmd(0, "SET", "lock:{job}:fence", 2**60)
        assert json.loads(cli("status", "job", "--json").exits().out)["since"] is None
        for words in (["status", "job"], ["status"]):
            assert [line.split()[0] for line in cli(*words).exits().out.splitlines()] == ["job:", "by", "ends", "fence"]


def test_metrics_escape_control_characters(cli):
    cli("run", HOSTILE, "--tick=2026-05-01T03:00:00Z", "--", "true").exits()
    for words in (["--jobs"], [HOSTILE]):
        program = cli("status", *words, "--prometheus")
        assert_clean(program, [0])
        assert r'{name="größe\\u{1b}[31m\\u{9b}2J\\u{7f}\\u{202e}\\u{2028}\\r\\t",outcome="succeeded"} 1' in program.out


@pytest.mark.parametrize("name", ["Password", "PWD"])
def test_a_misplaced_connection_string_is_not_shown(cli, name):
    assert "s3cret" not in cli("ping", f"Host=db;{name}=s3cret").exits(64).err


@pytest.mark.slow
def test_any_time_is_accepted_or_a_usage_error(cli):
    rng = random.Random(1)
    for _ in range(60):
        time = "".join(rng.choice(NUMBERS) + rng.choice(UNITS) for _ in range(rng.randint(1, 2)))
        flag = rng.choice(["--max-age", "--grace", "--keep-fence", "--max-ttl"])
        assert_clean(cli("status", "job", f"{flag}={time}"), [0, 1, 64])
    for _ in range(30):
        year, time = rng.choice(["0000", "1969", "2026", "2999", "9999", "-009999"]), rng.choice(["00:00:00", "23:59:60", "24:00"])
        date = f"{year}-12-31T{time}{rng.choice(['', 'Z', '-25:59', '+01:00'])}"
        assert_clean(cli("ticks", "@daily", f"--after={rng.choice([date, rng.choice(['', '@', '-']) + rng.choice(NUMBERS)])}"), [0, 64])


@pytest.mark.slow
def test_any_stored_record_is_shown_or_refused(cli, run, url, stack):
    server = stack.enter_context(redis.from_url(url, decode_responses=True))
    run("true", "--schedule=@every 1h").exits()
    rng, lines = random.Random(1), server.get(RECORD).splitlines()
    assert len(lines) > 3
    for _ in range(60):
        words = [line.split(" ") for line in lines]
        for line in rng.sample(words, 2):
            line[rng.randrange(1, len(line))] = rng.choice([*NUMBERS, "253402300800000", "-", HOSTILE])
        server.set(RECORD, "".join(" ".join(line) + "\n" for line in words))
        flags = rng.choice([[], ["--json"], ["--prometheus"], ["--overdue", "--max-age=1h"]])
        assert_clean(cli("status", rng.choice(["job", "--jobs"]), *flags), [0, 1, 77])
