"""The blocking half of the jobs that run once: `RunOnce`."""

from collections.abc import Callable
from typing import Any, ParamSpec, cast

from . import _blocks, _events, _observer, _quorlock
from ._decorators import check_decorated, under, wraps
from ._errors import LockBusyError
from ._run_once import BaseRunOnce, JobFunction, JobOutcome, JobResult, from_kept, to_keep
from ._sync_lock import Lease

P = ParamSpec("P")


class RunOnce(BaseRunOnce):
    __doc__ = BaseRunOnce.__doc__

    __slots__ = ()

    def run(self, body: Callable[[Lease], Any]) -> Any:
        """Runs `body` with the lease if the job is to run now, and keeps what it returns. Gives that, whether it ran
        now or before. Nothing stops `body` when the lease is lost; the job may then run again elsewhere.

        Raises what `body` raises: the job has failed then; LockBusyError if it runs elsewhere, or has failed a moment
        ago, and the wait is over; LockLostError: the lease was over before the servers knew of the end, and the job may
        run again; ServerRefusedError, also if it was begun `max_attempts` times; UnavailableError, ClosedError.
        """
        return self.attempt(body).value

    def attempt(self, body: Callable[[Lease], Any]) -> JobOutcome:
        """As `run`, and tells whether the job ran now, has run before, or was skipped."""
        _events.ensure_listening()
        try:
            begun = _observer.wait(self._native.name, self._native.begin(_blocks.around()))
        except LockBusyError as error:
            return self._skipped(error)
        if not isinstance(begun, _quorlock.Lease):
            return JobOutcome("kept", from_kept(begun))
        with Lease(begun) as lease:
            with under(lease):
                given, value = to_keep(self.name, body(lease))
            self._native.finish(begun, *given).wait()
            return JobOutcome("ran", value)

    def result(self) -> JobResult | None:
        """What the job gave; None if it has not run, or that is not kept any more.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        done = self._native.result().wait()
        return None if done is None else JobResult(from_kept(done))

    def forget(self) -> None:
        """Forgets that the job has run, and how often it was begun, so that it runs again. What runs now goes on.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        self._native.forget().wait()

    def __call__(self, function: Callable[P, Any]) -> JobFunction[P]:
        """Decorates a function: each call is a `run` of the job."""
        return once(function, lambda *args, **kwargs: self)


def once(function: Callable[P, Any], job: Callable[P, RunOnce]) -> JobFunction[P]:
    """Decorates a function: each call is a run of the job that `job` makes from its arguments."""
    check_decorated(function, asynchronous=False)

    def attempt(*args: P.args, **kwargs: P.kwargs) -> JobOutcome:
        return job(*args, **kwargs).attempt(lambda _: function(*args, **kwargs))

    @wraps(function)
    def job_function(*args: P.args, **kwargs: P.kwargs) -> Any:
        return attempt(*args, **kwargs).value

    job_function.attempt = attempt  # type: ignore[attr-defined]
    return cast("JobFunction[P]", job_function)
