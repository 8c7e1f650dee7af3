"""A lock or job that has written in its caller's Django transaction ends with that transaction."""

import subprocess
import sys
from pathlib import Path

import pytest
from quorlock._django._statements import Effect, effect_of

from .matrix import on_databases

HERE = Path(__file__).parent


@on_databases()
def test_locks_and_jobs_end_with_the_transaction(database_url, url, start, tmp_path):
    start("python", "-B", HERE / "django_transactions.py", database_url, f"sqlite:///{tmp_path}/archive.db", url).exits()


@pytest.mark.parametrize(
    ("effect", "statements"),
    [
        (Effect.READS, ['SELECT "updated_at" FROM a', " (select 1) UNION (select 2);", "/* UPDATE */ -- DELETE\nSELECT 1", "SHOW timezone"]),
        (Effect.READS, ["WITH a AS (SELECT 1) SELECT * FROM a", "EXPLAIN SELECT 1", "SET LOCAL lock_timeout = 1"]),
        (Effect.LOCKS_ROWS, ["SELECT 1 FROM a FOR UPDATE", "select 1 for no key update", "WITH a AS (SELECT 1 FOR UPDATE) SELECT 1"]),
        (Effect.WRITES, ["insert into a values (1)", "/* SELECT */ UPDATE a SET b = 1", "WITH a AS (DELETE FROM b RETURNING *) SELECT 1"]),
        (Effect.WRITES, ["SELECT 1; DELETE FROM a", "EXPLAIN ANALYZE UPDATE a SET b = 1", "CALL book()", "", b"SELECT 1", object()]),
        (Effect.ROLLS_BACK_TO_SAVEPOINT, ['ROLLBACK TO SAVEPOINT "s1_x1"', "rollback to a"]),
    ],
)
def test_a_statement_is_a_write_unless_it_is_known_to_read(effect, statements):
    assert [effect_of(each) for each in statements] == [effect] * len(statements)


def test_a_lock_does_not_load_djangos_settings():
    code = """
import django.conf, django.db, quorlock
with quorlock.Client("memory://settings") as client, client.lock("a"):
    pass
django.conf.settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
print(django.db.connection.vendor)
"""
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "sqlite\n"
