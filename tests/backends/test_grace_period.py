"""A SQL server that is not the recorded one hands out its grants late. The simulation tests the timing."""

import pytest
import quorlock
from shared_fixtures import on_backends


def record_another_server(backend, server):
    if backend == "postgresql":
        server.sql("UPDATE quorlock.kept SET value = '00000009 0' WHERE key = ''")
    else:
        server.sql("UPDATE quorlock SET bell = bell + 1 WHERE name = ''")


def assert_in_grace_period(client):
    with pytest.raises(quorlock.UnavailableError, match="after a promotion"):
        client.acquire("job", wait=1)


@on_backends("postgresql", "mysql")
def test_a_short_wait_fails_and_a_single_attempt_sits_it_out(backend, start_server, connect):
    server = start_server()
    for _ in range(2):
        assert connect(server.url).acquire("job", wait=3.5).release()
    record_another_server(backend, server)
    assert_in_grace_period(connect(server.url))
    assert connect(server.url).acquire("job", wait=0).release()
    assert connect(server.url).acquire("job", wait=3.5).release()


@on_backends("mysql", slow=["mysql"])
@pytest.mark.parametrize("flush", [1, 2])
def test_a_restart_counts_only_if_commits_are_not_flushed(start_server, connect, flush):
    server = start_server(f"--innodb-flush-log-at-trx-commit={flush}")
    with connect(server.url) as client:
        client.acquire("job").release()
    server.sql("FLUSH LOGS; DO SLEEP(1.5)")  # The start time has whole seconds.
    server.kill()
    server.start()
    if flush == 2:
        assert_in_grace_period(connect(server.url))
    else:
        assert connect(server.url).acquire("other", wait=3.5).release()


@on_backends("postgresql")
def test_a_server_that_rejects_the_probe_keeps_working(start_server, connect):
    server = start_server()
    server.sql("REVOKE EXECUTE ON FUNCTION pg_catalog.pg_current_wal_lsn() FROM PUBLIC")
    assert connect(server.url).acquire("job", wait=3.5).release()


@on_backends("postgresql")
def test_the_grace_period_needs_no_permission_to_read_the_start_time(backend, start_server, connect):
    server = start_server()
    server.sql("REVOKE EXECUTE ON FUNCTION pg_catalog.pg_postmaster_start_time() FROM PUBLIC")
    assert connect(server.url).acquire("job", wait=3.5).release()
    record_another_server(backend, server)
    assert_in_grace_period(connect(server.url))


@on_backends("postgresql", "mysql")
def test_a_client_that_has_only_written_during_the_grace_period_does_not_wait_after_it(backend, start_server, connect):
    server = start_server()
    exported = connect(server.url).acquire("held").export()
    record_another_server(backend, server)
    holder = connect(server.url)
    with holder.adopt(exported):
        assert connect(server.url).acquire("job", wait=0).release()
        assert holder.acquire("job", wait=3.5).release()
