"""What the blocking and the asyncio half share: all that neither blocks nor awaits."""

import logging
import sys
from collections.abc import Iterable
from datetime import timedelta
from os import PathLike
from types import EllipsisType
from typing import TYPE_CHECKING, Any, ClassVar, Generic, Literal, NoReturn, Protocol, Self, TypeAlias, TypeVar

from . import _events, _habits, _quorlock
from ._blocks import Block, context_leases
from ._blocks._exits import Exit, OpenBlocks
from ._blocks._interrupts import caller_of
from ._credentials import CredentialsFunction, Provider
from ._errors import InvalidArgumentError, excerpt
from ._info import Histogram, RateLimitStats, ServerStats, Stats
from ._redis_py import _from_redis

Duration: TypeAlias = float | timedelta
"""Seconds (an int or a float) or a timedelta."""

LockOptions: TypeAlias = tuple[
    Duration | None | EllipsisType, Duration | None | EllipsisType, bool | None | EllipsisType, Duration | None, str | None
]
"""How the native module takes a lock's options: `ttl`, `wait`, `renew`, `max_hold`, `label`."""


class UrlObject(Protocol):
    """A URL of pydantic, yarl or httpx, whose text is the URL."""

    @property
    def scheme(self) -> str: ...


Native = TypeVar("Native", bound="HasName")
Owner = TypeVar("Owner")
L = TypeVar("L", bound="BaseLease")
Nestable = TypeVar("Nestable", _quorlock.Lock, _quorlock.Election, _quorlock.RunOnce, _quorlock.ScheduledJob)


class ProcessBound:
    """Something that belongs to the process that made it."""

    __slots__ = ()

    _pickling_advice: ClassVar[str] = (
        "another process must create its own client (a forked child may use its parent's client). "
        "For Ray, Dask or joblib, keep the client in a module that the workers can import, such as locks.py, "
        "and write locks.client inside the task"
    )

    def __reduce__(self) -> NoReturn:
        raise TypeError(
            f"a quorlock {type(self).__name__} cannot be copied or pickled: "
            f"it can be shared between threads and tasks, but {self._pickling_advice}"
        )


class Notified(Protocol):
    """Receives an event from a queue, unless it is done."""

    def done(self) -> bool: ...
    def set_result(self, result: Any, /) -> None: ...


class Settled(Notified, Protocol):
    """Receives a call's result or error: an event loop's future, or a greenlet's waiter."""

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
        """The name that it was created with."""
        return self._native.name

    def __repr__(self) -> str:
        return f"<quorlock.{type(self).__name__} {self.name!r}>"


class BaseClient(ProcessBound):
    """A client for one deployment, or for a quorum of independent Redis servers.

    Create one per process. It is thread-safe, connects on first use, reconnects automatically and keeps working after a
    fork.

    Args:
        urls: The backend's URL, or several Redis URLs for a quorum (Redlock).
            A URL may be a string, or an object of urllib.parse, pydantic, yarl or httpx.
        ttl: The default TTL: how long the backend keeps a lock that is not renewed, in seconds. Defaults to 30.
        wait: The default timeout for acquiring, in seconds. 0 makes one attempt. Defaults to None, which waits
            indefinitely.
        label: The default description of the holder, at most 256 bytes. It appears in `inspect`, errors and logs.
        server_timeout: A hard timeout for one request to one server, including connecting. The default is 1 s with
            one URL and 50 ms on a quorum. On Redis, it is extended for distant or slow servers.
        drift: The fraction of the TTL reserved for clock drift. Defaults to 0.01.
        prefix: The prefix of every key. Defaults to `lock:`.
        exact_keys: Whether to use a lock's name as its Redis key, to share locks with other libraries. Defaults to
            False.
        claim_window: How long a waiter has to claim a lock that is handed to it. Defaults to 1 s.
        max_ttl: How long the restart guard lasts. Defaults to 60 s. On a quorum, a lease is lost if no majority confirms
            it for this long, whatever its TTL. Elsewhere, longer TTLs are rejected if you set it.
        keep_fence: How long a fencing token is retained beyond the TTL, and therefore how far a server's clock may be
            set back. Only Redis uses it. Defaults to 1 h, or `max_ttl` if that is longer, up to 24 h.
        restart_guard: If True, a restarted server does not vote until any lock that it forgot has expired. If False, it
            votes immediately. By default, a quorum is guarded against a minority restarting, and a single server is not
            guarded. False also accepts servers that evict held locks, finished jobs or counters, and ignores
            flushes.
        confirm_replicas: How many replicas must confirm a grant or an update. 0 waits for none. Defaults to those that
            the primary has, without one that is lost. Not available on a quorum.
        ca_file: The certificates to trust for TLS instead of the system's, as a path or PEM content.
            Here and in the next two options, PEM content may be a string or bytes.
        client_cert: The client certificate, as a path or PEM content. It may include the key.
        client_key: The client certificate's private key, as a path or PEM content.
        tls_verify: Whether to verify the server's TLS certificate. By default, certificates are verified, except on
            PostgreSQL and MySQL. There, set this to True or use `sslmode=require`. A URL with `ssl_cert_reqs=none` also
            turns the default off. False lets anybody on the network path impersonate the server, and logs a warning.
            True is invalid with `sslmode=disable`.
        username: The user to log in as. It needs no escaping, and overrides the URL's.
        password: The password. It needs no escaping, and overrides the URL's.
        password_file: A file that contains the password, such as a mounted secret. It is read again for new
            connections.
        credentials: A function that returns the current password, or a `(username, password)` tuple. It is called
            without arguments on a background thread: for new connections, after a rejected login, and once a minute
            on Redis. On `AsyncClient` it may be async. Set only one of `password`, `password_file` and `credentials`.

    Raises:
        InvalidArgumentError: A URL or option is invalid.
    """

    _is_async: ClassVar[bool] = False

    @_habits.checks_client_arguments
    def __init__(
        self,
        urls: str | UrlObject | Iterable[str | UrlObject],
        *,
        ttl: Duration | None | EllipsisType = ...,
        wait: Duration | None | EllipsisType = ...,
        label: str | None = None,
        server_timeout: Duration | None | EllipsisType = ...,
        drift: float | None | EllipsisType = ...,
        prefix: str | None | EllipsisType = ...,
        exact_keys: bool | None | EllipsisType = ...,
        claim_window: Duration | None | EllipsisType = ...,
        max_ttl: Duration | None | EllipsisType = ...,
        keep_fence: Duration | None | EllipsisType = ...,
        restart_guard: bool | None | EllipsisType = ...,
        confirm_replicas: int | None | EllipsisType = ...,
        ca_file: str | bytes | PathLike[str] | None = None,
        client_cert: str | bytes | PathLike[str] | None = None,
        client_key: str | bytes | PathLike[str] | None = None,
        tls_verify: bool | None | EllipsisType = ...,
        username: str | None = None,
        password: str | None = None,
        password_file: str | PathLike[str] | None = None,
        credentials: CredentialsFunction | None = None,
    ) -> None:
        _events.listen()  # the core may warn about a URL
        try:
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
                tls_verify=tls_verify,
                username=username,
                password=password,
                password_file=password_file,
                credentials=None if credentials is None else Provider(credentials, self._is_async),
            )
        except BaseException:
            _events.rest(0.2)
            raise
        _events.listen(self)
        self._prepare_frameworks()

    def _prepare_frameworks(self) -> None:
        """Called once a client is created."""

    @classmethod
    def from_redis(cls, redis: object, /, **options: Any) -> Self:
        """Create a client with the connection settings of a redis-py client.

        It copies the address, database, credentials or credential provider, and TLS settings. The new client opens its
        own connections, so you can close either one first.

        With `password`, `password_file` or `credentials`, the client's `username` is still copied. If the client has
        CAs, only those are trusted, and turning off only its host name check has no effect. TLS must be on for both
        sentinels and servers, or for neither, and sentinels cannot have their own credential provider.

        Args:
            redis: A blocking or asyncio `Redis`, `RedisCluster` or `Sentinel.master_for` client, or a list of `Redis`
                clients for a quorum.
            options: The constructor's options. They take precedence over the copied settings.

        Raises:
            InvalidArgumentError: The client is a fake, overrides how commands are sent, or has a setting that quorlock
                cannot apply. The message names it.
        """
        urls, options = _from_redis.arguments(redis, options, allow_async=cls._is_async)
        return cls(urls, **options)

    def stats(self) -> Stats:
        """Return this client's counters and histograms for the current process.

        This makes no network call. The result has no lock names, so its size is bounded.
        """
        numbers, lost, wait, hold, servers = self._native.stats()
        each = [ServerStats(*server) for server in servers]
        return Stats(*numbers, lost, Histogram(*wait), Histogram(*hold), each)

    def rate_limit_stats(self) -> RateLimitStats:
        """Return the counters of this client's rate limits for the current process. This makes no network call."""
        return RateLimitStats(*self._native.rate_limit_stats())

    def prometheus(self, /, **labels: object) -> str:
        """Return `stats` and `rate_limit_stats` in the Prometheus text format.

        Serve it at `/metrics`, with `Content-Type: text/plain; version=0.0.4`.

        Args:
            labels: Labels to add to every sample, such as `worker=os.getpid()` for workers that share a port.

        Raises:
            InvalidArgumentError: A label name is not valid in Prometheus, or a metric already uses it.
        """
        return self._native.prometheus([(name, str(value)) for name, value in labels.items()])

    def _warn_of_unreleased_leases(self) -> None:
        """The end of the client's block must wait for the caller's own leases too, because it may have passed them on."""
        if names := [lease.name for lease in context_leases() if lease._block is None and self._native.drain_waits_for(lease._native)]:
            logging.getLogger("quorlock").warning(
                "leaving the client's block waits for the drain, which waits for the caller's own lease on %s: "
                "release it first, unless other work still uses it",
                ", ".join(map(repr, names)),
            )

    def __repr__(self) -> str:
        state = "closed " if self._native.closed else ""
        return f"<quorlock.{type(self).__name__} {state}{' '.join(self._native.addresses)}>"


def check_reentrant(reentrant: bool | None) -> None:
    """Raise InvalidArgumentError unless `reentrant` is a bool or None."""
    if not isinstance(reentrant, bool | None):
        raise InvalidArgumentError(f"reentrant = {excerpt(reentrant)}: must be True or False")


def nest(native: Nestable, within: "BaseLease | None") -> Nestable:
    """Return a lock, election or job that is acquired within a lease, if there is one."""
    if within is None:
        return native
    if not isinstance(within, BaseLease):
        raise InvalidArgumentError(f"within = {excerpt(within)}: must be a lease")
    return native.within(within._native)


class BaseLock(Named[_quorlock.Lock], Generic[Owner, L]):
    """A lock's name and options. It is reusable and can be shared by threads and tasks.

    As a context manager, it acquires the lock on entry and releases it on exit.
    Each `with` statement or ExitStack releases its own lease, on any thread. The holder can acquire the lock again
    only if you pass its lease as `within`, or `reentrant=True`.

    With the blocking client, a block that writes in its caller's Django transaction keeps the lock until that transaction
    ends. Meanwhile the thread can acquire it again, with the first acquire's options.
    """

    __slots__ = ("_leases", "_reentrant")

    def __init__(self, native: _quorlock.Lock, reentrant: bool | None = False, within: "BaseLease | None" = None) -> None:
        if reentrant is not False:
            check_reentrant(reentrant)
        self._native = native if within is None else nest(native, within)
        self._leases: OpenBlocks[L] = OpenBlocks()
        self._reentrant = reentrant

    if not TYPE_CHECKING:
        __getattr__ = _habits.missing_lock_attribute

    def _left(self, owner: Owner) -> Exit[L]:
        """End one of several blocks. Call it directly from `__exit__` or `__aexit__`."""
        if not self._leases:
            raise RuntimeError(f"{self!r} was not entered")
        return self._leases.end(caller_of(sys._getframe(1)), owner)


SEMAPHORE = """A semaphore, from `Client.semaphore`. Threads and tasks can share it.

    As a context manager, it acquires permits on entry and releases them on exit. A permit is a lease, so a crashed
    holder's permits are freed when their TTL expires. Waiters are served in FIFO order.

    A Django transaction keeps a lease only if that has all the permits, and so is used as a lock.
    """


class BaseRwLock(Named[_quorlock.RwLock]):
    """A read-write lock, held by any number of readers or by one writer. Threads and tasks can share it.

    Readers and writers wait in one FIFO queue, so neither can starve. The fencing token increases with each writer, and
    readers get the last writer's token.
    """

    __slots__ = ()


class BaseLease(ProcessBound):
    """A held lock, valid until it is released or lost. Any thread or task can use it.

    As a context manager, it is released on exit. If the lease was lost, a block that succeeded raises LockLostError,
    and a block's own exception propagates with the loss attached as a note. If the servers are unreachable on exit, the
    release continues in the background without an error. Entering a lease that has ended raises LockLostError or
    ClosedError.

    A lease that is garbage-collected while held is not released, because the work may still be running. A warning is
    logged, and it is renewed until it is lost, its client is closed or the process ends.
    """

    __slots__ = ("__weakref__", "_block", "_native")

    _pickling_advice = (
        "not with another process. Acquire the lock in that process, pass it only lease.fence, "
        "or transfer the lease with lease.export() and client.adopt()"
    )

    # Each subclass sets these itself, because calling `super().__init__` would double the cost of creating a lease.
    _native: _quorlock.Lease
    _block: Block | None

    def _begin_block(self, block: Block) -> None:
        block.begin()
        self._block = block
        self._native.block = block.number

    def _end_block(self) -> None:
        block, self._block = self._block, None
        if block is not None:
            block.end()

    @property
    def name(self) -> str:
        """The lock's name. For a multi-lock, the first name."""
        return self._native.name

    @property
    def names(self) -> list[str]:
        """The names of all the lease's locks, in the order that you passed them."""
        return self._native.names

    @property
    def fence(self) -> int:
        """The fencing token, which is below 2**53 and larger than that of every earlier lease of this lock.

        A reader gets the last writer's token.
        """
        return self._native.fence

    @property
    def held(self) -> bool:
        """Whether the lease is still held. This uses the local clock and makes no network call."""
        return self._native.held

    @property
    def remaining(self) -> float:
        """Seconds until the lease's deadline, on the local clock. 0 once it is released or lost."""
        return self._native.remaining

    @property
    def lost(self) -> bool:
        """Whether the lease was lost."""
        return self._native.lost_reason is not None

    @property
    def lost_reason(self) -> Literal["expired", "taken", "max_hold", "closed"] | None:
        """Why the lease was lost (`expired`, `taken`, `max_hold` or `closed`), or None if it was not."""
        return self._native.lost_reason

    def ensure_held(self) -> None:
        """Raise an error unless the lease is still held. This makes no network call.

        Raises:
            LockLostError: The lease was lost.
            ClosedError: The lease was released, or belongs to another process.
        """
        self._native.ensure_held()

    def __repr__(self) -> str:
        native = self._native
        if native.held:
            state = "held"
        elif native.released and not self.lost:
            state = "released"
        else:
            state = f"lost ({native.lost_reason})" if self.lost else "of another process"
        return f"<quorlock.{type(self).__name__} {native.name!r} {state} fence={native.fence}>"
