"""The hooks through which telemetry observes the calls that acquire or end a lease."""

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from typing import Protocol

from ._quorlock import Call, Lease


class Observer(Protocol):
    def acquiring(self, name: str) -> AbstractContextManager[Callable[[object], None]]:
        """Wrap an acquire. The context manager yields a callback that receives the call's result."""

    def reentered(self, outer: Lease, inner: Lease) -> None:
        """Record that `inner` is a new level of the reentrant lease `outer`."""

    def ending(self, lease: Lease) -> AbstractContextManager[None]:
        """Wrap a call that may end this lease."""

    def ended(self, fields: dict[str, str]) -> None:
        """Receive the core's event for the end of a lease."""


current: Observer | None = None


def wait[T](name: str, call: Call[T]) -> T:
    if (observer := current) is None:
        return call.wait()
    with observer.acquiring(name) as tell:
        tell(answer := call.wait())
        return answer


def awaited[T](name: str, call: Awaitable[T]) -> Awaitable[T]:
    return call if current is None else _observed(current, name, call)


def end[T](lease: Lease, call: Call[T]) -> T:
    """Wait for a call that may end the lease. If it does, the lease's span has ended by the time this returns."""
    if (observer := current) is None:
        return call.wait()
    with observer.ending(lease):
        return call.wait()


def end_awaited[T](lease: Lease, call: Awaitable[T]) -> Awaitable[T]:
    return call if current is None else _observed_end(current, lease, call)


async def _observed_end[T](observer: Observer, lease: Lease, call: Awaitable[T]) -> T:
    with observer.ending(lease):
        return await call


async def _observed[T](observer: Observer, name: str, call: Awaitable[T]) -> T:
    with observer.acquiring(name) as tell:
        tell(answer := await call)
        return answer
