"""The caller learns whether a fenced transaction has committed."""

import asyncio
import sqlite3
import uuid

import psycopg
import pymysql
import pytest
import quorlock
from programs import eventually
from quorlock import LockLostError, StaleFenceError
from quorlock.sql import claim_fence, fenced_transaction

from .bank import balance, deposit, run
from .matrix import case, on_databases


def lose(locks, lease):
    locks.break_lock(lease.name)
    with pytest.raises(LockLostError):
        lease.confirm()


def test_a_loss_says_what_became_of_the_last_transaction(connect, other, locks):
    with pytest.raises(LockLostError, match="transaction was committed") as raised, locks.lock_all(["a", "b"]) as lease:
        with fenced_transaction(other, lease):
            deposit(other)
            locks.break_lock("b")
    assert (raised.value.transaction_outcome, balance(other)) == ("committed", 1)

    with pytest.raises(LockLostError) as raised, locks.lock("a") as lease, fenced_transaction(other, lease):
        deposit(other)
        lose(locks, lease)
        lease.ensure_held()
    assert (raised.value.transaction_outcome, balance(other)) == ("rolled back", 1)

    with pytest.raises(LockLostError) as raised, locks.lock("a") as lease:
        lose(locks, lease)
    assert raised.value.transaction_outcome is None

    with pytest.raises(LockLostError) as raised, locks.lock("a") as lease:
        claim_fence(connect(), lease)
        lose(locks, lease)
    assert raised.value.transaction_outcome == "unknown"


def test_the_loss_of_an_outer_lock_does_not_deny_an_inner_transaction(other, locks):
    with pytest.raises(LockLostError) as raised, locks.lock("outer"):
        with locks.lock("inner") as inner, fenced_transaction(other, inner):
            deposit(other)
        locks.break_lock("outer")
    assert (raised.value.transaction_outcome, balance(other)) == ("unknown", 1)


def test_a_job_that_is_lost_after_its_commit_says_so(other, locks):
    def job(lease):
        with fenced_transaction(other, lease):
            locks.break_lock("job")

    with pytest.raises(LockLostError) as raised:
        locks.run_once("job", keep=60).run(job)
    assert raised.value.transaction_outcome == "committed"


@on_databases("postgresql")
def test_a_loss_in_asyncio_says_that_it_has_rolled_back(database_url, other):
    async def main():
        async with quorlock.AsyncClient(f"memory://{uuid.uuid4()}") as locks, await psycopg.AsyncConnection.connect(database_url) as db:
            async with locks.lock("a") as lease, fenced_transaction(db, lease):
                await db.execute("UPDATE account SET balance = 1")
                await lease.extend(0.1)
                await locks.break_lock("a")
                await asyncio.Future()

    with pytest.raises(LockLostError, match="transaction was rolled back") as raised:
        asyncio.run(main())
    assert (raised.value.transaction_outcome, balance(other)) == ("rolled back", 0)


def test_every_exception_and_the_transaction_have_the_outcome(other, leases):
    old, new = leases
    with (transaction := fenced_transaction(other, new)):
        assert transaction.outcome == "unknown"
    assert transaction.outcome == "committed"
    with pytest.raises(StaleFenceError) as raised, fenced_transaction(other, old):
        pass
    assert raised.value.transaction_outcome == "rolled back"
    for statement, outcome in [("SELECT 1", "rolled back"), ("COMMIT", "unknown")]:
        with pytest.raises(KeyError) as raised, (transaction := fenced_transaction(other, new)):
            run(other, statement)
            raise KeyError
        assert raised.value.transaction_outcome == transaction.outcome == outcome


@on_databases("sqlite", "postgresql")
def test_a_commit_that_the_database_refuses_has_rolled_back(database, other, leases):
    if database == "sqlite":
        run(other, "PRAGMA foreign_keys = ON")
    run(other, "CREATE TABLE ledger (account INTEGER REFERENCES account DEFERRABLE INITIALLY DEFERRED)")
    with pytest.raises((sqlite3.IntegrityError, psycopg.IntegrityError)) as raised, fenced_transaction(other, leases[1]):
        deposit(other)
        run(other, "INSERT INTO ledger VALUES (7)")
    assert (raised.value.transaction_outcome, balance(other)) == ("rolled back", 0)


@on_databases("postgresql")
def test_a_connection_that_breaks_during_the_commit_leaves_it_unknown(connect, other, leases):
    run(other, "CREATE OR REPLACE FUNCTION quit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); END'")
    run(other, "CREATE CONSTRAINT TRIGGER quit AFTER UPDATE ON account INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION quit()")
    for statement, outcome in [("UPDATE account SET balance = 1", "unknown"), ("SELECT pg_terminate_backend(pg_backend_pid())", "rolled back")]:
        with pytest.raises(psycopg.OperationalError) as raised, fenced_transaction(connect(autocommit=True), leases[1]) as db:
            run(db, statement)
        assert raised.value.transaction_outcome == outcome


@pytest.mark.slow
@on_databases("mysql", "mysql-9")
def test_ddl_that_times_out_leaves_it_unknown(connect, other, leases):
    run(other, "CREATE TABLE ledger (account INTEGER)")
    run(connect(), "SELECT account FROM ledger")
    with pytest.raises(pymysql.OperationalError) as raised, fenced_transaction(connect(), leases[1]) as db:
        deposit(db)
        run(db, "SET lock_wait_timeout = 1")
        run(db, "TRUNCATE ledger")
    assert (raised.value.transaction_outcome, balance(other)) == ("unknown", 1)


@pytest.mark.slow
@on_databases("mysql", "mysql-9")
@pytest.mark.parametrize("is_caught", [False, True])
def test_a_deadlock_commits_nothing_in_autocommit_mode(is_caught, connect, other, leases, pool):
    run(other, "INSERT INTO account VALUES " + ", ".join(f"({number}, 0)" for number in range(2, 20)))
    db, rival = connect(autocommit=True), connect("READ COMMITTED")
    run(rival, "UPDATE account SET balance = 1 WHERE id > 1")  # MySQL rolls back the smaller transaction.
    with pytest.raises(quorlock.InvalidArgumentError if is_caught else pymysql.OperationalError) as raised, fenced_transaction(db, leases[1]):
        run(db, "UPDATE account SET balance = 10 WHERE id = 1")
        waiting = pool.submit(lambda: (run(rival, "SELECT id FROM account WHERE id = 1 FOR UPDATE"), rival.rollback()))
        eventually(lambda: run(other, "SELECT 1 FROM information_schema.PROCESSLIST WHERE INFO LIKE 'SELECT id FROM account%'"))
        try:
            run(db, "UPDATE account SET balance = 10 WHERE id = 2")
        except pymysql.OperationalError:
            if not is_caught:
                raise
        run(db, "UPDATE account SET balance = 10 WHERE id = 3")
    waiting.result()
    assert raised.value.transaction_outcome == ("unknown" if is_caught else "rolled back")
    assert run(other, "SELECT max(balance) FROM account") == [0] and db.get_autocommit()


@pytest.mark.parametrize(("database", "driver"), [case("postgresql", driver) for driver in ("psycopg", "psycopg2", "pg8000")])
@pytest.mark.parametrize("autocommit", [False, True])
def test_a_database_error_does_not_hide_an_earlier_commit(driver, autocommit, connect, other, leases):
    db = connect(driver=driver, autocommit=autocommit)
    for statement, outcome, committed in [("SAVEPOINT mine", "rolled back", 0), ("COMMIT", "unknown", 1), ("COMMIT AND CHAIN", "unknown", 2)]:
        with pytest.raises(Exception, match="division by zero") as raised, fenced_transaction(db, leases[1]):
            deposit(db)
            run(db, statement)
            run(db, "SELECT 1 / 0")
        assert (raised.value.transaction_outcome, balance(other)) == (outcome, committed)
        assert run(other, "SELECT pid FROM pg_stat_activity WHERE datname = 'bank' AND state LIKE 'idle in%'") == []
