"""Lets `get_or_run`'s read under the lock see the last holder's commit: not on a replica, and not in an older snapshot."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from .._django_routing import reading_primaries
from ._caller import open_connections
from ._transactions import is_in_transaction

# SQLite is not asked: a transaction that it has let write sees every commit, and any other cannot write in an old snapshot.
_ISOLATION_QUERIES = {
    "postgresql": "SHOW transaction_isolation",
    "mysql": "SHOW VARIABLES WHERE Variable_name IN ('transaction_isolation', 'tx_isolation')",
}


@contextmanager
def reading_latest() -> Iterator[list[str]]:
    """Route the block's reads to the primaries. Afterwards, the list has the isolation level of each older transaction that it has used."""
    used: dict[str, Any] = {}
    levels: list[str] = []

    def record(execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: dict[str, Any]) -> Any:
        used[context["connection"].alias] = context["connection"]
        return execute(sql, params, many, context)

    with reading_primaries(), ExitStack() as stack:
        for connection in open_connections():
            is_manual = connection.connection is not None and not connection.autocommit and not connection.in_atomic_block
            if connection.vendor in _ISOLATION_QUERIES and (is_manual or is_in_transaction(connection)):
                stack.enter_context(connection.execute_wrapper(record))
        yield levels
    for connection in used.values():
        with connection.cursor() as cursor:
            cursor.execute(_ISOLATION_QUERIES[connection.vendor])
            levels.append(cursor.fetchall()[0][-1])
