"""What a claim guarantees, through DB-API drivers."""

import contextlib
import hashlib
import re
import threading
import time
from datetime import timedelta

import psycopg
import pytest
import quorlock
from manual import pages
from quorlock import ConflictError, InvalidArgumentError, LockBusyError, StaleFenceError
from quorlock.sql import claim_fence, create_fence_table, fenced_transaction, prune_fences

from .bank import balance, deposit, run
from .matrix import DRIVERS, at_every_level, on_databases

DAY_US = 86_400_000_000


def fenced_deposit(db, lease, **options):
    with fenced_transaction(db, lease, **options):
        deposit(db)


@pytest.mark.slow
@pytest.mark.parametrize("autocommit", [False, True])
@pytest.mark.parametrize(("database", "driver"), DRIVERS)
def test_every_driver_commits_rolls_back_and_refuses(database, driver, autocommit, connect, other, leases):
    db, (old, new) = connect(driver=driver, autocommit=autocommit), leases
    with pytest.raises(StopIteration), fenced_transaction(db, new):
        deposit(db)
        raise StopIteration
    for lease in (old, new, new):
        fenced_deposit(db, lease)
    with pytest.raises(StaleFenceError):
        fenced_deposit(db, old)

    if autocommit:
        with pytest.raises(InvalidArgumentError, match="no transaction is open"):
            claim_fence(db, new)
        run(db, "BEGIN")
    claim_fence(db, new)
    claim_fence(db, new)
    deposit(db)
    for would_commit in (lambda db: fenced_deposit(db, new), prune_fences, *[create_fence_table] * ("mysql" in database)):
        with pytest.raises(InvalidArgumentError, match="in a transaction"):
            would_commit(db)
    if "mysql" not in database:
        create_fence_table(db)
    assert (balance(other), balance(db)) == (3, 4)


@at_every_level
@pytest.mark.parametrize("first_row", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_the_next_holder_waits_for_the_commit_and_the_former_is_then_stale(level, first_row, connect, other, leases, pool, until_a_claim_waits):
    db, (old, new) = connect(level), leases
    if not first_row:
        fenced_deposit(db, old)
    with fenced_transaction(db, old):
        waiting = pool.submit(fenced_deposit, connect(level), new)
        until_a_claim_waits()
        deposit(db)
    waiting.result()
    for claim in (fenced_deposit, claim_fence):
        with pytest.raises(StaleFenceError) as raised:
            claim(db, old)
        assert (raised.value.name, raised.value.current_fence, raised.value.outcome) == ("account", new.fence, "not applied")
    assert balance(other) == (2 if first_row else 3)


@at_every_level
def test_a_snapshot_from_before_another_claim_is_refused(database, level, connect, other, leases):
    db, (old, new) = connect(level), leases
    run(other, "CREATE TABLE ledger (id INTEGER)")
    keeps_snapshot = level in ("REPEATABLE READ", "SNAPSHOT") or level == "SERIALIZABLE" and "mysql" not in database
    # The lock's first row, an equal token, and a larger one.
    for number, (theirs, ours) in enumerate([(old, old), (old, old), (old, new)], 1):
        if database == "sqlite":
            run(db, "BEGIN")
        run(db, "SELECT * FROM ledger")
        fenced_deposit(other, theirs)
        if keeps_snapshot:
            # MySQL leaves the transaction usable, and a second attempt must not get through.
            for _ in range(2 if "mysql" in database and level != "SNAPSHOT" else 1):
                with pytest.raises(ConflictError, match="retry the whole transaction"):
                    claim_fence(db, ours)
            db.rollback()
        claim_fence(db, ours)
        deposit(db)
        db.commit()
        assert balance(other) == 2 * number


@pytest.mark.slow
@on_databases("postgresql", "mysql", "mysql-9")
def test_a_transaction_that_has_only_read_counts_as_open(connect, other, leases):
    balance(db := connect())
    with pytest.raises(InvalidArgumentError, match="already in a transaction"):
        fenced_deposit(db, leases[1])


@pytest.mark.slow
@at_every_level
def test_threads_that_share_multi_locks_lose_nothing_although_some_roll_back(level, connect, other, locks, pool):
    def work(db):
        for _ in range(4):
            with contextlib.suppress(KeyError), fenced_transaction(db, lease):
                deposit(db)
                raise KeyError
            fenced_deposit(db, lease)

    with locks.lock_all(["a", "b", "c"]) as lease:
        list(pool.map(work, [connect(level) for _ in range(4)]))
    assert balance(other) == 16


@pytest.mark.slow
@on_databases()
def test_a_multi_lock_is_stale_if_any_name_is(connect, other, locks):
    db, old = connect(), locks.lock_all([f"name {number}" for number in range(300)]).acquire()
    claim_fence(db, old)
    db.commit()
    old.release()
    with locks.lock("name 7") as new:
        fenced_deposit(db, new)
    for claim in (fenced_deposit, claim_fence):
        with pytest.raises(StaleFenceError):
            claim(db, old)


def test_one_statement_claims_the_hashed_keys_in_order(other, locks):
    statements = []
    other.set_trace_callback(statements.append)
    with locks.lock_all(list("cadbe")) as lease, fenced_transaction(other, lease):
        pass
    [claim] = [statement for statement in statements if "ON CONFLICT" in statement]
    assert re.findall("[0-9a-f]{64}", claim) == sorted(hashlib.sha256(f"lock:{{{name}}}".encode()).hexdigest() for name in "abcde")


@on_databases()
def test_each_lock_has_its_own_row(other, locks):
    names = ["a", "A", "a ", "á", "a\0", "'; %s ? :x \\", "x" * 1024, "x" * 1023 + "y"]
    with quorlock.Client("memory://prefixed", prefix="p" * 1024) as prefixed:
        for lock in [*map(locks.lock, [*names, "{a}"]), prefixed.lock("a"), locks.rw_lock("a").write()]:
            with lock as lease:
                fenced_deposit(other, lease)
    with locks.election("leader").campaign() as lease:
        fenced_deposit(other, lease)
    locks.run_once("job", keep=60).run(lambda lease: fenced_deposit(other, lease))
    assert len(run(other, "SELECT id FROM quorlock_fences")) == len(names) + 4


def test_invalid_arguments_send_nothing(other, locks, leases):
    statements = []
    other.set_trace_callback(statements.append)
    for lock, reason in [(locks.rw_lock("a").read(), "read lock"), (locks.semaphore("a", 2), "permit"), (locks.lock("a", ttl=90_000), "24 h")]:
        with lock as lease, pytest.raises(InvalidArgumentError, match=reason):
            fenced_deposit(other, lease)
    for name, value in [("wait", -1), ("wait", "1"), ("wait", 90_000), ("idle_timeout", 1), ("lease", 7), ("db", "mysql://a:secret@b")]:
        with pytest.raises(InvalidArgumentError, match=f"^{name} = (?!.*secret)"):
            fenced_deposit(**{"db": other, "lease": leases[1], name: value})
    with pytest.raises(InvalidArgumentError, match="older_than = .*2 days"):
        prune_fences(other, older_than=timedelta(hours=47))
    assert statements == []


@pytest.mark.slow
@on_databases()
def test_the_wait_for_a_frozen_holder_is_bounded_and_changes_no_setting(database, connect, other, leases):
    db, (old, new) = connect(autocommit=True), leases
    setting = {"sqlite": "PRAGMA busy_timeout", "postgresql": "SHOW lock_timeout"}.get(database, "SELECT @@innodb_lock_wait_timeout")
    before, started = run(db, setting), time.monotonic()
    with fenced_transaction(other, old), pytest.raises(LockBusyError, match="may be frozen, or an outer transaction of this lease"):
        fenced_deposit(db, new, wait=0.2)
    assert 0.2 <= time.monotonic() - started < 4.9
    with fenced_transaction(db, new, wait=0.2):
        assert run(db, setting) == before


@pytest.mark.slow
@on_databases("postgresql")
def test_postgresql_bounds_the_wait_by_default_and_can_end_a_frozen_transaction(connect, other, leases):
    db, (old, new) = connect(), leases
    with fenced_transaction(db, old), pytest.raises(LockBusyError):
        fenced_deposit(other, new)
    with pytest.raises(psycopg.Error), fenced_transaction(db, old, idle_timeout=1):
        deposit(db)
        fenced_deposit(other, new, idle_timeout=60)
    assert balance(other) == 1 and run(other, "SHOW idle_in_transaction_session_timeout") == ["0"]


@pytest.mark.slow
@on_databases("postgresql")
@pytest.mark.parametrize("driver", ["psycopg", "psycopg2", "pg8000"])
def test_a_caught_error_does_not_pass_for_a_commit(driver, connect, other, leases):
    with pytest.raises(Exception, match="aborted|failed transaction"), fenced_transaction(connect(driver=driver), leases[1]) as db:
        with contextlib.suppress(Exception):
            run(db, "SELECT 1 / 0")


@pytest.mark.slow
@on_databases()
def test_the_table_comes_from_the_function_or_the_manuals_migration(database, connect, leases, pool):
    db, barrier = connect(autocommit=True), threading.Barrier(4)
    with pytest.raises(quorlock.ServerRefusedError, match="create_fence_table"):
        fenced_deposit(db, leases[1])
    list(pool.map(lambda db: (barrier.wait(), create_fence_table(db)), [connect() for _ in range(4)]))
    run(db, "DROP TABLE quorlock_fences")
    run(db, re.findall("CREATE TABLE quorlock_fences[^;]*", pages.MANUAL)["mysql" in database])
    with fenced_transaction(db, leases[1]):
        assert run(db, "SELECT fence FROM quorlock_fences") == [leases[1].fence]
    assert prune_fences(db) == 0


@on_databases()
def test_pruning_admits_no_former_holder_and_rejects_no_current_one(database, connect, other, locks):
    expired = locks.acquire("a", ttl=0.2, wait=10, renew=False)
    with locks.lock("a") as current, locks.lock("b") as active:
        for lease in (current, active):
            fenced_deposit(other, lease)
        run(other, f"UPDATE quorlock_fences SET claimed_at = claimed_at - {3 * DAY_US}")
        assert prune_fences(other) == 0
        claim_fence(db := connect(), active)
        if database == "sqlite":  # The others skip the locked row.
            db.commit()
        assert prune_fences(other, older_than=timedelta(days=2)) == 1
        with pytest.raises(quorlock.LockLostError):
            fenced_deposit(other, expired)
        fenced_deposit(other, current)


@pytest.mark.slow
@on_databases()
def test_pruning_continues_past_one_batch(other):
    run(other, "INSERT INTO quorlock_fences VALUES " + ",".join(f"('{number:064}', 1, 1)" for number in range(10_001)))
    assert prune_fences(other) == 10_001


@pytest.mark.slow
@on_databases("postgresql")
def test_a_table_later_in_the_search_path_is_not_created_again(other, leases):
    fenced_deposit(other, leases[1])
    run(other, "CREATE SCHEMA IF NOT EXISTS tenant")
    for first in ("tenant", "information_schema"):  # The user cannot create tables in the second.
        run(other, f"SET search_path = {first}, public")
        create_fence_table(other)
        with pytest.raises(StaleFenceError):
            fenced_deposit(other, leases[0])


@pytest.mark.slow
@on_databases("postgresql")
@pytest.mark.parametrize("claim", [fenced_deposit, claim_fence])
def test_wait_also_bounds_the_wait_for_a_table_lock(claim, connect, other, leases):
    run(connect(), "LOCK TABLE quorlock_fences")
    with pytest.raises(LockBusyError):
        claim(connect(), leases[1], wait=0.05)


@pytest.mark.slow
@pytest.mark.parametrize(("database", "driver"), DRIVERS)
def test_a_commit_inside_the_block_does_not_overwrite_the_next_holder(driver, connect, other, leases):
    db, (old, new) = connect("READ COMMITTED", driver=driver), leases
    with pytest.raises((InvalidArgumentError, psycopg.ProgrammingError), match="ended inside|forbidden"), fenced_transaction(db, old):
        db.commit()
        fenced_deposit(other, new)
        run(db, "UPDATE account SET balance = -1")
    assert balance(db) >= 0
