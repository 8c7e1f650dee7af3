"""Follows what the functions of a `get_or_run` call do with SQLAlchemy, which would otherwise hide one holder's value from the next.

- A session's identity map keeps what an earlier `read` has seen, so that is read again under the lock.
- A snapshot that is older than the lock cannot be renewed, so its miss is refused.
- Nothing keeps the lock until the caller's commit, so a `make` that leaves its writes uncommitted is refused.

The first call imports this module, which adds its listeners. Outside a call they return immediately. SQLAlchemy fails a statement whose
listeners change while they run, so statements are followed through the dialect's events, which tracing libraries do not use.
"""

import re
import sys
from contextvars import ContextVar
from typing import Any, Self

from sqlalchemy import TableClause, event
from sqlalchemy.engine import Dialect, Engine
from sqlalchemy.exc import InvalidRequestError
from sqlalchemy.orm import Mapper, Session, object_mapper
from sqlalchemy.orm.attributes import set_committed_value

from .._django._statements import Effect, effect_of
from .._errors import InvalidArgumentError
from ._dbapi import _is_autocommitting
from ._stale_reads import Watch, check_isolation

_UNCOMMITTED = (
    "make returned without committing its SQLAlchemy transaction, so the next holder's read would miss its changes "
    "and make would run twice: commit in make, or give it a session of its own"
)
_current: "ContextVar[SqlAlchemyWatch | None]" = ContextVar("quorlock get_or_run", default=None)


class _EarlyReads:
    """What the reads before the lock have seen."""

    __slots__ = ("loaded", "sessions")

    def __init__(self) -> None:
        self.sessions: set[Any] = set()
        # The state of each object that they have filled, with the attributes unless it was all of them.
        self.loaded: list[tuple[Any, list[str] | None]] = []

    def outdate(self) -> dict[Any, set[str]]:
        """Make the next read get from the database what these have seen. The program's own changes stay.

        An expired attribute would fail in an AsyncSession, so this returns the attributes of such objects, which must be reloaded instead.
        """
        to_reload: dict[Any, set[str]] = {}
        for state, names in self.loaded:
            if not state.persistent or state.modified or (instance := state.object) is None:
                continue
            if "sqlalchemy.ext.asyncio" in sys.modules and state.async_session is not None:
                to_reload.setdefault(state, set()).update(state.dict.keys() & (names or state.mapper.attrs.keys()))
            else:
                state.session.expire(instance, names)
        for session in self.sessions:
            # Expiring the caller's own objects would make their attributes fail in an AsyncSession.
            if any(not state.expired for state in session.identity_map.all_states()):
                # A program without such objects must keep working if SQLAlchemy changes the private names that this module uses.
                from ._sqlalchemy_refresh import refresh_on_next_query

                refresh_on_next_query(session)
        return to_reload


class _LastRead:
    """The connections and statements of the read under the lock."""

    def __init__(self, sessions: set[Any], to_reload: dict[Any, set[str]]) -> None:
        self.sessions = sessions
        self.to_reload = to_reload
        self.words: set[str] = set()
        self.engines: set[Any] = set()
        self.new_transactions: set[Any] = set()
        # The isolation levels of the connections whose transactions are older than the lock.
        self.levels: dict[Any, str] = {}

    def mentions(self, table: Any) -> bool:
        """Return whether the read may have used this table. It may have used one that is unknown."""
        name = table.name if isinstance(table, TableClause) else None
        return name is None or _words(name) <= self.words

    def record_statement(self, connection: Any, sql: str) -> None:
        self.engines.add(connection.engine.url)
        self.words |= _words(sql)
        is_old = connection not in self.new_transactions and connection not in self.levels
        # SQLite's drivers begin a transaction only to write, and a writer sees every commit.
        if is_old and connection.dialect.name != "sqlite" and not _autocommits(connection):
            self.levels[connection] = connection.get_isolation_level()


class _Make:
    """The writes of `make` to the tables that `read` uses."""

    def __init__(self, read: _LastRead) -> None:
        self.has_committed = False
        self.uncommitted: set[Any] = set()
        self._read = read
        self._earlier_changes = self._unflushed()

    def record_statement(self, connection: Any, sql: str, table: Any) -> None:
        if connection.engine.url in self._read.engines and effect_of(sql) is Effect.WRITES and self._read.mentions(table):
            if _autocommits(connection):
                self.has_committed = True
            else:
                self.uncommitted.add(connection)

    def record_end(self, connection: Any, *, committed: bool) -> None:
        self.has_committed |= committed and connection in self.uncommitted
        self.uncommitted.discard(connection)

    def has_stored_nothing_yet(self) -> bool:
        """After a commit, the other changes may have nothing to do with the value."""
        return not self.has_committed and bool(self.uncommitted or self._unflushed() - self._earlier_changes)

    def _unflushed(self) -> set[int]:
        changed = (each for session in self._read.sessions for each in (*session.new, *session.deleted, *filter(session.is_modified, session.dirty)))
        return {id(each) for each in changed if any(map(self._read.mentions, object_mapper(each).tables))}


class SqlAlchemyWatch(Watch):
    """One call's watch."""

    __slots__ = ("_token", "phase")

    def __enter__(self) -> Self:
        self.phase: _EarlyReads | _LastRead | _Make | None = _EarlyReads()
        self._token = _current.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        # Child tasks inherit the watch, and may outlive the call.
        self.phase = None
        _current.reset(self._token)

    def before_last_read(self) -> None:
        assert isinstance(self.phase, _EarlyReads)
        self.phase = _LastRead(self.phase.sessions, self.phase.outdate())

    async def reload(self) -> None:
        assert isinstance(self.phase, _LastRead)
        for state, names in self.phase.to_reload.items():
            if names and (instance := state.object) is not None:
                values = {name: state.dict[name] for name in names & state.dict.keys()}
                try:
                    await state.async_session.refresh(instance, names)
                except InvalidRequestError:
                    # Its row was deleted. The next read must not find it in the session, but the program may still look at it.
                    for name, value in values.items():
                        set_committed_value(instance, name, value)
                    state.session.expunge(instance)

    def before_make(self) -> None:
        assert isinstance(self.phase, _LastRead)
        for level in self.phase.levels.values():
            check_isolation(level, "open a new session or connection inside read")
        self.phase = _Make(self.phase)

    def after_make(self) -> None:
        if isinstance(self.phase, _Make) and self.phase.has_stored_nothing_yet():
            raise InvalidArgumentError(_UNCOMMITTED)


def _words(text: str) -> set[str]:
    return set(re.findall(r"\w+", text.lower()))


def _autocommits(connection: Any) -> bool:
    pooled = connection.connection
    return _is_autocommitting(pooled.dbapi_connection) or _is_autocommitting(pooled.driver_connection)


def _phase() -> _EarlyReads | _LastRead | _Make | None:
    return None if (watch := _current.get()) is None else watch.phase


def _on_orm_execute(execution: Any) -> None:
    if isinstance(phase := _phase(), _EarlyReads | _LastRead):
        phase.sessions.add(execution.session)
    if isinstance(phase, _EarlyReads) and execution.is_select and (parent := execution.lazy_loaded_from) is not None:
        phase.loaded.append((parent, [execution.loader_strategy_path[-1].key]))


def _on_load(state: Any, _context: object) -> None:
    if isinstance(phase := _phase(), _EarlyReads):
        phase.loaded.append((state, None))


def _on_refresh(state: Any, _context: object, names: Any) -> None:
    if isinstance(phase := _phase(), _EarlyReads):
        phase.loaded.append((state, None if names is None else list(names)))


def _on_begin(connection: Any) -> None:
    if isinstance(phase := _phase(), _LastRead):
        phase.new_transactions.add(connection)


def _on_statement(_cursor: object, sql: str, *arguments: Any) -> None:
    """The last argument is the statement's execution context, if it has one."""
    if (phase := _phase()) is None or (context := arguments[-1]) is None:
        return
    if isinstance(phase, _LastRead):
        phase.record_statement(context.root_connection, sql)
    elif isinstance(phase, _Make):
        statement = getattr(context.compiled, "statement", None)
        phase.record_statement(context.root_connection, sql, getattr(statement, "table", None))


def _on_commit(connection: Any) -> None:
    if isinstance(phase := _phase(), _Make):
        phase.record_end(connection, committed=True)


def _on_rollback(connection: Any) -> None:
    if isinstance(phase := _phase(), _Make):
        phase.record_end(connection, committed=False)


def _on_session_end(session: Any, transaction: Any) -> None:
    """A test's session is often bound to a connection whose transaction is never committed. The end of its own stands for that."""
    if isinstance(phase := _phase(), _Make) and transaction.parent is None:
        phase.record_end(session.bind, committed=True)


event.listen(Session, "do_orm_execute", _on_orm_execute)
event.listen(Session, "after_transaction_end", _on_session_end)
event.listen(Mapper, "load", _on_load, raw=True)
event.listen(Mapper, "refresh", _on_refresh, raw=True)
event.listen(Engine, "begin", _on_begin)
event.listen(Dialect, "do_execute", _on_statement)
event.listen(Dialect, "do_execute_no_params", _on_statement)
event.listen(Dialect, "do_executemany", _on_statement)
event.listen(Engine, "commit", _on_commit)
event.listen(Engine, "rollback", _on_rollback)
