"""One contract for every cell that the manual's table of drivers and ORMs marks as tested. A worker runs the manual's recipe."""

import re

import pytest
from programs import eventually
from quorlock.sql import fenced_transaction

from .bank import balance, deposit
from .recipes import CELLS

pytestmark = pytest.mark.slow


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
def worker(recipe, language, start_worker):
    return start_worker("contract_worker", variants(recipe, language))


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
    if "used" in library and database == "mysql-9":
        # Only a session stays in the transaction in which it has loaded the row, and only this server keeps that snapshot.
        assert ask("deposit") == "conflict", worker
    assert ask("deposit") == "ok", worker
    assert balance(other) == 5

    # A likely mistake is to claim on the pool instead of the transaction.
    if language == "Node.js":
        assert ask("claim outside") == "invalid", worker
