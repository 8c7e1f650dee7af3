"""Keeps Django's reads on the database that has claimed. A replica may lag behind the previous holder's commit."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

from ._errors import InvalidArgumentError


class _ClaimMarker:
    """An `on_commit` callback that does nothing. Django drops it when the claim ends: at a commit or rollback, also of a savepoint."""

    def __call__(self) -> None:
        pass


_claims: WeakKeyDictionary[Any, WeakSet[_ClaimMarker]] = WeakKeyDictionary()
"""By connection."""
_UNTIL_AUTOCOMMIT = _ClaimMarker()
"""For a transaction that is managed by hand, where Django has no callbacks."""
_reads_primaries = ContextVar("quorlock reads primaries", default=False)


class FencedRouter:
    """A database router that keeps the reads of a fenced transaction away from replicas. A claim puts it before your routers.

    From a claim until the end of its transaction, every model that is written to that database is also read from it. So is every
    model that `get_or_run` reads under its lock. All other decisions are left to your routers.
    """

    def db_for_read(self, model: type, **hints: object) -> str | None:
        """Return the database that `model` is written to, if this thread has a fenced transaction there."""
        from django.db import connections, router  # type: ignore[import-untyped,unused-ignore]

        fenced = [each.alias for each in connections.all(initialized_only=True) if not each.autocommit and _claims.get(each)]
        if not (fenced or _reads_primaries.get()):
            return None
        alias: str = router.db_for_write(model, **hints)
        if not (alias in fenced or _reads_primaries.get()):
            return None
        others = [each for each in router.routers if not isinstance(each, FencedRouter)]
        # Django's fallback for writes says nothing about a model that is only read, such as one of another system's database.
        if not _choice(others, "db_for_write", model, hints) and (read := _choice(others, "db_for_read", model, hints)) not in (None, alias):
            raise InvalidArgumentError(
                f"a router reads {model.__name__} from {read!r}, which may be a replica, and none says where it is written: "
                "add db_for_write to that router"
            )
        return alias


def _choice(routers: list[Any], method: str, model: type, hints: dict[str, object]) -> str | None:
    return next(filter(None, (getattr(each, method)(model, **hints) for each in routers if hasattr(each, method))), None)


def _add_router() -> bool:
    """If the project has routers, put ours first. Return whether it has."""
    from django.db import router  # type: ignore[import-untyped,unused-ignore]

    if (routers := router.routers) and not isinstance(routers[0], FencedRouter):
        router.routers = [FencedRouter(), *routers]
    return bool(routers)


@contextmanager
def reading_primaries() -> Iterator[None]:
    """Read every model from the database that it is written to, also in the block's `sync_to_async` calls."""
    from django.conf import settings  # type: ignore[import-untyped,unused-ignore]

    token = _reads_primaries.set(settings.configured and _add_router())
    try:
        yield
    finally:
        _reads_primaries.reset(token)


def route_reads(connection: Any) -> None:
    """Tell our router about a claim."""
    from django.db import connections  # type: ignore[import-untyped,unused-ignore]

    if not _add_router():
        return
    marker = _ClaimMarker() if connection.in_atomic_block else _UNTIL_AUTOCOMMIT
    _claims.setdefault(connections[connection.alias], WeakSet()).add(marker)
    if connection.in_atomic_block:
        connection.on_commit(marker)
