"""Keeps Django's reads on the database that has claimed. A replica may lag behind the previous holder's commit."""

import functools
import logging
from collections.abc import Callable
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

_logger = logging.getLogger("quorlock")


class _ClaimMarker:
    """An `on_commit` callback that does nothing. Django drops it when the claim ends: at a commit or rollback, also of a savepoint."""

    def __call__(self) -> None:
        pass


_claims: WeakKeyDictionary[Any, WeakSet[_ClaimMarker]] = WeakKeyDictionary()
"""By connection."""
_UNTIL_AUTOCOMMIT = _ClaimMarker()
"""For a transaction that is managed by hand, where Django has no callbacks."""


class FencedRouter:
    """A database router that keeps the reads of a fenced transaction away from replicas. List it first:

        DATABASE_ROUTERS = ["quorlock.django.FencedRouter", "shop.routers.ReplicaRouter"]

    From a claim until the end of its transaction, every model that is written to that database is also read from it. All other
    decisions are left to your routers.
    """

    def db_for_read(self, model: type, **hints: object) -> str | None:
        """Return the database that `model` is written to, if this thread has a fenced transaction there."""
        from django.db import connections, router  # type: ignore[import-untyped,unused-ignore]

        fenced = [each.alias for each in connections.all(initialized_only=True) if not each.autocommit and _claims.get(each)]
        if not fenced:
            return None
        alias: str = router.db_for_write(model, **hints)
        return alias if alias in fenced else None


def route_reads(connection: Any) -> None:
    """Tell the router about a claim, or warn if it is needed and missing."""
    from django.db import connections, router  # type: ignore[import-untyped,unused-ignore]

    if router.routers and not isinstance(router.routers[0], FencedRouter):
        _warn_once()
    if any(isinstance(each, FencedRouter) for each in router.routers):
        marker = _ClaimMarker() if connection.in_atomic_block else _UNTIL_AUTOCOMMIT
        _claims.setdefault(connections[connection.alias], WeakSet()).add(marker)
        if connection.in_atomic_block:
            connection.on_commit(marker)


def _warn() -> None:
    _logger.warning(
        "a database router may send the reads of a fenced transaction to a replica, which loses updates: "
        'put "quorlock.django.FencedRouter" first in DATABASE_ROUTERS'
    )


_warn_once: Callable[[], None] = functools.cache(_warn)
