"""Moves money from checking to savings accounts. Each line of input starts a run; see test_transfers.py."""

import contextlib
import json
import os
import random
import signal
import sys
import time

import quorlock
from bank import connect, run
from quorlock.sql import fenced_transaction, transaction

client = quorlock.Client(os.environ["QUORLOCK_URL"], server_timeout=0.1)
url, freeze_at = sys.argv[1:]
db = connect(url, autocommit=True)


def transfer(lease, mode, freeze):
    source, target = random.randrange(2), random.randrange(2)
    if freeze == "before":
        signal.raise_signal(signal.SIGSTOP)
    fenced = fenced_transaction(db, lease, release_after_claim=mode == "overlapping")
    with {"plain": transaction(db), "none": contextlib.nullcontext()}.get(mode, fenced):
        (checking,) = run(db, f"SELECT balance FROM checking WHERE id = {source}")
        (savings,) = run(db, f"SELECT balance FROM savings WHERE id = {target}")
        signal.raise_signal(signal.SIGSTOP) if freeze == "inside" else time.sleep(0.003)
        run(db, f"UPDATE checking SET balance = {checking - 1} WHERE id = {source}")
        if mode == "overlapping" and random.randrange(4) == 0:
            raise KeyError("a rollback")
        run(db, f"UPDATE savings SET balance = {savings + 1} WHERE id = {target}")
        run(db, f"INSERT INTO ledger (fence) VALUES ({lease.fence})")


for line in sys.stdin:
    mode, setup, count, freeze_number = json.loads(line)
    run(db, setup)
    done = 0
    while done < count:
        # Without fencing, the database aborts some of the transactions that overlap.
        expected = {"plain": db.Error, "overlapping": KeyError}.get(mode, ())
        with contextlib.suppress(quorlock.LockLostError, quorlock.StaleFenceError, quorlock.UnavailableError, expected):
            with client.lock("bank", ttl=0.2) as lease:
                freeze = None
                if done == freeze_number:
                    freeze, freeze_number = freeze_at, None
                transfer(lease, mode, freeze)
                done += 1
    print("done")
