"""Ends a lock or job with its caller's Django transaction, if it has written in that transaction.

Otherwise the next holder would read rows that are about to change, and a job would count as done after its rollback. Only the blocking
client takes part, because Django has no transactions in async code. A program that has not imported Django does not load the modules below.

- `_statements` classifies SQL.
- `_transactions` watches each connection, and reports writes, savepoints, commits and rollbacks.
- `_work` decides which leases are kept, and ends them.
- `_caller` is what an acquire, a job and `close` ask.
- `_reads` keeps `get_or_run` from missing a commit.
"""

import sys

__lazy_modules__ = ["quorlock._django._caller", "quorlock._django._reads", "quorlock._django._work"]

from ._caller import Caller, find_caller, watch_connections
from ._reads import reading_latest
from ._work import PendingRun, Work, record_claim

__all__ = ["Caller", "PendingRun", "Work", "caller", "prepare", "reading_latest", "record_claim"]


def prepare() -> None:
    """Start watching Django's connections, if the program has imported Django."""
    if "django.db" in sys.modules:
        watch_connections()


def caller() -> "Caller | None":
    """Return the calling thread's transactions, or None if it has none."""
    return find_caller() if "django.db" in sys.modules else None
