"""What is told of servers, locks and clients."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import NamedTuple, Self, TypeAlias

HolderRow: TypeAlias = tuple[str | None, int | None, str | None, str | None, float | None, str | None]
"""A `Holder` as the native module gives it."""
LockRow: TypeAlias = tuple[bool, float, HolderRow | None, int, int | None]
"""A `LockInfo` as the native module gives it."""


class _Answer(NamedTuple):

    address: str
    """`host:port` or the socket's path; never the password."""
    latency: float | None
    """The round trip in seconds; None if there was none."""
    error: str | None
    """Why there was none."""


class ServerStatus(_Answer):
    """What one server answered to `ping`: as a tuple its address, latency and error."""

    role: str | None
    """`primary`, `replica` (which takes no lock) or `loading`; None if it does not say so."""
    guarded: float | None
    """For so many seconds it makes no majority with others, or gives no new lock: it came back lately, perhaps without its locks."""

    def __new__(
        cls,
        address: str,
        latency: float | None,
        error: str | None,
        role: str | None = None,
        guarded: float | None = None,
    ) -> Self:
        status = super().__new__(cls, address, latency, error)
        status.role, status.guarded = role, guarded
        return status

    def __repr__(self) -> str:
        return f"{super().__repr__()[:-1]}, role={self.role!r}, guarded={self.guarded!r})"


class Holder(NamedTuple):
    """Who holds a lock, as far as it is known.

    All but the label is None where the holder is another library, or its client died more than a day ago.
    """

    host: str | None
    """The name of its machine (of its container)."""
    pid: int | None
    """Its process id there."""
    language: str | None
    """`rust`, `python`, `node`, `c`."""
    version: str | None
    """The version of quorlock that it uses."""
    since: datetime | None
    """When its client came into use, by its own clock."""
    label: str | None
    """The label of the lock."""


class LockInfo(NamedTuple):
    """A lock as the servers see it, for people: it may have changed when you read this."""

    held: bool
    """Whether somebody holds it: on a quorum, the same owner on a majority of the servers."""
    remaining: float
    """For how many seconds they will keep it, if it is not renewed; 0 if it is not held."""
    holder: Holder | None
    """Who holds it; None if nobody does."""
    waiters: int
    """How many stand in its queue, in all processes; those who can only poll do not."""
    fence: int | None
    """The largest fencing token given out so far; None if the servers remember none."""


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
    """How often something took how long."""

    bounds: list[float]
    """The upper bounds of all counts but the last, in seconds."""
    counts: list[int]
    """How often it took at most as long as the bound of the same place, and longer than the one before."""
    count: int
    """How often in all."""
    sum: float
    """How many seconds in all."""


class ServerStats(NamedTuple):
    """How one server has answered."""

    address: str
    """`host:port` or the socket's path; never the password."""
    calls: int
    """Questions that calls, waits and renewals had for it."""
    failures: int
    """Those without a useful answer: it was down, silent or too slow, or it refused."""


class Stats(NamedTuple):
    """What a client has done so far in this process. All but `waiting` and `holding` only grow."""

    waiting: int
    """Acquires under way now."""
    holding: int
    """Leases held now."""
    attempts: int
    """How often acquires have asked the servers for a lock."""
    acquired: int
    """Acquires that gave a lease."""
    busy: int
    """Acquires that others made wait for too long: `try_acquire` without success, too."""
    unavailable: int
    """Acquires that too few servers answered."""
    refused: int
    """Acquires that the servers refused for good."""
    cancelled: int
    """Acquires that ended otherwise: cancelled, or the client was closed."""
    released: int
    """Leases that were released."""
    abandoned: int
    """Leases that the garbage collector found unreleased."""
    lost: dict[str, int]
    """Leases that were lost, by reason: `expired`, `taken`, `max_hold`, `closed`."""
    wait: Histogram
    """How long acquires took, whatever their end."""
    hold: Histogram
    """How long leases were held, whatever their end."""
    servers: list[ServerStats]
    """Each server, in the order of the URLs."""
