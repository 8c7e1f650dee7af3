"""What a client does with the errors of a MySQL-compatible server. A trigger on MariaDB raises those of other servers."""

import pytest
import quorlock
from shared_fixtures import on_backends

from ..helpers import KEY

pytestmark = on_backends("mysql")


@pytest.fixture
def url(server):
    """The URL of a database in which the table exists."""
    with quorlock.Client(server.url) as client:
        client.acquire("job", wait=40).release()
    return server.url


@pytest.fixture
def fail(server, url, stack):
    """Makes the next `times` writes to the lock's row fail. Returns a function that counts the writes since then."""

    def fail(number, state, times, message="conflict"):
        signal = f"SIGNAL SQLSTATE '{state}' SET MYSQL_ERRNO = {number}, MESSAGE_TEXT = '{message}'"
        count = f"UPDATE writes SET n = n + 1; IF (SELECT n FROM writes) <= {times} THEN {signal}; END IF"
        server.sql(
            "CREATE OR REPLACE TABLE writes (n INT) ENGINE = MEMORY SELECT 0 n;\nDELIMITER //\n"
            f"CREATE OR REPLACE TRIGGER fail BEFORE UPDATE ON quorlock FOR EACH ROW IF NEW.name = '{KEY}' THEN {count}; END IF //"
        )
        return lambda: int(server.sql("SELECT n FROM writes"))

    stack.callback(server.sql, "DROP TRIGGER IF EXISTS fail; DROP TABLE IF EXISTS writes")
    return fail


CONFLICTS = {
    "deadlock, Galera": (1213, "40001"),
    "lock wait timeout": (1205, "HY000"),
    "snapshot isolation": (1020, "HY000"),
    "Group Replication": (3101, "40000"),
    "concurrent insert": (1062, "23000"),
    "TiDB": (9007, "HY000"),
    "unknown": (31999, "HY000"),
}


@pytest.mark.parametrize("conflict", CONFLICTS)
def test_a_conflict_is_retried(server, connect, fail, conflict):
    def with_conflicts(call):
        writes = fail(*CONFLICTS[conflict], times=2)
        result = call()
        assert writes() >= 3
        return result

    client = connect()
    lease = with_conflicts(lambda: client.try_acquire("job"))
    with_conflicts(lease.extend)
    assert with_conflicts(lease.release)
    assert not server.left(KEY) and client.stats().servers[0].failures == 0


def test_an_error_that_persists_is_reported_after_few_retries(connect, fail):
    lease = connect().acquire("job", ttl=600)
    writes = fail(9007, "HY000", times=1000, message="write conflict")
    with pytest.raises(quorlock.UnavailableError, match="write conflict"):
        lease.extend()
    assert 2 <= writes() <= 30


def test_a_full_disk_is_reported_with_advice(connect, fail):
    fail(1114, "HY000", times=1000, message="The table quorlock is full")
    with pytest.raises(quorlock.UnavailableError, match="is full: free disk space"):
        connect().try_acquire("job")


@pytest.mark.slow
def test_statement_logging_that_innodb_rejects_is_refused(start_server, connect):
    server = start_server("--log-bin=log", "--server-id=1", "--binlog-format=MIXED")
    server.sql("SET GLOBAL binlog_format = STATEMENT")
    with pytest.raises(quorlock.ServerRefusedError, match="set binlog_format = ROW"):
        connect(server.url).acquire("job", wait=10)
