"""Locks in a database with slow statements, failing statements or unusual defaults."""

import time

import psycopg
import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends

from ..helpers import KEY, assert_one_attempt_succeeds

pytestmark = on_backends("postgresql")


def test_a_blocked_grant_reads_the_clock_after_the_wait(server, client, start, pool):
    client.ping(30)
    now = "(extract(epoch FROM clock_timestamp()) * 1e6)::int8"
    words, environment = server.command(f"SELECT quorlock.extend('{KEY}', '', 0, 0), pg_sleep(2), {now}")
    slow = start(*words, **environment)
    eventually(lambda: server.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'") or slow.out)
    with client.lock("job") as lease:
        assert lease.fence >= int(slow.exits().out.split("|")[-1])


def test_a_pending_release_does_not_block_other_names(server, connect, stack):
    client = connect(ttl=60, server_timeout=24)
    lease = client.acquire("job")
    server.sql("CREATE FUNCTION fails() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not now'; END $$")
    stack.callback(server.sql, "DROP FUNCTION fails CASCADE")
    server.sql(f"CREATE TRIGGER fails BEFORE DELETE ON quorlock.places FOR EACH ROW WHEN (old.key = '{KEY}') EXECUTE FUNCTION fails()")
    with pytest.raises(quorlock.UnavailableError, match="not now"):
        lease.release()
    began = time.monotonic()
    with client.lock("other"):
        assert time.monotonic() - began < 5


def test_locks_work_in_a_latin1_database_with_strict_defaults(server, url, connect, pool):
    server.sql("CREATE DATABASE strict OWNER app ENCODING LATIN1 TEMPLATE template0")
    server.sql("ALTER DATABASE strict SET default_transaction_isolation = 'repeatable read'")
    url = url.rsplit("/", 1)[0] + "/strict"
    with psycopg.connect(url) as administrator:
        administrator.execute("CREATE SCHEMA quorlock")
    assert_one_attempt_succeeds(lambda: connect(url, label="锁"), pool)
    server.sql("ALTER DATABASE strict SET default_transaction_read_only = on")
    assert "read-only" in connect(url).ping(30)[0].error
