"""Lets an AsyncSession's queries replace the attributes that a claim has reloaded, as if those were still expired.

SQLAlchemy fills only absent attributes, so `SELECT … FOR UPDATE` would return the values from before its row lock. The attributes are
therefore hidden while a query's rows are processed. That does not await, so other tasks never find one missing.
"""

from collections import defaultdict
from contextlib import ExitStack, suppress
from copy import deepcopy
from typing import Any
from weakref import WeakKeyDictionary

from sqlalchemy import event
from sqlalchemy.orm.collections import collection_adapter

_by_session: "WeakKeyDictionary[Any, _Refresher]" = WeakKeyDictionary()


def refresh_on_next_query(session: Any) -> None:
    """Until the transaction ends, let the first query that returns one of the session's current attributes replace it."""
    if not session.identity_map:
        return
    if (refresher := _by_session.get(session)) is None:
        refresher = _by_session[session] = _Refresher()
        # This one stays, because a listener cannot remove itself.
        event.listen(session, "after_transaction_end", refresher.on_transaction_end)
    refresher.begin(session)


class _Refresher:
    """One session's reloaded attributes. It keeps neither the session nor its objects alive."""

    def __init__(self) -> None:
        # The `_comparable` values of the attributes that no query has filled yet, by mapper and object.
        self._reloaded: defaultdict[Any, WeakKeyDictionary[Any, dict[str, object]]] = defaultdict(WeakKeyDictionary)
        self._is_listening = self._is_in_query = False

    def begin(self, session: Any) -> None:
        for state in session.identity_map.all_states():
            mapper, values = state.mapper, dict[str, object]()
            keys = {mapper.get_property_by_column(column).key for column in mapper.primary_key}
            # Every query would fill a `noload` relationship with nothing.
            for attribute in (*mapper.column_attrs, *(each for each in mapper.relationships if each.lazy not in ("noload", None))):
                if (name := attribute.key) in state.dict and name not in keys:
                    with suppress(Exception):  # Without a copy, a change in place would be overwritten.
                        values[name] = deepcopy(_comparable(state, name, state.dict[name]))
            self._reloaded[mapper][state] = values
        if not self._is_listening:
            self._is_listening = True
            event.listen(session, "do_orm_execute", self._on_execute)

    def on_transaction_end(self, session: Any, transaction: Any) -> None:
        if transaction.parent is None and self._is_listening:
            self._is_listening = False
            self._reloaded.clear()
            event.remove(session, "do_orm_execute", self._on_execute)

    def _on_execute(self, execution: Any) -> Any:
        if self._is_in_query or not _fills_absent_attributes(execution):
            return None
        self._is_in_query = True
        try:
            return _Query(execution, self._reloaded).run()
        finally:
            self._is_in_query = False


class _Query:
    """A query, with its autoflush and the statements of its eager loaders."""

    def __init__(self, execution: Any, reloaded: "dict[Any, WeakKeyDictionary[Any, dict[str, object]]]") -> None:
        self._execution, self._reloaded = execution, reloaded
        self._unseen = {*reloaded}
        self._hidden: dict[Any, dict[str, object]] = {}
        self._filled: list[tuple[Any, str, object]] = []
        self._is_hiding = False

    def run(self) -> Any:
        session = self._execution.session
        # A session with several binds has a connection for each.
        connections = {entry[0] for entry in getattr(session.get_transaction(), "_connections", {}).values()} or {session.connection()}
        listeners = [(each, *listener) for each in connections for listener in (("after_execute", self._hide), ("before_execute", self._restore))]
        with ExitStack() as stack:
            stack.callback(self._finish)
            for listener in (*listeners, (session, "before_flush", self._restore)):
                event.listen(*listener)
                stack.callback(event.remove, *listener)
            return self._execution.invoke_statement(execution_options={"prebuffer_rows": True})

    def _hide(self, *arguments: Any) -> None:
        if self._is_hiding or getattr(self._execution.session, "_flushing", False):
            return
        # Objects of other tables cannot be in the result, and would only make each query slower.
        sql = arguments[-1].context.statement.lower()
        for mapper in [each for each in self._unseen if any(table.name.lower() in sql for table in each.tables)]:
            self._unseen.remove(mapper)
            self._hidden.update((state, self._replaceable(state, values)) for state, values in self._reloaded[mapper].items() if values)
        self._is_hiding = True
        for state, values in self._hidden.items():
            current = state.dict
            for name in values:
                current.pop(name, None)
            state.expired_attributes.update(values)

    def _replaceable(self, state: Any, reloaded: dict[str, object]) -> dict[str, object]:
        """Return the current values of the reloaded attributes that the program has not changed."""
        current, mapper = state.dict, state.mapper
        names = [name for name, old in reloaded.items() if name in current and name not in state.committed_state and _equals(state, name, old)]
        if mapper.version_id_col is not None:
            # A newer version would let a change that is based on the old values pass its check.
            is_locking = getattr(self._execution.statement, "_for_update_arg", None) is not None
            if state.modified or len(names) < len(reloaded.keys() & current) or not is_locking:
                names = [name for name in names if name in mapper.relationships]
        return {name: current[name] for name in names}

    def _restore(self, *_: object) -> None:
        if not self._is_hiding:
            return
        self._is_hiding = False
        for state, values in self._hidden.items():
            current = state.dict
            state.expired_attributes.difference_update(values)
            self._filled += [(state, name, values.pop(name)) for name in values.keys() & current]
            current.update(values)

    def _finish(self) -> None:
        self._restore()
        for state, name, old in self._filled:
            mapper = state.mapper
            is_version = mapper.version_id_col is not None and mapper.get_property_by_column(mapper.version_id_col).key == name
            if is_version and any(each in mapper.column_attrs for each in self._hidden[state]):
                state.dict[name] = old  # Some columns are still those of the old version.
            elif _equals(state, name, self._reloaded[mapper][state].pop(name)):
                state.dict[name] = old  # The program may hold this collection or JSON value, and change it later.


def _fills_absent_attributes(execution: Any) -> bool:
    """Return whether this is an ordinary query. A stream processes its rows later, and a refresh replaces attributes by itself."""
    if not execution.is_orm_statement or execution.statement.is_dml or execution.is_column_load:
        return False
    options = execution.load_options if execution.is_select else None
    names = "populate_existing", "yield_per", "stream_results"
    return not any(execution.execution_options.get(name) or getattr(options, f"_{name}", None) for name in names)


def _comparable(state: Any, name: str, value: Any) -> object:
    """Return a column's value, or the IDs of the related objects."""
    if (relationship := state.mapper.relationships.get(name)) is None:
        return value
    return [*map(id, collection_adapter(value))] if relationship.uselist else id(value)


def _equals(state: Any, name: str, comparable: object) -> bool:
    try:
        return bool(_comparable(state, name, state.dict[name]) == comparable)
    except Exception:  # NumPy's arrays, for example, have no truth value.
        return False
