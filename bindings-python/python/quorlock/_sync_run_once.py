"""The blocking half of the jobs that run once: `RunOnce`."""

from collections.abc import Callable
from functools import partial
from typing import Any, ParamSpec, cast

from . import _codec, _django, _events, _quorlock
from ._blocks import _blocked_loop
from ._body import as_body, check_body, check_decorated
from ._decorators import under, wraps
from ._errors import LockBusyError
from ._names import Namer, check_job_name
from ._run_once import BaseRunOnce, JobFunction, JobOutcome, JobResult
from ._scheduled import logging_failure_to_record
from ._sync_lock import Lease, tracked_lease

P = ParamSpec("P")


class RunOnce(BaseRunOnce):
    __doc__ = BaseRunOnce.__doc__

    __slots__ = ()

    def run(self, body: Callable[[Lease], Any]) -> Any:
        """Run `body` and cache its result, unless the job has already run.

        An exception from `body` propagates and counts as a failed attempt. Nothing interrupts `body` if the lease is
        lost, and the job may then run again elsewhere.

        If `body` writes in its caller's Django transaction, the job is done when that commits, and a rollback is a failed
        attempt. Until then, other workers wait, and a second call in that transaction returns the result.

        Args:
            body: A function that takes the job's lease.

        Returns:
            The job's result, whether it ran now or earlier, or None if it was skipped.

        Raises:
            LockBusyError: When `wait` expired, the job was running elsewhere or waiting for `retry_after`.
            LockLostError: The lease ended before completion was recorded. The job may run again.
            ResultNotStoredError: The job has run, but its result could not be stored.
            ServerRefusedError: The job has used up `max_attempts`, the server is a full cache that would evict
                the result within `keep`, or the server rejected the request.
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            InvalidArgumentError: `body` is async or a generator, so calling it would not run it.
            ClosedError: The client is closed.
        """
        return self.attempt(body).value

    def attempt(self, body: Callable[[Lease], Any]) -> JobOutcome:
        """Run the job like `run`, and also report whether it ran now, had already run, or was skipped."""
        check_body(body, asynchronous=False)
        _events.ensure_listening()
        caller = _django.caller()
        try:
            begun = _blocked_loop.wait(self._native, self._native.begin) if caller is None else self._begin_in_transaction(caller)
        except LockBusyError as error:
            return self._skipped(error)
        if not isinstance(begun, _quorlock.Lease):
            return JobOutcome("kept", self._decode(begun))
        work = None if caller is None else caller.track(begun, _quorlock.RunOnce)
        with tracked_lease(begun, work) as lease:
            with under(lease):
                given, value, failure = self._encode(body(lease), body)
            if work is None or not work.defer(_django.PendingRun(given, partial(self._record, given))):
                self._native.finish(begun, *given).wait()
        if failure is not None:
            raise failure
        return JobOutcome("ran", value)

    def _begin_in_transaction(self, caller: _django.Caller) -> _quorlock.Lease | _codec.Stored:
        if (given := self._uncommitted_result(caller)) is not None:
            return given
        caller.end_failed_runs(self._client, self.name, _quorlock.RunOnce)
        # A job without a result runs at every call, so it continues under the lock of its last run.
        work = caller.pending_run(self._client, self.name, _quorlock.RunOnce)
        if work is not None and work.kept is not None and (lease := work.kept.nest()) is not None:
            return lease
        return caller.wait(self._native, self._native.begin)

    def _uncommitted_result(self, caller: _django.Caller | None) -> _codec.Stored | None:
        work = caller.pending_run(self._client, self.name, _quorlock.RunOnce) if caller is not None and self._stores_result else None
        return None if work is None or work.run is None else cast("_codec.Stored", work.run.outcome)

    def _record(self, given: _codec.Stored, lease: _quorlock.Lease, committed: bool) -> None:
        if committed:
            with logging_failure_to_record(self.name):
                self._native.finish(lease, *given).wait()

    def result(self) -> JobResult | None:
        """Return the job's cached result, or None if it has not run or the result has expired.

        Raises:
            ResultNotStoredError: The job has run, but its result could not be stored.
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            ServerRefusedError: The server rejected the credentials, permissions or key type.
            ClosedError: The client is closed.
        """
        done = self._uncommitted_result(_django.caller()) or self._native.result().wait()
        return None if done is None else JobResult(self._decode(done))

    def forget(self) -> None:
        """Clear the job's result and attempt count, so that it runs again. A run in progress continues.

        Raises:
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            ServerRefusedError: The server rejected the credentials, permissions or key type.
            ClosedError: The client is closed.
        """
        if (caller := _django.caller()) is not None and (work := caller.pending_run(self._client, self.name, _quorlock.RunOnce)) is not None:
            work.run = None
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
