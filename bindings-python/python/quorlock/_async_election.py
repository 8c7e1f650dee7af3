"""The asyncio half of the elections: `AsyncElection`."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TypeVar

from . import _blocks, _events, _observer, _quorlock
from ._async_lock import AsyncLease
from ._election import BaseElection, leader, tells_of_loss
from ._errors import LockLostError
from ._info import LockInfo
from ._loop import run

R = TypeVar("R")


class AsyncElection(BaseElection):
    __doc__ = BaseElection.__doc__

    __slots__ = ()

    async def campaign(self) -> AsyncLease:
        """Waits until we lead, in order of the candidates' arrival.

        Raises LockBusyError when the wait is over, UnavailableError, ServerRefusedError, ClosedError.
        """
        _events.ensure_listening()
        lease = AsyncLease(await _observer.awaited(self._native.name, run(self._native.campaign(_blocks.around()))))
        lease._native.kept = True
        return lease

    async def run(self, body: Callable[[AsyncLease], Awaitable[R]]) -> R:
        """Runs `body` with the lease while we lead, and campaigns again after each loss, whatever the wait is, and
        through outages. When `body` returns we resign, and this gives what it gave. If the lease is lost `body` is
        cancelled.

        An exception of `body` comes out, and ends this. Only if the lease was lost, then what `body` returns is void, and so
        is an exception that tells of the loss: LockLostError, StaleFenceError, a cancellation by nobody else.

        Raises ServerRefusedError, ClosedError.
        """
        _events.ensure_listening()
        while True:
            told: BaseException | None = None
            lease = AsyncLease(await _observer.awaited(self._native.name, run(self._native.next_term())))
            cancels = cancelling()
            try:
                async with lease:
                    try:
                        return await body(lease)
                    except asyncio.CancelledError as error:
                        if cancelling() > cancels:
                            raise
                        told = error  # it has awaited something that was cancelled
                    except Exception as error:
                        if not tells_of_loss(error):
                            raise
                        told = error
            except LockLostError:  # of this term: what `body` raises does not get here
                continue
            try:
                raise told  # the term stood to its end
            finally:
                del told  # no circle through this frame

    async def leader(self) -> LockInfo | None:
        """Who leads now, as `inspect` tells it; `fence` is the term. None if nobody does.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        return leader(await run(self._native.leader()))

    def watch(self) -> AsyncIterator[LockInfo | None]:
        """Follows who leads, without end: the leader of the moment, and then each other one, or another term of the
        same, or None when nobody leads. Looks once a second, and through outages.

        Its steps raise ServerRefusedError, ClosedError.
        """
        return LeaderWatch(self._native.watch())


def cancelling() -> int:
    """How often somebody has cancelled this task."""
    task = asyncio.current_task()
    return task.cancelling() if task is not None else 0


class LeaderWatch(AsyncIterator[LockInfo | None]):
    """No generator: a step that was cancelled does not end it."""

    __slots__ = ("_native",)

    def __init__(self, native: _quorlock.LeaderWatch) -> None:
        self._native = native

    async def __anext__(self) -> LockInfo | None:
        return leader(await run(self._native.next()))
