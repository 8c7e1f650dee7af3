"""Fenced transactions through SQLAlchemy, Django and the async drivers, beyond test_contract.py."""

import asyncio
import contextlib
import itertools
from pathlib import Path

import asyncpg
import psycopg
import pytest
import sqlalchemy
from quorlock import ConflictError, InvalidArgumentError, StaleFenceError
from quorlock.sql import claim_fence, claim_fence_async, create_fence_table_async, fenced_transaction, prune_fences_async
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from .bank import balance, deposit, engine_options, run
from .matrix import case, on_databases

pytestmark = pytest.mark.slow
HERE = Path(__file__).parent


class Base(orm.DeclarativeBase):
    pass


class Entry(Base):
    __tablename__ = "ledger"
    account: orm.Mapped[int] = orm.mapped_column(sqlalchemy.ForeignKey("account.id"), primary_key=True)
    number: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    amount: orm.Mapped[int]


class Account(Base):
    __tablename__ = "account"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    balance: orm.Mapped[int]
    entries: orm.Mapped[list[Entry]] = orm.relationship(order_by=Entry.number)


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
def test_a_session_that_has_begun_by_itself_commits_or_rolls_back_everything(engine, other, leases):
    with orm.Session(engine) as session:
        session.add(Account(id=2, balance=0))
        with pytest.raises(KeyError), fenced_transaction(session, leases[1]):
            session.get(Account, 1).balance += 1
            raise KeyError
        session.add(Account(id=3, balance=0))
        account = session.get(Account, 1)
        with (transaction := fenced_transaction(session, leases[1])):
            account.balance += 1
        assert (transaction.outcome, run(other, "SELECT id FROM account ORDER BY id")) == ("committed", [1, 3])
        assert run(other, "SELECT balance FROM account ORDER BY id") == [1, 0]

        account.balance += 1
        with pytest.raises(InvalidArgumentError, match="unflushed changes"), fenced_transaction(session, leases[1]):
            pass
        assert account in session.dirty


@on_databases()
def test_inside_a_sessions_begin_the_block_is_a_savepoint(engine, other, leases):
    with orm.Session(engine) as session, session.begin():
        session.add(Account(id=2, balance=0))
        with pytest.raises(KeyError), fenced_transaction(session, leases[1]):
            session.get(Account, 1).balance += 10
            session.flush()
            raise KeyError
        with (transaction := fenced_transaction(session, leases[1])):
            session.get(Account, 1).balance += 1
        assert (transaction.outcome, balance(other)) == ("unknown", 0)
    assert run(other, "SELECT balance FROM account ORDER BY id") == [1, 0]


@on_databases()
def test_a_block_that_is_first_in_a_sessions_begin_rolls_back_with_it(engine, other, leases):
    with pytest.raises(KeyError), orm.Session(engine) as session, session.begin():
        with fenced_transaction(session, leases[1]):
            session.get(Account, 1).balance += 1
        raise KeyError
    assert balance(other) == 0


@on_databases()
def test_a_listener_that_fails_after_the_commit_does_not_make_it_a_rollback(engine, other, leases):
    with orm.Session(engine) as session:
        sqlalchemy.event.listen(session, "after_commit", lambda _: run(other, "INSERT INTO account VALUES (1, 0)"))
        with pytest.raises(other.IntegrityError) as raised, fenced_transaction(session, leases[1]):
            session.get(Account, 1).balance += 1
    assert (raised.value.transaction_outcome, balance(other)) == ("unknown", 1)


@on_databases()
def test_a_failed_flush_does_not_hide_an_earlier_commit(engine, other, leases):
    for statement, outcome, committed in [("SELECT 1", "rolled back", 0), ("COMMIT", "unknown", 1)]:
        with orm.Session(engine) as session, pytest.raises(sqlalchemy.exc.IntegrityError) as raised, fenced_transaction(session, leases[1]):
            session.execute(sqlalchemy.text("UPDATE account SET balance = 1"))
            session.execute(sqlalchemy.text(statement))
            session.add(Account(id=1, balance=5))
        assert (raised.value.transaction_outcome, balance(other)) == (outcome, committed)


@on_databases("sqlite")
def test_an_async_session_with_a_loaded_collection_is_refused_however_it_was_loaded(database_url, other, leases):
    run(other, "CREATE TABLE ledger (account INTEGER, number INTEGER, amount INTEGER)")
    run(other, "INSERT INTO ledger VALUES (1, 1, 0), (1, 2, 5)")

    async def main():
        engine = create_async_engine(database_url.replace(":", "+aiosqlite:", 1))
        for entity in (Account, orm.aliased(Account)):
            async with AsyncSession(engine) as session:
                user = await session.scalar(sqlalchemy.select(entity).options(orm.selectinload(entity.entries.and_(Entry.amount > 0))))
                with pytest.raises(InvalidArgumentError, match="has loaded the collection Account.entries"):
                    await fenced_transaction(session, leases[1]).__aenter__()
                assert [each.number for each in user.entries] == [2]
        async with AsyncSession(engine) as session:
            user = await session.get(Account, 1, options=[orm.raiseload(Account.entries)])
            orm.attributes.set_committed_value(user, "entries", [])
            with pytest.raises(InvalidArgumentError, match="has loaded the collection Account.entries"):
                await fenced_transaction(session, leases[1]).__aenter__()
        await engine.dispose()

    asyncio.run(main())


@on_databases("postgresql")
def test_a_cancellation_never_leaves_a_usable_connection_without_autocommit(database_url, leases):
    async def main():
        for turns, is_repeated in itertools.product(range(30), [False, True]):
            db = await psycopg.AsyncConnection.connect(database_url, autocommit=True)

            async def block(db=db):
                async with fenced_transaction(db, leases[1]):
                    await asyncio.Future()

            task = asyncio.create_task(block())
            for _ in range(turns):
                await asyncio.sleep(0)
            task.cancel()
            # anyio cancels a task again at each `await`.
            while not task.done():
                await asyncio.sleep(0)
                _ = is_repeated and task.cancel()
            assert db.autocommit or db.closed, turns
            await db.close()

    asyncio.run(main())


@on_databases()
def test_a_savepoint_that_the_block_leaves_open_is_committed(engine, other, leases):
    with orm.Session(engine) as session, engine.connect() as connection:
        for db in (session, connection):
            with fenced_transaction(db, leases[1]):
                db.begin_nested()
                db.execute(sqlalchemy.text("UPDATE account SET balance = balance + 1"))
    assert balance(other) == 2


@on_databases("postgresql")
@pytest.mark.parametrize("mode", ["rollback_only", "create_savepoint"])
def test_a_session_that_has_joined_a_transaction_does_not_know_its_outcome(mode, engine, other, leases):
    with engine.begin() as connection, orm.Session(connection, join_transaction_mode=mode) as session:
        for end in (session.commit, session.flush):
            with (transaction := fenced_transaction(session, leases[1])):
                session.get(Account, 1).balance += 1
                end()
            assert (transaction.outcome, balance(other)) == ("unknown", 0)
    with orm.Session(engine) as session, (transaction := fenced_transaction(session, leases[1])):
        session.get(Account, 1).balance += 1
        session.rollback()
    assert (transaction.outcome, balance(other)) == ("rolled back", 2)


@pytest.mark.parametrize(("database", "driver"), [case("postgresql", "asyncpg"), case("mysql", "aiomysql"), case("sqlite", "aiosqlite")])
def test_an_async_session_reloads_what_a_dependency_has_loaded(driver, database_url, other, leases):
    run(other, "CREATE TABLE ledger (account INTEGER, number INTEGER, amount INTEGER)")
    run(other, "INSERT INTO ledger VALUES (1, 1, 0), (2, 1, 0)")
    run(other, "INSERT INTO account VALUES (2, 0)")

    async def main():
        engine = create_async_engine(database_url.replace(":", f"+{driver}:", 1))
        async with AsyncSession(engine, expire_on_commit=False) as session:
            user = await session.get(Account, 1)
            deleted, entry = await session.get(Account, 2), await session.get(Entry, (2, 1))
            with fenced_transaction(other, leases[0]):
                deposit(other)
                for statement in ("INSERT INTO ledger VALUES (1, 2, 0)", "UPDATE ledger SET amount = 5", "DELETE FROM account WHERE id = 2"):
                    run(other, statement)
            async with fenced_transaction(session, leases[1]):
                assert (user.balance, entry.amount) == (1, 5)
                assert deleted in session and await session.get(Account, 2) is None
                (await session.get(Account, user.id)).balance += 1
            assert user.balance == 2
        await engine.dispose()

    asyncio.run(main())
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
        engine = create_async_engine(url.replace(":", f"+{driver}:", 1), **engine_options(url))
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


def test_djangos_router_keeps_only_fenced_reads_from_the_replica(start):
    start("python", "-B", HERE / "django_routers.py").exits()
