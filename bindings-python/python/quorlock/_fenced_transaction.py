"""Fenced transactions. The core supplies the statements and interprets their results; this module runs them."""

from contextlib import AsyncExitStack
from types import TracebackType
from typing import Generic, Literal, TypeVar

from . import _quorlock
from ._base import BaseLease, Duration
from ._blocks._interrupts import signal_safe
from ._errors import ConflictError, InvalidArgumentError, QuorlockError, excerpt
from ._sql._adapters import IN_TRANSACTION, Adapter, Executor, complete, error_code, noting_failed_rollback, refuse
from ._sql._commit import SqlBlock, report
from ._sql._detection import adapt, executor

_Db = TypeVar("_Db")

_open_transactions: dict[int, AsyncExitStack] = {}
"""By the connection's ID. A driver reports a transaction only after BEGIN has returned, which is too late for a concurrent caller."""


class _Claim:
    """The validated arguments of a claim."""

    def __init__(self, db: Executor, lease: BaseLease, wait: Duration | None, idle_timeout: Duration | None, releases: bool = False) -> None:
        if not isinstance(lease, BaseLease):
            raise InvalidArgumentError(f"lease = {type(lease).__name__}: must be a Lease or an AsyncLease")
        if not isinstance(releases, bool | None):
            raise InvalidArgumentError(f"release_after_claim = {excerpt(releases)}: must be True or False")
        self._db, self.lease, self._timeouts, self._releases = db, lease._native, (wait, idle_timeout), releases
        self._open: _quorlock.OpenTransaction | None = None
        # These fail for invalid arguments before anything is sent.
        self._may_release(True)
        self._prepare(True, None)
        db.before_claim()

    def end_transaction(self) -> None:
        if self._open is not None:
            self._open.end()

    def _may_release(self, is_new: bool) -> bool:
        return self._releases and _quorlock.check_release_after_claim(self.lease, self._db.dialect, is_new)

    def _prepare(self, first_statement: bool, block: _quorlock.SqlBlock | None) -> _quorlock.Claim:
        return _quorlock.Claim(self.lease, self._db.dialect, first_statement, *self._timeouts, self._db.placeholders, block)

    async def run(self, first_statement: bool = False, block: _quorlock.SqlBlock | None = None) -> _quorlock.SqlBlock | None:
        """Claim, and return `block`, bound to this transaction."""
        releases = self._may_release(first_statement)
        claim = self._prepare(first_statement, block)
        unexpected = None
        while (statement := claim.statement()) is not None:
            try:
                claim.succeeded((await self._db.run(statement, claim.parameters())).first_column)
            except Exception as error:
                if not claim.failed(error_code(error, self._db.dialect), str(error)):
                    unexpected = unexpected or error
        if unexpected is not None:
            raise unexpected
        if releases:
            self._open = claim.finish_and_release(self.lease)
        else:
            claim.finish(self.lease)
        self._db.after_claim(self.lease)
        return claim.block()


async def _begin_fenced(adapter: Adapter, claim: _Claim) -> SqlBlock:
    attempts = 1
    while True:
        stack, is_new = AsyncExitStack(), False
        stack.callback(claim.end_transaction)
        try:
            is_new = await _begin(adapter, stack)
            checks = await claim.run(is_new, _quorlock.SqlBlock(adapter.dialect, adapter.depth(), adapter.commits))
            assert checks is not None
            return SqlBlock(adapter, checks, stack)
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


@signal_safe
class FencedTransaction(Generic[_Db]):
    """The context manager that `fenced_transaction` returns. It can be entered once."""

    outcome: Literal["committed", "rolled back", "unknown"] | None = None
    """`"committed"`, `"rolled back"` or `"unknown"`, or None until the transaction begins.

    It is unknown while the block runs, after a commit without a reply, and if an outer transaction has yet to commit the block.
    """

    def __init__(self, db: _Db, lease: BaseLease, wait: Duration | None, idle_timeout: Duration | None, release_after_claim: bool = False) -> None:
        self._db, self._arguments, self._entered = db, (lease, wait, idle_timeout, release_after_claim), False

    async def _enter(self, is_async: bool) -> _Db:
        if self._entered:
            raise InvalidArgumentError("this transaction was already entered: call fenced_transaction again")
        self._entered, self._adapter = True, adapt(self._db, is_async=is_async)
        self._claim = _Claim(self._adapter, *self._arguments)
        self._report("unknown", None)
        try:
            self._block = await self._adapter.call(_begin_fenced(self._adapter, self._claim))
        except BaseException as error:
            self._report("rolled back", error)
            raise
        return self._db

    def _report(self, outcome: Literal["committed", "rolled back", "unknown"], error: BaseException | None) -> None:
        self.outcome = outcome
        report(outcome, self._claim.lease, error)

    def __enter__(self) -> _Db:
        return complete(self._enter(is_async=False))

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        complete(self.__aexit__(kind, error, traceback))

    async def __aenter__(self) -> _Db:
        return await self._enter(is_async=True)

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        try:
            await self._adapter.call(self._block.end(error))
        except BaseException as failure:
            self._report(self._block.outcome, failure)
            raise
        self._report(self._block.outcome, error)


def fenced_transaction[Db](
    db: Db, lease: BaseLease, *, wait: Duration | None = None, idle_timeout: Duration | None = None, release_after_claim: bool = False
) -> FencedTransaction[Db]:
    """Run a block in a transaction that excludes the lock's other holders, even if the lease expires meanwhile.

        with client.lock("orders/42") as lease, fenced_transaction(db, lease):
            ...

    The block commits when it ends, and rolls back on an exception. Do not commit or roll back there. Every read must reach the database
    on `db`, after the claim: a replica, a cache or an object that was loaded earlier may be outdated. Use `async with` for an async
    connection. Writers that do not use a fenced transaction are not stopped.

    An exception that leaves the block, and a later LockLostError of the lease, have a `transaction_outcome`: `"committed"`,
    `"rolled back"` or `"unknown"`. The returned object has it as `outcome`.

    If the transaction ends inside the block, the later statements are rolled back, except in these cases, where they commit unfenced. On PostgreSQL,
    that is after `COMMIT` or `ROLLBACK` as SQL with asyncpg, psycopg2 (also under an ORM), peewee, or pg8000 in autocommit mode. On SQLite, it is in
    `executescript`, or inside an outer `atomic`. On MySQL, it is inside peewee's outer `atomic`, or after PyMySQL's `ping(reconnect=True)` in
    autocommit mode.

    A PostgreSQL error that the block catches without a savepoint is raised at its end. `psycopg.Rollback` rolls back and propagates. A block that
    Django has marked for rollback ends without an error. sqlite3 with `autocommit=False` is always in a transaction, which the block continues and
    commits. A nested block is a subtransaction in PostgreSQL, so `pg_export_snapshot()` fails there. The outcome is `"unknown"` if a session with
    `after_commit` listeners fails to commit.

    Args:
        db: A DB-API connection, Django's `connection`, a peewee database, a SQLAlchemy session or connection, or an async connection
            of psycopg or asyncpg. A connection must not be in a transaction. Inside `atomic` or a session's `begin`, the block is a
            savepoint. A transaction that a session has begun by itself ends with the block. A session's objects are read again.
            Rows that the transaction has created, and whatever it has loaded or flushed after an earlier claim, do not make a session invalid. The
            claim drops the `and_` and `contains_eager` filters, `with_expression` values and untracked JSON changes of loaded objects.
            An AsyncSession with `expire_on_commit=False` needs `expunge_all()` in each round of a loop that loads a collection. In an
            AsyncSession, plain `get`, streams, `RETURNING` and unlocked reads of versioned objects return the values from the time of the
            claim, unless you use `populate_existing`. Before you add to a collection through its backref, load it with
            `await session.refresh(cart, ["lines"])`, or listeners and `ordering_list` see only a part.
        lease: The lease of a lock, write lock, multi-lock, election or run-once job.
        wait: Timeout in seconds for an earlier transaction to end. Defaults to the connection's lock timeout, or to 10 s if PostgreSQL
            has none.
        idle_timeout: Makes PostgreSQL close the connection if this transaction is idle for this many seconds.
        release_after_claim: Releases the lease before the block runs, so that a hot lock's handoff overlaps the transaction. Only the
            fence row then keeps the next holder out, so **every user of the lock must claim**, on the same primary. Work after the
            commit is unprotected, and `max_hold` no longer applies. **A check between the acquire and the claim is unprotected too,**
            so make it inside the block. The lock's `wait` no longer bounds the next caller, who waits in its claim instead, so
            `wait=0` lets a double click through. A retry must acquire the lock again.
            On SQLite and in a transaction that is already open, the lock is kept as without the option, and the client logs that
            once. So always release the lease as usual. Any lease but that of a lock or multi-lock without nested levels is invalid.

    Raises:
        StaleFenceError: A newer holder has committed a transaction. Its token is in `current_fence`.
        LockLostError: The lease was lost.
        ClosedError: The lease was released.
        LockBusyError: An earlier transaction did not end within `wait`.
        ConflictError: A transaction that was already open has an outdated snapshot. Retry that transaction.
        ServerRefusedError: The table is missing. See `create_fence_table`.
        InvalidArgumentError: The lease is shared or has a TTL above 24 h, `db` is in a transaction or cannot begin one, or an
            argument is invalid. A session is invalid if it has changes, or has loaded a versioned object or, if it is async, a
            collection. So is a connection whose session has loaded any object.
            It is also raised after a block in which the transaction ended. What was committed stays committed.
    """
    return FencedTransaction(db, lease, wait, idle_timeout, release_after_claim)


def claim_fence(
    db: object, lease: BaseLease, *, wait: Duration | None = None, idle_timeout: Duration | None = None, dialect: str | None = None
) -> None:
    """Fence the rest of a transaction that you or your framework will commit. Call it before you read, and roll back if it fails.

    The arguments and errors are those of `fenced_transaction`, but it raises InvalidArgumentError if `db` would autocommit the claim.
    Rolling back to an earlier savepoint undoes the claim.

    For any other library, pass a function as `db`, and the `dialect`: `"postgresql"`, `"mysql"`, `"mariadb"` or `"sqlite"`. The function
    gets complete SQL, must run that in your transaction, and returns the rows or a cursor:

        claim_fence(lambda sql: connection.execute(sql), lease, dialect="postgresql")
    """
    complete(_Claim(executor(db, dialect, is_async=False), lease, wait, idle_timeout).run())


async def claim_fence_async(
    db: object, lease: BaseLease, *, wait: Duration | None = None, idle_timeout: Duration | None = None, dialect: str | None = None
) -> None:
    """Like `claim_fence`, for an async connection, session or function."""
    adapter = executor(db, dialect, is_async=True)
    await adapter.call(_Claim(adapter, lease, wait, idle_timeout).run())


def create_fence_table(db: object) -> None:
    """Create the table `quorlock_fences` unless it exists, and commit. In an open transaction, such as a migration's, it does not commit.

    Raises:
        InvalidArgumentError: MySQL would commit the statements of an open transaction.
    """
    complete(_create(adapt(db, is_async=False)))


async def create_fence_table_async(db: object) -> None:
    """Like `create_fence_table`, for an async connection or session."""
    adapter = adapt(db, is_async=True)
    await adapter.call(_create(adapter))


async def _create(adapter: Adapter) -> None:
    statement = _quorlock.create_table_statement(adapter.dialect)
    if not await adapter.in_transaction():
        await _run_and_commit(adapter, statement)
    elif await adapter.mysql_has_started():
        refuse(adapter.db, "is in a transaction, which MySQL's CREATE TABLE would commit: commit first, or use Alembic's autocommit_block()")
    else:
        await adapter.run(statement)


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
    if await adapter.in_transaction():
        refuse(adapter.db, "is in a transaction: prune the fence table outside it")
    while (deleted := await _run_and_commit(adapter, statement)) > 0:
        total += deleted
    return total


async def _run_and_commit(adapter: Adapter, statement: str) -> int:
    async with AsyncExitStack() as stack:
        await _begin(adapter, stack)
        count = (await adapter.run(statement)).rowcount
    return count
