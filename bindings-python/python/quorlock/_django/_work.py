"""What is done under one lease, from its acquire until the transactions in which it has written have ended.

The program's release ends only its own level of the lease. A further level keeps the lock held, and is released with the last transaction.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from .. import _observer
from .._errors import QuorlockError
from .._hosts._threads import this_thread
from .._quorlock import Lease
from ._transactions import Transaction, Watcher, watcher_of


@dataclass(frozen=True, slots=True)
class PendingRun:
    """A job's run that has succeeded, but is not committed yet."""

    outcome: Any
    """What a second call in the same transaction needs: a run-once job's encoded result, or a scheduled job's tick."""
    record: Callable[[Lease, bool], None]
    """Records the run under a lease. The flag is whether all of its writes were committed."""


class Work:
    """Follows the writes under `lease` on the connections that `watchers` watch."""

    def __init__(self, lease: Lease, watchers: list[Watcher], job: type | None = None) -> None:
        self.lease = lease
        self.job = job
        """The native class of the job whose lease this is."""
        self.outlasts_claims = job is not None
        """Whether the lock is kept even for a transaction that has claimed."""
        self.lenders: list[Work] = []
        """The kept work from which the lease has borrowed all of its locks."""
        self.new_names = lease.names
        """The names that it has not borrowed."""
        self.first_writes: dict[Transaction, int] = {}
        self.claims: dict[Transaction, int] = {}
        self.kept: Lease | None = None
        self.run: PendingRun | None = None
        self.was_rolled_back = False
        self._watchers = watchers
        self._thread = this_thread()
        for watcher in watchers:
            watcher.writers.add(self)

    def leave(self) -> None:
        """Keep the lock if a transaction still needs it. Call this just before the program's own level is released."""
        # Another thread must not touch what belongs to the connections.
        if self._thread is not this_thread() or not self._watchers:
            return
        while self._watchers:
            self._watchers.pop().writers.discard(self)
        pending = self._pending()
        self.first_writes = {transaction: self.first_writes[transaction] for transaction in pending}
        if not pending or self._is_outlasted_by_lenders() or (kept := self.nest()) is None:
            return
        self.kept = kept
        for transaction in pending:
            self.lease.block = transaction.number
            for name in self.new_names:
                transaction.kept.setdefault(name, []).append(self)

    def defer(self, run: PendingRun) -> bool:
        """Leave a job that has succeeded. Return whether `run` is recorded when its transactions end, and not by the caller."""
        if not self.lease.held:
            return False
        self.leave()
        if self.kept is not None:
            self.run = run
        return self.run is not None

    def nest(self) -> Lease | None:
        """Return another level of the lease, unless that has ended."""
        inner = self.lease.nest()
        if inner is not None and (observer := _observer.current) is not None:
            observer.reentered(self.lease, inner)
        return inner

    def needs_write_lock(self) -> bool:
        """Return whether a downgrade would admit readers before the writes under this lock are committed."""
        return self.lease.is_writer and bool(self.first_writes or self.lenders)

    def settle(self, transaction: Transaction, committed: bool) -> None:
        self.claims.pop(transaction, None)
        if self.first_writes.pop(transaction, None) is None or self.kept is None:
            return
        self.was_rolled_back |= not committed
        if not self.first_writes:
            self.end()

    def end(self) -> None:
        """Record the job, if there is one, and release the kept lock."""
        kept, run, self.kept, self.run = self.kept, self.run, None, None
        if kept is None:
            return
        try:
            if run is not None:
                run.record(kept, not self.was_rolled_back)
        finally:
            # The transaction is over, and an exception would cancel the program's own `on_commit` callbacks. The core logs a loss.
            with suppress(QuorlockError):
                _observer.end(kept, kept.release())

    def _pending(self) -> list[Transaction]:
        if self.lease.shares_permits:
            return []
        # A claim keeps the next holder out until the commit, but it cannot keep a job from counting as done, or a `read` from missing.
        return [each for each in self.first_writes if self.outlasts_claims or each not in self.claims]

    def _is_outlasted_by_lenders(self) -> bool:
        """A lender's writes are older, so no rollback undoes them without undoing those of this lease."""
        return not self.new_names and all(
            lender.kept is not None and lender.job is None and lender.first_writes.keys() >= self.first_writes.keys() for lender in self.lenders
        )


def record_claim(connection: Any, lease: Lease) -> None:
    """Note that `lease` has claimed its fence rows on `connection`."""
    watcher = watcher_of(connection)
    watcher.record_write(connection)
    if (transaction := watcher.transaction) is not None:
        for work in watcher.writers:
            if work.lease is lease:
                work.claims.setdefault(transaction, transaction.position)
