"""Connections to the test database, with each driver's default options. The workers import this file too."""

import contextlib
import importlib
import sqlite3
from urllib.parse import urlsplit


def dialect_of(url):
    return urlsplit(url).scheme


def login(url):
    parts = urlsplit(url)
    return {"host": parts.hostname, "port": parts.port, "user": parts.username, "password": parts.password, "database": parts.path[1:]}


def django_settings(url):
    """Returns an entry for DATABASES."""
    engine = "django.db.backends." + dialect_of(url).replace("sqlite", "sqlite3")
    return {"ENGINE": engine, **{name.upper().replace("DATABASE", "NAME"): value for name, value in login(url).items()}}


def engine_url(url, is_async):
    drivers = {"postgresql": ("psycopg", "asyncpg"), "mysql": ("pymysql", "aiomysql"), "sqlite": ("pysqlite", "aiosqlite")}
    return url.replace(":", f"+{drivers[dialect_of(url)][is_async]}:", 1)


def engine_options(url):
    """Makes SQLAlchemy's transactions keep their snapshot."""
    return {} if dialect_of(url) == "sqlite" else {"isolation_level": "REPEATABLE READ"}


def set_isolation(url, level):
    """Returns the statement that sets a connection's isolation level. SNAPSHOT is the default of MariaDB 11.6."""
    if level == "SNAPSHOT":
        return "SET tx_isolation = 'REPEATABLE-READ', innodb_snapshot_isolation = ON"
    return {
        "postgresql": f"SET default_transaction_isolation = '{level}'",
        "mysql": f"SET SESSION TRANSACTION ISOLATION LEVEL {level}",
        "sqlite": "PRAGMA busy_timeout = 5000",
    }[dialect_of(url)]


def connect(url, level="REPEATABLE READ", *, driver=None, autocommit=False):
    if dialect_of(url) == "sqlite":
        return sqlite3.connect(login(url)["database"], check_same_thread=False, isolation_level=None if autocommit else "")
    driver = driver or {"postgresql": "psycopg", "mysql": "pymysql"}[dialect_of(url)]
    module = importlib.import_module(driver)
    db = module.connect(url) if driver == "psycopg" else module.connect(**login(url))
    run(db, set_isolation(url, level))
    db.commit()
    if driver == "pymysql":
        db.autocommit(autocommit)
    else:
        db.autocommit = autocommit
    return db


def run(db, statement):
    """Returns the first column."""
    with contextlib.closing(db.cursor()) as cursor:
        cursor.execute(statement)
        return [row[0] for row in cursor.fetchall()] if cursor.description else []


def balance(db):
    return run(db, "SELECT balance FROM account")[0]


def deposit(db):
    """A read-modify-write, which loses an update if its read is outdated."""
    run(db, f"UPDATE account SET balance = {balance(db) + 1}")
