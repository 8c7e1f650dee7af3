"""What the blocking and the asyncio `get_or_run` share. The core decides who acquires the lock, who reads, and who shares a failure."""

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any, Self

from . import _django, _quorlock
from ._body import has_run
from ._errors import SharedFailureError
from ._hosts._lazy_asyncio import asyncio
from ._sql._stale_reads import Watch, check_isolation

_PLAIN_VALUES = frozenset({type(None), str, bytes, int, float, bool, dict, list, tuple})
_UNWATCHED = Watch()

_flights: "dict[int, Flight]" = {}
"""The calls that have missed and not ended yet, by the core's ID."""


def finished[T](value: T, function: Callable[..., Any], parameter: str, *, awaited: bool = False) -> T:
    """Return what `function` has returned, unless that is work still to be done, such as a coroutine."""
    return value if type(value) in _PLAIN_VALUES else has_run(value, function, awaited=awaited, commits=False, parameter=parameter)


def new_watch() -> Watch:
    """Return what follows a call's use of SQLAlchemy, if the program has imported that."""
    if "sqlalchemy" not in sys.modules:
        return _UNWATCHED
    # A lazy import would be eager on Python 3.14, on which the tests for Windows run.
    from ._sql._sqlalchemy_reads import SqlAlchemyWatch  # noqa: PLC0415

    return SqlAlchemyWatch()


def must_start_over(watch: Watch) -> bool:
    """Return whether the first `read` has imported SQLAlchemy, as a lazy import does. Only a new watch can follow its session."""
    return watch is _UNWATCHED and "sqlalchemy" in sys.modules


class Flight:
    """A call whose first `read` has missed. While it is entered, it can receive the error of another caller's `make`."""

    def __init__(self, lock: _quorlock.Lock, watch: Watch) -> None:
        self.native = lock.flight()
        self._name = lock.name
        self._watch = watch
        self._failure: str | None = None
        self._cause: Exception | None = None
        self._django_levels: list[str] = []

    def __enter__(self) -> Self:
        _flights[self.native.id] = self
        return self

    def __exit__(self, *_: object) -> None:
        _flights.pop(self.native.id, None)

    def lease_of(self, step: _quorlock.Lease | str | bool) -> _quorlock.Lease | None:
        """Take the core's next step. Without a lease, the caller must read, and after a miss call `raise_shared_failure`."""
        if isinstance(step, str):
            self._failure = step
        return step if isinstance(step, _quorlock.Lease) else None

    def raise_shared_failure(self) -> None:
        """Raise SharedFailureError if the caller has waited for a `make` that failed."""
        if self._failure is not None:
            raise SharedFailureError(self._failure, name=self._name) from self._cause

    @contextmanager
    def last_read(self, lease: _quorlock.Lease) -> Iterator[None]:
        """Wrap the read under the lock, which must see the last holder's commit."""
        self._watch.before_last_read()
        with ExitStack() as stack:
            levels = stack.enter_context(_django.reading_latest()) if "django.db" in sys.modules else []
            yield
        # A caller that already held the lock may have begun its transactions under it, and may commit before it releases.
        if lease.nested:
            self._watch = _UNWATCHED
        else:
            self._django_levels = levels

    @contextmanager
    def making(self, task: "asyncio.Task[Any] | None" = None) -> Iterator[None]:
        """Wrap `make`, unless the miss cannot be trusted. The waiting callers share its failure, but not the cancellation of its `task`."""
        for level in self._django_levels:
            check_isolation(level, "make the call outside `atomic`, as in a view with `non_atomic_requests`")
        self._watch.before_make()
        cancellations = 0 if task is None else task.cancelling()
        try:
            yield
            self._watch.after_make()
        except Exception as error:
            # Drivers turn a cancellation into errors of their own.
            if task is None or task.cancelling() <= cancellations:
                self._share(error)
            raise

    def _share(self, error: Exception) -> None:
        # The error's text may contain a secret, so the message only names its class.
        for waiter in self.native.fail(type(error).__name__):
            if (flight := _flights.get(waiter)) is not None:
                flight._cause = error
