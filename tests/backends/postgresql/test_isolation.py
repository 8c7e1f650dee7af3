"""Locks work whatever the database's default isolation level is, also behind PgBouncer, and conflicts are retried."""

import contextlib
import threading

import psycopg
import pytest
import quorlock
from programs import eventually
from protocol_proxy import ProtocolProxy
from shared_fixtures import on_backends

from ..helpers import KEY, assert_one_attempt_succeeds

pytestmark = on_backends("postgresql")


@pytest.fixture
def connect(stack, pool):
    """Unlike the shared fixture, this one keeps the default timeouts."""
    return lambda url: stack.enter_context(quorlock.Client(url, wait=40))


@pytest.fixture
def set_default(server, stack):
    stack.callback(server.sql, "ALTER ROLE app RESET default_transaction_isolation")
    return lambda level: server.sql(f"ALTER ROLE app SET default_transaction_isolation = '{level}'")


class StallingProxy(ProtocolProxy):
    """Counts connections. Once `stalls` is set, it forwards nothing from the next COMMIT on, and keeps the server's connection open."""

    def __init__(self, server):
        self.stalls, self.stalled, self.closed = False, set(), threading.Event()
        super().__init__(server)

    def on_request(self, link, message):
        if self.stalls and b"COMMIT" in message:
            self.stalled.add(link)
            link.server.sendall(message[: message.index(b"COMMIT")])
            self.closed.wait()
        else:
            link.server.sendall(message)

    def on_reply(self, link, message):
        if link in self.stalled:
            self.closed.wait()
        else:
            link.client.sendall(message)

    def close(self):
        self.closed.set()
        super().close()


@pytest.fixture
def proxy(server, stack):
    return stack.enter_context(contextlib.closing(StallingProxy(server)))


@pytest.mark.slow
@pytest.mark.parametrize("level", ["serializable", "repeatable read"])
@pytest.mark.parametrize(("mode", "size"), [("session", 20), ("transaction", 2)])
def test_locks_work_with_a_stricter_default_behind_pgbouncer(server, connect, pool, pgbouncer, set_default, level, mode, size):
    set_default(level)
    server.sql("DROP SCHEMA IF EXISTS quorlock CASCADE")
    pooled = pgbouncer(mode, size)
    assert_one_attempt_succeeds(lambda: connect(pooled), pool)
    client = connect(pooled)
    assert all(pool.map(lambda number: client.acquire(f"job-{number % 50}").release(), range(200)))
    assert client.run_once("job", keep=60).run(lambda lease: lease.extend(90)) > 0
    with psycopg.connect(pooled) as application:
        settings = "SELECT current_setting('transaction_isolation'), current_setting('idle_in_transaction_session_timeout')"
        assert application.execute(settings).fetchone() == (level, "0")


def test_a_release_works_after_a_pooled_session_changes_its_isolation_level(connect, pgbouncer):
    pooled = pgbouncer("transaction", 1)
    lease = connect(pooled).acquire("job")
    with psycopg.connect(pooled, autocommit=True) as application:
        application.execute("SET default_transaction_isolation = serializable")
    assert lease.release()


def test_a_stricter_default_needs_only_one_login(connect, proxy, set_default):
    set_default("serializable")
    assert connect(proxy.url).acquire("job").release()
    assert proxy.connections == 1


def test_a_commit_that_never_arrives_grants_nothing_and_blocks_nobody(server, url, connect, proxy, set_default):
    set_default("serializable")
    client = connect(proxy.url)
    client.acquire("job").release()
    eventually(lambda: server.sql("SELECT 1 FROM quorlock.kept"))
    proxy.stalls = True
    with pytest.raises(quorlock.UnavailableError):
        client.try_acquire("job")
    assert connect(url).acquire("job", wait=20).release()


@pytest.mark.parametrize("level", ["read committed", "serializable"])
@pytest.mark.parametrize("conflict", ["serialization_failure", "deadlock_detected", "lock_not_available"])
@pytest.mark.parametrize("fails_on", ["statement", "commit"])
def test_a_conflict_is_retried(server, url, connect, stack, set_default, level, conflict, fails_on):
    set_default(level)
    client = connect(url)
    client.acquire("job").release()
    body = f"BEGIN IF nextval('public.runs') % 3 > 0 THEN RAISE {conflict}; END IF; RETURN NULL; END"
    server.sql(f"CREATE SEQUENCE runs; CREATE FUNCTION conflicts() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ {body} $$")
    stack.callback(server.sql, "DROP FUNCTION conflicts CASCADE; DROP SEQUENCE runs")
    when = "INITIALLY DEFERRED" if fails_on == "commit" else ""
    writes = "INSERT OR UPDATE OR DELETE ON quorlock.places"
    server.sql(f"CREATE CONSTRAINT TRIGGER conflicts AFTER {writes} {when} FOR EACH ROW EXECUTE FUNCTION conflicts()")
    lease = client.try_acquire("job", renew=False)
    assert server.left(KEY) and lease.extend() and lease.release() and not server.left(KEY)
    # Each write takes three runs. A lease that is held 2 s after the login checks its lock, which is a fourth write.
    assert server.sql("SELECT last_value FROM runs") in ("9", "12")
