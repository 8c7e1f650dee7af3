"""What differs between DB-API drivers."""

import sys
from collections.abc import Mapping
from typing import Any

LAYERS = 3
"""How many cursors may be inside of each other; with Django and MySQL they are three."""

DRIVERS = {
    "sqlite": {"sqlite3", "pysqlite3", "sqlcipher3"},
    "postgresql": {"psycopg", "psycopg2", "pg8000"},
    "mysql": {"pymysql", "MySQLdb", "mysql", "mariadb", "cymysql"},
}
"""The packages of drivers, by dialect."""

IN_ERROR = 3
"""What libpq calls a transaction in which a statement has failed."""

LEGACY = -1
"""`autocommit` of a connection of sqlite3, if its `isolation_level` counts."""


def _driver(cursor: Any) -> tuple[str | None, str | None]:
    """The dialect of the driver's database, and its paramstyle; a cursor's class may be derived from the driver's, in any
    module.

    Django's cursors have the driver's as `cursor`, and take a paramstyle of their own.
    """
    layer = cursor
    for _ in range(LAYERS):
        for kind in layer.__class__.__mro__:  # not `type`: a proxy of wrapt, as tracers use, has the driver's here
            name = kind.__module__
            while name:
                style = getattr(sys.modules.get(name), "paramstyle", None)
                if style is not None:
                    package = name.partition(".")[0]
                    dialect = next((dialect for dialect, packages in DRIVERS.items() if package in packages), None)
                    return dialect, style if layer is cursor else None
                name = name.rpartition(".")[0]
        layer = getattr(layer, "cursor", None)
    return None, None


def _is_autocommitting(connection: Any) -> bool:
    """Whether each statement is a transaction of its own. MySQL's drivers have a method, others an attribute."""
    if hasattr(connection, "get_autocommit"):
        return bool(connection.get_autocommit())
    mode = getattr(connection, "autocommit", None)
    if mode is None or mode == LEGACY:
        return getattr(connection, "isolation_level", "") is None
    return mode is True


def _plain_row(cursor: Any, *row: Any) -> Any:
    """As a row factory of sqlite3 or psycopg: rows are tuples, whatever the connection makes of them."""
    return row[0] if row else tuple


def _only(row: Any) -> int:
    """The single value of a row; some cursors make mappings of them."""
    return int(next(iter(row.values())) if isinstance(row, Mapping) else row[0])
