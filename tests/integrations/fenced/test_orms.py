"""Fenced transactions through SQLAlchemy, Django, the async drivers, Knex and Drizzle."""

import asyncio
import contextlib
import json
import re
from pathlib import Path

import asyncpg
import psycopg
import pytest
import sqlalchemy
from bed import ROOT
from quorlock import ConflictError, InvalidArgumentError, StaleFenceError
from quorlock.sql import claim_fence, claim_fence_async, create_fence_table_async, fenced_transaction, prune_fences_async
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from .bank import balance, deposit, dialect_of, run
from .matrix import case, on_databases

pytestmark = pytest.mark.slow
HERE = Path(__file__).parent


class Account(orm.declarative_base()):
    __tablename__ = "account"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    balance: orm.Mapped[int]


def isolation(url):
    return {} if dialect_of(url) == "sqlite" else {"isolation_level": "REPEATABLE READ"}


@pytest.fixture
def engine(database_url):
    engine = sqlalchemy.create_engine(database_url.replace("mysql:", "mysql+pymysql:"), **isolation(database_url))
    yield engine
    engine.dispose()


@on_databases()
def test_a_session_reads_its_loaded_objects_again(engine, other, leases):
    old, new = leases
    with contextlib.closing(orm.scoped_session(orm.sessionmaker(engine, expire_on_commit=False))) as session:
        account = session.get(Account, 1)
        session.commit()
        with fenced_transaction(other, old):
            deposit(other)
        with fenced_transaction(session, new):
            account.balance += 1
        with pytest.raises(StaleFenceError), fenced_transaction(session, old):
            account.balance += 1
        account.balance += 1
        with pytest.raises(InvalidArgumentError, match="unflushed changes"):
            claim_fence(session, new)
    assert balance(other) == 2


@on_databases()
def test_sqlalchemy_in_autocommit_mode_is_refused(engine, leases):
    with engine.execution_options(isolation_level="AUTOCOMMIT").connect() as db:
        with pytest.raises(InvalidArgumentError, match="no transaction is open"), fenced_transaction(db, leases[1]):
            pass


@on_databases("postgresql", "mysql", "mysql-9")
@pytest.mark.parametrize("reader", ["outer connection", "event listener"])
def test_a_snapshot_that_the_session_does_not_know_of_loses_no_update(reader, engine, other, leases):
    def read_and_fall_behind(connection):
        connection.exec_driver_sql("SELECT * FROM account").all()
        with fenced_transaction(other, leases[0]):
            deposit(other)

    with engine.connect() as connection, orm.Session(connection) as session:
        if reader == "event listener":
            sqlalchemy.event.listen(session, "after_begin", lambda *args: read_and_fall_behind(args[2]), once=True)
        else:
            read_and_fall_behind(connection)
        with contextlib.suppress(ConflictError), fenced_transaction(session, leases[1]):
            assert session.get(Account, 1).balance == 1


@contextlib.asynccontextmanager
async def open_async(kind, url):
    """Yields a connection or session, its method that runs SQL, and the one that begins a transaction."""
    if kind == "asyncpg":
        async with asyncpg.create_pool(url, min_size=1, server_settings={"default_transaction_isolation": "serializable"}) as pool:
            async with pool.acquire() as db:
                yield db, db.execute, db.transaction
    elif kind == "psycopg":
        async with await psycopg.AsyncConnection.connect(url, row_factory=psycopg.rows.dict_row) as db:
            yield db, db.execute, db.transaction
    else:
        handle, driver = kind.split()
        engine = create_async_engine(url.replace(":", f"+{driver}:", 1), **isolation(url))
        try:
            async with AsyncSession(engine) if handle == "session" else engine.connect() as db:
                yield db, lambda sql: db.execute(sqlalchemy.text(sql)), db.begin
        finally:
            await engine.dispose()


ASYNC = [case("postgresql", kind) for kind in ("asyncpg", "psycopg", "session asyncpg", "connection psycopg")]


@pytest.mark.parametrize(("database", "kind"), [*ASYNC, case("mysql", "session aiomysql"), case("sqlite", "session aiosqlite")])
def test_async_connections_wait_commit_and_roll_back_when_cancelled(kind, database_url, connect, other, leases, until_a_claim_waits):
    old, new = leases

    async def main():
        async with open_async(kind, database_url) as (db, execute, begin):

            async def add(lease, cancel=False):
                async with fenced_transaction(db, lease):
                    await execute("UPDATE account SET balance = balance + 1")
                    if cancel:
                        asyncio.current_task().cancel()
                        await asyncio.Future()

            await create_fence_table_async(db)
            with fenced_transaction(connect(), old):
                waiting, sharing = asyncio.create_task(add(new)), asyncio.create_task(add(new))
                with pytest.raises(InvalidArgumentError, match="already in a transaction"):
                    await sharing
                await asyncio.to_thread(until_a_claim_waits)
            await waiting
            with pytest.raises(asyncio.CancelledError):
                await asyncio.create_task(add(new, cancel=True))
            with pytest.raises(StaleFenceError):
                await add(old)
            with pytest.raises(InvalidArgumentError, match="is async"):
                claim_fence(db, new)
            async with begin():
                await claim_fence_async(db, new)
            run(other, "UPDATE quorlock_fences SET claimed_at = 1")
            assert await prune_fences_async(db) == 1

    asyncio.run(main())
    assert balance(other) == 1


@pytest.mark.parametrize(("database", "kind"), ASYNC)
def test_a_caught_error_does_not_pass_for_an_async_commit(kind, database_url, leases):
    async def main():
        async with open_async(kind, database_url) as (db, execute, _), fenced_transaction(db, leases[1]):
            with contextlib.suppress(Exception):
                await execute("SELECT 1 / 0")

    with pytest.raises(Exception, match="transaction is aborted"):
        asyncio.run(main())


@on_databases("mysql", "mysql-9")
def test_a_session_does_not_commit_the_rest_of_a_transaction_that_mysql_has_ended(engine, other, leases):
    with orm.Session(engine) as session:
        with pytest.raises(InvalidArgumentError, match="ended inside"), fenced_transaction(session, leases[1]):
            session.execute(sqlalchemy.text("ROLLBACK"))  # A deadlock has the same effect.
            session.get(Account, 1).balance += 10
        with fenced_transaction(session, leases[1]):
            session.get(Account, 1).balance += 1
            session.commit()
    assert balance(other) == 1


@on_databases()
def test_django_inside_atomic_requests(database, database_url, start):
    for level in {"sqlite": ["SERIALIZABLE"], "mysql": ["REPEATABLE READ", "SNAPSHOT"]}.get(database, ["READ COMMITTED", "REPEATABLE READ"]):
        start("python", "-B", HERE / "django_requests.py", database_url, level).exits()


@on_databases("postgresql", "mysql", "mysql-9")
def test_the_manuals_knex_and_drizzle_recipes(database_url, other, start, tmp_path):
    recipes = re.findall(r"```js fragment\n// (Knex|Drizzle)\n(.*?)```", (ROOT / "docs/sql-fencing.md").read_text(), re.DOTALL)
    (tmp_path / "builders.mjs").write_text((HERE / "query_builders.mjs").read_text())
    start("node", "builders.mjs", database_url, json.dumps(dict(recipes)).replace("postgresql", dialect_of(database_url))).exits()
    assert balance(other) == 2
