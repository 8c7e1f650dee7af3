"""Runs one recipe of the manual for test_contract.py. Each line of input is a command, and each reply starts with `>`."""

import ast
import asyncio
import contextlib
import inspect
import json
import os
import sys
from types import SimpleNamespace

import bank
import quorlock
import quorlock.sql

library, url, variants = sys.argv[1:]
locks = quorlock.Client(os.environ["QUORLOCK_URL"], ttl=600, server_timeout=10)


class OwnError(Exception):
    pass


class StallingAmount:
    """The recipe adds it after its read and before its write."""

    def __radd__(self, balance):
        print("> stalled")
        sys.stdin.readline()
        return balance + 1


async def open_django():
    """The project reads from a replica that never catches up."""
    import django
    import pymysql
    from django.conf import settings
    from django.db import connection, connections, models

    class ReplicaRouter:
        def db_for_read(self, model, **hints):
            return "replica"

        def db_for_write(self, model, **hints):
            return "default"

    os.environ["DJANGO_ALLOW_ASYNC_UNSAFE"] = "1"  # Nothing else runs on this program's event loop.
    pymysql.install_as_MySQLdb()
    databases = {"default": bank.django_settings(url), "replica": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
    settings.configure(DATABASES=databases, DATABASE_ROUTERS=["quorlock.django.FencedRouter", ReplicaRouter()])
    django.setup()
    bank.run(connections["replica"], "CREATE TABLE account AS SELECT 1 AS id, 0 AS balance")

    class Account(models.Model):
        balance = models.IntegerField()

        class Meta:
            app_label, db_table = "bank", "account"

    return {"connection": connection, "Account": Account, "load": lambda: Account.objects.get(id=1)}


async def open_sqlalchemy():
    import sqlalchemy
    from sqlalchemy import orm
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

    class Account(orm.declarative_base()):
        __tablename__ = "account"
        id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
        balance: orm.Mapped[int]

    is_async, opened = "async" in library.lower(), []
    engine = (create_async_engine if is_async else sqlalchemy.create_engine)(bank.engine_url(url, is_async))

    def sessions():
        opened.append((AsyncSession if is_async else orm.Session)(engine, expire_on_commit=False))
        return opened[-1]

    session = sessions()
    names = {"session": session, "request_session": session, "sessions": sessions, "Account": Account}
    return names | {"load": lambda: session.get(Account, 1), "flush": lambda: opened[-1].flush()}


async def open_peewee():
    import peewee
    from playhouse.db_url import connect

    db = connect(url)

    class Account(peewee.Model):
        balance = peewee.IntegerField()

        class Meta:
            database = db

    return {"db": db, "Account": Account, "load": lambda: Account.get_by_id(1)}


async def open_async_driver():
    import aiomysql
    import asyncpg
    import psycopg

    if library == "aiomysql":
        login = bank.login(url)
        db = await aiomysql.connect(db=login.pop("database"), autocommit=True, **login)
        return {"db": db, "load": lambda: db.query("SELECT balance FROM account")}
    db = await (asyncpg.connect(url) if library == "asyncpg" else psycopg.AsyncConnection.connect(url, autocommit=True))
    return {"db": db, "load": lambda: db.execute("SELECT balance FROM account")}


async def open_driver():
    modules = {"sqlite3": None, "psycopg 3": "psycopg", "psycopg2": "psycopg2", "pg8000": "pg8000", "PyMySQL": "pymysql"}
    db = bank.connect(url, driver=(modules | {"mysql-connector-python": "mysql.connector"})[library])
    return {"db": db, "load": lambda: (bank.balance(db), db.commit())}


OPENERS = {
    "Django": open_django,
    "SQLAlchemy": open_sqlalchemy,
    "SQLAlchemy with asyncio": open_sqlalchemy,
    "SQLAlchemy with a used Session": open_sqlalchemy,
    "SQLAlchemy with a used AsyncSession": open_sqlalchemy,
    "peewee": open_peewee,
    **dict.fromkeys(["psycopg 3 with asyncio", "asyncpg", "aiomysql"], open_async_driver),
}


async def resolved(value):
    return await value if inspect.isawaitable(value) else value


async def main():
    names = await OPENERS.get(library, open_driver)() | vars(quorlock.sql)
    recipes = {name: compile(code, name, "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT) for name, code in json.loads(variants).items()}
    kept = []  # An identity map forgets an object that nothing refers to.

    def fail():
        names.get("flush", list)()
        raise OwnError

    async def fail_async():
        await resolved(names.get("flush", list)())
        raise OwnError

    names["fail"] = fail_async if "await" in variants else fail
    # The test decides when the lock is acquired, also for a recipe that takes it itself.
    names["client"] = SimpleNamespace(lock=lambda _: contextlib.nullcontext(lease))
    while command := sys.stdin.readline().strip():
        try:
            if command == "acquire":
                kept.append(lease := await asyncio.to_thread(locks.acquire, "account", renew=False))
            elif command == "load":
                kept.append(await resolved(names["load"]()))
            else:
                variant, amount = ("deposit", StallingAmount()) if command == "stall" else (command, 1)
                await resolved(eval(recipes[variant], names | {"lease": lease, "amount": amount}))
            print("> ok")
        except OwnError:
            print("> own error")
        except quorlock.QuorlockError as error:
            print(">", error.kind)


asyncio.run(main())
