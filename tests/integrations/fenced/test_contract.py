"""One contract for every cell that the manual's table of drivers and ORMs marks as tested. A worker runs the manual's recipe."""

import json
import re
import shutil
from pathlib import Path

import pytest
from bed import ROOT
from programs import eventually
from quorlock.sql import fenced_transaction

from .bank import balance, deposit, dialect_of
from .matrix import case
from .recipes import ORMS, recipes

pytestmark = pytest.mark.slow
HERE = Path(__file__).parent
COLUMNS = [["postgresql"], ["mysql", "mysql-9"], ["sqlite"]]
ROWS = re.findall(r"^\| \[(.+)\]\(#(.+)\) \| (\S+) \|(.*)\|$", (ROOT / "docs/orms.md").read_text(), re.MULTILINE)
CELLS = [
    case(database, library, anchor, language)
    for library, anchor, language, cells in ROWS
    for databases, cell in zip(COLUMNS, cells.split("|"), strict=True)
    for database in databases
    if cell.strip() == "tested"
]
assert len(CELLS) > len(ROWS) > 20, "the table has changed its format"


def variants(recipe, language):
    """Returns the recipe as it is, with an error after its write, and with a short wait."""
    write = [*re.finditer(r"^( +).*(?:amount|\.save\().*\n", recipe, re.MULTILINE)][-1]
    if language == "Node.js":
        fail = "await fail()" if "tx" not in recipe else "return fail(tx)"
    else:
        fail = "await fail()" if "await" in recipe else "fail()"
    impatient, count = re.subn(r", lease(?=[,)])", ", lease, { wait: 50 }" if language == "Node.js" else ", lease, wait=0.05", recipe)
    assert count == 1
    return {"deposit": recipe, "fail": f"{recipe[: write.end()]}{write[1]}{fail}\n{recipe[write.end() :]}", "hurry": impatient}


@pytest.fixture
def default_isolation(database, database_url, shared_servers, stack):
    """The test servers use READ COMMITTED. MySQL gets its own default back, and MariaDB covers the other level."""
    if database == "mysql-9":
        shared_servers[database].sql("SET GLOBAL transaction_isolation = 'REPEATABLE-READ'")
        stack.callback(shared_servers[database].sql, "SET GLOBAL transaction_isolation = 'READ-COMMITTED'")


@pytest.fixture
def worker(library, anchor, language, database_url, default_isolation, start, tmp_path):
    recipe = recipes(anchor)[0].replace("'postgresql'", f"'{dialect_of(database_url)}'")
    arguments = library, database_url, json.dumps(variants(recipe, language))
    if language == "Python":
        return start("python", "-B", HERE / "contract_worker.py", *arguments, PYTHONPATH=str(ORMS / "python"))
    (folder := tmp_path / "orms").mkdir()
    (folder / "node_modules").symlink_to(ORMS / "node_modules")
    return start("node", shutil.copy(HERE / "contract_worker.mjs", folder), *arguments, ROOT / "bindings-node/package.json")


@pytest.mark.parametrize(("database", "library", "anchor", "language"), CELLS)
def test_the_manuals_recipe_keeps_the_contract(database, library, language, worker, client, connect, other, pool, until_a_claim_waits):
    def ask(command):
        count = len(replies())
        worker.type(f"{command}\n")
        eventually(lambda: len(replies()) > count or worker.process.poll() is not None, worker.__repr__)
        assert len(replies()) > count, worker
        return replies()[count]

    def replies():
        return re.findall(r"^> (.*)\n", worker.out, re.MULTILINE)

    def fenced_deposit(db, lease):
        with fenced_transaction(db, lease):
            deposit(db)

    # A commit and a rollback.
    assert [ask("acquire"), ask("deposit"), ask("fail")] == ["ok", "ok", "own error"], worker
    assert balance(other) == 1

    # The worker stalls between its read and its write, and loses the lock. The next holder waits for its commit.
    assert ask("stall") == "stalled", worker
    client.break_lock("account")
    with client.lock("account") as lease:
        waiting = pool.submit(fenced_deposit, connect(), lease)
        until_a_claim_waits()
        assert ask("continue") == "ok", worker
        waiting.result()
        assert ask("deposit") == "stale", worker
        assert balance(other) == 3

        with fenced_transaction(other, lease):
            assert ask("hurry") == "busy", worker

        # The worker loads the row, which changes before the worker has the lock.
        assert ask("load") == "ok", worker
        fenced_deposit(other, lease)
    assert ask("acquire") == "ok", worker
    if library.startswith("SQLAlchemy") and database == "mysql-9":
        # Only a session stays in the transaction in which it has loaded the row, and only this server keeps that snapshot.
        assert ask("deposit") == "conflict", worker
    assert ask("deposit") == "ok", worker
    assert balance(other) == 5

    # A likely mistake is to claim on the pool instead of the transaction.
    if language == "Node.js":
        assert ask("claim outside") == "invalid", worker
