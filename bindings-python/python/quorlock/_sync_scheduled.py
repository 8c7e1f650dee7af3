"""The blocking scheduled job: `ScheduledJob`."""

from collections.abc import Callable
from functools import partial
from typing import Any, ParamSpec, TypeVar, cast

from . import _django, _events, _quorlock
from ._blocks import _blocked_loop
from ._body import as_body, check_body, check_decorated, check_job_result
from ._decorators import wraps
from ._errors import DeadlockError
from ._job_record import JobRecord, job_record
from ._names import NameFunction, namer
from ._scheduled import (
    BaseScheduledJob,
    JobRun,
    ScheduledDecorator,
    ScheduledFunction,
    SkipRow,
    TickOutcome,
    logging_failure_to_record,
    once_per_name,
    record_exception,
    running,
    skipped,
)
from ._sync_lock import tracked_lease

P = ParamSpec("P")
R = TypeVar("R")


class ScheduledJob(BaseScheduledJob):
    __doc__ = BaseScheduledJob.__doc__

    __slots__ = ()

    def run(self, body: Callable[[JobRun], R]) -> R | None:
        """Run `body` for the current tick, unless that is skipped, and record the outcome.

        While another machine runs the same tick, this waits up to `wait`, so that it can take over. Nothing interrupts
        `body` if the lease is lost, and the tick may then run again elsewhere.

        An exception from `body` propagates, and is recorded as a failure by its class name. `sys.exit` is a failure
        too, whatever its status. If the servers are unreachable, the exception propagates only when the lease has
        expired, or when you interrupt the call again.

        If `body` writes in its caller's Django transaction, the tick succeeds when that commits. A rollback is recorded as
        the failure `TransactionRolledBack`.

        Args:
            body: A function that takes the `JobRun`.

        Returns:
            The return value of `body`, or None if the tick was skipped.

        Raises:
            LockLostError: The lease ended before the success was recorded. The tick may run again.
            DeadlockError: The caller is inside a block that holds the job's lock, or its Django transaction has yet to commit
                another run of the job.
            ServerRefusedError: The tick is over a minute ahead of the server's clock, or the server rejected the request.
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            InvalidArgumentError: `body` is async or a generator, the job has neither a schedule nor a time from `at`, or
                that time is not in the years 2000 to 2999.
            ClosedError: The client is closed.
        """
        return self.attempt(body).value

    def attempt(self, body: Callable[[JobRun], R]) -> TickOutcome[R]:
        """Run the job like `run`, and also report its tick, and whether it ran or why it was skipped."""
        check_body(body, asynchronous=False)
        _events.ensure_listening()
        caller = _django.caller()
        begun = _blocked_loop.wait(self._native, self._native.begin) if caller is None else self._begin_in_transaction(caller)
        if not isinstance(begun, _quorlock.JobRun):
            return skipped(begun)
        work = None if caller is None else caller.track(begun.lease, _quorlock.ScheduledJob)
        with tracked_lease(begun.lease, work) as lease:
            run = JobRun(begun, lease)
            try:
                with running(run):
                    value = body(run)
                unfinished = check_job_result(value, body)
            except BaseException as error:
                if work is not None:
                    work.leave()
                if lease.held:
                    with logging_failure_to_record(self.name):
                        record_exception(begun, error).wait()
                raise
            if work is None or not work.defer(_django.PendingRun(begun.tick, partial(self._record_run, begun))):
                begun.succeed().wait()
        if unfinished is not None:
            raise unfinished
        return TickOutcome(True, value, run.tick, None, None)

    def _begin_in_transaction(self, caller: _django.Caller) -> _quorlock.JobRun | SkipRow:
        caller.end_failed_runs(self._client, self.name, _quorlock.ScheduledJob)
        work = caller.pending_run(self._client, self.name, _quorlock.ScheduledJob)
        if work is None or (uncommitted := work.run) is None:
            return caller.wait(self._native, self._native.begin)
        begun = _blocked_loop.wait(self._native, self._native.without_waiting().begin)
        if isinstance(begun, _quorlock.JobRun):
            return begun  # The uncommitted run has lost its lease.
        tick, _, record = begun
        if tick <= uncommitted.outcome and not self._is_repeat:
            return tick, "done", record
        raise DeadlockError(
            f"cannot run {self.name!r}: the caller's Django transaction has yet to commit another run of the job; "
            "give each run its own transaction, inside the job",
            name=self.name,
        )

    def _record_run(self, run: _quorlock.JobRun, lease: _quorlock.Lease, committed: bool) -> None:
        run = run.under(lease)
        with logging_failure_to_record(self.name):
            (run.succeed() if committed else run.fail("TransactionRolledBack", None)).wait()

    def record(self) -> JobRecord:
        """Return the job's last success and last attempt, as `Client.job_record` does."""
        return job_record(self._native.record().wait())

    def forget(self) -> None:
        """Clear the job's record, so that any tick can run again. This waits for a run that is in progress.

        Raises:
            LockBusyError: The job was still running when `wait` expired.
            DeadlockError: The caller is inside the job, or another block or a Django transaction that holds its lock.
            LockLostError: The lease ended before the record was cleared.
            UnavailableError: The server, or a majority of the quorum, is unavailable.
            ServerRefusedError: The server rejected the credentials, permissions or key type.
            ClosedError: The client is closed.
        """
        _events.ensure_listening()
        caller = _django.caller()
        wait = _blocked_loop.wait if caller is None else caller.wait
        wait(self._native, self._native.forget)

    def __call__(self, function: Callable[P, R]) -> ScheduledFunction[P, R]:
        """Decorate a function so that each call goes through this job's `run`. It can get its run from `current_run`."""
        self._check_decorated(function, asynchronous=False)
        return _decorate(function, lambda args, kwargs: self)


def decorator(name: NameFunction, job: Callable[[str], ScheduledJob]) -> ScheduledDecorator:
    """Return a decorator that runs each call as the job whose name it builds from the call's arguments."""
    job = once_per_name(job)
    job("unnamed")  # An invalid option is reported now, and not at the first tick.

    def decorate(function: Callable[P, R]) -> ScheduledFunction[P, R]:
        check_decorated(function, asynchronous=False)
        name_of = namer(name, function)
        return _decorate(function, lambda args, kwargs: job(name_of(args, kwargs)))

    return decorate


def _decorate[**P, R](
    function: Callable[P, R], job_for: Callable[[tuple[Any, ...], dict[str, Any]], ScheduledJob]
) -> ScheduledFunction[P, R]:
    def attempt(*args: P.args, **kwargs: P.kwargs) -> TickOutcome[R]:
        return job_for(args, kwargs).attempt(as_body(function, args, kwargs))

    def again(*args: P.args, **kwargs: P.kwargs) -> R | None:
        return job_for(args, kwargs).again().run(as_body(function, args, kwargs))

    @wraps(function)
    def scheduled_function(*args: P.args, **kwargs: P.kwargs) -> R | None:
        return attempt(*args, **kwargs).value

    vars(scheduled_function).update(attempt=attempt, again=again)
    return cast("ScheduledFunction[P, R]", scheduled_function)
