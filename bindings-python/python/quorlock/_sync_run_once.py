"""The blocking half of the jobs that run once: `RunOnce`."""

from collections.abc import Callable
from typing import Any, ParamSpec, cast

from . import _events, _quorlock
from ._blocks import _blocked_loop
from ._body import as_body, check_body, check_decorated
from ._decorators import under, wraps
from ._errors import LockBusyError
from ._names import Namer, check_job_name
from ._run_once import BaseRunOnce, JobFunction, JobOutcome, JobResult
from ._sync_lock import Lease

P = ParamSpec("P")


class RunOnce(BaseRunOnce):
    __doc__ = BaseRunOnce.__doc__

    __slots__ = ()

    def run(self, body: Callable[[Lease], Any]) -> Any:
        """Run `body` and cache its result, unless the job has already run.

        An exception from `body` propagates and counts as a failed attempt. Nothing interrupts `body` if the lease is
        lost, and the job may then run again elsewhere.

        Args:
            body: A function that takes the job's lease.

        Returns:
            The job's result, whether it ran now or earlier, or None if it was skipped.

        Raises:
            LockBusyError: When `wait` expired, the job was running elsewhere or waiting for `retry_after`.
            LockLostError: The lease ended before completion was recorded. The job may run again.
            ResultNotStoredError: The job has run, but its result could not be stored.
            ServerRefusedError: The job has used up `max_attempts`, or the server rejected the request.
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            InvalidArgumentError: `body` is async or a generator, so calling it would not run it.
            ClosedError: The client is closed.
        """
        return self.attempt(body).value

    def attempt(self, body: Callable[[Lease], Any]) -> JobOutcome:
        """Run the job like `run`, and also report whether it ran now, had already run, or was skipped."""
        check_body(body, asynchronous=False)
        _events.ensure_listening()
        try:
            begun = _blocked_loop.wait(self._native, self._native.begin)
        except LockBusyError as error:
            return self._skipped(error)
        if not isinstance(begun, _quorlock.Lease):
            return JobOutcome("kept", self._decode(begun))
        with Lease(begun) as lease:
            with under(lease):
                given, value, failure = self._encode(body(lease), body)
            self._native.finish(begun, *given).wait()
        if failure is not None:
            raise failure
        return JobOutcome("ran", value)

    def result(self) -> JobResult | None:
        """Return the job's cached result, or None if it has not run or the result has expired.

        Raises:
            ResultNotStoredError: The job has run, but its result could not be stored.
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            ServerRefusedError: The server rejected the credentials, permissions or key type.
            ClosedError: The client is closed.
        """
        done = self._native.result().wait()
        return None if done is None else JobResult(self._decode(done))

    def forget(self) -> None:
        """Clear the job's result and attempt count, so that it runs again. A run in progress continues.

        Raises:
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            ServerRefusedError: The server rejected the credentials, permissions or key type.
            ClosedError: The client is closed.
        """
        self._native.forget().wait()

    def __call__(self, function: Callable[P, Any]) -> JobFunction[P]:
        """Decorate a function so that each call goes through this job's `run`.

        Raises:
            InvalidArgumentError: The function requires an argument, so all calls would share one result. Pass a function as the name.
        """
        decorated = once(function, lambda args, kwargs: self.name, lambda _: self)
        check_job_name(self.name, function)
        return decorated


def once(function: Callable[P, Any], name_of: Namer, job: Callable[[str], RunOnce]) -> JobFunction[P]:
    """Decorates a function: each call is a run of the job that `job` makes from that call's name."""
    check_decorated(function, asynchronous=False)

    def attempt(*args: P.args, **kwargs: P.kwargs) -> JobOutcome:
        return job(name_of(args, kwargs)).attempt(as_body(function, args, kwargs))

    @wraps(function)
    def job_function(*args: P.args, **kwargs: P.kwargs) -> Any:
        return attempt(*args, **kwargs).value

    job_function.attempt = attempt  # type: ignore[attr-defined]
    return cast("JobFunction[P]", job_function)
