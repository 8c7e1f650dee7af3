"""One interface to the drivers and ORMs that fenced transactions support. It imports none that the program does not use.

All methods are coroutines, so that blocking and async callers share one implementation. Those of a blocking adapter never suspend.
"""

from abc import ABC, abstractmethod
from collections.abc import Coroutine, Iterator
from contextlib import AsyncExitStack, closing, contextmanager
from inspect import iscoroutinefunction
from typing import Any, NamedTuple, NoReturn, TypeVar, cast

from ._dbapi import IN_ERROR, _driver, _is_autocommitting, _only, _plain_row
from ._errors import InvalidArgumentError

_T = TypeVar("_T")

IN_TRANSACTION = "is already in a transaction: commit or roll back first, or use claim_fence to fence that transaction"
UNSUPPORTED = "must be a connection or session for PostgreSQL, MySQL, MariaDB or SQLite, not a pool, an engine or a cursor"
ER_CANT_CHANGE_TX_CHARACTERISTICS = "1568"


class Result(NamedTuple):
    first_column: list[int]
    rowcount: int


class Adapter(ABC):
    """A caller's connection or session."""

    is_async = False
    can_nest = False

    def __init__(self, db: Any, dialect: str) -> None:
        self.db, self.dialect = db, dialect

    @abstractmethod
    async def run(self, statement: str) -> Result:
        """Execute a statement without parameters."""

    @abstractmethod
    async def begin(self, stack: AsyncExitStack) -> bool:
        """Begin a transaction that ends with `stack`. Return True if it is certain to be a new one that has run no statement."""

    async def count(self, statement: str) -> int:
        """Execute a write, and return the number of affected rows."""
        return (await self.run(statement)).rowcount

    async def call(self, work: Coroutine[Any, Any, _T]) -> _T:
        """Await a coroutine that uses this adapter."""
        return await work

    def would_join(self) -> bool:
        """Whether `begin` would continue an outer transaction, which it does not commit."""
        return False

    def can_end_unnoticed(self) -> bool:
        """Whether a block can end its transaction and continue in another. In MySQL, a deadlock or DDL does that."""
        return self.dialect == "mysql"

    def will_commit(self) -> bool:
        """Whether the ORM still intends to commit when the block ends."""
        return True

    def driver_connection(self) -> Any:
        return self.db

    async def fail_if_aborted(self) -> None:
        """After a caught error, PostgreSQL silently turns COMMIT into ROLLBACK, but it refuses any other statement."""
        info = getattr(self.driver_connection(), "info", None)  # Only psycopg and psycopg2 report the status.
        if self.dialect == "postgresql" and getattr(info, "transaction_status", IN_ERROR) == IN_ERROR:
            await self.run("SELECT 1")

    def forget_loaded_objects(self) -> None:
        """Make an ORM read its objects again."""
        return None

    async def in_mysql_transaction(self) -> bool:
        """Ask the server, because the drivers do not notice a transaction that has only read."""
        try:
            await self.run("SET TRANSACTION READ WRITE")
        except Exception as error:
            if error_code(error, "mysql") == ER_CANT_CHANGE_TX_CHARACTERISTICS:
                return True
            raise
        return False


class DbApi(Adapter):
    async def run(self, statement: str) -> Result:
        with closing(self.db.cursor()) as cursor:
            if hasattr(self.db, "row_factory"):
                cursor.row_factory = _plain_row
            cursor.execute(statement)
            return Result([_only(row) for row in cursor.fetchall()] if cursor.description else [], cursor.rowcount)

    async def begin(self, stack: AsyncExitStack) -> bool:
        # sqlite3 with autocommit=False always has an open transaction.
        always_open = self.dialect == "sqlite" and getattr(self.db, "autocommit", None) is False
        if not always_open and await self._in_transaction():
            refuse(self.db, IN_TRANSACTION)
        stack.enter_context(self.db.transaction() if "psycopg.Connection" in _classes(self.db) else self._transaction())
        return not always_open

    def can_end_unnoticed(self) -> bool:
        # Only psycopg 3 forbids commit() inside the block.
        return "psycopg.BaseConnection" not in _classes(self.db)

    async def _in_transaction(self) -> bool:
        if self.dialect == "mysql":
            return await self.in_mysql_transaction()
        if self.dialect == "sqlite":
            return bool(self.db.in_transaction)
        # pg8000 has no public attribute for it. A closed connection is left to raise the driver's error.
        return bool(self.db.info.transaction_status and not self.db.closed if hasattr(self.db, "info") else self.db._in_transaction)

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        explicit = _is_autocommitting(self.db)
        if explicit:
            complete(self.run("BEGIN"))
        try:
            yield
            complete(self.run("COMMIT")) if explicit else self.db.commit()
        except BaseException as error:
            with noting_failed_rollback(error):
                complete(self.run("ROLLBACK")) if explicit else self.db.rollback()
            raise


class Django(DbApi):
    can_nest = True

    async def begin(self, stack: AsyncExitStack) -> bool:
        from django.db import connections, transaction  # type: ignore[import-untyped,unused-ignore]

        if self.db != connections[self.db.alias]:
            refuse(self.db, "must be this thread's connection from django.db.connections")
        outermost = not self.would_join()
        stack.enter_context(transaction.atomic(using=self.db.alias))
        return outermost

    def would_join(self) -> bool:
        return bool(self.db.in_atomic_block or not self.db.get_autocommit())

    def can_end_unnoticed(self) -> bool:
        return self.dialect == "mysql"

    def will_commit(self) -> bool:
        return not self.db.needs_rollback

    def driver_connection(self) -> Any:
        return self.db.connection


class AsyncPsycopg(DbApi):
    is_async = True

    async def run(self, statement: str) -> Result:
        async with self.db.cursor(row_factory=_plain_row) as cursor:
            await cursor.execute(statement)
            return Result([row[0] for row in await cursor.fetchall()] if cursor.description else [], cursor.rowcount)

    async def begin(self, stack: AsyncExitStack) -> bool:
        if await self._in_transaction():
            refuse(self.db, IN_TRANSACTION)
        await stack.enter_async_context(self.db.transaction())
        return True


class Asyncpg(Adapter):
    is_async = True

    async def run(self, statement: str) -> Result:
        return Result([row[0] for row in await self.db.fetch(statement)], -1)

    async def count(self, statement: str) -> int:
        _command, _, rows = (await self.db.execute(statement)).partition(" ")
        return int(rows or 0)

    async def begin(self, stack: AsyncExitStack) -> bool:
        if self.db.is_in_transaction():
            refuse(self.db, IN_TRANSACTION)
        await stack.enter_async_context(self.db.transaction())
        return True


class SqlAlchemy(Adapter):
    """A Session or a Connection."""

    def __init__(self, db: Any) -> None:
        self._is_session = hasattr(db, "get_bind")
        self._bind = db.get_bind() if self._is_session else db
        super().__init__(db, self._bind.dialect.name.replace("mariadb", "mysql"))

    def _connection(self) -> Any:
        return self.db.connection() if self._is_session else self.db

    async def run(self, statement: str) -> Result:
        result = self._connection().exec_driver_sql(statement)
        return Result([*result.scalars()], -1) if result.returns_rows else Result([], result.rowcount)

    async def begin(self, stack: AsyncExitStack) -> bool:
        if self.db.in_transaction():
            refuse(self.db, IN_TRANSACTION)
        joins = self.would_join()
        stack.enter_context(self.db.begin())
        connection = self._connection()
        try:
            may_autocommit = connection.dialect.detect_autocommit_setting(connection.connection.dbapi_connection)
        except (AttributeError, NotImplementedError):  # Older versions and some drivers cannot tell.
            may_autocommit = True
        # An event listener may have read already.
        return not (joins or may_autocommit or self.dialect == "mysql" and await self.in_mysql_transaction())

    def would_join(self) -> bool:
        # A session joins the transaction of a connection that it is bound to.
        return hasattr(self._bind, "in_transaction") and bool(self._bind.in_transaction())

    def will_commit(self) -> bool:
        # SQLAlchemy allows commit() or rollback() as the block's last statement, and refuses any statement after it.
        return bool(self.db.in_transaction())

    def driver_connection(self) -> Any:
        return self._connection().connection.driver_connection

    def forget_loaded_objects(self) -> None:
        if self._is_session:
            if self.db.deleted or any(map(self.db.is_modified, self.db.dirty)):
                refuse(self.db, "has unflushed changes to objects that were loaded before the claim: claim first, then change them")
            self.db.expire_all()


class AsyncSqlAlchemy(SqlAlchemy):
    """An AsyncSession or an AsyncConnection, used through its blocking counterpart."""

    is_async = True

    def __init__(self, db: Any) -> None:
        super().__init__(db.sync_session if hasattr(db, "sync_session") else db.sync_connection)
        self._async_db = db

    async def call(self, work: Coroutine[Any, Any, _T]) -> _T:
        return cast(_T, await self._async_db.run_sync(lambda _: complete(work)))


def adapt(db: Any, *, is_async: bool) -> Adapter:
    """Return the adapter for `db`, which must be async exactly if the caller is."""
    adapter = _adapt(db)
    if adapter.is_async and not is_async:
        refuse(db, "is async: use `async with fenced_transaction(...)` and the functions that end in _async")
    if is_async and not adapter.is_async:
        refuse(db, "is blocking: use `with fenced_transaction(...)` and the functions without _async")
    return adapter


def _adapt(db: Any) -> Adapter:
    classes = _classes(db)
    if classes & {"sqlalchemy.scoped_session", "sqlalchemy.async_scoped_session"}:
        return _adapt(db())
    if classes & {"sqlalchemy.Session", "sqlalchemy.Connection"}:
        return SqlAlchemy(db)
    if classes & {"sqlalchemy.AsyncSession", "sqlalchemy.AsyncConnection"}:
        return AsyncSqlAlchemy(db)
    if classes & {"django.ConnectionProxy", "django.BaseDatabaseWrapper"}:
        return Django(db, db.vendor)
    if classes & {"asyncpg.Connection", "asyncpg.PoolConnectionProxy"}:
        return Asyncpg(db, "postgresql")
    if "psycopg.AsyncConnection" in classes:
        return AsyncPsycopg(db, "postgresql")
    if hasattr(db, "cursor") and hasattr(db, "commit"):
        if iscoroutinefunction(db.commit):
            refuse(db, "is supported only through SQLAlchemy's AsyncSession or AsyncConnection")
        with closing(db.cursor()) as cursor:
            dialect, _ = _driver(cursor)
        if dialect is not None:
            return DbApi(db, dialect)
    refuse(db, UNSUPPORTED)


def _classes(value: object) -> set[str]:
    """Return `package.Class` for each base class. Unlike `type`, `__class__` sees through the proxies of tracers."""
    return {f"{kind.__module__.partition('.')[0]}.{kind.__name__}" for kind in value.__class__.__mro__}


def error_code(error: BaseException | None, dialect: str) -> str:
    """Return the database's code for an error, which an ORM may have wrapped, or an empty string."""
    while error is not None:
        first = error.args[0] if error.args else None
        if dialect == "mysql":
            code = first if isinstance(first, int) else getattr(error, "errno", None)
        elif isinstance(first, dict):  # pg8000
            code = first.get("C")
        else:
            code = next(filter(None, (getattr(error, name, None) for name in ("sqlstate", "pgcode", "sqlite_errorcode"))), None)
        if code:
            return str(code)
        error = error.__cause__
    return ""


def complete(work: Coroutine[Any, Any, _T]) -> _T:
    """Run a coroutine that never suspends."""
    try:
        work.send(None)
    except StopIteration as done:
        return cast(_T, done.value)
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
