"""Fenced transactions. The core supplies the statements and interprets their results; this module runs them."""

from contextlib import AsyncExitStack
from types import TracebackType
from typing import Generic, TypeVar

from . import _quorlock
from ._base import BaseLease, Duration
from ._errors import ConflictError, InvalidArgumentError, QuorlockError
from ._sql_adapters import IN_TRANSACTION, Adapter, adapt, complete, error_code, noting_failed_rollback, refuse

_Db = TypeVar("_Db")

NO_SUCH_SAVEPOINT = {"postgresql": ("3B001", "25P01"), "mysql": ("1305",), "sqlite": ("1",)}
ENDED_EARLY = (
    "cannot commit: the fenced transaction ended inside its block, so later statements were not fenced; "
    "do not commit or roll back there, and in MySQL do not run DDL or catch a deadlock"
)

_open_transactions: dict[int, AsyncExitStack] = {}
"""By the connection's ID. A driver reports a transaction only after BEGIN has returned, which is too late for a concurrent caller."""


class _Claim:
    """The validated arguments of a claim."""

    def __init__(self, adapter: Adapter, lease: BaseLease, wait: Duration | None, idle_timeout: Duration | None) -> None:
        if not isinstance(lease, BaseLease):
            raise InvalidArgumentError(f"lease = {type(lease).__name__}: must be a Lease or an AsyncLease")
        self._adapter, self._lease, self._timeouts = adapter, lease._native, (wait, idle_timeout)
        self._prepare(first_statement=True)  # Fails for invalid arguments before anything is sent.

    def _prepare(self, first_statement: bool) -> _quorlock.Claim:
        return _quorlock.Claim(self._lease, self._adapter.dialect, first_statement, *self._timeouts)

    async def run(self, first_statement: bool) -> None:
        self._adapter.forget_loaded_objects()
        claim = self._prepare(first_statement)
        unexpected = None
        while (statement := claim.statement()) is not None:
            try:
                claim.succeeded((await self._adapter.run(statement)).first_column)
            except Exception as error:
                if not claim.failed(error_code(error, self._adapter.dialect), str(error)):
                    unexpected = unexpected or error
        if unexpected is not None:
            raise unexpected
        claim.finish(self._lease)

    async def begin(self) -> AsyncExitStack:
        """Begin a fenced transaction, and return the stack that ends it."""
        attempts = 1
        while True:
            stack, is_new = AsyncExitStack(), False
            try:
                is_new = await _begin(self._adapter, stack)
                await self.run(is_new)
                await _check_before_commit(self._adapter, stack)
                return stack
            except BaseException as error:
                with noting_failed_rollback(error):
                    await stack.__aexit__(type(error), error, error.__traceback__)
                if isinstance(error, QuorlockError):
                    error.attempts = attempts
                if not (is_new and isinstance(error, ConflictError) and attempts < _quorlock.MAX_CLAIM_ATTEMPTS):
                    raise
            attempts += 1


async def _begin(adapter: Adapter, stack: AsyncExitStack) -> bool:
    if not adapter.can_nest:
        if _open_transactions.setdefault(id(adapter.db), stack) is not stack:
            refuse(adapter.db, IN_TRANSACTION)
        stack.callback(_open_transactions.pop, id(adapter.db))
    return await adapter.begin(stack)


async def _check_before_commit(adapter: Adapter, stack: AsyncExitStack) -> None:
    """Make `stack` roll back and raise if the transaction that has claimed is aborted or has ended. A savepoint ends with it."""
    # Django's blocks nest, and MySQL replaces a savepoint of the same name.
    savepoint = f"SAVEPOINT quorlock_{id(stack) if adapter.can_nest else 'block'}" if adapter.can_end_unnoticed() else None
    if savepoint:
        await adapter.run(savepoint)

    async def check(kind: type[BaseException] | None, *_: object) -> None:
        if kind is not None or not adapter.will_commit():
            return
        if savepoint is None:
            await adapter.fail_if_aborted()
            return
        try:
            await adapter.run(f"RELEASE {savepoint}")
        except Exception as error:
            if error_code(error, adapter.dialect) in NO_SUCH_SAVEPOINT[adapter.dialect]:
                raise InvalidArgumentError(ENDED_EARLY, outcome="unknown") from None
            raise

    stack.push_async_exit(check)


class FencedTransaction(Generic[_Db]):
    """The context manager that `fenced_transaction` returns. It can be entered once."""

    def __init__(self, db: _Db, lease: BaseLease, wait: Duration | None, idle_timeout: Duration | None) -> None:
        self._db, self._arguments, self._entered = db, (lease, wait, idle_timeout), False

    async def _enter(self, is_async: bool) -> _Db:
        if self._entered:
            raise InvalidArgumentError("this transaction was already entered: call fenced_transaction again")
        self._entered, self._adapter = True, adapt(self._db, is_async=is_async)
        self._stack = await self._adapter.call(_Claim(self._adapter, *self._arguments).begin())
        return self._db

    def __enter__(self) -> _Db:
        return complete(self._enter(is_async=False))

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        complete(self.__aexit__(kind, error, traceback))

    async def __aenter__(self) -> _Db:
        return await self._enter(is_async=True)

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        await self._adapter.call(self._stack.__aexit__(kind, error, traceback))


def fenced_transaction(db: _Db, lease: BaseLease, *, wait: Duration | None = None, idle_timeout: Duration | None = None) -> FencedTransaction[_Db]:
    """Run a block in a transaction that excludes the lock's other holders, even if the lease expires meanwhile.

        with client.lock("orders/42") as lease, fenced_transaction(db, lease):
            ...

    The block commits when it ends, and rolls back on an exception. Do all your reads inside it, and do not commit or roll back there.
    Use `async with` for an async connection. Writers that do not use a fenced transaction are not stopped.

    Args:
        db: A DB-API connection, Django's `connection`, a SQLAlchemy session or connection, or an async connection of psycopg or asyncpg.
            It must not be in a transaction, except in Django, where the block nests like `atomic`. A session's objects are expired.
        lease: The lease of a lock, write lock, multi-lock, election or run-once job.
        wait: Timeout in seconds for an earlier transaction to end. Defaults to the connection's lock timeout, or to 10 s if PostgreSQL
            has none.
        idle_timeout: Makes PostgreSQL close the connection if this transaction is idle for this many seconds.

    Raises:
        StaleFenceError: A newer holder has committed a transaction. Its token is in `current_fence`.
        LockLostError: The lease was lost.
        ClosedError: The lease was released.
        LockBusyError: An earlier transaction did not end within `wait`.
        ConflictError: An outer transaction has an outdated snapshot. Retry that transaction.
        ServerRefusedError: The table is missing. See `create_fence_table`.
        InvalidArgumentError: The lease is shared or has a TTL above 24 h, `db` is in a transaction, or an argument is invalid.
            It is also raised after a block that ended the transaction itself. What the block committed stays committed.
    """
    return FencedTransaction(db, lease, wait, idle_timeout)


def claim_fence(db: object, lease: BaseLease, *, wait: Duration | None = None, idle_timeout: Duration | None = None) -> None:
    """Fence the rest of a transaction that you or your framework will commit. Call it before you read, and roll back if it fails.

    The arguments and errors are those of `fenced_transaction`, but it raises InvalidArgumentError if `db` would autocommit the claim.
    Rolling back to an earlier savepoint undoes the claim.
    """
    complete(_Claim(adapt(db, is_async=False), lease, wait, idle_timeout).run(first_statement=False))


async def claim_fence_async(db: object, lease: BaseLease, *, wait: Duration | None = None, idle_timeout: Duration | None = None) -> None:
    """Like `claim_fence`, for an async connection or session."""
    adapter = adapt(db, is_async=True)
    await adapter.call(_Claim(adapter, lease, wait, idle_timeout).run(first_statement=False))


def create_fence_table(db: object) -> None:
    """Create the table `quorlock_fences` unless it exists, and commit.

    Raises:
        InvalidArgumentError: `db` is in a transaction.
    """
    adapter = adapt(db, is_async=False)
    complete(_run_and_commit(adapter, _quorlock.create_table_statement(adapter.dialect)))


async def create_fence_table_async(db: object) -> None:
    """Like `create_fence_table`, for an async connection or session."""
    adapter = adapt(db, is_async=True)
    await adapter.call(_run_and_commit(adapter, _quorlock.create_table_statement(adapter.dialect)))


def prune_fences(db: object, *, older_than: Duration | None = None) -> int:
    """Delete the rows of locks that have not been claimed recently, commit, and return their number. It is safe while locks are in use.

    Args:
        db: As for `fenced_transaction`.
        older_than: The time since a row's last claim, in seconds or as a timedelta. Defaults to 7 days.

    Raises:
        InvalidArgumentError: `db` is in a transaction, or `older_than` is below 2 days.
    """
    return complete(_prune(adapt(db, is_async=False), older_than))


async def prune_fences_async(db: object, *, older_than: Duration | None = None) -> int:
    """Like `prune_fences`, for an async connection or session."""
    adapter = adapt(db, is_async=True)
    return await adapter.call(_prune(adapter, older_than))


async def _prune(adapter: Adapter, older_than: Duration | None) -> int:
    statement, total = _quorlock.prune_statement(adapter.dialect, older_than), 0
    while (deleted := await _run_and_commit(adapter, statement)) > 0:
        total += deleted
    return total


async def _run_and_commit(adapter: Adapter, statement: str) -> int:
    # MySQL's CREATE TABLE would commit the outer transaction.
    if adapter.would_join():
        refuse(adapter.db, "is in a transaction: create and prune the fence table outside it")
    async with AsyncExitStack() as stack:
        await _begin(adapter, stack)
        count = await adapter.count(statement)
    return count
