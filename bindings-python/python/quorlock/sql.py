"""Fenced transactions and fenced writes for SQL databases.

`fenced_transaction` protects the reads and writes on its connection, and needs no change to your tables:

    with client.lock("orders/42", wait=5) as lease, fenced_transaction(database, lease):
        ...

Alternatively, `fenced_update` rejects a write if its row has a larger fencing token.
The table needs a column `fence BIGINT NOT NULL DEFAULT 0`. The helpers work with PostgreSQL, MySQL, MariaDB and SQLite,
through any DB-API 2.0 driver or SQLAlchemy 2:

    with client.lock("orders/42", wait=5) as lease, transaction(database):
        fenced_update(database, "orders", {"state": "paid"}, {"id": 42}, lease.fence)

`transaction` commits before the lock is released. Avoid `with database`, because some drivers close the connection
there and lose the write.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from inspect import iscoroutinefunction
from typing import TYPE_CHECKING, Any, Literal, NoReturn, Protocol, TypeVar

from ._errors import InvalidArgumentError, ServerRefusedError, StaleFenceError
from ._fenced_transaction import (
    claim_fence,
    claim_fence_async,
    create_fence_table,
    create_fence_table_async,
    fenced_transaction,
    prune_fences,
    prune_fences_async,
)
from ._sql._dbapi import IN_ERROR, _driver, _is_autocommitting, _only, _plain_row

if TYPE_CHECKING:
    import sqlalchemy
    from sqlalchemy.orm import Session, scoped_session

__all__ = [
    "claim_fence",
    "claim_fence_async",
    "create_fence_table",
    "create_fence_table_async",
    "execute_fenced",
    "fenced_transaction",
    "fenced_update",
    "fenced_upsert",
    "prune_fences",
    "prune_fences_async",
    "transaction",
]

MAX_FENCE = 2**53 - 1
"""The largest fencing token: every language, JSON and SQL hold it exactly."""

PLACEHOLDERS = {"qmark": "?", "numeric": ":{n}", "named": ":p{n}", "format": "%s", "pyformat": "%(p{n})s"}
"""How each paramstyle writes the n-th parameter."""

LOOKS = 3
"""How often a write that hit nothing is tried while there is a row that it should have hit."""

PLAIN = {"sqlite", "postgresql"}
"""Where a plain SELECT sees what the UPDATE before it has seen, and an UPDATE counts the rows that it matched.

MySQL and MariaDB read from the transaction's snapshot unless told to lock, and may count only the rows that changed.
Others are taken to be like them, which is the careful side.
"""

NAME = r"""(?:[^\W\d][\w$]*|"[\w $.-]+"|`[\w $.-]+`)"""
"""An identifier cannot be a parameter. No quote, sign of a parameter or end of a statement may come in with one."""

IN_QUOTES = 'a name in quotes ("…") may also have spaces, dots and -'


class Connection(Protocol):
    """What is used of a DB-API 2.0 connection."""

    def cursor(self) -> Any:
        """A new cursor."""


class Committing(Protocol):
    """What ends a transaction: a connection of DB-API 2.0; a Session or Connection of SQLAlchemy."""

    def commit(self) -> object:
        """Keeps what was written."""

    def rollback(self) -> object:
        """Undoes it."""


_Committing = TypeVar("_Committing", bound=Committing)


@contextmanager
def transaction(connection: _Committing) -> Iterator[_Committing]:
    """Commit when the block ends, or roll back on an exception. The connection stays open.

    Enter it after the lock, so that it commits before the lock is released:

        with client.lock("orders/42", wait=5) as lease, transaction(database):

    In autocommit mode, this begins a transaction. Otherwise the driver begins one at the first statement, which may be
    before this block. In that case, commit before you acquire the lock, or you may read data from before the previous
    holder's writes. In Django, use `transaction.atomic(durable=True)` instead.

    PostgreSQL commits nothing after a failed statement, so the block then raises an error even if you caught the first
    one.

    Args:
        connection: A DB-API connection, or a SQLAlchemy Session or Connection.
    """

    def run(statement: str) -> None:
        with closing(connection.cursor()) as cursor:  # type: ignore[attr-defined]
            cursor.execute(statement)

    _check_waits(connection)
    itself = _is_autocommitting(connection)
    if itself:
        run("BEGIN")
    try:
        yield connection
        # After an error that somebody has caught PostgreSQL takes COMMIT for ROLLBACK, and psycopg does not tell. Any other
        # statement is refused.
        if getattr(getattr(connection, "info", None), "transaction_status", None) == IN_ERROR:
            run("SELECT 1")
        run("COMMIT") if itself else connection.commit()
    except BaseException as error:
        try:
            run("ROLLBACK") if itself else connection.rollback()
        except Exception as another:  # a broken connection: the database rolls back by itself
            error.add_note(f"The rollback also failed: {another}")
        raise


def fenced_update(
    connection: Connection,
    table: str,
    set: Mapping[str, Any],
    where: Mapping[str, Any],
    fence: int,
    *,
    column: str = "fence",
    paramstyle: str | None = None,
) -> bool:
    """Update the matching rows and store `fence` in them, unless they have a larger fencing token.

    The check is a condition of the UPDATE itself, and a NULL token counts as 0. This function does not commit or roll
    back; use `transaction`. The driver's own errors propagate.

    If the row changed after the transaction's first read, the database may report a serialization failure. That is
    error 40001 in PostgreSQL at REPEATABLE READ or above, and 1020 in MariaDB with `innodb_snapshot_isolation` (the
    default since 11.6). Roll back and retry the whole transaction. A transaction that begins under the lock gets this
    only if its lease has expired or someone writes without the lock.

    Args:
        connection: A DB-API 2.0 connection.
        table: The table, as `name` or `schema.name`. Identifiers may be reserved words and follow SQL's rules, so
            PostgreSQL reads `userId` as `userid`, and `'"userId"'` exactly.
        set: The columns to write, and their new values.
        where: The columns to match, and their values. None means `IS NULL`. Prefer a key that matches one row.
        fence: Your lease's fencing token.
        column: The name of the token's column. Defaults to `fence`.
        paramstyle: One of DB-API's five parameter styles. Defaults to the driver's. Pass `"format"` for Django's
            `connection`.

    Returns:
        True if the row was written, even with unchanged values or an equal token. False if no row matches.

    Raises:
        StaleFenceError: A larger token is stored, which is in `current_fence`. If `outcome` is `"partly applied"`,
            other matching rows were written, so roll back. That is not possible in autocommit mode.
        ServerRefusedError: A trigger, rule or policy prevented the write.
        InvalidArgumentError: An argument is invalid. Nothing was sent.
    """
    _check(connection, table, set, where, fence, column)
    moves = not _bare(where).isdisjoint(_bare(set))
    with _Table(connection, table, column, paramstyle) as rows:
        return _settle(table, fence, lambda: rows.update(set, where, fence), lambda: rows.fences(where), moves, rows.plain)


def fenced_upsert(
    connection: Connection,
    table: str,
    set: Mapping[str, Any],
    where: Mapping[str, Any],
    fence: int,
    *,
    column: str = "fence",
    paramstyle: str | None = None,
) -> Literal[True]:
    """Insert a row, or update it unless it has a larger fencing token.

    It otherwise behaves like `fenced_update`, and is correct on MySQL and MariaDB with or without CLIENT_FOUND_ROWS. If
    the new row collides with another row's unique value, the driver's error propagates and that row is unchanged.

    Args:
        connection: A DB-API 2.0 connection. With SQLAlchemy, pass `session.connection().connection`.
        table: The table, as `name` or `schema.name`.
        set: The columns to write, and their new values. With `where`, it must cover every required column.
        where: The row's primary key, or all columns of another unique key.
        fence: Your lease's fencing token.
        column: The name of the token's column. Defaults to `fence`.
        paramstyle: One of DB-API's five parameter styles. Defaults to the driver's.

    Returns:
        Always True.

    Raises:
        StaleFenceError: A larger token is stored, which is in `current_fence`.
        ServerRefusedError: A trigger, rule or policy prevented the write, or `where` is not a unique key.
        InvalidArgumentError: An argument is invalid. Nothing was sent.
    """
    _check(connection, table, set, where, fence, column)
    for name, value in where.items():
        if value is None:
            _refuse("where", name, "is None: an upsert key must not be NULL")
        if not _bare([name]).isdisjoint(_bare([*set, column])):
            _refuse("where", name, "is also in set: an upsert must not change its key")
    with _Table(connection, table, column, paramstyle) as rows:
        if rows.dialect is None:
            _refuse("connection", type(connection).__name__, "must come from a driver for PostgreSQL, MySQL, MariaDB or SQLite")

        def read() -> list[int]:
            fences = rows.fences(where)
            if len(fences) > 1:
                message = f"{_shown(table)}: {len(fences)} rows match: where must be a unique key; roll back"
                raise ServerRefusedError(message, name=table, outcome="partly applied")
            return fences

        if _settle(table, fence, lambda: rows.upsert(set, where, fence), read, moves=False, plain=rows.plain):
            return True
        # MySQL has found the new row's values in another row. Now it says which.
        if not rows.plain:
            rows.insert(set, where, fence)
            return True
    raise _kept(table)


def execute_fenced(
    connection_or_session: "sqlalchemy.Connection | Session | scoped_session[Any]",
    update_statement: "sqlalchemy.Update",
    fence: int,
    *,
    column: str = "fence",
) -> bool:
    """Execute a SQLAlchemy UPDATE and store `fence`, unless the row has a larger fencing token.

    It otherwise behaves like `fenced_update`. With the isolation level AUTOCOMMIT, an accepted write may be reported as
    partly applied if a newer holder writes during the call. With asyncio, use `await session.run_sync(execute_fenced,
    statement, fence)`.

    Args:
        connection_or_session: A SQLAlchemy Connection or Session.
        update_statement: A statement such as `update(Order).where(...).values(...)`.
        fence: Your lease's fencing token. It overrides any value that the statement sets for the token's column.
        column: The name of the token's column in the table. Defaults to `fence`.

    Returns:
        True if the row was written, or False if no row matches.

    Raises:
        StaleFenceError: A larger token is stored, which is in `current_fence`.
        ServerRefusedError: A trigger, rule or policy prevented the write.
        InvalidArgumentError: An argument is invalid. Nothing was sent.
    """
    import sqlalchemy
    from sqlalchemy import orm

    _check_fence(fence)
    target, statement = connection_or_session, update_statement
    if not isinstance(target, (sqlalchemy.Connection, orm.Session, orm.scoped_session)):
        _refuse("connection_or_session", target, "must be a SQLAlchemy Connection or Session")
    if not isinstance(statement, sqlalchemy.Update):
        _refuse("update_statement", statement, "must be a SQLAlchemy update()")
    if statement.whereclause is None:
        _refuse("update_statement", statement, "must have a where()")
    if statement.returning_column_descriptions:
        _refuse("update_statement", statement, "must not have a returning(): its rows would be discarded")
    table = statement.table
    if column not in table.c:
        _refuse("column", column, f"is not a column of {table}")
    bind = target if isinstance(target, sqlalchemy.Connection) else target.get_bind(clause=table)
    plain = bind.dialect.name in PLAIN

    stored = sqlalchemy.func.coalesce(table.c[column], 0)
    update = statement.values({table.c[column]: fence}).where(stored <= fence)
    select = sqlalchemy.select(stored).where(statement.whereclause)
    if not plain:
        select = select.with_for_update()

    def write() -> _Written:
        result = target.execute(update)
        assert isinstance(result, sqlalchemy.CursorResult)
        return result

    # A condition may be anything, so it may be about what is set.
    return _settle(str(table), fence, write, lambda: [*target.scalars(select)], moves=True, plain=plain)


def _settle(
    table: str, fence: int, write: Callable[[], "_Written"], read: Callable[[], list[int]], moves: bool, plain: bool
) -> bool:
    """Writes, and finds out what it means.

    `write` gives what tells how many rows were written, `read` the fences of all that match. `moves`: those that were
    written may match no more.
    """
    for look in range(LOOKS):
        result = write()
        fences = read()
        written = result.rowcount  # known after the read in psycopg's pipeline mode; -1 if the driver cannot tell
        newest = max(fences, default=0)
        # In autocommit mode a newer holder may have written since; if so, nothing was refused.
        if newest > fence and (written < len(fences) or moves):
            message = f"{_shown(table)}: fencing token {fence} is stale: {newest} has been seen"
            if written > 0:
                message += f"; {written} of the rows were written: roll back"
            error = StaleFenceError(message, name=table, outcome="partly applied" if written > 0 else "not applied")
            error.current_fence = newest
            raise error
        if written > 0:
            return True
        if not fences:
            return False
        # The row came between the write and the look: once more. Or MySQL counts nothing because it has changed nothing;
        # that is sure the second time, as the first look has locked the row.
        if min(fences) == fence and look > 0 and (not plain or written < 0):
            return True
    raise _kept(table)


def _kept(table: str) -> ServerRefusedError:
    """What is wrong if nobody has a larger fence, and still nothing was written."""
    message = f"{_shown(table)}: no larger fence is stored, but a trigger, rule or policy keeps the row as it is"
    return ServerRefusedError(message, name=table, outcome="not applied")


class _Written(Protocol):
    @property
    def rowcount(self) -> int: ...


class _Table:
    """The statements about one table, in the words of one connection's database and driver."""

    def __init__(self, connection: Connection, table: str, column: str, paramstyle: str | None) -> None:
        with ExitStack() as opened:
            # One to write and one to read, so that the first keeps its count.
            self._writer, self._reader = (opened.enter_context(closing(connection.cursor())) for _ in range(2))
            self.dialect, drivers_style = _driver(self._writer)
            self._style = drivers_style if paramstyle is None else paramstyle
            if self._style not in PLACEHOLDERS:
                _refuse("paramstyle", self._style, f"must be one of {', '.join(PLACEHOLDERS)}")
            if hasattr(connection, "row_factory"):
                self._reader.row_factory = _plain_row
            self._cursors = opened.pop_all()
        self.plain = self.dialect in PLAIN
        self._as_given, self._table, self._fence = table, self._name(table), self._name(column)
        self._stored = f"COALESCE({self._fence}, 0)"

    def __enter__(self) -> "_Table":
        return self

    def __exit__(self, *_: object) -> None:
        self._cursors.close()

    def update(self, set: Mapping[str, Any], where: Mapping[str, Any], fence: int) -> _Written:
        sent = _Parameters(self._style)
        values = ", ".join(f"{self._name(name)} = {sent.add(value)}" for name, value in set.items())
        return self._write(
            f"UPDATE {self._table} SET {values}, {self._fence} = {sent.add(fence)} "
            f"WHERE {self._matches(where, sent)} AND {self._stored} <= {sent.add(fence)}",
            sent,
        )

    def insert(self, set: Mapping[str, Any], where: Mapping[str, Any], fence: int, otherwise: str = "") -> _Written:
        sent = _Parameters(self._style)
        columns = ", ".join([*map(self._name, [*where, *set]), self._fence])
        values = ", ".join(map(sent.add, [*where.values(), *set.values(), fence]))
        return self._write(f"INSERT INTO {self._table} ({columns}) VALUES ({values}) {otherwise}", sent)

    def upsert(self, set: Mapping[str, Any], where: Mapping[str, Any], fence: int) -> _Written:
        if not self.plain:
            # In MySQL what follows an upsert's conflict has no condition, and may hit another row than `where` names.
            self.insert(set, where, fence, f"ON DUPLICATE KEY UPDATE {self._fence} = {self._fence}")
            return self.update(set, where, fence)
        key = ", ".join(map(self._name, where))
        values = ", ".join(f"{name} = excluded.{name}" for name in [*map(self._name, set), self._fence])
        stored = f"COALESCE({self._quoted(re.findall(NAME, self._as_given)[-1])}.{self._fence}, 0)"
        otherwise = f"ON CONFLICT ({key}) DO UPDATE SET {values} WHERE {stored} <= excluded.{self._fence}"
        return self.insert(set, where, fence, otherwise)

    def fences(self, where: Mapping[str, Any]) -> list[int]:
        """Of all rows that match."""
        sent = _Parameters(self._style)
        lock = "" if self.plain else " FOR UPDATE"
        statement = f"SELECT {self._stored} FROM {self._table} WHERE {self._matches(where, sent)}{lock}"
        self._reader.execute(statement, sent.given())
        return [_only(row) for row in self._reader.fetchall()]

    def _write(self, statement: str, sent: "_Parameters") -> _Written:
        self._writer.execute(statement, sent.given())
        written: _Written = self._writer
        return written

    def _matches(self, where: Mapping[str, Any], sent: "_Parameters") -> str:
        names = ((self._name(name), value) for name, value in where.items())
        return " AND ".join(f"{name} IS NULL" if v is None else f"{name} = {sent.add(v)}" for name, v in names)

    def _name(self, name: str) -> str:
        """The same name, quoted if we know how, so that it may be a reserved word."""
        return ".".join(map(self._quoted, re.findall(NAME, name)))

    def _quoted(self, name: str) -> str:
        bare = name.strip('"`')
        match self.dialect:
            case None:
                return name
            case "postgresql":  # which takes a name without quotes for small letters
                return f'"{bare}"' if bare != name else f'"{re.sub("[A-Z]", lambda big: big[0].lower(), name)}"'
            case _:  # in double quotes it may be a text to them
                return f"`{bare}`"


class _Parameters:
    """The parameters of one statement, in the driver's style."""

    def __init__(self, style: str | None) -> None:
        self._style = style or ""
        self._values: list[Any] = []

    def add(self, value: Any) -> str:
        """What stands for it in the statement."""
        self._values.append(value)
        return PLACEHOLDERS[self._style].format(n=len(self._values))

    def given(self) -> tuple[Any, ...] | dict[str, Any]:
        """What `execute` takes beside the statement."""
        if self._style in ("named", "pyformat"):
            return {f"p{n}": value for n, value in enumerate(self._values, 1)}
        return tuple(self._values)


def _shown(table: str) -> str:
    return '"' + re.sub('["`]', "", table) + '"'


def _bare(names: Iterable[str]) -> frozenset[str]:
    """To compare them: databases differ in whether case matters."""
    return frozenset(name.strip('"`').lower() for name in names)


def _check(connection: object, table: object, set: object, where: object, fence: object, column: Any) -> None:
    _check_waits(connection)
    _check_fence(fence)
    if not _is_name(table, dots=1):
        _refuse("table", table, f"must be a name, or schema.name; {IN_QUOTES}")
    if not _is_name(column):
        _refuse("column", column, f"must be a name; {IN_QUOTES}")
    for parameter, items in (("set", set), ("where", where)):
        if not isinstance(items, Mapping) or not items:
            _refuse(parameter, items, "must be a mapping of at least one column to its value")
        for name in items:
            if not _is_name(name):
                _refuse(parameter, name, f"must be the name of a column; {IN_QUOTES}")
            if parameter == "set" and _bare([name]) == _bare([column]):
                _refuse("set", name, "is the fence column, which quorlock writes itself")


def _check_waits(connection: object) -> None:
    """Nothing here awaits: a commit of asyncio would not happen."""
    if iscoroutinefunction(getattr(connection, "commit", None)):
        _refuse("connection", type(connection).__name__, "is async: pass a blocking connection, in a thread (asyncio.to_thread)")


def _is_name(name: object, dots: int = 0) -> bool:
    return isinstance(name, str) and re.fullmatch(rf"{NAME}(\.{NAME}){{0,{dots}}}", name) is not None


def _check_fence(fence: object) -> None:
    if isinstance(fence, bool) or not isinstance(fence, int) or not 1 <= fence <= MAX_FENCE:
        _refuse("fence", fence, "must be an int from 1 to 2^53 - 1")


def _refuse(parameter: str, value: object, why: str) -> NoReturn:
    raise InvalidArgumentError(f"{parameter} = {value!r}: {why}")
