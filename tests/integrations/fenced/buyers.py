"""Four buyers, each with its own client and connection, queue for one lock. It prints a dot for each sale."""

import os
import sys
import threading

import quorlock
from bank import connect, deposit
from quorlock.sql import fenced_transaction

lock_url, database_url, mode = sys.argv[1:]


def buy():
    client, db = quorlock.Client(lock_url, ttl=600, server_timeout=30, claim_window=30), connect(database_url, "READ COMMITTED")
    while True:
        with client.lock("stock") as lease, fenced_transaction(db, lease, release_after_claim=mode == "overlapping"):
            deposit(db)
        os.write(1, b".")


for _ in range(4):
    threading.Thread(target=buy).start()
