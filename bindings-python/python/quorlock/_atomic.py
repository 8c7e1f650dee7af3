"""What the blocking and the asyncio half of the atomic updates share: all that neither blocks nor awaits."""

import sys
from array import array
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice
from mmap import mmap
from typing import Any, NamedTuple, TypeAlias

from . import _quorlock
from ._base import Duration, ProcessBound
from ._body import check_body
from ._errors import InvalidArgumentError

Value: TypeAlias = bytes | str | int
"""Bytes, a str as UTF-8, or an int in decimal."""

Word: TypeAlias = bytes | str | int | float
"""One word of a command."""

Reply: TypeAlias = int | bytes | list[Any] | None
"""What a server answers: a list holds the same."""

Keys: TypeAlias = str | Iterable[str]
"""One key, or several."""

Pairs: TypeAlias = Mapping[str, Value] | Mapping[bytes, Value] | Mapping[int, Value] | Iterable[tuple[Value, Value]]
"""Fields and their values."""

Scores: TypeAlias = Mapping[str, float] | Mapping[bytes, float] | Mapping[int, float] | Iterable[tuple[Value, float]]
"""Members and their scores."""

Progress: TypeAlias = Callable[[int], object]
"""Told how much has been written so far."""

NO_BODY: Any = lambda _: None  # noqa: E731
"""The default of a transaction's body, so that omitting it raises an error with the remedy."""


class Balances(NamedTuple):
    """The values of both counters after a transfer."""

    source: int
    """The source counter's new value."""
    target: int
    """The target counter's new value."""


class BaseAtomic(ProcessBound):
    """Atomic updates of Redis values, from `Client.atomic`. Threads and tasks can share it.

    Keys are used as they are, without the client's prefix. Pass values as bytes, str (UTF-8) or int; they are returned
    as bytes. A key keeps its TTL unless you pass a new one. These operations are not available on a quorum.

    A write is never resent, so it happens at most once. After UnavailableError, `outcome` says whether it may have
    happened. After Ctrl-C or a cancellation, it may or may not have happened. After ServerRefusedError nothing has
    changed, unless `outcome` says otherwise.

    A release can overtake a write that is still in progress, so await a write before you release its lock.
    """

    __slots__ = ("_native",)

    def __init__(self, native: _quorlock.Atomic) -> None:
        self._native = native

    def _begin(
        self, keys: Keys, body: Callable[..., Any], max_attempts: int | None, wait: Duration | None, *, asynchronous: bool
    ) -> _quorlock.Attempts:
        """Check the arguments of a transaction. Nothing is sent yet."""
        if body is NO_BODY:
            raise InvalidArgumentError(
                "body = (missing): is required, because a transaction is not a loop: pass the loop's body as a function. "
                "A return commits what is queued, so where the loop was left early, raise an exception, or queue after the last check"
            )
        check_body(body, asynchronous=asynchronous)
        return self._native.begin(keys if isinstance(keys, str) else tuple(islice(keys, _quorlock.MAX_KEYS + 1)), max_attempts, wait)


class BaseTransaction(ProcessBound):
    """One attempt of a transaction. Once its body has ended, reads and `queue` raise InvalidArgumentError."""

    __slots__ = ("_native",)

    def __init__(self, native: _quorlock.Transaction) -> None:
        self._native = native

    @property
    def attempt(self) -> int:
        """The number of this attempt, starting at 1."""
        return self._native.attempt

    def queue(self, *command: Word) -> None:
        """Queue a command to run when the transaction commits, as in `queue("SET", key, value)`.

        Raises:
            InvalidArgumentError: The command is invalid, or the attempt has ended.
            ClosedError: The client is closed.
        """
        self._native.queue(*command)


def content(kind: str, items: Any) -> Any:
    """The items of a new value: of a mapping, its pairs; a single value is one piece of a string."""
    # A finished future is an empty iterable, which would delete the key.
    if (is_future := getattr(sys.modules.get("asyncio"), "isfuture", None)) and is_future(items):
        raise InvalidArgumentError(f"items = {type(items).__name__}: must not be a future; await it first")
    if kind == "string" and isinstance(items, int):
        return [items]
    # These yield numbers, which would be stored in decimal.
    if kind == "string" and _is_byte_buffer(items):
        return [bytes(items)]
    if isinstance(items, (str, bytes)):
        if kind == "string":
            return [items]
        raise InvalidArgumentError(f"items = {type(items).__name__}: must be a collection of items for a {kind}")
    if isinstance(items, Mapping):
        if kind in ("hash", "sorted_set"):
            return items.items()
        raise InvalidArgumentError(f"items = {type(items).__name__}: must not be a mapping for a {kind}")
    return items


def _is_byte_buffer(items: Any) -> bool:
    if isinstance(items, (memoryview, array)):
        return getattr(items, "typecode", "B") not in "uw"
    try:
        with memoryview(items) as view:
            return view.format[-1] in "Bb" and not isinstance(items, (bytes, mmap))  # A mapped file may not fit in memory.
    except (TypeError, ValueError, BufferError):
        return False


def batches(items: Iterable[Any]) -> Iterator[list[Any]]:
    """What is added in one call each."""
    left = iter(items)
    while batch := list(islice(left, _quorlock.Replacement.BATCH)):
        yield batch
