"""Refuses the uses of a SQLAlchemy session that a claim cannot fence, or would disturb.

This needs private attributes of SQLAlchemy. If one is missing, only that check is lost.
"""

import sys
from collections.abc import Callable, Iterator
from typing import Any
from weakref import WeakSet

from ._adapters import refuse

_NEW_SESSION = "open the session inside the lock, or commit, call expunge_all(), and load the objects again inside the block"

_claimed: WeakSet[Any] = WeakSet()
"""The transactions that have a claim, which may cover whatever they have read or flushed since."""


def check_session(session: Any, *, is_async: bool) -> None:
    """Check what a session has done before a claim that will expire its objects."""
    for state in _loaded_before_claim(session):
        if state.mapper.version_id_col is not None:
            refuse(session, f"has loaded a {state.class_.__name__}, whose version check the claim would defeat: {_NEW_SESSION}")
        if is_async and (name := _loaded_collection(state)):
            refuse(session, f"has loaded the collection {state.class_.__name__}.{name}, which the claim cannot reload: {_NEW_SESSION}")


def check_connection(connection: Any) -> None:
    """Do the same for the sessions that use a connection. The claim does not expire their objects."""
    for session in () if _has_claim(connection) else _sessions_of(connection):
        for state in _loaded_before_claim(session):
            advice = "pass the session instead of its connection, or open it inside the lock"
            refuse(connection, f"belongs to a session that has loaded a {state.class_.__name__}, which may be outdated: {advice}")


def record_claim(db: Any, *, is_session: bool) -> None:
    for each in [db] if is_session else [db, *_sessions_of(db)]:
        if (root := each.get_transaction()) is not None:
            _claimed.add(root)


def _has_claim(db: Any) -> bool:
    return (root := db.get_transaction()) is not None and root in _claimed


def _sessions_of(connection: Any) -> Iterator[Any]:
    sessions = getattr(sys.modules.get("sqlalchemy.orm.session"), "_sessions", None)
    # `valuerefs` returns a copy, so other threads can create sessions meanwhile.
    references: Callable[[], list[Any]] = getattr(sessions, "valuerefs", list)
    for reference in references():
        session = reference()
        if getattr(session, "bind", None) is connection or connection in getattr(getattr(session, "_transaction", None), "_connections", ()):
            yield session


def _loaded_before_claim(session: Any) -> list[Any]:
    """Return the unexpired objects that a rival may have changed. Refuse if such an object's change was flushed."""
    if _has_claim(session):
        return []
    created, flushed = set[Any](), list[Any]()
    transaction = session.get_nested_transaction() or session.get_transaction()
    while transaction is not None:
        created.update(getattr(transaction, "_new", ()))
        flushed += [*getattr(transaction, "_dirty", ()), *getattr(transaction, "_deleted", ())]
        transaction = transaction.parent
    for state in (each for each in flushed if each not in created):
        advice = "claim before you read and change that row, or commit the change first"
        refuse(session, f"has flushed a change to a {state.class_.__name__}, perhaps by autoflush, which the claim cannot fence: {advice}")
    return [state for state in session.identity_map.all_states() if not state.expired and state not in created]


def _loaded_collection(state: Any) -> str | None:
    loaded = (each for each in state.mapper.relationships if each.uselist and each.key in state.dict)
    return next((each.key for each in loaded if each.lazy not in ("dynamic", "write_only", "noload", None)), None)
