"""What is told of servers, locks and clients."""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import NamedTuple, Self, TypeAlias

HolderRow: TypeAlias = tuple[str | None, int | None, str | None, str | None, float | None, str | None]
"""A `Holder` as the native module gives it."""
LockRow: TypeAlias = tuple[bool, float, HolderRow | None, int, int | None]
"""A `LockInfo` as the native module gives it."""


class _Answer(NamedTuple):

    address: str
    """The server's `host:port` or socket path, without credentials."""
    latency: float | None
    """The round-trip time in seconds, or None if the server did not reply."""
    error: str | None
    """The error, or None if the server replied."""


class ServerStatus(_Answer):
    """One server's response to `ping`. It unpacks as `(address, latency, error)`."""

    role: str | None
    """`primary`, `replica` (which cannot grant locks) or `loading`. None if the server does not report it."""
    guarded: float | None
    """Seconds left in the restart guard, during which a restarted server's vote is restricted."""
    warnings: tuple[str, ...]
    """What the client has noticed about the server that can give a lock two holders, such as a missing permission for `INFO`."""

    def __new__(
        cls,
        address: str,
        latency: float | None,
        error: str | None,
        role: str | None = None,
        guarded: float | None = None,
        warnings: Iterable[str] = (),
    ) -> Self:
        status = super().__new__(cls, address, latency, error)
        status.role, status.guarded, status.warnings = role, guarded, tuple(warnings)
        return status

    def __repr__(self) -> str:
        return f"{super().__repr__()[:-1]}, role={self.role!r}, guarded={self.guarded!r}, warnings={self.warnings!r})"


class Holder(NamedTuple):
    """The holder of a lock.

    All fields except `label` are None if the holder is another library, or its client crashed over a day ago.
    """

    host: str | None
    """The host name of its machine or container."""
    pid: int | None
    """Its process ID."""
    language: str | None
    """`rust`, `python`, `node`, `java` or `c`."""
    version: str | None
    """The version of quorlock that it uses."""
    since: datetime | None
    """When its client was first used, by its own clock."""
    label: str | None
    """The label that it acquired the lock with."""


class LockInfo(NamedTuple):
    """A snapshot of a lock, for diagnostics. The lock may have changed by the time you read it."""

    held: bool
    """Whether the lock is held. On a quorum, one owner must have it on a majority of the servers."""
    remaining: float
    """Seconds until the lock expires unless it is renewed. 0 if it is not held."""
    holder: Holder | None
    """The holder, or None if the lock is free."""
    waiters: int
    """The number of queued waiters in all processes. Waiters that poll are not counted."""
    fence: int | None
    """The largest fencing token issued so far, or None if the servers retain none."""


def holder(
    host: str | None,
    pid: int | None,
    language: str | None,
    version: str | None,
    since: float | None,
    label: str | None,
) -> Holder:
    moment = None if since is None else datetime.fromtimestamp(since, UTC)
    return Holder(host, pid, language, version, moment, label)


def lock_info(held: bool, remaining: float, found: HolderRow | None, waiters: int, fence: int | None) -> LockInfo:
    return LockInfo(held, remaining, None if found is None else holder(*found), waiters, fence)


@dataclass(frozen=True, slots=True)
class Histogram:
    """A histogram of durations."""

    bounds: list[float]
    """The upper bound of each bucket, in seconds. The last bucket has no bound."""
    counts: list[int]
    """The number of samples in each bucket. The counts are not cumulative."""
    count: int
    """The total number of samples."""
    sum: float
    """The sum of all samples, in seconds."""


class ServerStats(NamedTuple):
    """Request counters for one server."""

    address: str
    """The server's `host:port` or socket path, without credentials."""
    calls: int
    """Requests made by calls, waits and renewals."""
    failures: int
    """Requests that failed because the server was down, timed out or refused them."""


class Stats(NamedTuple):
    """A client's activity in this process. All counters except `waiting` and `holding` only increase."""

    waiting: int
    """Acquires in progress."""
    holding: int
    """Leases currently held."""
    attempts: int
    """Attempts to acquire a lock, including retries."""
    acquired: int
    """Acquires that succeeded."""
    busy: int
    """Acquires that failed because the lock was held, including unsuccessful `try_acquire` calls."""
    unavailable: int
    """Acquires that failed because the servers were unavailable."""
    refused: int
    """Acquires that the servers rejected permanently."""
    cancelled: int
    """Acquires that were cancelled, or ended by closing the client."""
    released: int
    """Leases that were released."""
    abandoned: int
    """Leases without renewal that were garbage-collected without a release. Renewed ones stay in `holding`."""
    lost: dict[str, int]
    """Lost leases by reason (`expired`, `taken`, `max_hold` and `closed`)."""
    wait: Histogram
    """The durations of acquires, whatever their outcome."""
    hold: Histogram
    """The durations of leases, however they ended."""
    servers: list[ServerStats]
    """Counters for each server, in the order of the URLs."""


@dataclass(frozen=True, slots=True)
class RateLimitStats:
    """The calls of `take` and `acquire` on all of a client's rate limits. All counters except `waiting` only increase."""

    allowed: int
    """Calls that got their tokens."""
    denied: int
    """Calls that were denied, or whose tokens would not be due within their wait."""
    unavailable: int
    """Calls that failed because the servers were unavailable."""
    refused: int
    """Calls that the servers rejected permanently."""
    cancelled: int
    """Calls that were cancelled, or ended by closing the client."""
    waiting: int
    """Calls of `acquire` in progress."""
    waited: float
    """The total duration of the completed calls of `acquire`, in seconds."""
