"""The read under the lock of `get_or_run` sees the last holder's commit, or `make` is refused."""

import asyncio
import contextlib
import subprocess
import sys
from pathlib import Path

import pytest
import quorlock
import sqlalchemy as sa
from quorlock.sql import fenced_transaction
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from . import bank
from .matrix import on_databases

HERE = Path(__file__).parent


class Base(orm.DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "account"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True, autoincrement=False)
    balance: orm.Mapped[int]
    wallet: orm.Mapped["Wallet | None"] = orm.relationship(primaryjoin="foreign(Wallet.id) == Account.id")


class Wallet(Base):
    __tablename__ = "wallet"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True, autoincrement=False)


def never(*_):
    pytest.fail("make ran a second time")


def options_for(url, level):
    return {} if bank.dialect_of(url) == "sqlite" else {"isolation_level": level}


@pytest.fixture
def engine_at(database_url, stack):
    def create(level="READ COMMITTED"):
        engine = sa.create_engine(bank.engine_url(database_url, False), **options_for(database_url, level))
        stack.callback(engine.dispose)
        return engine

    return create


@pytest.fixture
def overtaken(other):
    """Wraps a `read` so that another holder commits right after its first miss."""

    def wrap(read, statement="UPDATE account SET balance = 7"):
        pending = [statement]

        def overtaken_read():
            value = read()
            if pending:
                bank.run(other, pending.pop())
            return value

        return overtaken_read

    return wrap


def select(session):
    return session.scalars(sa.select(Account).where(Account.id == 1)).one()


def get(session):
    return session.get(Account, 1)


def get_again(session):
    return session.get(Account, 1, populate_existing=True)


# How the account was loaded before the call, and how `read` loads it.
WAYS = [("not", select), ("not", get), ("expired", select), ("expired", get), ("loaded", select), ("loaded", get_again)]


def reader(session, before, load):
    """Returns a `read` that keeps the account alive, and so in the identity map."""
    kept = [] if before == "not" else [get(session)]
    if before == "expired":
        session.commit()

    def read():
        kept.append(load(session))
        return kept[-1].balance or None

    return read


@on_databases("sqlite", "postgresql", "mysql")
@pytest.mark.parametrize(("before", "load"), WAYS)
def test_a_sessions_identity_map_does_not_hide_the_commit(locks, engine_at, overtaken, before, load):
    with orm.Session(engine_at()) as session:
        assert locks.get_or_run("a", overtaken(reader(session, before, load)), never) == 7


@on_databases("sqlite", "postgresql", "mysql")
@pytest.mark.parametrize(("before", "load"), WAYS)
def test_nor_does_an_async_sessions(database_url, other, overtaken, before, load):
    async def main():
        engine = create_async_engine(bank.engine_url(database_url, True), **options_for(database_url, "READ COMMITTED"))
        async with quorlock.AsyncClient("memory://async-session") as client, AsyncSession(engine) as session:
            read = overtaken(await session.run_sync(reader, before, load))
            unrelated = await session.get(Account, 2)
            assert await client.get_or_run("a", lambda: session.run_sync(lambda _: read()), never) == 7
            assert unrelated.balance == 5
        await engine.dispose()

    bank.run(other, "INSERT INTO account VALUES (2, 5)")
    asyncio.run(main())


@on_databases("sqlite")
@pytest.mark.parametrize("half", ["blocking", "asyncio"])
def test_nor_does_a_session_whose_first_read_imports_sqlalchemy(database_url, half):
    program = [sys.executable, HERE / "late_sqlalchemy.py", sa.make_url(database_url).database, half]
    assert subprocess.check_output(program, text=True) == "7\n"


def test_a_lazy_relationship_is_loaded_again(locks, engine_at, other, overtaken):
    bank.run(other, "CREATE TABLE wallet (id INTEGER PRIMARY KEY)")
    with orm.Session(engine_at()) as session:
        account = get(session)
        assert locks.get_or_run("a", overtaken(lambda: account.wallet, "INSERT INTO wallet VALUES (1)"), never).id == 1


def test_the_programs_own_changes_stay(locks, engine_at, other, overtaken):
    bank.run(other, "INSERT INTO account VALUES (2, 5)")
    with orm.Session(engine_at(), autoflush=False) as session:
        changed = session.get(Account, 2)
        changed.balance = 6
        read = overtaken(lambda: session.scalars(sa.select(Account).order_by(Account.id)).all()[0].balance or None, "SELECT 1")
        assert locks.get_or_run("a", read, lambda _: "elsewhere") == "elsewhere"
        assert changed.balance == 6 and changed in session.dirty


@on_databases("postgresql", "mysql", "mysql-9")
@pytest.mark.parametrize("kind", [orm.Session, sa.Connection])
def test_a_miss_in_an_older_snapshot_is_refused(locks, engine_at, other, overtaken, kind):
    def balance(db):
        return db.scalar(sa.select(Account.balance)) or None

    def in_new_transaction():
        with kind(snapshots) as db:
            return balance(db)

    snapshots = engine_at("REPEATABLE READ")
    with kind(snapshots) as db, pytest.raises(quorlock.InvalidArgumentError, match="REPEATABLE READ transaction that began before the lock"):
        locks.get_or_run("a", overtaken(lambda: balance(db)), never)
    bank.run(other, "UPDATE account SET balance = 0")
    assert locks.get_or_run("a", in_new_transaction, lambda _: "made") == "made"
    with kind(engine_at("AUTOCOMMIT")) as db:
        assert locks.get_or_run("a", lambda: balance(db), lambda _: "made") == "made"
    with locks.lock("a") as lease, kind(snapshots) as db:
        assert locks.get_or_run("a", lambda: balance(db), lambda _: "made", within=lease) == "made"
    assert locks.get_or_run("a", overtaken(in_new_transaction), never) == 7


@on_databases("postgresql", "mysql")
def test_an_async_session_in_an_older_snapshot_is_refused_too(database_url):
    async def call(level):
        engine = create_async_engine(bank.engine_url(database_url, True), isolation_level=level)
        try:
            async with quorlock.AsyncClient("memory://async-snapshot") as client, AsyncSession(engine) as session:
                missing = sa.select(Account).where(Account.id == 2)
                return await client.get_or_run("a", lambda: session.scalar(missing), lambda _: asyncio.sleep(0, "made"))
        finally:
            await engine.dispose()

    with pytest.raises(quorlock.InvalidArgumentError, match="REPEATABLE READ"):
        asyncio.run(call("REPEATABLE READ"))
    assert [asyncio.run(call(level)) for level in ("AUTOCOMMIT", "READ COMMITTED")] == ["made"] * 2


@on_databases("sqlite", "postgresql", "mysql")
@pytest.mark.parametrize("store", ["add", "flush", "statement"])
@pytest.mark.parametrize("ending", ["nothing", "commit", "fenced", "savepoint", "test's commit"])
def test_a_make_that_does_not_commit_is_refused(locks, engine_at, stack, store, ending):
    def write():
        if store == "statement":
            session.execute(sa.text("INSERT INTO account VALUES (2, 7)"))
        else:
            session.add(Account(id=2, balance=7))
        if store == "flush":
            session.flush()

    def make(lease):
        blocks = {"fenced": lambda: fenced_transaction(session, lease), "savepoint": session.begin_nested}
        with blocks.get(ending, contextlib.nullcontext)():
            write()
        if ending.endswith("commit"):
            session.commit()
        return "made"

    bind = engine_at()
    if ending == "test's commit":
        (bind := stack.enter_context(bind.connect())).begin()
    refusal = pytest.raises(quorlock.InvalidArgumentError, match="commit in make")
    with orm.Session(bind) as session, refusal if ending in ("nothing", "savepoint") else contextlib.nullcontext():
        assert locks.get_or_run("a", lambda: session.get(Account, 2), make) == "made"


@on_databases("postgresql", "mysql")
def test_a_fenced_make_detects_the_outdated_snapshot_of_a_plain_driver(locks, connect, other):
    def read():
        value = bank.balance(db) or None
        if not bank.balance(other):
            with locks.lock("a") as lease, fenced_transaction(other, lease):
                bank.deposit(other)
        return value

    def make(lease):
        quorlock.sql.claim_fence(db, lease)
        never()

    db = connect("REPEATABLE READ")
    with pytest.raises(quorlock.ConflictError):
        locks.get_or_run("a", read, make)


@on_databases()
def test_django(database_url, url, start, tmp_path):
    start("python", "-B", HERE / "django_get_or_run.py", database_url, f"sqlite:///{tmp_path}/replica.db", url).exits()


@on_databases("sqlite", "postgresql")
def test_a_make_that_stores_elsewhere_may_leave_changes_to_other_tables(locks, engine_at, other):
    bank.run(other, "CREATE TABLE wallet (id INTEGER PRIMARY KEY)")
    cache = {}
    with orm.Session(engine_at()) as session:

        def make(_):
            session.add(Wallet(id=77))
            session.flush()
            session.add(Wallet(id=78))
            return cache.setdefault("page", "html")

        assert locks.get_or_run("page", lambda: select(session) and cache.get("page"), make) == "html"


@on_databases("sqlite", "postgresql")
def test_the_objects_of_an_async_session_stay_readable(database_url):
    async def main():
        engine = create_async_engine(bank.engine_url(database_url, True), **options_for(database_url, "READ COMMITTED"))
        async with quorlock.AsyncClient("memory://readable") as client, AsyncSession(engine, expire_on_commit=False) as session:
            account, seen = await session.get(Account, 1), []

            async def read():
                seen.append(account.balance)
                await session.get(Account, account.id, populate_existing=True)

            async def make(_):
                return account.id

            assert await client.get_or_run("account", read, make) == 1
            assert seen == [account.balance] * 2
        await engine.dispose()

    asyncio.run(main())


@on_databases("sqlite", "postgresql")
def test_an_async_sessions_object_stays_readable_after_its_row_was_deleted(database_url, other):
    async def main():
        engine = create_async_engine(bank.engine_url(database_url, True), **options_for(database_url, "READ COMMITTED"))
        async with quorlock.AsyncClient("memory://deleted") as client, AsyncSession(engine) as session:
            found = []

            async def read():
                found.append(await session.get(Account, found[0].id if found else 1))
                bank.run(other, "DELETE FROM account")

            async def make(_):
                return "made"

            assert await client.get_or_run("account", read, make) == "made"
            assert found[1] is None
        await engine.dispose()

    asyncio.run(main())
