"""The asyncio half of the jobs that run once: `AsyncRunOnce`."""

from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, ParamSpec, cast

from . import _blocks, _events, _observer, _quorlock
from ._async_lock import AsyncLease
from ._body import as_body, check_body, check_decorated
from ._decorators import under, wraps
from ._errors import LockBusyError
from ._loop import run
from ._names import Namer, check_job_name
from ._run_once import AsyncJobFunction, BaseRunOnce, JobOutcome, JobResult

P = ParamSpec("P")


class AsyncRunOnce(BaseRunOnce):
    __doc__ = BaseRunOnce.__doc__

    __slots__ = ()

    async def run(self, body: Callable[[AsyncLease], Awaitable[Any]]) -> Any:
        """Run `body` and cache its result, unless the job has already run.

        An exception from `body` propagates and counts as a failed attempt. Losing the lease cancels `body`.

        Args:
            body: An async function that takes the job's lease.

        Returns:
            The job's result, whether it ran now or earlier, or None if it was skipped.

        Raises:
            LockBusyError: When `wait` expired, the job was running elsewhere or waiting for `retry_after`.
            LockLostError: The lease ended before completion was recorded. The job may run again.
            ResultNotStoredError: The job has run, but its result could not be stored.
            ServerRefusedError: The job has used up `max_attempts`, the server is a full cache that would evict
                the result within `keep`, or the server rejected the request.
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            ClosedError: The client is closed.
        """
        return (await self.attempt(body)).value

    async def attempt(self, body: Callable[[AsyncLease], Awaitable[Any]]) -> JobOutcome:
        """Run the job like `run`, and also report whether it ran now, had already run, or was skipped."""
        check_body(body, asynchronous=True)
        _events.ensure_listening()
        try:
            begun = await _observer.awaited(self._native.name, run(self._native.begin(await _blocks.around_task())))
        except LockBusyError as error:
            return self._skipped(error)
        if not isinstance(begun, _quorlock.Lease):
            return JobOutcome("kept", self._decode(begun))
        async with AsyncLease(begun) as lease:
            with under(lease):
                given, value, failure = self._encode(await body(lease), body, awaited=True)
            await run(self._native.finish(begun, *given))
        if failure is not None:
            raise failure
        return JobOutcome("ran", value)

    async def result(self) -> JobResult | None:
        """Return the job's cached result, or None if it has not run or the result has expired.

        Raises:
            ResultNotStoredError: The job has run, but its result could not be stored.
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            ServerRefusedError: The server rejected the credentials, permissions or key type.
            ClosedError: The client is closed.
        """
        done = await run(self._native.result())
        return None if done is None else JobResult(self._decode(done))

    async def forget(self) -> None:
        """Clear the job's result and attempt count, so that it runs again. A run in progress continues.

        Raises:
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            ServerRefusedError: The server rejected the credentials, permissions or key type.
            ClosedError: The client is closed.
        """
        await run(self._native.forget())

    def __call__(self, function: Callable[P, Coroutine[Any, Any, Any]]) -> AsyncJobFunction[P]:
        """Decorate a function so that each call goes through this job's `run`.

        Raises:
            InvalidArgumentError: The function requires an argument, so all calls would share one result. Pass a function as the name.
        """
        decorated = once(function, lambda args, kwargs: self.name, lambda _: self)
        check_job_name(self.name, function)
        return decorated


def once(function: Callable[P, Coroutine[Any, Any, Any]], name_of: Namer, job: Callable[[str], AsyncRunOnce]) -> AsyncJobFunction[P]:
    """Decorates a function: each call is a run of the job that `job` makes from that call's name."""
    check_decorated(function, asynchronous=True)

    async def attempt(*args: P.args, **kwargs: P.kwargs) -> JobOutcome:
        return await job(name_of(args, kwargs)).attempt(as_body(function, args, kwargs))

    @wraps(function)
    async def job_function(*args: P.args, **kwargs: P.kwargs) -> Any:
        return (await attempt(*args, **kwargs)).value

    job_function.attempt = attempt  # type: ignore[attr-defined]
    return cast("AsyncJobFunction[P]", job_function)
