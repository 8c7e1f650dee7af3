"""One interface to what fenced transactions run on, and its implementations for drivers. It imports none of them.

All methods are coroutines, so that blocking and async callers share one implementation. Those of a blocking adapter never suspend.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import AsyncExitStack, closing, contextmanager, suppress
from inspect import isawaitable, iscoroutine
from typing import Any, NamedTuple, NoReturn, Protocol, cast

from .. import _quorlock
from .._errors import InvalidArgumentError
from ._dbapi import LEGACY, _is_autocommitting, _only, _plain_row

IN_TRANSACTION = "is already in a transaction: commit or roll back first, or use claim_fence to fence that transaction"
IS_ASYNC = "is async: use `async with fenced_transaction(...)` and the functions that end in _async"


class Result(NamedTuple):
    first_column: list[int]
    rowcount: int


class CommitObserver(Protocol):
    """What an ORM reports if it commits or rolls back at another time than the block's end."""

    async def before_commit(self) -> None: ...

    def committed(self) -> None: ...

    async def before_rollback(self, error: BaseException | None) -> None: ...


class Executor(ABC):
    """What a claim needs."""

    is_async = False
    placeholders: str | None = None
    """The marker of a statement's first parameter, or None if statements must be complete SQL."""

    def __init__(self, db: Any, dialect: str) -> None:
        self.db, self.dialect = db, dialect

    @abstractmethod
    async def run(self, statement: str, parameters: Sequence[str] = ()) -> Result:
        """Execute a statement."""

    async def call[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Await a coroutine that uses this adapter."""
        return await work

    def before_claim(self) -> None:
        """Refuse, before anything is sent, if an ORM would write values that it has read before the claim."""
        return None

    def after_claim(self, lease: _quorlock.Lease) -> None:
        """Make an ORM's next reads reach the connection that has claimed."""
        return None


class Function(Executor):
    """A caller's function that runs complete SQL."""

    def __init__(self, query: Callable[[str], Any], dialect: str, is_async: bool) -> None:
        super().__init__(query, dialect)
        self.is_async = is_async

    async def run(self, statement: str, parameters: Sequence[str] = ()) -> Result:
        rows = await self._resolved(self.db(statement))
        if hasattr(rows, "fetchall"):
            has_rows = getattr(rows, "description", None) or getattr(rows, "returns_rows", False)
            rows = await self._resolved(rows.fetchall()) if has_rows else None
        # Without its rows, a claim fails.
        return Result([_only(row) for row in rows] if isinstance(rows, Iterable) and not isinstance(rows, str) else [], -1)

    async def _resolved(self, value: Any) -> Any:
        if not isawaitable(value):
            return value
        if self.is_async:
            return await value
        if iscoroutine(value):
            value.close()
        refuse(self.db, IS_ASYNC)


class Adapter(Executor):
    """A caller's connection or session, on which quorlock can also begin a transaction."""

    can_nest = False
    commits = True
    """Whether the transaction from `begin` ends with a commit, and is not part of an outer one."""

    @abstractmethod
    async def in_transaction(self) -> bool | None:
        """Whether the caller has an open transaction, or None if the connection does not say."""

    @abstractmethod
    async def begin(self, stack: AsyncExitStack) -> bool:
        """Begin a transaction that ends with `stack`. Return True if it is certain to be a new one that has run no statement."""

    async def run_check(self, statement: str) -> Result:
        """Execute a statement at the block's end, where the transaction may have failed."""
        return await self.run(statement)

    def depth(self) -> int:
        """Return a number that differs between the nested blocks of a transaction."""
        return 0

    def observe_commit(self, observer: CommitObserver, stack: AsyncExitStack) -> None:
        """Report an ORM's own commit until `stack` ends."""
        return None

    def has_ended(self) -> bool:
        """Whether the ORM has already left the block's transaction."""
        return False

    def must_roll_back(self) -> bool:
        """Whether the ORM will roll back although the block has not raised."""
        return False

    def has_commit_hooks(self) -> bool:
        """Whether an error may come from code that runs after a commit, before we learn of it."""
        return False

    def flush(self) -> None:
        """Send the writes that an ORM has put off."""
        return None

    async def mysql_has_started(self) -> bool:
        """Ask the server, because the drivers do not notice a transaction that has only read. Other dialects need not know."""
        if self.dialect != "mysql":
            return False
        try:
            await self.run(_quorlock.MYSQL_TRANSACTION_PROBE)
        except Exception as error:
            if error_code(error, "mysql") == _quorlock.MYSQL_TRANSACTION_STARTED:
                return True
            raise
        return False


class DbApi(Adapter):
    def __init__(self, db: Any, dialect: str, placeholders: str | None) -> None:
        super().__init__(db, dialect)
        self.placeholders = placeholders

    async def run(self, statement: str, parameters: Sequence[str] = ()) -> Result:
        with closing(self.db.cursor()) as cursor:
            if hasattr(self.db, "row_factory"):
                cursor.row_factory = _plain_row
            cursor.execute(statement, *[tuple(parameters)] * bool(parameters), **_unprepared(cursor))
            return Result([_only(row) for row in cursor.fetchall()] if cursor.description else [], cursor.rowcount)

    async def in_transaction(self) -> bool | None:
        if self.dialect == "mysql":
            return await self.mysql_has_started()
        driver = getattr(self.db, "dbapi_connection", self.db)  # SQLAlchemy's raw_connection() hides the driver's `info`.
        if self.dialect == "sqlite":
            # With autocommit=False, sqlite3 always has an open transaction.
            return None if getattr(driver, "autocommit", None) is False else getattr(driver, "in_transaction", None)
        if (status := getattr(getattr(driver, "info", None), "transaction_status", None)) is not None:
            return bool(status and not driver.closed)  # A closed connection is left to raise the driver's error.
        return getattr(driver, "_in_transaction", None)  # pg8000 has no public attribute for it.

    async def begin(self, stack: AsyncExitStack) -> bool:
        if is_open := await self.in_transaction():
            refuse(self.db, IN_TRANSACTION)
        # If this is wrong, the claim finds no transaction and refuses.
        autocommits = _is_autocommitting(self.db)
        # With autocommit=False, sqlite3 begins no new transaction after one has ended by itself.
        if autocommits or self.dialect == "sqlite" and getattr(self.db, "autocommit", None) is False:
            stack.enter_context(self._without_autocommit(self.db))
        stack.enter_context(self.db.transaction() if "psycopg.Connection" in class_names(self.db) else self._transaction(autocommits))
        return is_open is not None

    @contextmanager
    def _transaction(self, explicit: bool) -> Iterator[None]:
        if explicit and self.dialect != "mysql":
            complete(self.run("BEGIN"))
        try:
            yield
            complete(self.run("COMMIT")) if explicit else self.db.commit()
        except BaseException as error:
            with noting_failed_rollback(error):
                complete(self.run("ROLLBACK")) if explicit else self.db.rollback()
            raise

    @contextmanager
    def _without_autocommit(self, connection: Any) -> Iterator[None]:
        """If the transaction ends inside the block, keep the later statements uncommitted, so that the block's end can roll them back."""
        restore = self._turn_autocommit_off(connection)
        try:
            yield
        except BaseException:
            # Turning autocommit on commits, so it stays off unless a rollback succeeds.
            with suppress(Exception):
                connection.rollback()
                restore()
            raise
        # The transaction has ended well. A connection that breaks now fails at its next use.
        with suppress(Exception):
            restore()

    def _turn_autocommit_off(self, connection: Any) -> Callable[[], object]:
        """Return the function that turns it on again."""
        if self.dialect == "mysql":
            complete(self.run(_quorlock.MYSQL_AUTOCOMMIT_OFF))
            return lambda: complete(self.run(_quorlock.MYSQL_AUTOCOMMIT_ON))
        classes, settings = class_names(connection), dict[str, object]()
        if "psycopg.Connection" in classes:
            settings = {"autocommit": False}
        elif "sqlite3.Connection" in classes:
            settings = {"isolation_level": "DEFERRED", "autocommit": LEGACY}

        def apply(values: dict[str, object]) -> None:
            for name, value in values.items():
                setattr(connection, name, value)

        saved = {name: getattr(connection, name) for name in settings}
        apply(settings)
        return lambda: apply(saved)


class AsyncPsycopg(DbApi):
    is_async = True

    def __init__(self, db: Any) -> None:
        super().__init__(db, "postgresql", "$1" if "psycopg.AsyncRawCursor" in class_names(db.cursor()) else "%s")

    async def run(self, statement: str, parameters: Sequence[str] = ()) -> Result:
        async with self.db.cursor(row_factory=_plain_row) as cursor:
            await cursor.execute(statement, parameters or None, **_unprepared(cursor))
            return Result([int(row[0]) for row in await cursor.fetchall()] if cursor.description else [], cursor.rowcount)

    async def begin(self, stack: AsyncExitStack) -> bool:
        if await self.in_transaction():
            refuse(self.db, IN_TRANSACTION)
        if self.db.autocommit:
            # This comes first, because the change may be cancelled after it has taken effect.
            stack.push_async_callback(self._restore_autocommit)
            await self.db.set_autocommit(False)
        await stack.enter_async_context(self.db.transaction())
        return True

    async def _restore_autocommit(self) -> None:
        try:
            with suppress(Exception):
                await self.db.set_autocommit(True)
        finally:
            # The rollback has failed or was cancelled. A pool would hand the connection out again, and roll back its next writes.
            if not self.db.autocommit:
                await self.db.close()


class Asyncpg(Adapter):
    is_async = True
    placeholders = "$1"

    async def run(self, statement: str, parameters: Sequence[str] = ()) -> Result:
        if parameters or statement.startswith("SELECT"):
            return Result([int(row[0]) for row in await self.db.fetch(statement, *parameters)], -1)
        # In PostgreSQL, our other statements return no rows. `execute` keeps them out of the statement cache.
        rows = (await self.db.execute(statement)).rpartition(" ")[2]
        return Result([], int(rows) if rows.isdigit() else 0)

    async def in_transaction(self) -> bool:
        return bool(self.db.is_in_transaction())

    async def begin(self, stack: AsyncExitStack) -> bool:
        if await self.in_transaction():
            refuse(self.db, IN_TRANSACTION)
        await stack.enter_async_context(self.db.transaction())
        return True


def _unprepared(cursor: object) -> dict[str, bool]:
    """psycopg prepares what it sees often, which PgBouncer before 1.21 cannot follow. A subclass may lack the option that stops it."""
    return {"prepare": False} if type(cursor).__module__.partition(".")[0] == "psycopg" else {}


def class_names(value: object) -> set[str]:
    """Return `package.Class` for each base class. Unlike `type`, `__class__` sees through the proxies of tracers."""
    return {f"{kind.__module__.partition('.')[0]}.{kind.__name__}" for kind in value.__class__.__mro__}


def error_code(error: BaseException | None, dialect: str) -> str:
    """Return the database's code for an error, which an ORM may have wrapped, or an empty string."""
    seen = set()
    while isinstance(error, BaseException) and id(error) not in seen:
        seen.add(id(error))
        first = error.args[0] if error.args else None
        if dialect == "mysql":
            code = first if isinstance(first, int) else getattr(error, "errno", None)
        elif isinstance(first, dict):  # pg8000
            code = first.get("C")
        else:
            code = next(filter(None, (getattr(error, name, None) for name in ("sqlstate", "pgcode", "sqlite_errorcode"))), None)
        if code:
            return str(code)
        error = error.__cause__ or getattr(error, "orig", None)
    return ""


def complete[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends."""
    try:
        work.send(None)
    except StopIteration as done:
        return cast(T, done.value)
    raise AssertionError("a blocking adapter has suspended")


@contextmanager
def noting_failed_rollback(error: BaseException) -> Iterator[None]:
    """Keep a failed rollback from replacing the error that caused it."""
    try:
        yield
    except Exception as failure:
        error.add_note(f"The rollback also failed: {failure}")


def refuse(db: object, reason: str) -> NoReturn:
    """Show only the type, because the value may contain a password."""
    raise InvalidArgumentError(f"db = {type(db).__name__}: {reason}")
