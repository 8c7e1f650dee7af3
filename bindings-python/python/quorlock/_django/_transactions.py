"""Watches Django's connections, to learn who writes in a transaction and how that transaction ends.

An execute wrapper sees the writes and savepoints. Django has no hook for a rollback, but drops its `on_commit` callbacks at one. So the
transaction has a callback to which nothing else refers: a call is the commit, and being freed without a call is the rollback.

`TestCase` never commits. There, the outermost savepoint of the code under test stands for the transaction.
"""

from collections.abc import Callable
from typing import Any, Protocol
from weakref import WeakSet

from .._blocks import new_number
from ._statements import Effect, effect_of, savepoint_in


class Writer(Protocol):
    """A lease's work, as a transaction sees it. A position counts the transaction's writes, from 1."""

    first_writes: "dict[Transaction, int]"
    claims: "dict[Transaction, int]"

    def settle(self, transaction: "Transaction", committed: bool) -> None:
        """Receive the outcome of all of its writes in `transaction`."""


class Transaction:
    """A transaction that has written or locked rows, or may have."""

    def __init__(self, test_savepoint: str | None) -> None:
        self.test_savepoint = test_savepoint
        self.position = 0
        self.committed: bool | None = None
        # As a block's number, it lets the core refuse a wait for a lock that this transaction keeps.
        self.number = new_number()
        self.kept: dict[str, list[Any]] = {}
        """The `Work` whose locks it keeps, by name."""
        self.afterwards: list[Callable[[], object]] = []
        self._savepoints: dict[str, int] = {}
        # In the order of their first writes, each with that position.
        self._writers: list[tuple[int, Writer]] = []

    def record_write(self, writers: "WeakSet[Writer]") -> None:
        self.position += 1
        for writer in writers:
            if self not in writer.first_writes:
                writer.first_writes[self] = self.position
                self._writers.append((self.position, writer))

    def set_savepoint(self, name: str) -> None:
        self._savepoints[name] = self.position

    def release_savepoint(self, name: str) -> None:
        self._savepoints.pop(name, None)
        if name == self.test_savepoint:
            self.end(committed=True)

    def roll_back_to(self, name: str, writers: "WeakSet[Writer]") -> None:
        if name == self.test_savepoint:
            return self.end(committed=False)
        # A savepoint that is not known precedes the first write.
        position = self._savepoints.get(name, 0)
        for writer in writers:
            if writer.claims.get(self, 0) > position:
                del writer.claims[self]
        self._settle_after(position, committed=False)

    def end(self, *, committed: bool) -> None:
        """Report the outcome. A second call only finishes what a Ctrl-C has interrupted."""
        if self.committed is None:
            self.committed = committed
        self._settle_after(0, self.committed)
        self.kept.clear()
        while self.afterwards:
            self.afterwards.pop()()

    def _settle_after(self, position: int, committed: bool) -> None:
        while self._writers and self._writers[-1][0] > position:
            self._writers.pop()[1].settle(self, committed)


class _Ending:
    """The `on_commit` callback of a transaction."""

    def __init__(self, transaction: Transaction) -> None:
        self._transaction = transaction

    def __call__(self) -> None:
        self._transaction.end(committed=True)

    def __del__(self) -> None:
        self._transaction.end(committed=False)


class Watcher:
    """The execute wrapper of one connection."""

    def __init__(self) -> None:
        self.writers: WeakSet[Any] = WeakSet()
        """The `Work` of the leases that were acquired in one of its transactions, and are not released yet."""
        self._transaction: Transaction | None = None

    @property
    def transaction(self) -> Transaction | None:
        """The open transaction, unless it has only read."""
        if self._transaction is not None and self._transaction.committed is not None:
            self._transaction = None
        return self._transaction

    def __call__(self, execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: dict[str, Any]) -> Any:
        connection = context["connection"]
        if not connection.in_atomic_block:
            return execute(sql, params, many, context)
        effect = effect_of(sql)
        # A statement that fails may have changed or locked rows too.
        if effect is Effect.WRITES:
            self.record_write(connection)
        elif effect is Effect.LOCKS_ROWS:
            self.ensure_transaction(connection)
        result = execute(sql, params, many, context)
        if (transaction := self.transaction) is not None:
            if effect is Effect.SETS_SAVEPOINT:
                transaction.set_savepoint(savepoint_in(sql))
            elif effect is Effect.RELEASES_SAVEPOINT:
                transaction.release_savepoint(savepoint_in(sql))
            elif effect is Effect.ROLLS_BACK_TO_SAVEPOINT:
                transaction.roll_back_to(savepoint_in(sql), self.writers)
        return result

    def record_write(self, connection: Any) -> None:
        if (transaction := self.ensure_transaction(connection)) is not None:
            transaction.record_write(self.writers)

    def ensure_transaction(self, connection: Any) -> Transaction | None:
        """Return the open transaction, which from now on counts as one that has written."""
        self.drop_failed_test_savepoint(connection)
        # Django keeps the callbacks of a closed connection until it connects again.
        if self.transaction is None and is_in_transaction(connection) and not connection.closed_in_transaction:
            self._transaction = transaction = Transaction(_test_savepoint(connection))
            if transaction.test_savepoint is None:
                connection.on_commit(_Ending(transaction))
                # It must come first, because Django drops the callbacks after one that raises. It must belong to no savepoint either.
                connection.run_on_commit.insert(0, (set(), *connection.run_on_commit.pop()[1:]))
        return self._transaction

    def drop_failed_test_savepoint(self, connection: Any) -> None:
        """End a test's transaction whose savepoint Django has given up without a statement that succeeded."""
        if (transaction := self.transaction) is not None and transaction.test_savepoint not in (None, *connection.savepoint_ids):
            transaction.end(committed=False)


def is_in_transaction(connection: Any) -> bool:
    """Return whether the program's own `atomic` is open. With autocommit off, Django does not report the commit, so that does not count."""
    if not (connection.in_atomic_block and connection.commit_on_exit):
        return False
    return not _is_in_test_case(connection) or _test_savepoint(connection) is not None


def _is_in_test_case(connection: Any) -> bool:
    return bool(connection.atomic_blocks and connection.atomic_blocks[0]._from_testcase)


def _test_savepoint(connection: Any) -> str | None:
    if not _is_in_test_case(connection):
        return None
    # The outermost block has no savepoint.
    inner = zip(connection.atomic_blocks[1:], connection.savepoint_ids, strict=False)
    return next((savepoint for block, savepoint in inner if savepoint is not None and not block._from_testcase), None)


def watcher_of(connection: Any, **_: object) -> Watcher:
    """Return a connection's watcher, and add one if it has none. This also receives the signal `connection_created`."""
    for wrapper in connection.execute_wrappers:
        if isinstance(wrapper, Watcher):
            return wrapper
    watcher = Watcher()
    # Django removes the program's own wrappers from the end.
    connection.execute_wrappers.insert(0, watcher)
    # Nobody has seen what an open transaction has done so far.
    watcher.ensure_transaction(connection)
    return watcher
