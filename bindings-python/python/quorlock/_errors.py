"""The exceptions. Each says what the caller should do; a new one exists only where that differs."""

from typing import Any, ClassVar, Literal

from ._quorlock import error_classes


class QuorlockError(Exception):
    """The base class of all quorlock errors. Messages never contain passwords or owner tokens."""

    kind: ClassVar[str] = "internal"
    """The stable name of the error's kind, which is the same in every language."""

    name: str | None
    """The lock name or key that the error is about, if any."""
    label: str | None = None
    """The label of the caller's lock or lease, if it has one and could not be acquired or was lost."""
    servers: list[tuple[str, str]]
    """Each server's address and response in the last attempt."""
    attempts: int
    """The number of attempts that were made."""
    elapsed: float
    """How long the call took, in seconds."""
    outcome: str | None
    """Whether a failed write took effect. It is `"not applied"`, `"unknown"`, or `"partly applied"` if only some
    commands of a transaction ran. An unknown write can still arrive later, so a read does not prove that a retry is safe.
    """
    transaction_outcome: Literal["committed", "rolled back", "unknown"] | None = None
    """What became of the fenced transaction that this error has left, or else of the lease's latest one. It is
    `unknown` for a lease without one, if another has run in this process since its grant.
    """

    def __init__(
        self,
        message: str = "",
        *,
        name: str | None = None,
        servers: list[tuple[str, str]] | None = None,
        attempts: int = 0,
        elapsed: float = 0.0,
        outcome: str | None = None,
    ) -> None:
        super().__init__(message)
        self.name = name
        self.servers = servers or []
        self.attempts = attempts
        self.elapsed = elapsed
        self.outcome = outcome

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), self.args, self.__dict__


class LockBusyError(QuorlockError, TimeoutError):
    """Another client held the lock until `wait` expired. Try again later."""

    kind = "busy"


class DeadlockError(LockBusyError):
    """The wait might never have ended. `busy="skip"` does not suppress this error.

    It is raised immediately if the caller is inside a block that holds the lock (see `reentrant`), if the blocking client
    would stop the event loop of the task that holds it, or if the `quorlock run` job that started this process holds it.
    In a Django transaction that has written, it ends a wait without a timeout after one TTL. Retry that transaction.
    """


class LockLostError(QuorlockError):
    """The lease expired or was taken away. Stop the protected work."""

    kind = "lost"

    result: Any = None
    """The return value of a `locked` function whose lease was lost before it returned."""


class UnavailableError(QuorlockError, ConnectionError):
    """The server, or a majority of the quorum, was unavailable. Retry with backoff."""

    kind = "unavailable"


class StaleFenceError(QuorlockError):
    """The protected resource has seen a larger fencing token. Stop, because a newer holder exists."""

    kind = "stale"

    current_fence: int | None = None
    """The larger token that the resource has seen."""


class ConflictError(QuorlockError):
    """A transaction ran out of retries because its keys kept changing, or a fenced SQL transaction has an outdated snapshot."""

    kind = "conflict"


class SharedFailureError(ConflictError):
    """`get_or_run` waited for the `make` of another caller of this client, which failed. That exception is the `__cause__`."""


class ServerRefusedError(QuorlockError):
    """The server rejected the request permanently. Fix its configuration or the key.

    Causes include missing permissions, a wrong password, a key of the wrong type and exhausted fencing tokens.
    """

    kind = "refused"


class InvalidArgumentError(QuorlockError, ValueError):
    """An argument or option is invalid. Nothing was sent."""

    kind = "invalid"


class ResultNotStoredError(InvalidArgumentError):
    """A job has run, but its result could not be stored. The job does not run again."""

    result: Any = None
    """The job's return value, for the caller that ran it with `codec="json"`. None for all other callers."""


class ClosedError(QuorlockError):
    """The client is closed, or the lease was already released or belongs to another process."""

    kind = "closed"


class InternalError(QuorlockError, RuntimeError):
    """A bug in quorlock. Please report it."""

    kind = "internal"


def attach(error: BaseException, loss: QuorlockError) -> None:
    """Lets a body's own exception carry what went wrong with the lease."""
    error.add_note(f"{type(loss).__name__}: {loss}")
    loss.__context__ = None  # Python has set it to `error`: no circles
    if error.__context__ is None:
        error.__context__ = loss


def stands_for_loss(error: BaseException, names: list[str], cancellation: type[BaseException] | tuple[()] = ()) -> bool:
    """Return whether `error` is a `cancellation`, or a group of nothing but those and reports that the lease on `names` is lost."""
    if not isinstance(error, BaseExceptionGroup):
        return isinstance(error, cancellation)
    return all(each.name in names if isinstance(each, LockLostError) else stands_for_loss(each, names, cancellation) for each in error.exceptions)


def excerpt(value: object) -> str:
    """Return the repr of `value` for a message: its first line, and at most 200 characters."""
    text = repr(value)
    line = text[:200].partition("\n")[0]
    return text if line == text else f"{line}…"


# This module runs again if a tool such as coverage restores `sys.modules`. The native module keeps raising the first classes, so use those.
globals().update({name: value for name, value in error_classes().items() if isinstance(value, type)})
