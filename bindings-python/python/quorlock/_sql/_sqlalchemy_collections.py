"""Makes a collection that only the claim has loaded count as not loaded, until the transaction ends.

The reload of an AsyncSession's objects also runs their eager loaders. A query would not fill such a collection again, so it would miss
the rows that the block has added. It is therefore set aside, and returns only for a read that cannot load it, such as one without `await`.
"""

import weakref
from contextlib import suppress
from functools import partial
from typing import Any

from greenlet import getcurrent  # type: ignore[import-untyped,unused-ignore]
from sqlalchemy import event, exc
from sqlalchemy.orm.base import ATTR_WAS_SET, SQL_OK
from sqlalchemy.orm.collections import collection_adapter

SET_ASIDE = object()
"""Stands for such a collection among the reloaded attributes, so that no query replaces what the block has loaded itself."""

_WITHOUT_LAZY_LOADER = "raise", "raise_on_sql", "noload", None


def set_aside(state: Any, had: list[str], reloaded: dict[str, object]) -> None:
    """Unload the reloaded collections that an object did not have before the claim."""
    for each in state.mapper.relationships:
        if each.uselist and each.key in reloaded and each.key not in had and each.lazy not in _WITHOUT_LAZY_LOADER:
            state.callables = {**state.callables, each.key: _Loader(state, each.key, reloaded)}
            if not event.contains(state.class_, "expire", _on_expire):
                event.listen(state.class_, "expire", _on_expire, raw=True)


def keep_changes(state: Any) -> None:
    """Apply the changes by backrefs. SQLAlchemy queues them for an unloaded collection, and discards them after a flush."""
    for loader in _loaders(state):
        loader.apply_changes(state)


def put_back(state: Any) -> None:
    """Restore the collections that have been neither loaded nor expired, because programs serialize `vars` after the block."""
    for loader in _loaders(state):
        loader.restore(state)


def _on_expire(state: Any, names: list[str] | None) -> None:
    # SQLAlchemy removes a collection's loader only if the whole object expires.
    for loader in _loaders(state):
        if loader.name in (names or ()):
            del state.callables[loader.name]


def _loaders(state: Any) -> list["_Loader"]:
    return [each for each in state.callables.values() if isinstance(each, _Loader) and each.belongs_to(state)]


def _load_copy(name: str, items: list[object] | None, state: Any, passive: Any) -> object:
    """The loader of an object that was pickled inside a block, so stored pickles refer to this name. The items belong to no session."""
    return items if items is not None and state.detached else state.manager[name].impl.callable_(state, passive)


class _Loader:
    """An entry of `InstanceState.callables`."""

    def __init__(self, state: Any, name: str, reloaded: dict[str, object]) -> None:
        self.name, self._reloaded = name, reloaded
        self._comparable, reloaded[name] = reloaded[name], SET_ASIDE
        self._kept = kept = [state.dict.pop(name)]
        # A state outlives its object, whose items must leave the session with it.
        self._owner = weakref.ref(state.object, lambda _: kept.clear())

    def __reduce__(self) -> tuple[Any, ...]:
        return partial, (_load_copy, self.name, [*collection_adapter(self._kept[0])] if self._kept else None)

    def __call__(self, state: Any, passive: Any) -> object:
        # `in_greenlet` is missing from early versions of SQLAlchemy 2.0.
        can_load = state.persistent and state.session.is_active and type(getcurrent()).__module__.startswith("sqlalchemy.")
        if can_load or not passive & SQL_OK or not self.belongs_to(state):
            return state.manager[self.name].impl.callable_(state, passive)
        self.restore(state)
        return ATTR_WAS_SET

    def belongs_to(self, state: Any) -> bool:
        """`merge` copies loaders to another object."""
        return any(collection_adapter(each).owner_state is state for each in self._kept)

    def restore(self, state: Any) -> None:
        del state.callables[self.name]
        if self.name in state.dict:
            return
        if self.name in state.committed_state:  # The next flush compares the collection with this.
            state.committed_state[self.name] = [*collection_adapter(self._kept[0])]
        self.apply_changes(state)
        state._pending_mutations.pop(self.name, None)
        state.dict[self.name] = self._kept[0]
        if self.name in self._reloaded:
            self._reloaded[self.name] = self._comparable

    def apply_changes(self, state: Any) -> None:
        if (changes := state._pending_mutations.get(self.name)) is None:
            return
        items = collection_adapter(self._kept[0])
        for item in changes.deleted_items:
            with suppress(ValueError, KeyError, exc.InvalidRequestError):  # It was added by its foreign key, after the claim.
                items.remove_without_event(item)
        present = {*map(id, items)}
        for item in changes.added_items:
            if id(item) not in present:
                items.append_without_event(item)
