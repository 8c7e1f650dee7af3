"""The steps of transparency_worker.py, in each library's own terms. Every library converts a wallet's BIGINT `credit` to a string."""

import contextlib
import inspect
import os
import sqlite3
from types import SimpleNamespace

import bank
from quorlock.sql import claim_fence_async, fenced_transaction


async def resolved(value):
    return await value if inspect.isawaitable(value) else value


@contextlib.asynccontextmanager
async def entered(manager, is_async=None):
    async with contextlib.AsyncExitStack() as stack:
        is_async = hasattr(manager, "__aenter__") if is_async is None else is_async
        yield await stack.enter_async_context(manager) if is_async else stack.enter_context(manager)


class Abort(BaseException):
    """The rollback signal of a library that has none. Like a cancellation, it is not an Exception."""


class Driver:
    Signal = Abort

    def __init__(self, library, url):
        self.library, self.url, self.dialect = library, url, bank.dialect_of(url)
        self.is_async = "async" in library

    async def open(self):
        if self.library == "sqlite3":
            sqlite3.register_converter("BIGINT", bytes.decode)
            self.db = sqlite3.connect(bank.login(self.url)["database"], detect_types=sqlite3.PARSE_DECLTYPES)
        elif self.library == "psycopg2":
            from psycopg2 import connect, extensions

            self.db = connect(self.url)
            extensions.register_type(extensions.new_type((20,), "BIGINT", lambda value, _: value), self.db)
        elif self.library == "pg8000":
            import pg8000

            self.db = pg8000.connect(**bank.login(self.url))
            self.db.register_in_adapter(20, str)
        elif self.library == "PyMySQL":
            import pymysql

            self.db = pymysql.connect(**bank.login(self.url), conv=pymysql.converters.conversions | {pymysql.FIELD_TYPE.LONGLONG: str})
        else:
            from mysql.connector import connect, conversion

            class Converter(conversion.MySQLConverter):
                _longlong_to_python = staticmethod(lambda value, _=None: value.decode())

            self.db = connect(**bank.login(self.url), converter_class=Converter)

    async def close(self):
        await resolved(self.db.close())

    @contextlib.asynccontextmanager
    async def transaction(self, lease):
        with contextlib.suppress(Abort):
            async with entered(self.plain()) if lease is None else self.fenced(lease):
                yield

    def fenced(self, lease):
        return entered(fenced_transaction(self.db, lease), self.is_async)

    @contextlib.asynccontextmanager
    async def plain(self):
        try:
            yield
        except BaseException:
            await resolved(self.db.rollback())
            raise
        await resolved(self.db.commit())

    @contextlib.asynccontextmanager
    async def savepoint(self):
        await self.count("SAVEPOINT mine")
        try:
            yield
        except Exception:
            await self.count("ROLLBACK TO SAVEPOINT mine")
            raise
        finally:
            await self.count("RELEASE SAVEPOINT mine")

    def signal_rollback(self):
        raise self.Signal

    async def execute(self, sql):
        cursor = await resolved(self.db.cursor())
        await resolved(cursor.execute(sql))
        return cursor

    async def rows(self, sql):
        return await resolved((await self.execute(sql)).fetchall())

    async def count(self, sql):
        return (await self.execute(sql)).rowcount

    async def load(self, lock=False):
        locking = "FOR UPDATE" if lock and self.dialect != "sqlite" else ""
        [(spent, version, credit)] = await self.rows(f"SELECT spent, version, credit FROM wallet {locking}")
        return SimpleNamespace(spent=spent, version=version, credit=credit)

    async def add(self, wallet, amount):
        await self.count(f"UPDATE wallet SET spent = {wallet.spent + amount}")

    async def add_if_current(self, wallet, amount):
        return await self.count(f"UPDATE wallet SET spent = {wallet.spent + amount}, version = version + 1 WHERE version = {wallet.version}")

    async def purchases(self, low, high):
        rows = await self.rows(f"SELECT amount FROM wallet JOIN purchase ON wallet_id = wallet.id AND amount BETWEEN {low} AND {high}")
        return [row[0] for row in rows]


class Psycopg(Driver):
    async def open(self):
        import psycopg

        self.db = await resolved((psycopg.AsyncConnection if self.is_async else psycopg).connect(self.url))
        self.db.adapters.register_loader("int8", psycopg.types.string.TextLoader)
        self.plain = self.savepoint = self.db.transaction
        self.Signal = psycopg.Rollback


class Asyncpg(Driver):
    async def open(self):
        import asyncpg

        self.db = await asyncpg.connect(self.url)
        await self.db.set_type_codec("int8", schema="pg_catalog", encoder=str, decoder=str)
        self.plain = self.savepoint = self.db.transaction
        self.rows = self.db.fetch

    async def count(self, sql):
        return int((await self.db.execute(sql)).split()[-1])


class Aiomysql(Driver):
    async def open(self):
        import aiomysql
        import pymysql

        login = bank.login(self.url)
        self.db = await aiomysql.connect(db=login.pop("database"), conv=pymysql.converters.decoders | {pymysql.FIELD_TYPE.LONGLONG: str}, **login)

    @contextlib.asynccontextmanager
    async def fenced(self, lease):
        async with self.plain():
            await claim_fence_async(self.rows, lease, dialect="mysql")
            yield


class Django(Driver):
    async def open(self):
        import django
        import pymysql
        from django.conf import settings
        from django.db import connection, models, transaction

        os.environ["DJANGO_ALLOW_ASYNC_UNSAFE"] = "1"  # Nothing else runs on this program's event loop.
        pymysql.install_as_MySQLdb()
        settings.configure(DATABASES={"default": bank.django_settings(self.url)}, INSTALLED_APPS=["bank"])
        django.setup()

        class Credit(models.BigIntegerField):
            def from_db_value(self, value, *_):
                return str(value)

        class Wallet(models.Model):
            spent, version, credit = models.IntegerField(), models.IntegerField(), Credit()

            class Meta:
                app_label, db_table = "bank", "wallet"

        class Purchase(models.Model):
            wallet, amount = models.ForeignKey(Wallet, models.CASCADE), models.IntegerField()

            class Meta:
                app_label, db_table = "bank", "purchase"

        self.db, self.wallets = connection, Wallet.objects
        self.plain = self.savepoint = transaction.atomic
        self.signal_rollback = lambda: transaction.set_rollback(True)
        self.prefetch = lambda *limits: models.Prefetch("purchase_set", Purchase.objects.filter(amount__range=limits))

    async def load(self, lock=False):
        return (self.wallets.select_for_update() if lock else self.wallets).get()

    async def add(self, wallet, amount):
        wallet.spent += amount
        wallet.save()

    async def add_if_current(self, wallet, amount):
        return self.wallets.filter(version=wallet.version).update(spent=wallet.spent + amount, version=wallet.version + 1)

    async def purchases(self, low, high):
        return [each.amount for each in self.wallets.prefetch_related(self.prefetch(low, high)).get().purchase_set.all()]


class Peewee(Driver):
    add = Django.add

    async def open(self):
        import peewee
        from playhouse.db_url import connect

        self.db = connect(self.url)

        class Credit(peewee.BigIntegerField):
            python_value = str

        class Wallet(self.db.Model):
            spent, version, credit = peewee.IntegerField(), peewee.IntegerField(), Credit()

        class Purchase(self.db.Model):
            wallet, amount = peewee.ForeignKeyField(Wallet), peewee.IntegerField()

        self.Wallet, self.Purchase = Wallet, Purchase
        self.plain = self.savepoint = self.db.atomic

    async def load(self, lock=False):
        query = self.Wallet.select()
        return (query.for_update() if lock and self.dialect != "sqlite" else query).get()

    async def add_if_current(self, wallet, amount):
        return self.Wallet.update(spent=wallet.spent + amount, version=wallet.version + 1).where(self.Wallet.version == wallet.version).execute()

    async def purchases(self, low, high):
        [wallet] = self.Wallet.select().prefetch(self.Purchase.select().where(self.Purchase.amount.between(low, high)))
        return [each.amount for each in wallet.purchase_set]


class SqlAlchemy(Driver):
    """Each transaction has a new session."""

    async def open(self):
        import sqlalchemy as sa
        from sqlalchemy import orm
        from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

        base = orm.declarative_base()

        class Credit(sa.TypeDecorator):
            impl, cache_ok = sa.BigInteger, True

            def process_result_value(self, value, dialect):
                return str(value)

        class Purchase(base):
            __tablename__ = "purchase"
            id, wallet_id, amount = sa.Column(sa.Integer, primary_key=True), sa.Column(sa.ForeignKey("wallet.id")), sa.Column(sa.Integer)

        class Wallet(base):
            __tablename__ = "wallet"
            id, spent, version, credit = sa.Column(sa.Integer, primary_key=True), sa.Column(sa.Integer), sa.Column(sa.Integer), sa.Column(Credit)
            purchases = orm.relationship(Purchase)
            __mapper_args__ = {"version_id_col": version}

        self.engine = (create_async_engine if self.is_async else sa.create_engine)(bank.engine_url(self.url, self.is_async))
        self.sessions = (async_sessionmaker if self.is_async else orm.sessionmaker)(self.engine, expire_on_commit=False)
        self.sa, self.wallets = sa, sa.select(Wallet)
        self.eager = lambda *limits: orm.selectinload(Wallet.purchases.and_(Purchase.amount.between(*limits)))

    async def close(self):
        await resolved(self.engine.dispose())

    @contextlib.asynccontextmanager
    async def transaction(self, lease):
        async with entered(self.sessions()) as self.db:
            self.plain, self.savepoint, self.signal_rollback = self.db.begin, self.db.begin_nested, self.db.rollback
            async with super().transaction(lease):
                yield

    async def execute(self, sql):
        return await resolved(self.db.execute(self.sa.text(sql)))

    async def load(self, lock=False):
        return await resolved(self.db.scalar(self.wallets.with_for_update() if lock else self.wallets))

    async def add(self, wallet, amount):
        self.db.add(wallet)
        wallet.spent += amount
        self.sa.orm.attributes.flag_modified(wallet, "spent")
        await resolved(self.db.flush())

    async def add_if_current(self, wallet, amount):
        try:
            await self.add(wallet, amount)
        except self.sa.orm.exc.StaleDataError:
            return False
        return True

    async def purchases(self, low, high):
        return [each.amount for each in (await resolved(self.db.scalar(self.wallets.options(self.eager(low, high))))).purchases]


LIBRARIES = {
    "Django": Django,
    "peewee": Peewee,
    "asyncpg": Asyncpg,
    "aiomysql": Aiomysql,
    **dict.fromkeys(["SQLAlchemy", "SQLAlchemy with asyncio"], SqlAlchemy),
    **dict.fromkeys(["psycopg 3", "psycopg 3 with asyncio"], Psycopg),
    **dict.fromkeys(["sqlite3", "psycopg2", "pg8000", "PyMySQL", "mysql-connector-python"], Driver),
}
