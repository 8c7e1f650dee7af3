"""The record of a scheduled job: its last success and its last attempt."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Literal, TypeAlias

RunRow: TypeAlias = tuple[float, int, str, int, float, float | None, Literal["running", "succeeded", "failed", "lost"], int | None, str | None]
"""A `RunRecord` as the native module returns it."""
RecordRow: TypeAlias = tuple[RunRow | None, RunRow | None, float | None]
"""A `JobRecord` as the native module returns it."""


@dataclass(frozen=True, slots=True)
class RunRecord:
    """One run of a scheduled job."""

    tick: datetime
    """The scheduled time that the run was for, in UTC."""
    attempt: int
    """Which attempt at this tick it was, from 1."""
    host: str
    """The host name of its machine or container."""
    fence: int
    """Its fencing token."""
    started: datetime
    """When it started, in UTC, by the server's clock."""
    duration: float | None
    """How long it took, in seconds. None if it is running or was lost."""
    outcome: Literal["running", "succeeded", "failed", "lost"]
    """`running`, `succeeded`, `failed`, or `lost` if its lease ended before it reported an outcome."""
    exit_status: int | None
    """The exit status of a failed run, if it ended with one."""
    error_type: str | None
    """The class name of a failed run's exception. The message is not stored, because it could contain secrets."""


@dataclass(frozen=True, slots=True)
class JobRecord:
    """The last success and the last attempt of a scheduled job."""

    last_success: RunRecord | None
    """The latest run that has succeeded, or None if there is none."""
    last_attempt: RunRecord | None
    """The latest run, whatever its outcome, or None if the job has never started."""
    success_age: float | None
    """Seconds since the last success ended, by the server's clock. None if there is no success."""


def job_record(row: RecordRow) -> JobRecord:
    success, attempt, success_age = row
    return JobRecord(_run_record(success), _run_record(attempt), success_age)


def to_datetime(seconds: float) -> datetime:
    return datetime.fromtimestamp(seconds, UTC)


def _run_record(row: RunRow | None) -> RunRecord | None:
    if row is None:
        return None
    tick, attempt, host, fence, started, duration, outcome, exit_status, error_type = row
    return RunRecord(to_datetime(tick), attempt, host, fence, to_datetime(started), duration, outcome, exit_status, error_type)
