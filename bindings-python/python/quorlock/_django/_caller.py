"""The open transactions of the calling thread, and how they change its acquires."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from .. import _quorlock
from .._blocks import _blocked_loop
from .._errors import DeadlockError
from .._quorlock import Call, Client, Lease, Lock, RunOnce, ScheduledJob
from ._transactions import Watcher, is_in_transaction, watcher_of
from ._work import Work

_KEPT = "The caller's Django transaction has written under this lock, and keeps it until it ends: make this call in transaction.on_commit."
_is_watching = False


class Caller:
    """A thread that is inside `atomic` on at least one connection."""

    def __init__(self, watchers: list[Watcher]) -> None:
        self._watchers = watchers
        self._transactions = [transaction for watcher in watchers if (transaction := watcher.transaction) is not None]

    def track(self, lease: Lease, job: type | None = None) -> Work:
        """Follow the writes under a lease that was just acquired."""
        return Work(lease, [*self._watchers], job)

    def wait[T](self, lock: Lock | RunOnce | ScheduledJob, start: Callable[[list[int]], Call[T]]) -> T:
        """Run a blocking acquire so that it cannot wait for ever for this caller's own rows or locks."""
        numbers = [_quorlock.IN_TRANSACTION, *(each.number for each in self._transactions)] if self._transactions else []
        with self._explaining_deadlock():
            return _blocked_loop.wait(lock, lambda blocks: start([*blocks, *numbers]))

    def acquire(self, lock: Lock, acquire: Callable[[Lock], Lease | None]) -> Work | None:
        """Borrow those of the lock's names that this caller keeps, and `acquire` the others. Return None if that does."""
        names = lock.names
        # Joining a multi-lock would change a job's fencing token.
        kept = [work for name in names for work in self._kept(name) if work.job is None or len(names) == 1]
        levels = [work.kept for work in kept if work.kept is not None]
        with self._explaining_deadlock():
            indices, rest = lock.find_lenders(levels, self._open_leases()) if levels else ([], lock)
        if not indices:
            lease = acquire(lock)
            return None if lease is None else self.track(lease)
        lenders = [levels[index] for index in indices]
        if rest is None:
            work = self.track(lock.borrow_from(lenders).wait())
        elif (lease := acquire(rest)) is None:
            return None
        else:
            try:
                work = self.track(lock.borrow_from([*lenders, lease]).wait())
            finally:
                lease.release().wait()
        work.lenders = [kept[index] for index in indices]
        work.new_names = [] if rest is None else rest.names
        return work

    def pending_run(self, client: Client, name: str, job: type) -> Work | None:
        """Return the work of this job's run that has succeeded and waits for its commit."""
        return next((work for work in self._runs(client, name, job) if work.run is not None and not work.was_rolled_back), None)

    def end_failed_runs(self, client: Client, name: str, job: type) -> None:
        """Release the lock of this job's failed attempt, which the caller is about to repeat."""
        for work in self._runs(client, name, job):
            if work.run is None or work.was_rolled_back:
                work.end()

    def kept_leases(self, client: Client) -> list[Lease]:
        """Return all leases of `client` that the transactions keep."""
        kept = {work.kept for transaction in self._transactions for works in transaction.kept.values() for work in works}
        return [lease for lease in kept if lease is not None and _quorlock.has_acquired(client, lease)]

    def call_at_end(self, callback: Callable[[], object]) -> None:
        """Call `callback` when one of the transactions that keep a lock has ended."""
        next(each for each in self._transactions if each.kept).afterwards.append(callback)

    @contextmanager
    def _explaining_deadlock(self) -> Iterator[None]:
        try:
            yield
        except DeadlockError as error:
            if error.name is not None and self._kept(error.name):
                error.add_note(_KEPT)
            raise

    def _runs(self, client: Client, name: str, job: type) -> list[Work]:
        return [work for work in self._kept(name) if work.job is job and _quorlock.has_acquired(client, work.lease)]

    def _kept(self, name: str) -> list[Work]:
        found: list[Work] = []
        for transaction in self._transactions:
            if works := transaction.kept.get(name):
                works[:] = [work for work in works if work.kept is not None]
                found += works
        return found

    def _open_leases(self) -> list[Lease]:
        return [work.lease for watcher in self._watchers for work in watcher.writers]


def find_caller() -> Caller | None:
    """Return the calling thread's transactions, or None if it has none."""
    # The client may be older than the import of Django.
    if not _is_watching:
        watch_connections()
    watchers = []
    for connection in open_connections():
        watcher = watcher_of(connection)
        watcher.drop_failed_test_savepoint(connection)
        if is_in_transaction(connection):
            watchers.append(watcher)
    return Caller(watchers) if watchers else None


def watch_connections() -> None:
    """Watch Django's connections from their start, if the program uses any, so that it is known whether a transaction has written."""
    global _is_watching
    if hasattr(sys.modules.get("django.db"), "connections"):
        from django.db.backends.signals import connection_created  # type: ignore[import-untyped,unused-ignore]

        connection_created.connect(watcher_of)
        _is_watching = True
        for connection in open_connections():
            watcher_of(connection)


def open_connections() -> list[Any]:
    """Return the calling thread's connections."""
    handler = getattr(sys.modules.get("django.db"), "connections", None)
    # Listing them would load the settings, which may be missing or half imported. Until somebody else has, there is no connection.
    if handler is None or "settings" not in vars(handler):
        return []
    connections: list[Any] = handler.all(initialized_only=True)
    return connections
