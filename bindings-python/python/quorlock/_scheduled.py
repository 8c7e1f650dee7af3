"""What blocking and asyncio scheduled jobs share: the run, the outcome of a call, and how an exception is recorded."""

import contextlib
import logging
from collections.abc import Callable, Coroutine, Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Concatenate, Generic, Literal, ParamSpec, Protocol, Self, TypeAlias, TypeVar, overload

from . import _quorlock
from ._base import BaseLease, Named, ProcessBound
from ._body import check_decorated
from ._decorators import under
from ._errors import InvalidArgumentError, QuorlockError, excerpt
from ._hosts._threads import this_thread
from ._interpreter import THREADS_INHERIT, inherited
from ._job_record import JobRecord, RecordRow, job_record, to_datetime
from ._names import check_job_name

if TYPE_CHECKING:
    from ._decorators import EitherLease

P = ParamSpec("P")
Q = ParamSpec("Q")
R = TypeVar("R")
S = TypeVar("S")
R_co = TypeVar("R_co", covariant=True)

SkipRow: TypeAlias = tuple[float, Literal["done", "overlap", "busy", "retry_after", "max_attempts"], RecordRow]
"""A skip as the native module returns it: the tick, the reason and the record."""

_logger = logging.getLogger("quorlock")
# The innermost run, and the thread that started it.
_current: "ContextVar[tuple[JobRun, object] | None]" = ContextVar("quorlock job run", default=None)


class JobRun(ProcessBound):
    """A run of a scheduled job. The job's body receives it, and `current_run` returns it."""

    __slots__ = ("_lease", "_native")

    def __init__(self, native: _quorlock.JobRun, lease: BaseLease) -> None:
        self._native = native
        self._lease: Any = lease

    @property
    def tick(self) -> datetime:
        """The scheduled time that this run is for, in UTC."""
        return to_datetime(self._native.tick)

    @property
    def last_tick(self) -> datetime | None:
        """The last tick that has succeeded, in UTC, or None. Use it to catch up on the ticks in between.

        For a run from `again`, it is the last success before the repeated tick.
        """
        seconds = self._native.last_tick
        return None if seconds is None else to_datetime(seconds)

    @property
    def attempt(self) -> int:
        """Which attempt at this tick it is, from 1, counted across all machines."""
        return self._native.attempt

    @property
    def fence(self) -> int:
        """The fencing token of the run's lease."""
        return self.lease.fence

    @property
    def lease(self) -> "EitherLease":
        """The lease on the job's lock: a `Lease`, or an `AsyncLease` with `AsyncClient`. The job releases it."""
        lease: EitherLease = self._lease
        return lease

    def __repr__(self) -> str:
        return f"<quorlock.JobRun {self.lease.name!r} tick={self.tick.isoformat()} attempt={self.attempt} fence={self.fence}>"


@dataclass(frozen=True, slots=True)
class TickOutcome(Generic[R_co]):
    """The outcome of one call of a scheduled job."""

    ran: bool
    """Whether this call ran the tick."""
    value: R_co | None
    """The body's return value, or None if the tick was skipped."""
    tick: datetime
    """The call's tick, in UTC."""
    skipped: Literal["done", "overlap", "busy", "retry_after", "max_attempts"] | None
    """Why the tick was skipped, or None if it ran.

    `done`: this tick or a later one has succeeded. `overlap`: another tick was running. `busy`: the job's lock was still
    held when `wait` expired. `retry_after`: the tick has failed, and may not be retried within `wait`. `max_attempts`:
    the tick has used up its attempts.
    """
    record: JobRecord | None
    """The job's record at the time of a skip, or None if the tick ran."""


class ScheduledFunction(Protocol[P, R_co]):
    """A function decorated with `scheduled`. A call returns the function's value, or None if its tick is skipped.

    For a method, call `attempt` as `Class.method.attempt(instance, ...)`.
    """

    __name__: str
    __qualname__: str

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R_co | None: ...
    @overload
    def __get__(  # type: ignore[misc]  # a class method
        self: Callable[Concatenate[type[S], Q], Any], instance: None, owner: type[S]
    ) -> Callable[..., R_co | None]: ...
    @overload
    def __get__(self, instance: None, owner: Any = None) -> Self: ...
    @overload
    def __get__(self: Callable[Concatenate[S, Q], Any], instance: S, owner: Any = None) -> Callable[Q, R_co | None]: ...
    @overload
    def __get__(self, instance: Any, owner: Any = None) -> Callable[..., R_co | None]: ...
    def __get__(self, instance: Any, owner: Any = None) -> Any: ...
    def attempt(self, *args: P.args, **kwargs: P.kwargs) -> TickOutcome[R_co]:
        """Call the function, and also report its tick, and whether it ran or why it was skipped."""

    def again(self, *args: P.args, **kwargs: P.kwargs) -> R_co | None:
        """Call the function by hand, even if its tick has succeeded. See `ScheduledJob.again`."""


class AsyncScheduledFunction(Protocol[P, R_co]):
    """An async function decorated with `scheduled`. A call returns the function's value, or None if its tick is skipped.

    For a method, call `attempt` as `Class.method.attempt(instance, ...)`.
    """

    __name__: str
    __qualname__: str

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, R_co | None]: ...
    @overload
    def __get__(  # type: ignore[misc]  # a class method
        self: Callable[Concatenate[type[S], Q], Any], instance: None, owner: type[S]
    ) -> Callable[..., Coroutine[Any, Any, R_co | None]]: ...
    @overload
    def __get__(self, instance: None, owner: Any = None) -> Self: ...
    @overload
    def __get__(self: Callable[Concatenate[S, Q], Any], instance: S, owner: Any = None) -> Callable[Q, Coroutine[Any, Any, R_co | None]]: ...
    @overload
    def __get__(self, instance: Any, owner: Any = None) -> Callable[..., Coroutine[Any, Any, R_co | None]]: ...
    def __get__(self, instance: Any, owner: Any = None) -> Any: ...
    def attempt(self, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, TickOutcome[R_co]]:
        """Call the function, and also report its tick, and whether it ran or why it was skipped."""

    def again(self, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, R_co | None]:
        """Call the function by hand, even if its tick has succeeded. See `AsyncScheduledJob.again`."""


class ScheduledDecorator(Protocol):
    """What `Client.scheduled` returns for a name that is built from the arguments."""

    def __call__(self, function: Callable[P, R], /) -> ScheduledFunction[P, R]: ...


class AsyncScheduledDecorator(Protocol):
    """What `AsyncClient.scheduled` returns for a name that is built from the arguments."""

    def __call__(self, function: Callable[P, Coroutine[Any, Any, R]], /) -> AsyncScheduledFunction[P, R]: ...


class BaseScheduledJob(Named[_quorlock.ScheduledJob]):
    """A job that every machine's scheduler fires, from `Client.scheduled`. Threads and tasks can share it.

    Each call has a tick, which is its scheduled time. A tick succeeds at most once, and runs never overlap. If a run
    fails or crashes, a machine that is waiting for the same tick takes over. Return values are not stored.
    """

    __slots__ = ("_client", "_is_repeat")

    def __init__(self, client: _quorlock.Client, native: _quorlock.ScheduledJob, *, is_repeat: bool = False) -> None:
        super().__init__(native)
        self._client = client
        self._is_repeat = is_repeat

    def at(self, when: datetime | float) -> Self:
        """Return the job for a scheduled time that your scheduler has passed. This makes no network call.

        Args:
            when: An aware datetime, or seconds since 1970. If the job has `every` or `cron`, this time replaces the
                caller's clock in selecting the tick. Otherwise it is the tick.

        Raises:
            InvalidArgumentError: `when` is a naive datetime, or not a time.
        """
        return type(self)(self._client, self._native.at(_timestamp(when)), is_repeat=self._is_repeat)

    def again(self) -> Self:
        """Return the job for a run by hand, which runs its tick even if that has succeeded. This makes no network call.

        The run holds the job's lock and is recorded, but never lowers the last successful tick. It ignores `max_attempts`
        and `retry_after`, and waits for any running tick, so its only skip is `busy`. Do not call it from a scheduler,
        because every machine would run the tick.
        """
        return type(self)(self._client, self._native.again(), is_repeat=True)

    def _check_decorated(self, function: Callable[..., Any], *, asynchronous: bool) -> None:
        check_decorated(function, asynchronous=asynchronous)
        check_job_name(self.name, function)


def current_run() -> JobRun:
    """Return the run of the innermost scheduled job, with its tick, the last successful tick and its fencing token.

    Child tasks and `asyncio.to_thread` calls inherit the current run. New threads do not, even on free-threaded Python.

    Raises:
        LookupError: The caller is not inside a scheduled job.
    """
    if (entry := _current.get()) is not None:
        run, thread = entry
        # A pool's thread serves unrelated callers, which must not get the run during which it happened to be started.
        if thread is this_thread() or not THREADS_INHERIT or (entry is not inherited().get(_current) and run.lease._block is not None):
            return run
    raise LookupError("no current run: call this inside a scheduled job")


@contextlib.contextmanager
def running(run: JobRun) -> Iterator[None]:
    """Make `run` and its lease the current ones."""
    token = _current.set((run, this_thread()))
    try:
        with under(run.lease):
            yield
    finally:
        _current.reset(token)


def once_per_name[J](job: Callable[[str], J]) -> Callable[[str], J]:
    """Keep the jobs of recent names, so that each warns of its schedule only once. `job` rejects a name that is not a string."""
    cached = lru_cache(1024)(job)
    return lambda name: cached(name) if isinstance(name, str) else job(name)


def skipped(row: SkipRow) -> TickOutcome[Any]:
    tick, reason, record = row
    return TickOutcome(False, None, to_datetime(tick), reason, job_record(record))


def record_exception(run: _quorlock.JobRun, error: BaseException) -> "_quorlock.Call[None]":
    """Return the call that records how `error` has ended the run."""
    # Even status 0 is a failure: a signal handler that calls `sys.exit(0)` interrupts the work.
    return run.fail(type(error).__name__, error.code if isinstance(error, SystemExit) else None)


@contextlib.contextmanager
def logging_failure_to_record(name: str) -> Iterator[None]:
    """Log an error of quorlock instead of raising it, so that it does not replace the body's exception."""
    try:
        yield
    except QuorlockError as error:
        _logger.warning("cannot record the outcome of the job %r: %s", name, error)


def zone_name(tz: str | tzinfo | None) -> str | None:
    """Return the IANA name of a time zone."""
    if not isinstance(tz, tzinfo):
        return tz
    # zoneinfo has `key`, and pytz has `zone`.
    name: str | None = "UTC" if tz is UTC else getattr(tz, "key", None) or getattr(tz, "zone", None)
    if name is None:
        raise InvalidArgumentError(f"tz = {excerpt(tz)}: has no IANA name; pass a name such as 'Europe/Berlin', or a ZoneInfo")
    return name


def _timestamp(when: datetime | float) -> float:
    if isinstance(when, datetime):
        if when.utcoffset() is None:
            advice = "add one, with when.replace(tzinfo=datetime.UTC) if it is in UTC, or when.astimezone() if it is local time"
            raise InvalidArgumentError(f"when = {when.isoformat()}: has no time zone; {advice}")
        return when.timestamp()
    if isinstance(when, bool) or not isinstance(when, int | float):
        raise InvalidArgumentError(f"when = {excerpt(when)}: must be an aware datetime, or seconds since 1970")
    return when
