"""The blocking half of the elections: `Election`."""

from collections.abc import Callable, Iterator
from typing import TypeVar

from . import _blocks, _events, _observer, _quorlock
from ._election import BaseElection, leader, tells_of_loss
from ._errors import LockLostError
from ._info import LockInfo
from ._sync_lock import Lease

R = TypeVar("R")


class Election(BaseElection):
    __doc__ = BaseElection.__doc__

    __slots__ = ()

    def campaign(self) -> Lease:
        """Waits until we lead, in order of the candidates' arrival.

        Raises LockBusyError when the wait is over, UnavailableError, ServerRefusedError, ClosedError.
        """
        _events.ensure_listening()
        lease = Lease(_observer.wait(self._native.name, self._native.campaign(_blocks.around())))
        lease._native.kept = True
        return lease

    def run(self, body: Callable[[Lease], R]) -> R:
        """Runs `body` with the lease while we lead, and campaigns again after each loss, whatever the wait is, and
        through outages. When `body` returns we resign, and this gives what it gave. Nothing stops `body` when the
        lease is lost: it has to look (`lease.held`, `lease.ensure_held()`), and return.

        An exception of `body` comes out, and ends this. Only if the lease was lost, then what `body` returns is void, and so
        is an exception that tells of the loss: LockLostError, StaleFenceError, a cancelled future.

        Raises ServerRefusedError, ClosedError.
        """
        _events.ensure_listening()
        while True:
            told: Exception | None = None
            lease = Lease(_observer.wait(self._native.name, self._native.next_term()))
            try:
                with lease:
                    try:
                        return body(lease)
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

    def leader(self) -> LockInfo | None:
        """Who leads now, as `inspect` tells it; `fence` is the term. None if nobody does.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        return leader(self._native.leader().wait())

    def watch(self) -> Iterator[LockInfo | None]:
        """Follows who leads, without end: the leader of the moment, and then each other one, or another term of the
        same, or None when nobody leads. Looks once a second, and through outages.

        Its steps raise ServerRefusedError, ClosedError.
        """
        return LeaderWatch(self._native.watch())


class LeaderWatch(Iterator[LockInfo | None]):
    """No generator: a step that was interrupted does not end it."""

    __slots__ = ("_native",)

    def __init__(self, native: _quorlock.LeaderWatch) -> None:
        self._native = native

    def __next__(self) -> LockInfo | None:
        return leader(self._native.next().wait())
