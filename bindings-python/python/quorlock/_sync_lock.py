"""The blocking locks and leases: `Lock`, `Semaphore`, `RwLock`, `Lease`."""

from types import EllipsisType, TracebackType
from typing import Self

from . import _blocks, _events, _greenlets, _observer, _quorlock
from ._base import SEMAPHORE, BaseLease, BaseLock, BaseRwLock, Duration, LockOptions
from ._errors import QuorlockError, UnavailableError, attach
from ._info import Holder, holder


class Lock(BaseLock[int, "Lease"]):
    __doc__ = BaseLock.__doc__

    __slots__ = ()

    def acquire(self) -> "Lease":
        """Takes the lock, waiting as `wait` says.

        Raises LockBusyError, UnavailableError, ServerRefusedError, ClosedError.
        """
        lease = self._acquire()
        lease._native.kept = True
        return lease

    def try_acquire(self) -> "Lease | None":
        """Tries once, whatever `wait` says; None if others hold it.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        _events.ensure_listening()
        native = _observer.wait(self._native.name, self._native.try_acquire(_blocks.around()))
        if native is None:
            return None
        lease = Lease(native)
        lease._native.kept = True
        return lease

    def _acquire(self) -> "Lease":
        _events.ensure_listening()
        return Lease(_observer.wait(self._native.name, self._native.acquire(_blocks.around())))

    def __enter__(self) -> "Lease":
        # Before the lease is there, as a Ctrl-C may strike at every call.
        block = _blocks.Block(1)
        owner = _greenlets.current()
        lease = self._acquire()
        lease._block = block
        lease._native.block = block.number
        self._entered(owner, lease)
        return lease

    def __exit__(
        self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._left(_greenlets.current()).__exit__(exc_type, exc, traceback)


class Semaphore(Lock):
    __doc__ = SEMAPHORE

    __slots__ = ("_semaphore",)

    def __init__(self, native: _quorlock.Semaphore, options: LockOptions) -> None:
        super().__init__(native.permit(options))
        self._semaphore = native

    def available(self) -> int:
        """How many permits nobody has now. Those who wait for them come first.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        return self._semaphore.available().wait()

    def holders(self) -> list[Holder]:
        """Who holds the permits now.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        return [holder(*row) for row in self._semaphore.holders().wait()]


class RwLock(BaseRwLock):
    __doc__ = BaseRwLock.__doc__

    __slots__ = ()

    def read(
        self,
        *,
        ttl: Duration | EllipsisType = ...,
        wait: Duration | None | EllipsisType = ...,
        renew: bool | EllipsisType = ...,
        max_hold: Duration | None = None,
        label: str | None = None,
    ) -> Lock:
        """How to take it for reading, beside other readers. See `Client.lock` for the options and errors."""
        return Lock(self._native.read((ttl, wait, renew, max_hold, label)))

    def write(
        self,
        *,
        ttl: Duration | EllipsisType = ...,
        wait: Duration | None | EllipsisType = ...,
        renew: bool | EllipsisType = ...,
        max_hold: Duration | None = None,
        label: str | None = None,
    ) -> Lock:
        """How to take it for writing, alone. See `Client.lock` for the options and errors."""
        return Lock(self._native.write((ttl, wait, renew, max_hold, label)))


class Lease(BaseLease):
    __doc__ = BaseLease.__doc__

    __slots__ = ()

    def confirm(self) -> None:
        """Asks the servers whether it is still ours; prolongs nothing.

        Raises LockLostError, UnavailableError, ClosedError.
        """
        self._native.confirm().wait()

    def extend(self, ttl: Duration | None = None) -> float:
        """Sets the remaining time to `ttl` (its own by default) from now, never adds to it; gives the new remaining.
        A `ttl` given here also governs later renewals.

        Raises LockLostError, UnavailableError, InvalidArgumentError, ClosedError.
        """
        return self._native.extend(ttl).wait()

    def release(self) -> bool:
        """Releases it: True; False if it was released before. Interrupted or cancelled, it is released all the same.

        Raises LockLostError if it was lost, ClosedError in another process.
        """
        return self._native.release().wait()

    def export(self) -> str:
        """Gives the held lease away, with its fence, to whoever calls `adopt` of a client with the text that this returns, in
        another process or language. It is confirmed for a whole TTL first: so long there is time to adopt it. From here on
        nothing renews it, and here it is no longer held. The text is a secret, and can be adopted once.

        Raises LockLostError, UnavailableError (the lease goes on here), ClosedError.
        """
        return self._native.export().wait()

    def downgrade(self) -> "Lease":
        """Makes a writer a reader, with no other writer in between: the new lease takes the place of this one, which is
        over.

        Raises LockLostError, UnavailableError (the lock is released then, or this lease goes on if it is still held),
        InvalidArgumentError if it is not for writing, ClosedError.
        """
        lease = Lease(self._native.downgrade().wait())
        lease._native.kept = True
        return lease

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits for the loss. False if it is not lost after `timeout`, or was released."""
        return self._native.wait_lost(timeout).wait()

    def __enter__(self) -> Self:
        if self._block is None:
            self._block = _blocks.Block(1)
            self._native.block = self._block.number
        return self

    def __exit__(
        self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None
    ) -> None:
        try:
            self.release()
        except UnavailableError:
            pass  # the block had the lock to its end; the release goes on in the background
        except QuorlockError as error:
            if exc is None:
                raise
            attach(exc, error)
        finally:
            self._end_block()
