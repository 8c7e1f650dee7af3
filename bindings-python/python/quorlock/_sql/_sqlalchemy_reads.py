"""Follows what the functions of a `get_or_run` call do with SQLAlchemy, which would otherwise hide one holder's value from the next.

- A session's identity map keeps what an earlier `read` has seen, so that is read again under the lock.
- A snapshot that is older than the lock cannot be renewed, so its miss is refused.
- Nothing keeps the lock until the caller's commit, so a `make` that leaves its writes uncommitted is refused.

The first call imports this module, which adds its listeners. Outside a call they return immediately.
"""

from contextvars import ContextVar
from typing import Any, Self

from sqlalchemy import event
from sqlalchemy.engine import Engine
from sqlalchemy.orm import Mapper, Session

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

    def outdate(self) -> None:
        """Make the next read get from the database what these have seen. The program's own changes stay."""
        for state, names in self.loaded:
            if state.persistent and not state.modified and (instance := state.object) is not None:
                state.session.expire(instance, names)
        for session in self.sessions:
            # Expiring the caller's own objects would make their attributes fail in an AsyncSession.
            if any(not state.expired for state in session.identity_map.all_states()):
                # A program without such objects must keep working if SQLAlchemy changes the private names that this module uses.
                from ._sqlalchemy_refresh import refresh_on_next_query

                refresh_on_next_query(session)


class _LastRead:
    """The connections of the read under the lock."""

    def __init__(self, sessions: set[Any]) -> None:
        self.sessions = sessions
        self.engines: set[Any] = set()
        self.new_transactions: set[Any] = set()
        # The isolation levels of the connections whose transactions are older than the lock.
        self.levels: dict[Any, str] = {}

    def record_statement(self, connection: Any) -> None:
        self.engines.add(connection.engine.url)
        is_old = connection not in self.new_transactions and connection not in self.levels
        # SQLite's drivers begin a transaction only to write, and a writer sees every commit.
        if is_old and connection.dialect.name != "sqlite" and not _autocommits(connection):
            self.levels[connection] = connection.get_isolation_level()


class _Make:
    """The writes of `make` to the databases that `read` uses."""

    def __init__(self, read: _LastRead) -> None:
        self.has_committed = False
        self.uncommitted: set[Any] = set()
        self._read = read
        self._earlier_changes = self._unflushed()

    def record_statement(self, connection: Any, sql: str) -> None:
        if connection.engine.url in self._read.engines and effect_of(sql) is Effect.WRITES:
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
        return {id(each) for session in self._read.sessions for each in (*session.new, *session.deleted, *filter(session.is_modified, session.dirty))}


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
        self.phase.outdate()
        self.phase = _LastRead(self.phase.sessions)

    def before_make(self) -> None:
        assert isinstance(self.phase, _LastRead)
        for level in self.phase.levels.values():
            check_isolation(level, "open a new session or connection inside read")
        self.phase = _Make(self.phase)

    def after_make(self) -> None:
        if isinstance(self.phase, _Make) and self.phase.has_stored_nothing_yet():
            raise InvalidArgumentError(_UNCOMMITTED)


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


def _on_statement(connection: Any, _cursor: object, sql: str, *_: object) -> None:
    if isinstance(phase := _phase(), _LastRead):
        phase.record_statement(connection)
    elif isinstance(phase, _Make):
        phase.record_statement(connection, sql)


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
event.listen(Engine, "before_cursor_execute", _on_statement)
event.listen(Engine, "commit", _on_commit)
event.listen(Engine, "rollback", _on_rollback)
