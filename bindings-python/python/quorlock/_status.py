"""The result of `Client.status`."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TypeAlias

from ._info import Holder, HolderRow, LockInfo, LockRow, holder, lock_info

StatusRow: TypeAlias = tuple[LockRow, float | None, list[HolderRow], list[HolderRow], int, list[HolderRow]]
"""A `Status` as the native module returns it."""


@dataclass(frozen=True, slots=True)
class Status:
    """A snapshot of the lock, semaphore and read-write lock of one name. It may be outdated by the time you read it."""

    lock: LockInfo
    """The state of the lock."""
    since: datetime | None
    """When the lock was acquired, by the clock that produced its fencing token, or None if that is unknown."""
    permits: list[Holder]
    """The holders of the semaphore's permits."""
    rw: list[Holder]
    """The holders of the read-write lock."""
    waiters: int
    """The total number of waiters for all three."""
    queue: list[Holder]
    """The first 20 waiters of each queue, in order."""


def to_status(row: StatusRow) -> Status:
    lock, since, permits, rw, waiters, queue = row
    return Status(
        lock=lock_info(*lock),
        since=None if since is None else datetime.fromtimestamp(since, UTC),
        permits=[holder(*each) for each in permits],
        rw=[holder(*each) for each in rw],
        waiters=waiters,
        queue=[holder(*each) for each in queue],
    )
