"""The stored functions: what a handoff costs, and that the current ones behave like those of earlier schemas."""

import random
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any

import psycopg
import pytest
import quorlock
from bed import ROOT
from shared_fixtures import on_backends

from ..helpers import KEY, SCHEMA_VERSION

pytestmark = on_backends("postgresql")

Connect = Callable[..., quorlock.Client]
Session = psycopg.Connection[Any]
CLIENT = "c" * 32
CLIENTS = [f"{number:02}" * 16 for number in range(60)]
EXCLUSIVE, READER = (2**32, 2**32), (1, 2**32)
SECOND = 1_000_000
LEAVE = -1
FIRST_SCHEMA = "SET check_function_bodies = off;" + (ROOT / "tests/compatibility/formats/2/postgresql.sql").read_text()
DROP_SCHEMA = "DROP SCHEMA IF EXISTS quorlock CASCADE"


@pytest.fixture
def session(url: str) -> Iterator[Session]:
    """A session in a database without the schema. The waiters of CLIENT and CLIENTS count as alive."""
    with psycopg.connect(url, autocommit=True) as session, psycopg.connect(url, autocommit=True) as listener:
        for client in [CLIENT, *CLIENTS]:
            listener.execute(f"SELECT pg_advisory_lock_shared(hashtextextended('{client}', 1))")
        session.execute(DROP_SCHEMA)
        yield session
        session.execute(DROP_SCHEMA)


def install(connect: Connect) -> None:
    with connect() as client:
        assert client.ping(30)[0].error is None


def value(session: Session, query: str) -> Any:
    return session.execute(query).fetchall()[0][0]


def take(session: Session, name: str, demand: tuple[int, int] = EXCLUSIVE, ticket: int | None = 0, client: str = CLIENT) -> Any:
    arguments = (KEY.encode(), client + name, *demand, 30 * SECOND, ticket, 20 * SECOND)
    return session.execute("SELECT * FROM quorlock.take(%s, %s, %s, %s, %s, '', %s, %s)", arguments).fetchone()


def release(session: Session, name: str, client: str = CLIENT) -> Any:
    return session.execute("SELECT quorlock.release(%s, %s, 0, %s)", (KEY.encode(), client + name, 20 * SECOND)).fetchone()


@pytest.mark.slow
def test_a_delayed_notification_neither_triggers_nor_postpones_a_check(
    session: Session, connect: Connect, enqueue: Callable[..., Future[quorlock.Lease]]
) -> None:
    interval, client = 1, connect()  # The first waiter checks once a second.
    with connect().lock("job"):
        waiter = enqueue(client)
        began, before = time.monotonic(), client.stats().servers[0].calls
        while client.stats().servers[0].calls < before + 2:
            # Every release tells the first waiter that cannot be admitted to check after the claim window.
            release(session, "unknown")
            assert time.monotonic() - began < 30, "the waiter no longer checks"
        assert time.monotonic() - began >= interval
    assert waiter.result().release()


def test_only_the_grant_of_a_handoff_waits_for_the_disk(session: Session, connect: Connect) -> None:
    def commit_mode(operation: Callable[[Session, str], object], name: str) -> Any:
        with session.transaction():
            operation(session, name)
            return value(session, "SHOW synchronous_commit")

    install(connect)
    for default in ("on", "off"):
        session.execute(f"SET synchronous_commit = {default}")
        steps = [(take, "first"), (take, "second"), (release, "first"), (take, "second"), (release, "second")]
        assert [commit_mode(*step) for step in steps] == ["on", "off", "off", "on", "off"]


def test_acquire_and_release_take_the_same_advisory_lock(session, connect):
    def locks_of(operation):
        with session.transaction():
            assert operation(session, "holder")[0]
            return session.execute("SELECT classid, objid, mode FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()").fetchall()

    install(connect)
    (lock,) = locks_of(take)
    assert locks_of(release) == [lock]


def test_earlier_holders_are_not_scanned_again(session: Session, connect: Connect) -> None:
    def index_entries_read(name: str) -> int:
        counter = "SELECT pg_stat_get_xact_tuples_returned('quorlock.places_pkey'::regclass)"
        with session.transaction():
            before = value(session, counter)
            assert take(session, name)[0] and release(session, name)[0]
            return int(value(session, counter) - before)

    install(connect)
    counts = [index_entries_read(str(number)) for number in range(60)]
    assert min(counts[40:]) < 10, counts


@pytest.mark.parametrize(("name", "ticket", "ahead", "scans"), [("new", 0, 98, 1), ("new", 2**60, 98, 1), ("new", None, 98, 1), ("2", LEAVE, 0, 2)])
def test_the_long_queue_of_a_full_lock_is_read_once_to_join_and_twice_to_leave(session, connect, name, ticket, ahead, scans):
    install(connect)
    assert sum(bool(take(session, str(number), (1, 2))[0]) for number in range(100)) == 2
    counter = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'places'"
    with session.transaction():
        session.execute("SET LOCAL enable_seqscan = off")
        before = value(session, counter)
        assert take(session, name, (1, 2), ticket)[:2] == (None, ahead)
        assert (value(session, counter) - before) // 100 == scans


def test_the_long_queue_of_a_dead_client_does_not_block_an_attempt(session: Session, connect: Connect, url: str) -> None:
    install(connect)
    dead = "d" * 32
    assert take(session, "holder")[0]
    with psycopg.connect(url, autocommit=True) as listener:
        listener.execute(f"SELECT pg_advisory_lock_shared(hashtextextended('{dead}', 1))")
        assert not any(take(session, str(number), client=dead)[0] for number in range(30))
        assert release(session, "holder")[0] and not take(session, "early", ticket=None)[0]
        listener.execute("SELECT pg_advisory_unlock_all()")
    assert take(session, "late", ticket=None)[0]


def test_a_queue_keeps_its_order_through_the_upgrade_from_schema_version_2(session: Session, connect: Connect) -> None:
    # The functions of the first two versions are the same.
    session.execute(FIRST_SCHEMA)
    session.execute("COMMENT ON TABLE quorlock.places IS 'quorlock schema version 2'")
    fence = take(session, "first")[0]
    assert not take(session, "second")[0] and release(session, "first")[0]
    assert connect().try_acquire("job") is None
    assert value(session, "SELECT obj_description('quorlock.places'::regclass)") == "quorlock schema version " + SCHEMA_VERSION["postgresql"]
    assert take(session, "second")[0] > fence


@pytest.mark.slow
@pytest.mark.parametrize("clients", [6, 60])
@pytest.mark.parametrize(
    "demands",
    [[EXCLUSIVE, EXCLUSIVE, READER], [(1, 3), (1, 3), (2, 3)], [(1, 3), (2, 3), (3, 3), (1, 2), (2, 5)]],
    ids=["rw_lock", "semaphore", "mixed_limits"],
)
def test_the_functions_behave_like_those_of_schema_version_1(
    session: Session, connect: Connect, demands: list[tuple[int, int]], clients: int
) -> None:
    """Each waiter has its own client, because the waiters of one client now keep and lose their rows together."""
    events: list[object] = []

    def history(can_leave: bool) -> list[object]:
        """Run fixed pseudo-random operations on a fake clock, and return all replies, rows and notifications."""
        events.clear()
        clock = "SELECT current_setting('test.now')::bigint"
        session.execute(f"CREATE OR REPLACE FUNCTION quorlock.clock() RETURNS bigint LANGUAGE sql AS $$ {clock} $$")
        session.execute("DELETE FROM quorlock.places; DELETE FROM quorlock.names")
        rng, now = random.Random(1), 1000 * SECOND
        for _ in range(200 + 30 * clients):
            now += rng.choice([1, 1, 6 * SECOND // clients, 24 * SECOND // clients])
            session.execute(f"SET test.now = {now}")
            number = rng.randrange(clients)
            demand = demands[number % len(demands)]
            name = f"{number}{'r' if demand == READER else ''}"
            ticket = rng.choice([0, 0, 0, 0, None, LEAVE, now - 10 * SECOND])
            client = CLIENTS[number]
            if rng.random() < 0.35:
                first, *rest = release(session, name, client)
            elif ticket != LEAVE or can_leave:
                first, *rest = take(session, name, demand, ticket, client)
            else:
                with session.transaction():
                    first, *rest = take(session, name, demand, None, client)
                    if not first:
                        release(session, name, client)
            # Every version reads a missing fence as 0.
            events.append((first or 0, *rest))
            events.append(session.execute("SELECT * FROM quorlock.places ORDER BY token").fetchall())
        return list(events)

    session.add_notify_handler(lambda notification: events.append(notification.payload))
    session.execute("".join(f"LISTEN quorlock_{client};" for client in CLIENTS) + "SET synchronous_commit = off")
    session.execute(FIRST_SCHEMA)
    expected = history(can_leave=False)
    assert sum(isinstance(event, str) and event.endswith(" 0") for event in expected) > 10, "too few handoffs"
    install(connect)
    assert value(session, "SELECT obj_description('quorlock.places'::regclass)") is not None
    assert history(can_leave=True) == expected
