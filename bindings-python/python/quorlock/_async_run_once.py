"""The asyncio half of the jobs that run once: `AsyncRunOnce`."""

from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, ParamSpec, cast

from . import _blocks, _events, _observer, _quorlock
from ._async_lock import AsyncLease
from ._decorators import check_decorated, under, wraps
from ._errors import LockBusyError
from ._loop import run
from ._run_once import AsyncJobFunction, BaseRunOnce, JobOutcome, JobResult, from_kept, to_keep

P = ParamSpec("P")


class AsyncRunOnce(BaseRunOnce):
    __doc__ = BaseRunOnce.__doc__

    __slots__ = ()

    async def run(self, body: Callable[[AsyncLease], Awaitable[Any]]) -> Any:
        """Runs `body` with the lease if the job is to run now, and keeps what it returns. Gives that, whether it ran
        now or before. If the lease is lost `body` is cancelled.

        Raises what `body` raises: the job has failed then; LockBusyError if it runs elsewhere, or has failed a moment
        ago, and the wait is over; LockLostError: the lease was over before the servers knew of the end, and the job may
        run again; ServerRefusedError, also if it was begun `max_attempts` times; UnavailableError, ClosedError.
        """
        return (await self.attempt(body)).value

    async def attempt(self, body: Callable[[AsyncLease], Awaitable[Any]]) -> JobOutcome:
        """As `run`, and tells whether the job ran now, has run before, or was skipped."""
        _events.ensure_listening()
        try:
            begun = await _observer.awaited(self._native.name, run(self._native.begin(_blocks.around())))
        except LockBusyError as error:
            return self._skipped(error)
        if not isinstance(begun, _quorlock.Lease):
            return JobOutcome("kept", from_kept(begun))
        async with AsyncLease(begun) as lease:
            with under(lease):
                given, value = to_keep(self.name, await body(lease))
            await run(self._native.finish(begun, *given))
            return JobOutcome("ran", value)

    async def result(self) -> JobResult | None:
        """What the job gave; None if it has not run, or that is not kept any more.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        done = await run(self._native.result())
        return None if done is None else JobResult(from_kept(done))

    async def forget(self) -> None:
        """Forgets that the job has run, and how often it was begun, so that it runs again. What runs now goes on.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        await run(self._native.forget())

    def __call__(self, function: Callable[P, Coroutine[Any, Any, Any]]) -> AsyncJobFunction[P]:
        """Decorates a function: each call is a `run` of the job."""
        return once(function, lambda *args, **kwargs: self)


def once(function: Callable[P, Coroutine[Any, Any, Any]], job: Callable[P, AsyncRunOnce]) -> AsyncJobFunction[P]:
    """Decorates a function: each call is a run of the job that `job` makes from its arguments."""
    check_decorated(function, asynchronous=True)

    async def attempt(*args: P.args, **kwargs: P.kwargs) -> JobOutcome:
        return await job(*args, **kwargs).attempt(lambda _: function(*args, **kwargs))

    @wraps(function)
    async def job_function(*args: P.args, **kwargs: P.kwargs) -> Any:
        return (await attempt(*args, **kwargs)).value

    job_function.attempt = attempt  # type: ignore[attr-defined]
    return cast("AsyncJobFunction[P]", job_function)
