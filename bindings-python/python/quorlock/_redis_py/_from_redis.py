"""Builds a client's arguments from redis-py clients, and finds the database that such a client has selected.

redis-py does not record a `SELECT`, so only the server can report it.
"""

import contextlib
import os
import weakref
from collections.abc import Mapping
from typing import Any

from .._errors import InvalidArgumentError
from ._settings import customization, is_async, options_of, server_of, unwrap

_pools_without_client_info: "weakref.WeakSet[object]" = weakref.WeakSet()

UNKNOWN = -1
"""The selected database if the server rejects `CLIENT INFO`."""


def arguments(redis: object, options: Mapping[str, Any], *, allow_async: bool) -> tuple[list[str], dict[str, Any]]:
    """Return the URLs and options for `from_redis`. The caller's options take precedence."""
    clients = [unwrap(each) for each in (redis if isinstance(redis, list | tuple) and redis else [redis])]
    login = all(options.get(name) is None for name in ("credentials", "password", "password_file"))
    servers = []
    for client in clients:
        server_of(client, login=login, allow_async=allow_async)  # refuses a fake before it is sent a command
        if why := customization(client):
            raise InvalidArgumentError(
                f"redis = (not shown): {why}, which from_redis cannot copy; pass a URL or a plain redis-py client"
            )
        if is_async(client) and _single_connection(client):
            raise InvalidArgumentError(
                "redis = (not shown): an asyncio single_connection_client that is connected may have selected "
                "another database; call from_redis before its first command"
            )
        db = None if is_async(client) else selected_db(client)
        if db == UNKNOWN and _single_connection(client):
            raise InvalidArgumentError(
                "redis = (not shown): CLIENT INFO failed, so the database of this single_connection_client is "
                "unknown; allow the command, or pass a client with a connection pool"
            )
        servers.append(server_of(client, None if db == UNKNOWN else db, login=login, allow_async=allow_async))
    copied = {name: value for name, value in options_of(servers).items() if options.get(name) is None}
    return [server.url for server in servers], {**options, **copied}


def selected_db(client: Any) -> int | None:
    """Return the database that the client has selected, `UNKNOWN`, or None if it is the configured one."""
    if not connections_of(client):
        return None
    if client.connection_pool in _pools_without_client_info:
        return UNKNOWN
    try:
        db = int(client.client_info()["db"])
    except Exception as error:
        return _after_failure(client, error)
    return _interpret(client, db)


async def selected_db_async(client: Any) -> int | None:
    """The same for an asyncio client."""
    if not connections_of(client):
        return None
    if client.connection_pool in _pools_without_client_info:
        return UNKNOWN
    try:
        db = int((await client.client_info())["db"])
    except Exception as error:
        return _after_failure(client, error)
    return _interpret(client, db)


def connections_of(client: Any) -> list[Any]:
    """Return the connections that the client's pool has created. A cluster client has no pool of its own."""
    if _single_connection(client):
        return [client.connection]
    pool = getattr(client, "connection_pool", None)
    # A forked child's first command discards the parent's connections. Until then, the pool's lock may be held by a thread of the parent.
    if getattr(pool, "pid", None) not in (None, os.getpid()):
        return []
    # Under the lock of a blocking pool, no connection is on its way from one list to the other.
    lock: Any = getattr(pool, "_lock", None)
    with lock if hasattr(lock, "__enter__") else contextlib.nullcontext():
        lists = ("_available_connections", "_in_use_connections", "_connections")
        return [connection for name in lists for connection in list(getattr(pool, name, ()))]


def _single_connection(client: Any) -> bool:
    return getattr(client, "connection", None) is not None


def _after_failure(client: Any, error: Exception) -> int | None:
    kinds = {kind.__name__ for kind in type(error).__mro__}
    if kinds & {"ConnectionError", "TimeoutError"} and "MaxConnectionsError" not in kinds:
        return None  # redis-py reconnects to the configured database
    if "ResponseError" in kinds and not _single_connection(client):
        _pools_without_client_info.add(client.connection_pool)
    return UNKNOWN


def _interpret(client: Any, db: int) -> int | None:
    configured = int(client.get_connection_kwargs().get("db") or 0)
    if db == configured:
        return None
    if _single_connection(client):
        return db
    raise InvalidArgumentError(
        f"redis = (not shown): select({db}) has changed only one connection of its pool, whose others use "
        f"database {configured}; create the client with db={db}"
    )
