"""What a claim sends: how many statements, and that their text does not depend on the lease."""

import asyncio
import contextlib

import asyncpg
import psycopg
import pytest
from quorlock.sql import claim_fence, fenced_transaction

from .bank import dialect_of, run
from .matrix import on_databases

EXTRA_STATEMENTS = {"postgresql": (3, 2), "mysql": (5, 6), "sqlite": (5, 3)}
"""For a fenced transaction, and for the claim alone. The manual has the same figures."""


class RecordingConnection:
    def __init__(self, db):
        self._db, self.statements = db, []
        statements = self.statements

        class Cursor(type(db.cursor())):
            def execute(self, statement, *values):
                statements.append(statement)
                return super().execute(statement, *values)

        self.cursor = lambda: Cursor(db)

    def __getattr__(self, name):
        return getattr(self._db, name)


@on_databases()
def test_every_lease_sends_the_same_few_statements(database_url, connect, locks):
    def statements(name, is_block):
        db = RecordingConnection(connect())
        with locks.lock(name) as lease, fenced_transaction(db, lease) if is_block else contextlib.nullcontext():
            if not is_block:
                claim_fence(db, lease)
                db.commit()
        return db.statements

    for is_block, count in zip((True, False), EXTRA_STATEMENTS[dialect_of(database_url)], strict=True):
        first = statements("a", is_block)
        assert len(first) == count and first == statements("b", is_block)


@pytest.mark.slow
@on_databases("postgresql")
def test_claims_do_not_evict_asyncpgs_statement_cache(database_url, locks):
    async def main():
        db = await asyncpg.connect(database_url)
        await db.fetch("SELECT balance FROM account")
        for number in range(120):
            with locks.lock(f"orders/{number}") as lease:
                async with fenced_transaction(db, lease, wait=1 + number, idle_timeout=60 + number):
                    pass
        prepared = [row[0] for row in await db.fetch("SELECT statement FROM pg_prepared_statements")]
        await db.close()
        return prepared

    prepared = asyncio.run(main())
    assert "SELECT balance FROM account" in prepared and len(prepared) == 4


@on_databases("postgresql")
def test_a_cursor_with_postgresqls_own_placeholders_works(database_url, leases):
    with psycopg.connect(database_url, cursor_factory=psycopg.RawCursor) as db, fenced_transaction(db, leases[1]):
        assert db.execute("SELECT fence FROM quorlock_fences").fetchall() == [(leases[1].fence,)]


@on_databases("postgresql")
def test_psycopg_prepares_nothing_that_a_pooler_would_have_to_follow(connect, other, leases):
    db = connect(autocommit=True)
    for _ in range(2 * db.prepare_threshold):
        with fenced_transaction(db, leases[1]):
            pass
    assert run(db, "SELECT statement FROM pg_prepared_statements") == []


@on_databases("postgresql")
def test_psycopg_prepares_nothing_behind_sqlalchemy_either(engine, leases):
    with engine.connect() as db:
        driver = db.connection.driver_connection
        for _ in range(2 * (threshold := driver.prepare_threshold)):
            with fenced_transaction(db, leases[1]):
                pass
        assert (run(driver, "SELECT statement FROM pg_prepared_statements"), driver.prepare_threshold) == ([], threshold)
