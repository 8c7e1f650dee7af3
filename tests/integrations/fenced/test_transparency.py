"""Ordinary operations have the same result in a plain and in a fenced transaction, for every tested cell of the manual's table.

They work on a wallet that the lock does not protect. Each loads it before the transaction, and a rival writes to it both before and after
the claim. SQLite has one writer at a time, so there the rival's writes all come first. test_used_sessions.py has the table's other rows.
"""

import json

import pytest

from . import bank
from .recipes import CELLS

pytestmark = pytest.mark.slow

EXPECTED = {
    "row lock": {"result": "rival is blocked", "spent": 102},
    "outdated version": {"result": "refused", "spent": 2},
    "current version": {"result": "saved", "spent": 102},
    "filtered eager load": {"result": [5, 7], "spent": 2},
    "read behind a row lock": {"result": [5, 7, 9], "spent": 2},
    "savepoints": {"result": None, "spent": 112},
    "type converter": {"result": "250", "spent": 2},
    "rollback signal": {"result": "rolled back", "spent": 2},
    "exception": {"result": "own error", "spent": 2},
}
ON_POSTGRESQL = {"snapshot export and xmin": {"result": 1, "spent": 102}}
SCRIPT = {
    "reset": [
        "DELETE FROM purchase",
        "DELETE FROM wallet",
        "INSERT INTO wallet VALUES (1, 0, 1, 250)",
        "INSERT INTO purchase VALUES (1, 1, 0), (2, 1, 5)",
    ],
    "before": ["UPDATE wallet SET spent = spent + 1, version = version + 1", "INSERT INTO purchase VALUES (3, 1, 7)"],
    "during": ["UPDATE wallet SET spent = spent + 1, version = version + 1", "INSERT INTO purchase VALUES (4, 1, 9)"],
    "own rows": "SELECT id FROM wallet WHERE xmin = CAST(pg_current_xact_id() AS xid) AND pg_export_snapshot() IS NOT NULL",
}


@pytest.mark.parametrize(("database", "library", "anchor", "language"), [cell for cell in CELLS if "used" not in cell.values[1]])
def test_a_fenced_transaction_does_what_a_plain_one_does(database, library, recipe, start_worker, other):
    bank.run(other, "CREATE TABLE wallet (id INTEGER PRIMARY KEY, spent INTEGER, version INTEGER, credit BIGINT)")
    bank.run(other, "CREATE TABLE purchase (id INTEGER PRIMARY KEY, wallet_id INTEGER, amount INTEGER)")
    expected = EXPECTED | (ON_POSTGRESQL if database == "postgresql" else {})
    worker = start_worker("transparency_worker", SCRIPT | {"recipe": recipe, "operations": [*expected]})
    plain, fenced = map(json.loads, worker.exits().out.splitlines()[-2:])
    assert plain == expected
    assert len(bank.run(other, "SELECT id FROM quorlock_fences")) == 1

    # The manual has both differences under "Effects on the connection".
    if library.startswith("psycopg 3"):
        expected["rollback signal"] = {"result": "raised", "spent": 2}
    if database == "mysql-9" and "claim" in recipe:
        # At REPEATABLE READ, the claim alone is the transaction's first read, and so fixes its snapshot.
        expected["read behind a row lock"] = {"result": [5, 7], "spent": 2}
    assert fenced == expected
