"""The database confirms that a block has a transaction, and ends in the same one."""

import asyncio
import contextlib
import sqlite3

import psycopg
import pytest
import sqlalchemy
from quorlock import InvalidArgumentError, StaleFenceError
from quorlock.sql import claim_fence, claim_fence_async, fenced_transaction
from sqlalchemy import orm

from .bank import balance, deposit, dialect_of, run
from .matrix import DRIVERS, case, on_databases
from .test_orms import ASYNC, Account, open_async


class Wrapper:
    """Hides everything but the methods of DB-API."""

    def __init__(self, db):
        self.cursor, self.commit, self.rollback = db.cursor, db.commit, db.rollback


@on_databases()
def test_a_wrapper_works_unless_it_hides_autocommit_mode_and_then_writes_nothing(connect, other, leases):
    hidden = Wrapper(connect(autocommit=True))
    with pytest.raises(InvalidArgumentError, match="no transaction is open"), fenced_transaction(hidden, leases[1]):
        deposit(hidden)
    with pytest.raises(InvalidArgumentError, match="no transaction is open"):
        claim_fence(hidden, leases[1])
    assert (balance(other), run(other, "SELECT fence FROM quorlock_fences")) == (0, [])
    with fenced_transaction(Wrapper(connect()), leases[1]) as db:
        deposit(db)
    assert balance(other) == 1


@pytest.mark.slow
@on_databases()
def test_sqlalchemys_raw_connection_works(engine, other, leases):
    with contextlib.closing(engine.raw_connection()) as db:
        with fenced_transaction(db, leases[1]):
            deposit(db)
        deposit(db)
        with pytest.raises(InvalidArgumentError, match="already in a transaction"), fenced_transaction(db, leases[1]):
            pass
    assert balance(other) == 1


@pytest.mark.slow
@pytest.mark.parametrize("autocommit", [False, True])
@pytest.mark.parametrize(("database", "driver"), DRIVERS)
def test_a_commit_as_sql_is_an_error_with_every_driver(driver, autocommit, connect, other, leases):
    db = connect(driver=driver, autocommit=autocommit)
    with pytest.raises(InvalidArgumentError, match="ended inside") as raised, fenced_transaction(db, leases[1]):
        deposit(db)
        run(db, "COMMIT")
        deposit(db)
    assert raised.value.transaction_outcome == "unknown"
    # The manual lists the drivers that commit the statements after it.
    assert balance(other) == (2 if driver == "psycopg2" or driver == "pg8000" and autocommit else 1)
    db.rollback()
    before = balance(other)
    deposit(db)
    assert balance(other) == before + autocommit


@pytest.mark.slow
@pytest.mark.parametrize(("database", "kind"), ASYNC)
def test_a_commit_as_sql_is_an_error_with_every_async_driver(kind, database_url, leases):
    async def main():
        async with open_async(kind, database_url) as (db, execute, _), fenced_transaction(db, leases[1]):
            await execute("COMMIT")

    with pytest.raises(InvalidArgumentError, match="ended inside"):
        asyncio.run(main())


@pytest.mark.slow
@on_databases("postgresql")
def test_async_psycopg_in_autocommit_mode_commits_nothing_after_the_end(database_url, other, leases):
    async def main():
        async with await psycopg.AsyncConnection.connect(database_url, autocommit=True, cursor_factory=psycopg.AsyncRawCursor) as db:
            with pytest.raises(InvalidArgumentError, match="ended inside"):
                async with fenced_transaction(db, leases[1]):
                    await db.execute("ROLLBACK")
                    await db.execute("UPDATE account SET balance = 1")
            assert db.autocommit

    asyncio.run(main())
    assert balance(other) == 0


def test_a_caught_error_that_ends_the_transaction_commits_neither_half(other, leases):
    with pytest.raises(InvalidArgumentError, match="ended inside"), fenced_transaction(other, leases[1]):
        deposit(other)
        with pytest.raises(sqlite3.IntegrityError):
            run(other, "INSERT OR ROLLBACK INTO account VALUES (1, 0)")
        deposit(other)
    assert (balance(other), other.isolation_level) == (0, None)


@pytest.mark.slow
@on_databases()
def test_peewee_has_a_transaction_that_nests(database, peewee_database, other, leases):
    db, (old, new) = peewee_database, leases
    with pytest.raises(InvalidArgumentError, match="no transaction is open"):
        claim_fence(db, new)
    with db.atomic():
        claim_fence(db, new)
        deposit(db)
    with fenced_transaction(db, new):
        with db.atomic(), fenced_transaction(db, new):
            deposit(db)
        with pytest.raises(StaleFenceError), fenced_transaction(db, old):
            deposit(db)
        with pytest.raises(KeyError), fenced_transaction(db, new):
            deposit(db)
            raise KeyError
    assert balance(other) == 2
    with pytest.raises(InvalidArgumentError, match="ended inside"), fenced_transaction(db, new):
        run(db, "ROLLBACK")
        deposit(db)
    assert balance(other) == (3 if database == "postgresql" else 2)


@pytest.mark.slow
@on_databases()
def test_a_sessions_own_commit_is_checked_too(engine, other, leases):
    with orm.Session(engine) as session:
        with pytest.raises(InvalidArgumentError, match="ended inside"), fenced_transaction(session, leases[1]):
            session.execute(sqlalchemy.text("ROLLBACK"))  # A deadlock has the same effect in MySQL.
            session.get(Account, 1).balance += 10
            session.commit()
        with pytest.raises(KeyError) as raised, fenced_transaction(session, leases[1]):
            session.get(Account, 1).balance += 1
            session.commit()
            raise KeyError
    assert (raised.value.transaction_outcome, balance(other)) == ("committed", 1)


@pytest.mark.parametrize(("database", "driver"), [case("sqlite", None), case("postgresql", None), case("mysql-9", "mysql.connector")])
def test_a_function_claims_with_complete_sql(driver, database_url, connect, other, leases):
    db, (old, new), dialect = connect(driver=driver, autocommit=True), leases, dialect_of(database_url)

    def query(sql):
        cursor = db.cursor(prepared=True) if driver else db.cursor()  # MySQL cannot prepare SAVEPOINT.
        cursor.execute(sql)
        return cursor

    with pytest.raises(InvalidArgumentError, match="no transaction is open"):
        claim_fence(query, new, dialect=dialect)
    assert run(other, "SELECT fence FROM quorlock_fences") == []
    run(db, "BEGIN")
    claim_fence(query, new, dialect=dialect, wait=1)
    run(db, "COMMIT")
    run(db, "SET autocommit = 0" if driver else "BEGIN")
    with pytest.raises(StaleFenceError):
        asyncio.run(claim_fence_async(query, old, dialect=dialect))


def test_invalid_functions_are_named(other, leases):
    async def query(sql):
        pytest.fail("it was awaited")

    for db, dialect, message in [
        (query, None, "^db = function: .*`dialect`"),
        (query, "oracle", "^dialect = 'oracle'"),
        (query, "sqlite", "^db = function: is async"),
        (other, "sqlite", "^db = Connection: must be a function"),
    ]:
        with pytest.raises(InvalidArgumentError, match=message):
            claim_fence(db, leases[1], dialect=dialect)
