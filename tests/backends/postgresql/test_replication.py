"""Commits that wait for a synchronous standby that is missing."""

import signal

import pytest
import quorlock
from databases import PASSWORD
from programs import eventually
from shared_fixtures import on_backends

from ..helpers import peak

pytestmark = on_backends("postgresql")


@pytest.fixture
def lose_standby(server, stack):
    """From this call on, each commit waits for a synchronous standby that does not exist."""

    def configure(names):
        server.sql(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
        server.sql("SELECT pg_reload_conf()")
        eventually(lambda: server.sql("SHOW synchronous_standby_names") == names)

    def lose_standby():
        stack.callback(configure, "")
        configure("standby")
        # The checkpointer puts the setting into effect.
        server.sql("CHECKPOINT")

    return lose_standby


def cancel_commits(server):
    return server.sql("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")


def test_a_missing_standby_does_not_multiply_connections(server, connect, count_sessions, lose_standby, pool):
    client = connect(server_timeout=0.2)
    client.acquire("job").release()
    lose_standby()
    attempts = [pool.submit(client.acquire, f"job{n}", wait=6) for n in range(4)]
    assert peak(count_sessions, attempts[-1]) <= 3
    outcomes = [attempt.exception() or attempt.result() for attempt in attempts]
    assert all(isinstance(outcome, quorlock.UnavailableError) for outcome in outcomes), outcomes


def test_a_commit_whose_replication_wait_was_cancelled_grants_nothing(server, connect, lose_standby, pool):
    client = connect(server_timeout=30, ttl=120)
    client.acquire("job").release()
    lose_standby()
    attempt = pool.submit(client.try_acquire, "job")
    while not attempt.done():
        cancel_commits(server)
    assert isinstance(attempt.exception(), quorlock.UnavailableError)


def test_the_next_client_cancels_the_statement_of_a_killed_one(server, start, connect, lose_standby):
    connect().ping(30)
    lose_standby()
    killed = start("python", "-c", "import os, quorlock; quorlock.Client(os.environ['QUORLOCK_URL']).acquire('job')")
    blocked = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE '% 2s */%'"

    def kill_if_blocked():
        killed.process.send_signal(signal.SIGSTOP)
        pids = server.sql(blocked)
        killed.process.send_signal(signal.SIGKILL if pids else signal.SIGCONT)
        return pids

    eventually(kill_if_blocked)
    eventually(lambda: connect().ping(0.5) and not server.sql(blocked))


def test_a_client_cancels_every_statement_that_it_abandons(server, connect, lose_standby, pool):
    """This must work even if the client cannot log in again."""
    server.sql(f"CREATE USER once PASSWORD '{PASSWORD}' IN ROLE app")
    client = connect(server.url_of("once"), server_timeout=0.5)
    client.acquire("job").release()
    server.sql("ALTER USER once NOLOGIN")
    lose_standby()
    for attempt in [pool.submit(client.try_acquire, f"job{n}") for n in range(3)]:
        assert attempt.exception()
    eventually(lambda: not server.sql("SELECT 1 FROM pg_stat_activity WHERE usename = 'once'"))
