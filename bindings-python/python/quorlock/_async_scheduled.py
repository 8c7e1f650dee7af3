"""The asyncio scheduled job: `AsyncScheduledJob`."""

from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, ParamSpec, TypeVar, cast

from . import _blocks, _events, _loop, _observer, _quorlock
from ._async_lock import AsyncLease
from ._body import as_body, check_body, check_decorated, check_job_result
from ._decorators import wraps
from ._job_record import JobRecord, job_record
from ._names import NameFunction, namer
from ._scheduled import (
    AsyncScheduledDecorator,
    AsyncScheduledFunction,
    BaseScheduledJob,
    JobRun,
    TickOutcome,
    logging_failure_to_record,
    once_per_name,
    record_exception,
    running,
    skipped,
)

P = ParamSpec("P")
R = TypeVar("R")


class AsyncScheduledJob(BaseScheduledJob):
    __doc__ = BaseScheduledJob.__doc__

    __slots__ = ()

    async def run(self, body: Callable[[JobRun], Awaitable[R]]) -> R | None:
        """Run `body` for the current tick, unless that is skipped, and record the outcome.

        While another machine runs the same tick, this waits up to `wait`, so that it can take over. Losing the lease
        cancels `body`, and the tick may then run again elsewhere.

        An exception from `body` or a cancellation propagates, and is recorded as a failure by its class name. `sys.exit` is
        a failure too, whatever its status. If the servers are unreachable, the exception propagates only when the lease has expired, or when you
        cancel the call again.

        Args:
            body: An async function that takes the `JobRun`.

        Returns:
            The return value of `body`, or None if the tick was skipped.

        Raises:
            LockLostError: The lease ended before the success was recorded. The tick may run again.
            DeadlockError: The caller is inside a block that holds the job's lock.
            ServerRefusedError: The tick is over a minute ahead of the server's clock, or the server rejected the request.
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            InvalidArgumentError: `body` is a generator, the job has neither a schedule nor a time from `at`, or
                that time is not in the years 2000 to 2999.
            ClosedError: The client is closed.
        """
        return (await self.attempt(body)).value

    async def attempt(self, body: Callable[[JobRun], Awaitable[R]]) -> TickOutcome[R]:
        """Run the job like `run`, and also report its tick, and whether it ran or why it was skipped."""
        check_body(body, asynchronous=True)
        _events.ensure_listening()
        begun = await _observer.awaited(self.name, _loop.run(self._native.begin(await _blocks.around_task())))
        if not isinstance(begun, _quorlock.JobRun):
            return skipped(begun)
        async with AsyncLease(begun.lease) as lease:
            run = JobRun(begun, lease)
            try:
                with running(run):
                    value = await body(run)
                unfinished = check_job_result(value, body, awaited=True)
            except BaseException as error:
                # A lost lease cancels this task at its next await, which would replace the body's exception.
                if lease.held:
                    with logging_failure_to_record(self.name):
                        await _loop.run(record_exception(begun, error))
                raise
            await _loop.run(begun.succeed())
        if unfinished is not None:
            raise unfinished
        return TickOutcome(True, value, run.tick, None, None)

    async def record(self) -> JobRecord:
        """Return the job's last success and last attempt, as `AsyncClient.job_record` does."""
        return job_record(await _loop.run(self._native.record()))

    async def forget(self) -> None:
        """Clear the job's record, so that any tick can run again. This waits for a run that is in progress.

        Raises:
            LockBusyError: The job was still running when `wait` expired.
            DeadlockError: The caller is inside the job, or another block that holds its lock.
            LockLostError: The lease ended before the record was cleared.
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            ServerRefusedError: The server rejected the credentials, permissions or key type.
            ClosedError: The client is closed.
        """
        _events.ensure_listening()
        await _observer.awaited(self.name, _loop.run(self._native.forget(await _blocks.around_task())))

    def __call__(self, function: Callable[P, Coroutine[Any, Any, R]]) -> AsyncScheduledFunction[P, R]:
        """Decorate a function so that each call goes through this job's `run`. It can get its run from `current_run`."""
        self._check_decorated(function, asynchronous=True)
        return _decorate(function, lambda args, kwargs: self)


def decorator(name: NameFunction, job: Callable[[str], AsyncScheduledJob]) -> AsyncScheduledDecorator:
    """Return a decorator that runs each call as the job whose name it builds from the call's arguments."""
    job = once_per_name(job)
    job("unnamed")  # An invalid option is reported now, and not at the first tick.

    def decorate(function: Callable[P, Coroutine[Any, Any, R]]) -> AsyncScheduledFunction[P, R]:
        check_decorated(function, asynchronous=True)
        name_of = namer(name, function)
        return _decorate(function, lambda args, kwargs: job(name_of(args, kwargs)))

    return decorate


def _decorate[**P, R](
    function: Callable[P, Coroutine[Any, Any, R]], job_for: Callable[[tuple[Any, ...], dict[str, Any]], AsyncScheduledJob]
) -> AsyncScheduledFunction[P, R]:
    async def attempt(*args: P.args, **kwargs: P.kwargs) -> TickOutcome[R]:
        return await job_for(args, kwargs).attempt(as_body(function, args, kwargs))

    async def again(*args: P.args, **kwargs: P.kwargs) -> R | None:
        return await job_for(args, kwargs).again().run(as_body(function, args, kwargs))

    @wraps(function)
    async def scheduled_function(*args: P.args, **kwargs: P.kwargs) -> R | None:
        return (await attempt(*args, **kwargs)).value

    vars(scheduled_function).update(attempt=attempt, again=again)
    return cast("AsyncScheduledFunction[P, R]", scheduled_function)
