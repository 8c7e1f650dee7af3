"""Locks behind PgBouncer. test_isolation.py has its effect on isolation levels."""

import pytest
from programs import eventually
from shared_fixtures import on_backends

import quorlock

from ..helpers import assert_one_attempt_succeeds

pytestmark = on_backends("postgresql")


def test_waiters_poll_behind_a_transaction_pooler(server, connect, pgbouncer, pool, caplog):
    url = pgbouncer("transaction", 2)
    assert_one_attempt_succeeds(lambda: connect(url), pool)
    with connect(url).lock("job"):
        waiter = pool.submit(connect(url).acquire, "job")
        eventually(lambda: "pooler" in caplog.text)
    assert waiter.result().release()
    eventually(lambda: not server.sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory'"))


def test_a_holder_cannot_watch_for_waiters_that_poll(connect, pgbouncer):
    with connect(pgbouncer("transaction", 2)).lock("job") as lease, pytest.raises(quorlock.InvalidArgumentError, match="pooler"):
        lease.wait_wanted(60)


def test_locks_work_behind_a_statement_pooler(drop_schema, connect, pgbouncer):
    client = connect(pgbouncer("statement", 2))
    lease = client.acquire("job")
    assert lease.extend() and client.inspect("job").fence == lease.fence and lease.release()
