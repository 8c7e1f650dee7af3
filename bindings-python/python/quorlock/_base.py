"""What the blocking and the asyncio half share: all that neither blocks nor awaits."""

from collections.abc import Iterable
from datetime import timedelta
from os import PathLike
from types import EllipsisType
from typing import Any, Generic, NoReturn, Protocol, TypeAlias, TypeVar

from . import _events, _quorlock
from ._blocks import Block
from ._info import Histogram, ServerStats, Stats

Duration: TypeAlias = float | timedelta
"""Seconds (an int or a float) or a timedelta."""

LockOptions: TypeAlias = tuple[
    Duration | EllipsisType, Duration | None | EllipsisType, bool | EllipsisType, Duration | None, str | None
]
"""How the native module takes a lock's options: `ttl`, `wait`, `renew`, `max_hold`, `label`."""


class UrlObject(Protocol):
    """A URL of pydantic, yarl or httpx, whose text is the URL."""

    @property
    def scheme(self) -> str: ...


Native = TypeVar("Native", bound="HasName")
Owner = TypeVar("Owner")
L = TypeVar("L", bound="BaseLease")


class ProcessBound:
    """Something that belongs to the process that made it."""

    __slots__ = ()

    def __reduce__(self) -> NoReturn:
        raise TypeError(
            f"a quorlock {type(self).__name__} cannot be copied or pickled: "
            "share it between threads and tasks as it is, and make a client of its own in another process "
            "(a forked child may use its parent's client)"
        )


class Settled(Protocol):
    """What is told of a call's end: the future of an event loop, or what a greenlet waits for."""

    def done(self) -> bool: ...
    def set_result(self, result: Any, /) -> None: ...
    def set_exception(self, exception: BaseException, /) -> None: ...


class HasName(Protocol):
    @property
    def name(self) -> str: ...


class Named(ProcessBound, Generic[Native]):
    """Something that clients know by its name, around its native half."""

    __slots__ = ("_native",)

    def __init__(self, native: Native) -> None:
        self._native = native

    @property
    def name(self) -> str:
        """Its name."""
        return self._native.name

    def __repr__(self) -> str:
        return f"<quorlock.{type(self).__name__} {self.name!r}>"


class BaseClient(ProcessBound):
    """Its servers, and the entry to every verb. Made without I/O; may be shared by threads, and used after a fork.

    One URL is one server; several are a quorum of independent servers.

    ttl: how long the servers keep a lock without renewal (30 s).
    wait: how long an acquire may take; None is no limit (the default), 0 tries once.
    label: a text for people, at most 256 bytes, shown in errors and events.
    server_timeout: limit for one server and one call, connecting included (50 ms, and more for a server that is measured to be far away).
    drift: part of the TTL set aside for clocks that run at different rates (0.01).
    prefix: what every key begins with (`lock:`).
    exact_keys: the key is the name itself, shared with other libraries that use a plain string key (False).
    claim_window: how long a waiter to whom the lock is handed may take to claim it (1 s).
    max_ttl: the longest TTL that a server may have forgotten when it comes back (60 s). Given, it bounds every `ttl` of this client.
    restart_guard: True: a server that came back has no vote until each lock that it may have forgotten has ended; False: it has one at once.
        By default a quorum is guarded against a minority that restarts, and a single server is not.
    keep_fence: how long the servers remember the fence of a lock beyond its TTL, which is how far their clocks may be set back (1 h).
    confirm_replicas: how many replicas must have a lock, or its extension, before it counts (0). With one server only.
    ca_file, client_cert, client_key: paths of PEM files, or their texts, with `rediss://`.

    Raises InvalidArgumentError.
    """

    __slots__ = ("__weakref__", "_native")

    def __init__(
        self,
        urls: str | UrlObject | Iterable[str | UrlObject],
        *,
        ttl: Duration | EllipsisType = ...,
        wait: Duration | None | EllipsisType = ...,
        label: str | None = None,
        server_timeout: Duration | EllipsisType = ...,
        drift: float | EllipsisType = ...,
        prefix: str | EllipsisType = ...,
        exact_keys: bool | EllipsisType = ...,
        claim_window: Duration | EllipsisType = ...,
        max_ttl: Duration | EllipsisType = ...,
        keep_fence: Duration | EllipsisType = ...,
        restart_guard: bool | EllipsisType = ...,
        confirm_replicas: int | EllipsisType = ...,
        ca_file: str | bytes | PathLike[str] | None = None,
        client_cert: str | bytes | PathLike[str] | None = None,
        client_key: str | bytes | PathLike[str] | None = None,
    ) -> None:
        self._native = _quorlock.Client(
            urls,
            ttl=ttl,
            wait=wait,
            label=label,
            server_timeout=server_timeout,
            drift=drift,
            prefix=prefix,
            exact_keys=exact_keys,
            claim_window=claim_window,
            max_ttl=max_ttl,
            keep_fence=keep_fence,
            restart_guard=restart_guard,
            confirm_replicas=confirm_replicas,
            ca_file=ca_file,
            client_cert=client_cert,
            client_key=client_key,
        )
        _events.listen(self)

    def stats(self) -> Stats:
        """Counters and histograms of this client in this process, without a command to a server. Names of locks are not
        told apart, so what a metrics system makes of it is bounded."""
        numbers, lost, wait, hold, servers = self._native.stats()
        each = [ServerStats(*server) for server in servers]
        return Stats(*numbers, lost, Histogram(*wait), Histogram(*hold), each)

    def prometheus(self, /, **labels: object) -> str:
        """`stats` as the text of a `/metrics` page. Each sample gets these labels: `worker=os.getpid()` tells the workers behind one
        port apart.

        Raises InvalidArgumentError for the name of a label that Prometheus does not take, or that a metric has already.
        """
        return self._native.prometheus([(name, str(value)) for name, value in labels.items()])

    def __repr__(self) -> str:
        state = "closed " if self._native.closed else ""
        return f"<quorlock.{type(self).__name__} {state}{' '.join(self._native.addresses)}>"


class BaseLock(Named[_quorlock.Lock], Generic[Owner, L]):
    """How to take a lock: a name and options. Reusable; may be shared by threads and tasks; not re-entrant.

    As a context manager it acquires and releases, and the block never runs without the lock. Each thread (or task)
    has its own leases; the last one is released first.
    """

    __slots__ = ("_leases",)

    def __init__(self, native: _quorlock.Lock) -> None:
        super().__init__(native)
        self._leases: dict[Owner, list[L]] = {}

    def _entered(self, owner: Owner, lease: L) -> None:
        leases = self._leases.setdefault(owner, [])
        # Python looks for Ctrl-C at calls only: from here to the block it cannot strike.
        leases += [lease]

    def _left(self, owner: Owner) -> L:
        if not self._leases:
            raise RuntimeError(f"{self!r} was not entered")
        if owner not in self._leases:
            # A generator's block may be closed by another than the one that ran it.
            owner = next(reversed(self._leases))
        leases = self._leases[owner]
        lease = leases.pop()
        if not leases:
            del self._leases[owner]
        return lease


SEMAPHORE = """A lock that so many can hold at once: as a context manager it takes a permit and releases it.

    A permit is a lease: if its holder dies, it returns at its TTL. Who waits is served in order of arrival. May be shared by
    threads and tasks.
    """


class BaseRwLock(Named[_quorlock.RwLock]):
    """A lock that many can hold to read, or one to write. Both wait in one queue, so neither starves. The fence rises
    with each writer; readers have that of the last one. May be shared by threads and tasks.
    """

    __slots__ = ()


class BaseLease(ProcessBound):
    """A lock that is held, until it is released or lost. Any thread or task may use it.

    As a context manager it is released at the end of the block. An exception of the block's own goes on, and carries
    the loss of the lease, if any, as a note; LockLostError is raised only after a block that succeeded. Servers that
    cannot be told of the release then are told in the background, without an error here.

    Garbage-collected while held, it is not released (the program may rely on it still) but renewed no more, with a
    warning.
    """

    __slots__ = ("__weakref__", "_block", "_native")

    def __init__(self, native: _quorlock.Lease) -> None:
        self._native = native
        self._block: Block | None = None

    def _end_block(self) -> None:
        block, self._block = self._block, None
        if block is not None:
            block.end()

    @property
    def name(self) -> str:
        """The lock's name; of several the first."""
        return self._native.name

    @property
    def names(self) -> list[str]:
        """The names of all its locks, in the order in which they were given."""
        return self._native.names

    @property
    def fence(self) -> int:
        """The fencing token: below 2**53, larger than that of every earlier lease of the name."""
        return self._native.fence

    @property
    def held(self) -> bool:
        """Whether it is still held, by the local clock. Free."""
        return self._native.held

    @property
    def remaining(self) -> float:
        """For how many seconds it may still be relied on, by the local clock. Zero once it is over."""
        return self._native.remaining

    @property
    def lost(self) -> bool:
        """Whether it was lost."""
        return self._native.lost_reason is not None

    @property
    def lost_reason(self) -> str | None:
        """Why it was lost: `expired`, `taken`, `max_hold` or `closed`."""
        return self._native.lost_reason

    def ensure_held(self) -> None:
        """Raises LockLostError if it is lost, ClosedError if it was released or acquired in another process. Free."""
        self._native.ensure_held()

    def __repr__(self) -> str:
        native = self._native
        if native.held:
            state = "held"
        elif native.released:
            state = "released"
        else:
            state = f"lost ({native.lost_reason})" if self.lost else "of another process"
        return f"<quorlock.{type(self).__name__} {native.name!r} {state} fence={native.fence}>"
