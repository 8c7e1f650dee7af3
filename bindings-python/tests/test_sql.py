"""`quorlock.sql` against real databases: PostgreSQL and MariaDB as tests/testbed/databases.py starts them, and SQLite."""

import asyncio
import importlib
import json
import os
import re
import signal
import sqlite3
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import psycopg
import pymysql
import pytest
import sqlalchemy
from bed import ROOT, finish, line, python, until
from manual import pages
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import quorlock
from quorlock import InvalidArgumentError, ServerRefusedError, StaleFenceError
from quorlock.sql import execute_fenced, fenced_update, fenced_upsert, transaction

pytestmark = pytest.mark.xdist_group("databases")  # which are started once

KINDS = ["postgresql", "mariadb", "sqlite"]


class Base(orm.DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True, autoincrement=False)
    state: orm.Mapped[str] = orm.mapped_column(sqlalchemy.String(20))
    region: orm.Mapped[str | None] = orm.mapped_column(sqlalchemy.String(20))
    last_fence: orm.Mapped[int] = orm.mapped_column("fence", sqlalchemy.BigInteger, server_default="0")


ORDERS = Base.metadata.tables["orders"]


class Database:
    """A database with a table of orders; 42 and 43 are new and have no fence yet."""

    def __init__(self, kind: str, where: Mapping[str, Any]) -> None:
        self.kind, self.where = kind, where
        drivers = {"postgresql": "postgresql+psycopg", "mariadb": "mysql+pymysql", "sqlite": "sqlite"}
        address = {"username" if name == "user" else name: value for name, value in where.items() if name != "url"}
        self.url = sqlalchemy.URL.create(drivers[kind], **address)
        options = {"ssl_disabled": True} if kind == "mariadb" else {}
        self.engine = sqlalchemy.create_engine(self.url, poolclass=sqlalchemy.NullPool, connect_args=options)
        with self.engine.begin() as connection:
            Base.metadata.drop_all(connection)
            Base.metadata.create_all(connection)
            connection.execute(sqlalchemy.insert(Order), [{"id": 42, "state": "new"}, {"id": 43, "state": "new"}])

    def connect(self, autocommit: bool = False, **options: Any) -> Any:
        """A connection of the driver."""
        return connect(self.kind, self.where, autocommit, **options)

    def run(self, statement: str) -> list[tuple[Any, ...]]:
        """Runs it in a transaction of its own."""
        with closing(self.connect()) as connection, closing(connection.cursor()) as cursor:
            cursor.execute(statement)
            rows = [tuple(row) for row in cursor.fetchall()] if cursor.description else []
            connection.commit()
            return rows

    def order(self, number: int = 42) -> tuple[Any, ...]:
        """Its state and its fence."""
        (row,) = self.run(f"SELECT state, fence FROM orders WHERE id = {number}")
        return row


def connect(kind: str, where: Mapping[str, Any], autocommit: bool = False, **options: Any) -> Any:
    if kind == "postgresql":
        return psycopg.connect(where["url"], autocommit=autocommit, **options)
    if kind == "mariadb":
        login = {name: where[name] for name in ("host", "port", "user", "password", "database")}
        return pymysql.connect(**login, autocommit=autocommit, ssl_disabled=True, **options)
    return sqlite3.connect(where["database"], timeout=60, isolation_level=None if autocommit else "DEFERRED", **options)


@pytest.fixture(scope="module")
def servers() -> Iterator[dict[str, dict[str, Any]]]:
    """Where PostgreSQL and MariaDB are."""
    pipe = subprocess.PIPE
    command = [sys.executable, str(ROOT / "tests/testbed/databases.py")]
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process:
        yield json.loads(line(process))
        process.communicate(timeout=60)


def make(kind: str, servers: dict[str, dict[str, Any]], folder: Path) -> Database:
    return Database(kind, servers.get(kind) or {"database": str(folder / "orders.db")})


@pytest.fixture(params=KINDS)
def database(request: pytest.FixtureRequest, servers: dict[str, dict[str, Any]], tmp_path: Path) -> Database:
    return make(request.param, servers, tmp_path)


@pytest.fixture
def postgresql(servers: dict[str, dict[str, Any]], tmp_path: Path) -> Database:
    return make("postgresql", servers, tmp_path)


@pytest.fixture
def mariadb(servers: dict[str, dict[str, Any]], tmp_path: Path) -> Database:
    return make("mariadb", servers, tmp_path)


@pytest.fixture
def sqlite(tmp_path: Path) -> Database:
    return make("sqlite", {}, tmp_path)


# Each driver, and how it connects. mysql-connector has two of its own.
DRIVERS = {
    "sqlite3": "sqlite",
    "psycopg": "postgresql",
    "psycopg2": "postgresql",
    "pg8000": "postgresql",
    "pymysql": "mariadb",
    "mysql.connector": "mariadb",
    "mysql.connector, pure": "mariadb",
}


def driver_connect(driver: str, database: Database, autocommit: bool = False) -> Any:
    if driver in ("sqlite3", "psycopg", "pymysql"):
        return database.connect(autocommit)
    name, _, pure = driver.partition(", ")
    options = {"use_pure": True} if pure else {}
    login = {name: database.where[name] for name in ("host", "port", "user", "password", "database")}
    connection = importlib.import_module(name).connect(**login, **options)
    connection.autocommit = autocommit
    return connection


@pytest.fixture(params=DRIVERS)
def driver(request: pytest.FixtureRequest) -> str:
    name: str = request.param
    return name


@pytest.fixture
def drivers_database(driver: str, servers: dict[str, dict[str, Any]], tmp_path: Path) -> Database:
    return make(DRIVERS[driver], servers, tmp_path)


Update = Callable[[dict[str, Any], dict[str, Any], int], bool]


class Writer:
    """A connection, and a fenced update through it."""

    def __init__(self, connection: Any, update: Update) -> None:
        self.connection, self.update = connection, update


@pytest.fixture(params=["dbapi", "sqlalchemy connection", "sqlalchemy session"])
def writer(request: pytest.FixtureRequest, database: Database) -> Iterator[Writer]:
    """One for each way to update."""
    with closing(open_writer(request.param, database)) as connection:

        def update(set: dict[str, Any], where: dict[str, Any], fence: int) -> bool:
            if request.param == "dbapi":
                return fenced_update(connection, "orders", set, where, fence)
            entity = ORDERS if request.param == "sqlalchemy connection" else Order
            conditions = [ORDERS.c[name] == value for name, value in where.items()]
            return execute_fenced(connection, sqlalchemy.update(entity).where(*conditions).values(set), fence)

        yield Writer(connection, update)


def open_writer(way: str, database: Database) -> Any:
    match way:
        case "dbapi":
            return database.connect()
        case "sqlalchemy connection":
            return database.engine.connect()
        case _:
            return orm.Session(database.engine)


# What is written, and what is refused.


def test_accepted(database: Database, writer: Writer) -> None:
    assert writer.update({"state": "paid", "region": "north"}, {"id": 42}, 5) is True
    writer.connection.commit()
    assert database.run("SELECT * FROM orders ORDER BY id") == [(42, "paid", "north", 5), (43, "new", None, 0)]
    assert writer.update({"state": "sent"}, {"id": 42}, 2**53 - 1) is True
    writer.connection.commit()
    assert database.order() == ("sent", 2**53 - 1)


def test_an_equal_fence_is_accepted(database: Database, writer: Writer) -> None:
    assert writer.update({"state": "paid"}, {"id": 42}, 5)
    assert writer.update({"state": "sent"}, {"id": 42}, 5)
    writer.connection.commit()
    assert database.order() == ("sent", 5)


def test_a_smaller_fence_is_refused(database: Database, writer: Writer) -> None:
    database.run("UPDATE orders SET state = 'sent', fence = 7 WHERE id = 42")
    with pytest.raises(StaleFenceError, match='^"orders": fencing token 6 is stale: 7 has been seen$') as caught:
        writer.update({"state": "paid"}, {"id": 42}, 6)
    assert (caught.value.name, caught.value.current_fence, caught.value.outcome) == ("orders", 7, "not applied")
    # The transaction is as good as before.
    assert writer.update({"state": "paid"}, {"id": 43}, 6)
    writer.connection.commit()
    assert database.order() == ("sent", 7)
    assert database.order(43) == ("paid", 6)


def test_no_row(database: Database, writer: Writer) -> None:
    database.run("UPDATE orders SET fence = 7 WHERE id = 42")
    assert writer.update({"state": "paid"}, {"id": 41}, 5) is False
    assert writer.update({"state": "paid"}, {"id": 42, "state": "sent"}, 5) is False
    writer.connection.commit()
    assert database.order() == ("new", 7)


def test_null_in_where_and_in_set(database: Database, writer: Writer) -> None:
    database.run("UPDATE orders SET region = 'north' WHERE id = 43")
    assert writer.update({"state": "paid"}, {"region": None}, 5) is True
    assert writer.update({"region": None}, {"id": 43, "region": "north"}, 5) is True
    assert writer.update({"region": "south"}, {"id": 43, "region": "north"}, 5) is False
    writer.connection.commit()
    assert database.run("SELECT * FROM orders ORDER BY id") == [(42, "paid", None, 5), (43, "new", None, 5)]


def test_an_update_that_changes_nothing_is_accepted(database: Database, writer: Writer) -> None:
    for _ in range(2):
        assert writer.update({"state": "new"}, {"id": 42}, 5) is True
    writer.connection.commit()
    assert writer.update({"state": "new"}, {"id": 42}, 5) is True
    assert database.order() == ("new", 5)


def test_several_rows(database: Database, writer: Writer) -> None:
    assert writer.update({"state": "paid"}, {"region": None}, 5) is True
    assert writer.update({"state": "paid"}, {"region": None}, 5) is True
    writer.connection.commit()
    assert database.order() == database.order(43) == ("paid", 5)


@pytest.mark.parametrize("values", [{"region": "north"}, {"state": "sent"}], ids=str)
def test_several_rows_of_which_one_has_a_larger_fence(database: Database, writer: Writer, values: dict[str, str]) -> None:
    # With the second, the row that is written matches no more.
    database.run("UPDATE orders SET fence = 7 WHERE id = 43")
    with pytest.raises(StaleFenceError, match="7 has been seen; 1 of the rows were written: roll back$") as caught:
        writer.update(values, {"state": "new"}, 5)
    assert (caught.value.current_fence, caught.value.outcome) == (7, "partly applied")
    writer.connection.rollback()
    assert database.run("SELECT * FROM orders ORDER BY id") == [(42, "new", None, 0), (43, "new", None, 7)]


def test_neither_commits_nor_rolls_back(database: Database, writer: Writer) -> None:
    assert writer.update({"state": "paid"}, {"id": 42}, 5)
    assert database.order() == ("new", 0)
    assert not writer.update({"state": "paid"}, {"id": 41}, 5)
    writer.connection.rollback()
    assert database.order() == ("new", 0)


def test_a_fence_of_null_counts_as_0(database: Database, writer: Writer) -> None:
    database.run("DROP TABLE orders")
    database.run("CREATE TABLE orders (id INTEGER PRIMARY KEY, state VARCHAR(20), region VARCHAR(20), fence BIGINT)")
    database.run("INSERT INTO orders (id, state) VALUES (42, 'new')")
    assert writer.update({"state": "paid"}, {"id": 42}, 1) is True
    writer.connection.commit()
    assert database.order() == ("paid", 1)


# With the lock, and with each driver.


@pytest.mark.parametrize("autocommit", [False, True])
def test_transaction_commits_before_the_lock_is_released(
    client: quorlock.Client, driver: str, drivers_database: Database, autocommit: bool
) -> None:
    seen: list[Any] = []

    @contextmanager
    def look(lease: Any) -> Iterator[None]:
        yield
        seen.append((lease.held, drivers_database.order()))

    with closing(driver_connect(driver, drivers_database, autocommit)) as db:
        for state in ("paid", "sent"):  # the connection can be used again
            with client.lock("orders/42", wait=5) as lease, look(lease), transaction(db) as same:
                assert same is db
                assert fenced_update(db, "orders", {"state": state}, {"id": 42}, lease.fence)
                assert drivers_database.order()[0] != state
            assert seen.pop() == (True, (state, lease.fence))


@pytest.mark.parametrize("autocommit", [False, True])
def test_transaction_rolls_back_if_the_body_fails(driver: str, drivers_database: Database, autocommit: bool) -> None:
    with closing(driver_connect(driver, drivers_database, autocommit)) as db:
        for error in (ValueError(), KeyboardInterrupt()):
            with pytest.raises(type(error)), transaction(db):
                assert fenced_update(db, "orders", {"state": "paid"}, {"id": 42}, 5)
                assert fenced_upsert(db, "orders", {"state": "paid"}, {"id": 44}, 5)
                raise error
            # No row is locked any more, and nothing is left.
            drivers_database.run("UPDATE orders SET region = 'north' WHERE id = 42")
            rows = drivers_database.run("SELECT id, state, fence FROM orders ORDER BY id")
            assert rows == [(42, "new", 0), (43, "new", 0)]
        with transaction(db):
            assert fenced_update(db, "orders", {"state": "paid"}, {"id": 42}, 5)
        assert drivers_database.order() == ("paid", 5)


def test_a_commit_that_fails_is_an_error(postgresql: Database) -> None:
    for driver in ("psycopg", "psycopg2", "pg8000"):
        for autocommit in (False, True):
            with closing(driver_connect(driver, postgresql, autocommit)) as db:
                with pytest.raises(Exception, match="transaction") as caught, transaction(db):
                    assert fenced_update(db, "orders", {"state": "paid"}, {"id": 42}, 5)
                    with pytest.raises(Exception, match="audit"), closing(db.cursor()) as cursor:
                        cursor.execute("INSERT INTO audit VALUES (1)")
                assert "InFailedSqlTransaction" in type(caught.value).__name__ or driver == "pg8000"
                with transaction(db):
                    assert fenced_update(db, "orders", {"region": "north"}, {"id": 42}, 5)
            assert postgresql.order() == ("new", 5)


def test_a_broken_connection_does_not_hide_what_went_wrong(postgresql: Database) -> None:
    error = ValueError("body")
    with closing(postgresql.connect()) as db, pytest.raises(ValueError) as caught, transaction(db):
        fenced_update(db, "orders", {"state": "paid"}, {"id": 42}, 5)
        postgresql.run(f"SELECT pg_terminate_backend({db.info.backend_pid}, 30000)")
        raise error
    assert caught.value is error
    assert postgresql.order() == ("new", 0)
    assert "rollback also failed" in caught.value.__notes__[0]


def test_transaction_of_sqlalchemy(database: Database) -> None:
    with orm.Session(database.engine) as session, transaction(session):
        assert execute_fenced(session, sqlalchemy.update(Order).where(Order.id == 42).values(state="paid"), 5)
    assert database.order() == ("paid", 5)
    with database.engine.connect() as connection, pytest.raises(ValueError), transaction(connection):
        assert execute_fenced(connection, sqlalchemy.update(Order).where(Order.id == 42).values(state="sent"), 5)
        raise ValueError
    assert database.order() == ("paid", 5)


def test_a_connection_for_asyncio_is_refused(postgresql: Database) -> None:
    async def give() -> None:
        async with await psycopg.AsyncConnection.connect(postgresql.where["url"]) as db:
            refused = "^connection = 'AsyncConnection': is async"
            with pytest.raises(InvalidArgumentError, match=refused), transaction(db):
                pass
            for write in (fenced_update, fenced_upsert):
                with pytest.raises(InvalidArgumentError, match=refused):
                    write(db, "orders", {"state": "paid"}, {"id": 42}, 5)

    asyncio.run(give())


def test_the_pages_program(url: str, driver: str, drivers_database: Database) -> None:
    """With any driver in the place of sqlite3, as its comment says."""
    program = pages.block("python", "import fenced_update")
    assert 'sqlite3.connect("orders.db")' in program and "redis://localhost" in program
    program = program.replace('sqlite3.connect("orders.db")', "connection").replace("redis://localhost", url)
    with closing(driver_connect(driver, drivers_database)) as connection:
        exec(program, {"connection": connection})
        state, fence = drivers_database.order()
        assert state == "paid" and fence > 0


# Drivers.


def test_other_names(database: Database) -> None:
    schema = {"postgresql": "public", "mariadb": "quorlock", "sqlite": "main"}[database.kind]
    database.run("ALTER TABLE orders ADD COLUMN Write_2 BIGINT NOT NULL DEFAULT 3")
    with closing(database.connect()) as connection:
        assert fenced_update(connection, f"{schema}.orders", {"state": "paid"}, {"id": 42}, 4, column="Write_2")
        with pytest.raises(StaleFenceError):
            fenced_update(connection, f"{schema}.orders", {"state": "sent"}, {"id": 42}, 3, column="Write_2")
        connection.commit()
    assert database.run("SELECT state, fence, Write_2 FROM orders WHERE id = 42") == [("paid", 0, 4)]


def quote(database: Database) -> str:
    return {"postgresql": '"', "mariadb": "`", "sqlite": '"'}[database.kind]


def test_names_as_orms_make_them(database: Database) -> None:
    q = quote(database)
    database.run(f"DROP TABLE IF EXISTS {q}order{q}")
    columns = "id INTEGER PRIMARY KEY, {}group{} VARCHAR(20), {}user{} VARCHAR(20), {}my value{} VARCHAR(20), fence BIGINT"
    database.run(f"CREATE TABLE {q}order{q} ({columns.replace('{}', q)})")
    database.run(f"INSERT INTO {q}order{q} (id) VALUES (1)")
    schema = {"postgresql": "public", "mariadb": "quorlock", "sqlite": "main"}[database.kind]
    values = {"group": "a", '"user"': "b", '"my value"': "c"}
    with closing(database.connect()) as connection:
        fences = iter(range(2, 100))
        for table in ("order", '"order"', f"{schema}.order", f'"{schema}"."order"', "`order`"):
            for write in (fenced_update, fenced_upsert):
                fence = next(fences)
                assert write(connection, table, values, {"id": 1}, fence) is True
                with pytest.raises(StaleFenceError, match=f'^"({schema}.)?order": ') as caught:
                    write(connection, table, {"group": "late"}, {'"id"': 1}, fence - 1, column='"fence"')
                assert (caught.value.name, caught.value.current_fence) == (table, fence)
        assert fenced_update(connection, "order", {"group": "d"}, {"user": "b"}, 99)
        connection.commit()
    assert database.run(f"SELECT * FROM {q}order{q}") == [(1, "d", "b", "c", 99)]
    database.run(f"DROP TABLE {q}order{q}")


def test_names_mean_what_they_mean_in_sql(postgresql: Database) -> None:
    postgresql.run('ALTER TABLE orders ADD COLUMN "userId" INTEGER, ADD COLUMN userid INTEGER')
    with closing(postgresql.connect()) as connection:
        assert fenced_update(connection, "Orders", {"userId": 1, '"userId"': 2}, {"ID": 42}, 5, column="Fence")
        connection.commit()
    assert postgresql.run('SELECT userid, "userId", fence FROM orders WHERE id = 42') == [(1, 2, 5)]


class NumericCursor(sqlite3.Cursor):
    """SQLite knows `:1`, and takes it for a name."""

    def execute(self, statement: str, parameters: Any = ()) -> "NumericCursor":
        assert isinstance(parameters, tuple)
        super().execute(statement, {str(n): value for n, value in enumerate(parameters, 1)})
        return self


class NumericConnection(sqlite3.Connection):
    def cursor(self, factory: Any = NumericCursor) -> Any:
        return super().cursor(factory)


@pytest.mark.parametrize(
    ("kind", "style", "options"),
    [
        ("sqlite", None, {}),
        ("sqlite", "qmark", {}),
        ("sqlite", "named", {}),
        ("sqlite", "numeric", {"factory": NumericConnection}),
        ("postgresql", None, {}),
        ("postgresql", "format", {}),
        ("postgresql", "pyformat", {}),
        ("postgresql", None, {"row_factory": psycopg.rows.dict_row}),
        ("postgresql", None, {"row_factory": psycopg.rows.scalar_row}),
        ("postgresql", None, {"row_factory": psycopg.rows.class_row(Database)}),
        ("mariadb", None, {}),
        ("mariadb", "format", {}),
        ("mariadb", "pyformat", {}),
        ("mariadb", None, {"cursorclass": pymysql.cursors.DictCursor}),
        ("mariadb", None, {"client_flag": pymysql.constants.CLIENT.FOUND_ROWS}),
    ],
    ids=lambda value: "+".join(value) if isinstance(value, dict) else None,
)
def test_paramstyles_and_kinds_of_rows(
    servers: dict[str, dict[str, Any]], tmp_path: Path, kind: str, style: str | None, options: dict[str, Any]
) -> None:
    database = make(kind, servers, tmp_path)
    with closing(database.connect(**options)) as connection:
        for _ in range(2):
            values = {"state": "it's 100 % :paid ?", "region": None}
            where = {"id": 42, "region": None}
            assert fenced_update(connection, "orders", values, where, 5, paramstyle=style)
        with pytest.raises(StaleFenceError) as caught:
            fenced_update(connection, "orders", {"state": "sent"}, {"id": 42}, 4, paramstyle=style)
        assert caught.value.current_fence == 5
        connection.commit()
    assert database.order() == ("it's 100 % :paid ?", 5)


def test_row_factories_of_sqlite(sqlite: Database) -> None:
    factories: list[Any] = [
        sqlite3.Row,
        lambda cursor, row: {column[0]: value for column, value in zip(cursor.description, row)},
        lambda cursor, row: row[0],
    ]
    with closing(sqlite.connect()) as connection:
        for factory in factories:
            connection.row_factory = factory
            assert fenced_update(connection, "orders", {"state": "paid"}, {"id": 42}, 5)
            with pytest.raises(StaleFenceError):
                fenced_upsert(connection, "orders", {"state": "late"}, {"id": 42}, 4)


@pytest.mark.parametrize("autocommit", [False, True])
@pytest.mark.parametrize("write", [fenced_update, fenced_upsert])
def test_psycopgs_pipeline_mode(postgresql: Database, write: Callable[..., bool], autocommit: bool) -> None:
    """Nobody knows there how many rows were written until a later answer has come."""
    with closing(postgresql.connect(autocommit)) as connection, connection.pipeline():
        for state in ("paid", "paid", "sent"):
            with transaction(connection):
                assert write(connection, "orders", {"state": state}, {"id": 42}, 5) is True
            assert postgresql.order() == (state, 5)
        with pytest.raises(StaleFenceError) as caught, transaction(connection):
            write(connection, "orders", {"state": "late"}, {"id": 42}, 4)
        assert caught.value.outcome == "not applied"
        with transaction(connection):
            assert fenced_update(connection, "orders", {"state": "paid"}, {"id": 41}, 5) is False
            assert fenced_update(connection, "orders", {"state": "paid"}, {"state": "sent"}, 5) is True
    assert postgresql.order() == ("paid", 5)


class Wrapped:
    """A connection that does not show which driver it has."""

    class Cursor:
        def __init__(self, cursor: Any) -> None:
            self._cursor = cursor

        def __getattr__(self, name: str) -> Any:
            return getattr(self._cursor, name)

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    def cursor(self) -> Any:
        return Wrapped.Cursor(self._connection.cursor())


def test_a_wrapped_connection_needs_the_paramstyle(postgresql: Database, mariadb: Database) -> None:
    for database in (postgresql, mariadb):
        with closing(database.connect()) as connection:
            wrapped = Wrapped(connection)
            with pytest.raises(InvalidArgumentError, match="^paramstyle = None: must be one of qmark, "):
                fenced_update(wrapped, "orders", {"state": "paid"}, {"id": 42}, 5)
            for _ in range(2):
                assert fenced_update(wrapped, "orders", {"state": "paid"}, {"id": 42}, 5, paramstyle="format")
            with pytest.raises(StaleFenceError):
                fenced_update(wrapped, "orders", {"state": "sent"}, {"id": 42}, 4, paramstyle="format")


DJANGO = """
import django, pymysql, quorlock
from django.conf import settings
from quorlock.sql import fenced_update, fenced_upsert

pymysql.install_as_MySQLdb()
settings.configure(DATABASES={"default": %s}, DEBUG=%s)
django.setup()
from django.db import connection, transaction

with transaction.atomic(durable=True):
    print(fenced_upsert(connection, "orders", {"state": "new"}, {"id": 42}, 4, paramstyle="format"))
print(fenced_update(connection, "orders", {"state": "paid"}, {"id": 42}, 5, paramstyle="format"))
print(fenced_update(connection, "orders", {"state": "paid"}, {"id": 44}, 5, paramstyle="format"))
try:
    fenced_update(connection, "orders", {"state": "sent"}, {"id": 42}, 4, paramstyle="format")
except quorlock.StaleFenceError as error:
    print(error.current_fence)
"""


@pytest.mark.parametrize("debug", [False, True])
def test_djangos_connection(database: Database, debug: bool) -> None:
    engine = {"postgresql": "postgresql", "sqlite": "sqlite3", "mariadb": "mysql"}[database.kind]
    where = {name.upper(): value for name, value in database.where.items()} | {"NAME": database.where["database"]}
    if database.kind == "mariadb":
        where["OPTIONS"] = {"ssl_disabled": True}
    code = DJANGO % (where | {"ENGINE": f"django.db.backends.{engine}"}, debug)
    assert finish(python(code)) == ("True\nTrue\nFalse\n5\n", "")
    assert database.order() == ("paid", 5)


def test_a_tracers_proxy_shows_its_driver(mariadb: Database) -> None:
    """As those of wrapt, which OpenTelemetry and others put around cursors."""

    class Proxy(Wrapped.Cursor):
        @property  # type: ignore[misc]
        def __class__(self) -> type:
            return type(self._cursor)

    class Traced(Wrapped):
        def cursor(self) -> Any:
            return Proxy(self._connection.cursor())

    with closing(mariadb.connect()) as connection:
        assert fenced_upsert(Traced(connection), "orders", {"state": "paid"}, {"id": 42}, 5)
        connection.commit()
    assert mariadb.order() == ("paid", 5)


def test_a_connection_of_sqlalchemys_pool_shows_its_driver(database: Database) -> None:
    with closing(database.engine.raw_connection()) as connection:
        assert fenced_update(connection, "orders", {"state": "paid"}, {"id": 42}, 5)
        connection.commit()
    assert database.order() == ("paid", 5)


def test_nothing_but_the_standard_library_is_imported() -> None:
    code = "import quorlock.sql, sys; print({'sqlalchemy', 'psycopg', 'pymysql', 'sqlite3'} & sys.modules.keys())"
    assert finish(python(code)) == ("set()\n", "")


# What is refused before anything is sent.

GOOD: dict[str, Any] = {"table": "orders", "set": {"state": "paid"}, "where": {"id": 42}, "fence": 5}
EMPTY: list[Any] = [{}, None, [("id", 42)], "id"]
WRONG: list[tuple[str, Any]] = [
    *(("fence", fence) for fence in (0, -1, 2**53, True, False, 5.0, "5", None)),
    *(("table", table) for table in ("", "orders o", "a.b.c", ".orders", "orders.", "or;ders", '"orders', "1st", "or-ders")),
    *(("table", table) for table in ('"orders`', '"or""ders"', '"or%sders"', '"a" "b"', '""')),
    *(("table", table) for table in ("orders\n", None, 5, b"orders")),
    *(("column", column) for column in ("", "a.fence", "fence = 0 --", '"fence" = 0 --', "fence\n", None, 5)),
    *((items, wrong) for items in ("set", "where") for wrong in EMPTY),
    *((items, {"id": 1, name: 2}) for items in ("set", "where") for name in ("a b", "o.id", "id = 1 OR id", 5, None)),
    *((items, {"id": 1, name: 2}) for items in ("set", "where") for name in ('"id" = 1 OR "id"', '"id?"', '"i:d"')),
    *(("set", {"id": 1, name: 2}) for name in ("fence", "FENCE", '"fence"')),
    *(("paramstyle", style) for style in ("", "dollar", 5)),
]


@pytest.mark.parametrize(("parameter", "value"), WRONG, ids=repr)
def test_wrong_arguments(sqlite: Database, parameter: str, value: Any) -> None:
    statements: list[str] = []
    with closing(sqlite.connect()) as connection:
        connection.set_trace_callback(statements.append)
        with pytest.raises(InvalidArgumentError, match=f"^{parameter} = ") as caught:
            fenced_update(connection, **(GOOD | {parameter: value}))
    culprit = [*value][-1] if isinstance(value, dict) and value else value
    assert str(caught.value).startswith(f"{parameter} = {culprit!r}: ")
    assert statements == []


def test_wrong_arguments_for_sqlalchemy(sqlite: Database) -> None:
    good = sqlalchemy.update(Order).where(Order.id == 42).values(state="paid")
    with orm.Session(sqlite.engine) as session:
        for parameter, arguments in {
            "fence": (session, good, 0),
            "connection_or_session": (sqlite.engine, good, 5),
            "update_statement": (session, sqlalchemy.select(Order), 5),
        }.items():
            with pytest.raises(InvalidArgumentError, match=f"^{parameter} = "):
                execute_fenced(*arguments)  # type: ignore[arg-type]
        with pytest.raises(InvalidArgumentError, match=r"^update_statement = .*: must have a where"):
            execute_fenced(session, sqlalchemy.update(Order).values(state="paid"), 5)
        with pytest.raises(InvalidArgumentError, match=r"^update_statement = .*: must not have a returning"):
            execute_fenced(session, good.returning(Order.state), 5)
        with pytest.raises(InvalidArgumentError, match="^column = 'last_fence': is not a column of orders"):
            execute_fenced(session, good, 5, column="last_fence")
    assert sqlite.order() == ("new", 0)


# SQLAlchemy.


def test_the_statements_own_fence_gives_way(database: Database) -> None:
    statement = sqlalchemy.update(Order).where(Order.id == 42)
    with orm.Session(database.engine) as session:
        own: list[Any] = ["last_fence", Order.last_fence, ORDERS.c.fence]
        for number, values in enumerate(({fence: 99} for fence in own), 1):
            assert execute_fenced(session, statement.values(values), number)
            session.commit()
            assert database.order() == ("new", number)


def test_objects_of_the_session_follow(database: Database) -> None:
    with orm.Session(database.engine) as session:
        order = session.get_one(Order, 42)
        assert execute_fenced(session, sqlalchemy.update(Order).where(Order.id == 42).values(state="paid"), 5)
        assert (order.state, order.last_fence) == ("paid", 5)
        session.commit()
    database.run("UPDATE orders SET state = 'sent', fence = 7 WHERE id = 42")
    with orm.Session(database.engine) as session:
        order = session.get_one(Order, 42)
        with pytest.raises(StaleFenceError):
            execute_fenced(session, sqlalchemy.update(Order).where(Order.id == 42).values(state="paid"), 6)
        assert (order.state, order.last_fence) == ("sent", 7)


def test_scoped_and_asyncio_sessions(postgresql: Database) -> None:
    statement = sqlalchemy.update(Order).where(Order.id == 42).values(state="paid")
    session = orm.scoped_session(orm.sessionmaker(postgresql.engine))
    assert execute_fenced(session, statement, 5)
    session.commit()
    session.remove()

    async def late() -> None:
        engine = create_async_engine(postgresql.url, poolclass=sqlalchemy.NullPool)
        async with AsyncSession(engine) as session:
            with pytest.raises(InvalidArgumentError, match="^connection_or_session = "):
                execute_fenced(session, statement, 4)  # type: ignore[arg-type]
            with pytest.raises(StaleFenceError):
                await session.run_sync(execute_fenced, statement, 4)

    asyncio.run(late())
    assert postgresql.order() == ("paid", 5)


# Others write at the same time.


def waits_for_a_row(database: Database) -> bool:
    """Whether a transaction waits for another one."""
    if database.kind == "postgresql":
        return bool(database.run("SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock'"))
    ((_, waits),) = database.run("SHOW STATUS LIKE 'innodb_row_lock_current_waits'")
    return int(waits) > 0


@pytest.mark.parametrize("commits", [True, False])
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ"])
@pytest.mark.parametrize("kind", ["postgresql", "mariadb"])
def test_a_newer_write_that_is_under_way(
    servers: dict[str, dict[str, Any]], tmp_path: Path, kind: str, level: str, commits: bool
) -> None:
    database = make(kind, servers, tmp_path)

    def late() -> bool:
        with closing(database.connect()) as connection:
            begin(database, connection, level)
            try:
                return fenced_update(connection, "orders", {"state": "paid"}, {"id": 42}, 5)
            finally:
                connection.commit()

    with closing(database.connect()) as newer, ThreadPoolExecutor() as pool:
        assert fenced_update(newer, "orders", {"state": "sent"}, {"id": 42}, 7)
        result = pool.submit(late)
        until(lambda: waits_for_a_row(database), 30)
        newer.commit() if commits else newer.rollback()
        if not commits:
            assert result.result(60) is True
        elif (kind, level) == ("postgresql", "REPEATABLE READ"):
            with pytest.raises(psycopg.errors.SerializationFailure):
                result.result(60)
        else:
            with pytest.raises(StaleFenceError) as caught:
                result.result(60)
            assert caught.value.current_fence == 7
    assert database.order() == (("sent", 7) if commits else ("paid", 5))


def test_a_newer_write_that_is_under_way_in_sqlite(sqlite: Database) -> None:
    def late() -> None:
        with closing(sqlite.connect()) as connection, pytest.raises(StaleFenceError) as caught:
            fenced_update(connection, "orders", {"state": "paid"}, {"id": 42}, 5)
        assert caught.value.current_fence == 7

    with closing(sqlite.connect()) as newer, ThreadPoolExecutor() as pool:
        assert fenced_update(newer, "orders", {"state": "sent"}, {"id": 42}, 7)
        result = pool.submit(late)
        newer.commit()
        result.result(60)
    assert sqlite.order() == ("sent", 7)


def begin(database: Database, connection: Any, level: str = "REPEATABLE READ") -> None:
    """Begins a transaction; it has its snapshot when it reads."""
    with closing(connection.cursor()) as cursor:
        if database.kind == "postgresql":
            cursor.execute(f"SET TRANSACTION ISOLATION LEVEL {level}")
        elif database.kind == "mariadb":
            cursor.execute(f"SET SESSION TRANSACTION ISOLATION LEVEL {level}")
            cursor.execute("BEGIN")
        else:
            cursor.execute("BEGIN")


def snapshot(database: Database, connection: Any) -> None:
    """Begins a transaction that sees the table as it is now."""
    begin(database, connection)
    with closing(connection.cursor()) as cursor:
        cursor.execute("SELECT fence FROM orders")
        cursor.fetchall()


def test_mariadbs_snapshot_hides_no_newer_fence(mariadb: Database) -> None:
    with closing(mariadb.connect()) as connection:
        snapshot(mariadb, connection)
        mariadb.run("UPDATE orders SET state = 'sent', fence = 7 WHERE id = 42")
        with pytest.raises(StaleFenceError) as caught:
            fenced_update(connection, "orders", {"state": "paid"}, {"id": 42}, 5)
        assert caught.value.current_fence == 7
        connection.commit()
    with mariadb.engine.connect().execution_options(isolation_level="REPEATABLE READ") as alchemy:
        alchemy.execute(sqlalchemy.select(ORDERS)).all()
        mariadb.run("UPDATE orders SET fence = 8 WHERE id = 42")
        with pytest.raises(StaleFenceError) as caught:
            execute_fenced(alchemy, sqlalchemy.update(ORDERS).where(ORDERS.c.id == 42).values(state="paid"), 7)
        assert caught.value.current_fence == 8
    assert mariadb.order() == ("sent", 8)


def test_mariadbs_snapshot_shows_no_row_that_is_gone(mariadb: Database) -> None:
    with closing(mariadb.connect()) as connection:
        snapshot(mariadb, connection)
        mariadb.run("DELETE FROM orders WHERE id = 42")
        assert fenced_update(connection, "orders", {"state": "paid"}, {"id": 42}, 5) is False


def test_postgresqls_snapshot_does_not_let_a_late_write_pass(postgresql: Database) -> None:
    with closing(postgresql.connect()) as connection:
        snapshot(postgresql, connection)
        postgresql.run("UPDATE orders SET state = 'sent', fence = 7 WHERE id = 42")
        with pytest.raises(psycopg.errors.SerializationFailure):
            fenced_update(connection, "orders", {"state": "paid"}, {"id": 42}, 5)
    assert postgresql.order() == ("sent", 7)


class Between:
    """Does something between the update and the look at its row, once."""

    def __init__(self, connection: Any, action: Callable[[], object]) -> None:
        self._connection, self._actions = connection, [action]

    def cursor(self) -> Any:
        actions = self._actions
        kind = type(self._connection.cursor())

        class Cursor(kind):  # type: ignore[misc, valid-type]
            def execute(self, statement: str, *arguments: Any, **options: Any) -> Any:
                if statement.startswith("SELECT") and actions:
                    actions.pop()()
                return super().execute(statement, *arguments, **options)

        return Cursor(self._connection)


# SQLite has one writer at a time, so in a transaction of its own nothing comes between. In MariaDB's default, REPEATABLE
# READ, the update has locked the gap where the row would come.
BETWEEN = [(kind, "autocommit") for kind in KINDS] + [(kind, "READ COMMITTED") for kind in ("postgresql", "mariadb")]


@pytest.mark.parametrize(("kind", "mode"), BETWEEN)
@pytest.mark.parametrize("theirs", [4, 5, 6])
def test_a_row_that_comes_between_update_and_look(
    servers: dict[str, dict[str, Any]], tmp_path: Path, kind: str, mode: str, theirs: int
) -> None:
    database = make(kind, servers, tmp_path)
    with closing(database.connect(mode == "autocommit")) as connection:
        if mode != "autocommit":
            begin(database, connection, mode)
        insert = Between(connection, lambda: database.run(f"INSERT INTO orders VALUES (44, 'new', NULL, {theirs})"))
        if theirs <= 5:
            assert fenced_update(insert, "orders", {"state": "paid"}, {"id": 44}, 5) is True
        else:
            with pytest.raises(StaleFenceError):
                fenced_update(insert, "orders", {"state": "paid"}, {"id": 44}, 5)
        connection.commit()
    assert database.order(44) == (("paid", 5) if theirs <= 5 else ("new", 6))


def test_a_write_that_is_overwritten_before_the_look_was_accepted(database: Database) -> None:
    with closing(database.connect(autocommit=True)) as connection:
        newer = Between(connection, lambda: database.run("UPDATE orders SET fence = 7 WHERE id = 42"))
        assert fenced_update(newer, "orders", {"state": "paid"}, {"id": 42}, 5) is True
    assert database.order() == ("paid", 7)


def test_many_writers(database: Database) -> None:
    """Whatever their order: each write that was accepted had a fence that was not below the ones before it."""
    lock = threading.Lock()
    tokens = iter(range(1, 101))
    accepted: list[int] = []

    def write(holder: int) -> None:
        with closing(database.connect()) as connection:
            while True:
                with lock:
                    fence = next(tokens, None)
                if fence is None:
                    return
                try:
                    assert fenced_update(connection, "orders", {"state": str(fence)}, {"id": 42}, fence)
                    accepted.append(fence)  # before the commit: nobody else can write this row until then
                    connection.commit()
                except StaleFenceError as stale:
                    assert stale.current_fence is not None and stale.current_fence > fence
                    connection.rollback()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(write, range(4)))
    assert accepted == sorted(accepted) and accepted[-1] == 100
    assert database.order() == ("100", 100)


def test_a_write_that_the_database_ignores_is_no_success(postgresql: Database, sqlite: Database) -> None:
    postgresql.run("CREATE OR REPLACE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'")
    each_row = "FOR EACH ROW EXECUTE FUNCTION keep()"
    for database, does in ((postgresql, each_row), (sqlite, "BEGIN SELECT RAISE(IGNORE); END")):
        database.run("UPDATE orders SET fence = 5 WHERE id = 42")
        database.run(f"CREATE TRIGGER keep BEFORE UPDATE ON orders {does}")
        for fence in (5, 6):
            refused = pytest.raises(ServerRefusedError, match='^"orders": .*a trigger')
            with closing(database.connect()) as connection, refused:
                fenced_update(connection, "orders", {"state": "paid"}, {"id": 42}, fence)
            with database.engine.connect() as alchemy, pytest.raises(ServerRefusedError):
                execute_fenced(alchemy, sqlalchemy.update(ORDERS).where(ORDERS.c.id == 42).values(state="paid"), fence)
        assert database.order() == ("new", 5)


def test_mariadb_counts_no_row_that_a_trigger_keeps_as_it_is(mariadb: Database) -> None:
    mariadb.run("CREATE TRIGGER keep BEFORE UPDATE ON orders FOR EACH ROW SET NEW.state = OLD.state, NEW.fence = OLD.fence")
    with closing(mariadb.connect()) as connection, pytest.raises(ServerRefusedError):
        fenced_update(connection, "orders", {"state": "paid"}, {"id": 42}, 5)


# Insert or update.


@pytest.fixture(params=[*DRIVERS, "pymysql, FOUND_ROWS"])
def upserting(request: pytest.FixtureRequest, servers: dict[str, dict[str, Any]], tmp_path: Path) -> Iterator[Any]:
    """A database, and a connection of each driver. Some count the rows that a statement has found, others those changed."""
    driver, _, flag = request.param.partition(", F")
    database = make(DRIVERS[driver], servers, tmp_path)
    options: dict[str, Any] = {"client_flag": pymysql.constants.CLIENT.FOUND_ROWS}
    with closing(database.connect(**options) if flag else driver_connect(driver, database)) as connection:
        yield database, connection


def test_upsert(upserting: tuple[Database, Any]) -> None:
    database, connection = upserting
    for number in (42, 44):  # 44 is not there yet
        for state, fence in [("new", 5), ("new", 5), ("paid", 5), ("sent", 7)]:
            with transaction(connection):
                assert fenced_upsert(connection, "orders", {"state": state, "region": None}, {"id": number}, fence) is True
            assert database.order(number) == (state, fence)
        with pytest.raises(StaleFenceError, match='^"orders": fencing token 6 is stale: 7 has been seen$') as caught:
            fenced_upsert(connection, "orders", {"state": "late"}, {"id": number}, 6)
        assert (caught.value.name, caught.value.current_fence, caught.value.outcome) == ("orders", 7, "not applied")
        connection.commit()
        assert database.order(number) == ("sent", 7)
    assert database.order(43) == ("new", 0)


def test_upsert_neither_commits_nor_rolls_back(database: Database) -> None:
    with closing(database.connect()) as connection:
        assert fenced_upsert(connection, "orders", {"state": "paid"}, {"id": 44}, 5)
        assert database.run("SELECT id FROM orders WHERE id = 44") == []
        connection.rollback()
        assert database.run("SELECT id FROM orders WHERE id = 44") == []


def test_upsert_in_a_session_of_sqlalchemy(database: Database) -> None:
    for state, ends in (("paid", orm.Session.commit), ("sent", orm.Session.rollback)):
        with orm.Session(database.engine) as session:
            assert fenced_upsert(session.connection().connection, "orders", {"state": state}, {"id": 44}, 5)
            assert session.get_one(Order, 44).state == state
            ends(session)
    assert database.order(44) == ("paid", 5)


def test_upsert_with_a_fence_of_null_and_a_key_of_two_columns(database: Database) -> None:
    database.run("DROP TABLE IF EXISTS stock")
    database.run("CREATE TABLE stock (shop INTEGER, item INTEGER, n INTEGER, fence BIGINT, UNIQUE (shop, item))")
    database.run("INSERT INTO stock VALUES (1, 1, 3, NULL)")
    with closing(database.connect()) as connection:
        for item in (1, 2):
            assert fenced_upsert(connection, "stock", {"n": item}, {"item": item, "shop": 1}, 5)
        connection.commit()
    assert database.run("SELECT * FROM stock ORDER BY item") == [(1, 1, 1, 5), (1, 2, 2, 5)]
    database.run("DROP TABLE stock")


def test_upsert_changes_no_row_but_its_own(database: Database) -> None:
    """MySQL's upsert writes whichever row has a value that must be unique."""
    database.run("CREATE UNIQUE INDEX regions ON orders (region)")
    database.run("UPDATE orders SET region = 'north' WHERE id = 43")
    with closing(database.connect()) as connection:
        with pytest.raises(Exception, match="(?i)unique|duplicate") as caught, transaction(connection):
            fenced_upsert(connection, "orders", {"state": "paid", "region": "north"}, {"id": 44}, 5)
        assert "IntegrityError" in str(type(caught.value).__mro__)
        assert database.run("SELECT id, state, fence FROM orders ORDER BY id") == [(42, "new", 0), (43, "new", 0)]


def test_upsert_needs_a_unique_key(database: Database) -> None:
    """PostgreSQL and SQLite say so at once, MariaDB would make a new row each time."""
    database.run("DROP TABLE IF EXISTS stock")
    database.run("CREATE TABLE stock (item INTEGER, n INTEGER, fence BIGINT)")
    with closing(database.connect()) as connection:
        with pytest.raises(Exception, match="(?i)unique") as caught:
            for _ in range(2):
                with transaction(connection):
                    fenced_upsert(connection, "stock", {"n": 1}, {"item": 1}, 5)
    if database.kind == "mariadb":
        assert isinstance(caught.value, ServerRefusedError) and caught.value.outcome == "partly applied"
    assert database.run("SELECT * FROM stock") == []
    database.run("DROP TABLE stock")


@pytest.mark.parametrize("parameter", ["set", "where"])
def test_wrong_arguments_for_upsert(sqlite: Database, parameter: str) -> None:
    wrong: dict[str, list[Any]] = {
        "set": [{"ID": 1}, {"fence": 1}, {}],
        "where": [{"id": None}, {"fence": 1}, {"State": "new"}, {}],
    }
    with closing(sqlite.connect()) as connection:
        for value in wrong[parameter]:
            with pytest.raises(InvalidArgumentError, match="^(set|where) = "):
                fenced_upsert(connection, **(GOOD | {parameter: value}))
        with pytest.raises(InvalidArgumentError, match="^connection = 'Wrapped': must come from a driver for"):
            fenced_upsert(Wrapped(connection), "orders", {"state": "paid"}, {"id": 42}, 5, paramstyle="qmark")
    assert sqlite.order() == ("new", 0)


def test_upsert_that_the_database_ignores_is_no_success(postgresql: Database, sqlite: Database) -> None:
    postgresql.run("CREATE OR REPLACE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'")
    for database, does in (
        (postgresql, "FOR EACH ROW EXECUTE FUNCTION keep()"),
        (sqlite, "BEGIN SELECT RAISE(IGNORE); END"),
    ):
        database.run(f"CREATE TRIGGER keep BEFORE INSERT ON orders {does}")
        with closing(database.connect()) as connection, pytest.raises(ServerRefusedError, match="a trigger"):
            fenced_upsert(connection, "orders", {"state": "paid"}, {"id": 44}, 5)


def test_new_rows_beside_each_other_do_not_wait(postgresql: Database, mariadb: Database) -> None:
    """In MariaDB an UPDATE that finds no row locks the gap where others want to insert: they would end in a deadlock."""
    for database in (postgresql, mariadb):
        with closing(database.connect()) as one, closing(database.connect()) as other:
            for connection, number in ((one, 44), (other, 45), (one, 46), (other, 47)):
                assert fenced_upsert(connection, "orders", {"state": "paid"}, {"id": number}, 5)
            one.commit()
            other.commit()
        assert len(database.run("SELECT id FROM orders")) == 6


def test_many_upserts_of_one_new_row(database: Database) -> None:
    def write(fence: int) -> bool:
        with closing(database.connect()) as connection:
            try:
                with transaction(connection):
                    return fenced_upsert(connection, "orders", {"state": str(fence)}, {"id": 44}, fence)
            except StaleFenceError:
                return False

    with ThreadPoolExecutor(4) as pool:
        written = dict(zip(range(1, 41), pool.map(write, range(1, 41))))
    assert written[40]
    assert database.order(44) == ("40", 40)


def test_the_pages_statements(database: Database) -> None:
    """Its upsert, and how it tells what was refused, whatever the driver counts."""
    clause = "ON DUPLICATE" if database.kind == "mariadb" else "ON CONFLICT"
    upsert = pages.find(rf"INSERT INTO orders[^;`]*{clause}[^;]*;")
    look = "SELECT fence FROM orders WHERE id = :id"
    assert look in pages.MANUAL
    if database.kind != "sqlite":
        upsert, look = (re.sub(r":(\w+)", r"%(\1)s", statement) for statement in (upsert, look))
    if database.kind == "mariadb":
        look += " FOR UPDATE"
    options: dict[str, Any] = {"client_flag": pymysql.constants.CLIENT.FOUND_ROWS} if database.kind == "mariadb" else {}
    for connection in (database.connect(), database.connect(**options)):
        with closing(connection), closing(connection.cursor()) as cursor:
            for state, fence, expected in [("new", 5, 5), ("paid", 5, 5), ("sent", 7, 7), ("late", 6, 7)]:
                with transaction(connection):
                    cursor.execute(upsert, {"id": 44, "state": state, "fence": fence})
                    cursor.execute(look, {"id": 44})
                    assert cursor.fetchone()[0] == expected
            if database.kind == "mariadb":
                cursor.execute("SHOW WARNINGS")
                assert not cursor.fetchall()
        assert database.order(44) == ("sent", 7)
        database.run("DELETE FROM orders WHERE id = 44")


# A snapshot that is older than the lock.


def test_a_conflict_is_decided_in_a_new_transaction(servers: dict[str, dict[str, Any]], tmp_path: Path) -> None:
    """What the docstrings say of MariaDB's innodb_snapshot_isolation and of PostgreSQL's REPEATABLE READ."""
    for kind, code in (("mariadb", "1020"), ("postgresql", "could not serialize")):
        database = make(kind, servers, tmp_path)
        with closing(database.connect()) as late, closing(late.cursor()) as cursor:
            if kind == "mariadb":
                cursor.execute("SET SESSION innodb_snapshot_isolation = 1")
            for write in (fenced_update, fenced_upsert):
                database.run("UPDATE orders SET state = 'new', fence = 0 WHERE id = 42")
                snapshot(database, late)
                database.run("UPDATE orders SET state = 'sent', fence = 7 WHERE id = 42")
                with pytest.raises(Exception, match=code) as caught, transaction(late):
                    write(late, "orders", {"state": "late"}, {"id": 42}, 6)
                assert not isinstance(caught.value, quorlock.QuorlockError)
                begin(database, late)
                with pytest.raises(StaleFenceError), transaction(late):
                    write(late, "orders", {"state": "late"}, {"id": 42}, 6)
                begin(database, late)
                with transaction(late):
                    assert write(late, "orders", {"state": "paid"}, {"id": 42}, 8)
                assert database.order() == ("paid", 8)


# The main thing.

LATE = """
import sys, json, quorlock
from quorlock.sql import fenced_update
from test_sql import connect

url, kind, where = sys.argv[1], sys.argv[2], json.loads(sys.argv[3])
with quorlock.Client(url) as client:
    lease = client.acquire("orders/42", ttl=1)
    connection = connect(kind, where)
    print(lease.fence, flush=True)
    input()
    # It has not noticed that it was frozen: nothing here asks whether the lease is still held.
    try:
        fenced_update(connection, "orders", {"state": "late"}, {"id": 42}, lease.fence)
        connection.commit()
        print("written")
    except quorlock.StaleFenceError as stale:
        connection.rollback()
        print("stale", stale.current_fence)
    connection.close()
"""


def late_write(url: str, client: quorlock.Client, database: Database) -> None:
    """A holder is frozen past its TTL, the next one writes, and the first one goes on."""
    code = f"import sys; sys.path[:] = {sys.path!r}\n{LATE}"
    holder = python(code, url, database.kind, json.dumps(database.where))
    try:
        fence = int(line(holder))
        os.kill(holder.pid, signal.SIGSTOP)
        os.waitid(os.P_PID, holder.pid, os.WSTOPPED)
        with client.lock("orders/42", wait=30) as lease, closing(database.connect()) as connection:
            assert lease.fence > fence
            assert fenced_update(connection, "orders", {"state": "paid"}, {"id": 42}, lease.fence)
            connection.commit()
            os.kill(holder.pid, signal.SIGCONT)
            output, errors = finish(holder, "write\n")
        assert output == f"stale {lease.fence}\n", errors
        assert database.order() == ("paid", lease.fence)
    finally:
        holder.kill()
        holder.wait()


def test_late_write_is_refused_by_postgresql(url: str, client: quorlock.Client, postgresql: Database) -> None:
    late_write(url, client, postgresql)


def test_late_write_is_refused_by_mariadb(url: str, client: quorlock.Client, mariadb: Database) -> None:
    late_write(url, client, mariadb)


def test_late_write_is_refused_by_sqlite(url: str, client: quorlock.Client, sqlite: Database) -> None:
    late_write(url, client, sqlite)
