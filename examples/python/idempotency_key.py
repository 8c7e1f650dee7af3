"""Books a payment exactly once for its idempotency key, however often a webhook or a client's retry delivers it.

    python idempotency_key.py payments.db KEY CENTS [seconds before the commit] [seconds after it]
"""

import os
import sqlite3
import sys
import time

import quorlock
from quorlock.sql import create_fence_table, fenced_transaction


def pay(client: quorlock.Client, db: sqlite3.Connection, key: str, cents: int, before: float, after: float) -> int:
    """Return the payment's ID, which is the same for every delivery."""

    def read() -> tuple[int, int] | None:
        row: tuple[int, int] | None = db.execute("SELECT id, cents FROM payments WHERE key = ?", [key]).fetchone()
        return row

    def book(lease: quorlock.Lease) -> tuple[int, int]:
        # The work and the row that `read` looks for are one transaction, so no crash can come between them.
        with fenced_transaction(db, lease):
            [(payment,)] = db.execute("INSERT INTO payments (key, cents) VALUES (?, ?) RETURNING id", [key, cents])
            db.execute("INSERT INTO ledger (cents) VALUES (?)", [cents])
            print("booking", flush=True)
            time.sleep(before)
        print("committed", flush=True)
        time.sleep(after)
        return payment, cents

    payment, booked = client.get_or_run(f"payments/{key}", read, book, wait=60)
    if booked != cents:
        sys.exit(f"the key {key} was already used for another amount")
    return payment


def main(database: str, key: str, cents: str, before: str = "0", after: str = "0") -> None:
    db = sqlite3.connect(database, timeout=60)
    # UNIQUE also covers a holder that stalls past its TTL in the middle of its commit.
    db.execute("CREATE TABLE IF NOT EXISTS payments (id INTEGER PRIMARY KEY, key TEXT UNIQUE, cents INTEGER)")
    db.execute("CREATE TABLE IF NOT EXISTS ledger (cents INTEGER)")
    create_fence_table(db)
    # After a crash, the other deliveries wait for one TTL.
    with quorlock.Client(os.environ.get("REDIS_URLS", "redis://localhost").split(","), ttl=3, server_timeout=1) as client:
        print("payment", pay(client, db, key, int(cents), float(before), float(after)))
    db.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
