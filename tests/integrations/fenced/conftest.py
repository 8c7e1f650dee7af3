import contextlib
import json
import shutil
import uuid
from pathlib import Path

import pytest
import quorlock
import sqlalchemy
from bed import ROOT
from programs import eventually
from quorlock.sql import create_fence_table
from shared_fixtures import LAUNCHERS

from . import bank
from .recipes import ORMS, recipes

HERE = Path(__file__).parent


@pytest.fixture
def database():
    return "sqlite"


@pytest.fixture
def empty_database(database, shared_servers, tmp_path):
    """The URL of a database without tables, for a user without administrative privileges."""
    if database == "sqlite":
        return f"sqlite:///{tmp_path}/bank.db"
    if database not in shared_servers:
        shared_servers[database] = LAUNCHERS[database]()
    server = shared_servers[database]
    server.thaw()
    if not hasattr(server, "bank_url"):
        server.sql("CREATE DATABASE bank" + (" OWNER app" if database == "postgresql" else "; GRANT ALL ON bank.* TO app"))
        server.bank_url = server.url.removesuffix("shop") + "bank"
    with contextlib.closing(bank.connect(server.bank_url, autocommit=True)) as db:
        bank.run(db, "DROP TABLE IF EXISTS quorlock_fences, ledger, account, checking, savings, purchase, wallet, alembic_version, django_migrations")
    return server.bank_url


@pytest.fixture
def connect(empty_database, stack):
    return lambda *level, **options: stack.enter_context(contextlib.closing(bank.connect(empty_database, *level, **options)))


@pytest.fixture
def other(connect, database):
    """Creates the fence table and one empty account, and returns a connection in autocommit mode."""
    db = connect(autocommit=True)
    if database == "sqlite":
        bank.run(db, "PRAGMA journal_mode = WAL")
    create_fence_table(db)
    bank.run(db, "CREATE TABLE account (id INTEGER PRIMARY KEY, balance INTEGER)")
    bank.run(db, "INSERT INTO account VALUES (1, 0)")
    return db


@pytest.fixture
def database_url(empty_database, other):
    return empty_database


@pytest.fixture
def until_a_claim_waits(database, other):
    query = {
        "sqlite": "SELECT 1",  # A waiter cannot be observed.
        "postgresql": "SELECT 1 FROM pg_locks WHERE NOT granted",
    }.get(database, "SELECT 1 FROM information_schema.PROCESSLIST WHERE INFO LIKE 'INSERT INTO quorlock_fences%'")
    return lambda: eventually(lambda: bank.run(other, query))


@pytest.fixture
def engine(database_url):
    engine = sqlalchemy.create_engine(database_url.replace("mysql:", "mysql+pymysql:"), **bank.engine_options(database_url))
    yield engine
    engine.dispose()


@pytest.fixture
def peewee_database(database_url, monkeypatch, stack):
    monkeypatch.syspath_prepend(ORMS / "python")
    from playhouse.db_url import connect

    return stack.enter_context(contextlib.closing(connect(database_url)))


@pytest.fixture
def locks():
    with quorlock.Client(f"memory://{uuid.uuid4()}", ttl=600) as client:
        yield client


@pytest.fixture
def leases(locks):
    """Two leases of one lock. The older one does not know that its lock was broken."""
    old = locks.acquire("account", renew=False)
    locks.break_lock("account")
    with locks.acquire("account") as new:
        yield old, new
    with contextlib.suppress(quorlock.LockLostError):
        old.release()


@pytest.fixture
def default_isolation(database, database_url, shared_servers, stack):
    """The test servers use READ COMMITTED. MySQL gets its own default back, and MariaDB covers the other level."""
    if database == "mysql-9":
        shared_servers[database].sql("SET GLOBAL transaction_isolation = 'REPEATABLE-READ'")
        stack.callback(shared_servers[database].sql, "SET GLOBAL transaction_isolation = 'READ-COMMITTED'")


@pytest.fixture
def recipe(anchor, database_url):
    return recipes(anchor)[0].replace("'postgresql'", f"'{bank.dialect_of(database_url)}'")


@pytest.fixture
def start_worker(library, language, database_url, default_isolation, start, tmp_path):
    """Starts a worker of this folder for one cell of the manual's table."""

    def start_worker(name, settings):
        arguments = library, database_url, json.dumps(settings)
        if language == "Python":
            return start("python", "-B", HERE / f"{name}.py", *arguments, PYTHONPATH=str(ORMS / "python"))
        (folder := tmp_path / "orms").mkdir()
        (folder / "node_modules").symlink_to(ORMS / "node_modules")
        for module in HERE.glob("*.mjs"):
            shutil.copy(module, folder)
        return start("node", folder / f"{name}.mjs", *arguments, ROOT / "bindings-node/package.json")

    return start_worker
