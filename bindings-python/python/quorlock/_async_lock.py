"""The asyncio locks and leases: `AsyncLock`, `AsyncSemaphore`, `AsyncRwLock`, `AsyncLease`."""

import asyncio
from types import EllipsisType, TracebackType
from typing import Any, Self

from . import _blocks, _events, _observer, _quorlock
from ._base import SEMAPHORE, BaseLease, BaseLock, BaseRwLock, Duration, LockOptions
from ._info import Holder, holder
from ._loop import run
from ._scope import Scope


class AsyncLock(BaseLock["asyncio.Task[Any] | None", "AsyncLease"]):
    __doc__ = BaseLock.__doc__

    __slots__ = ()

    async def acquire(self) -> "AsyncLease":
        """Takes the lock, waiting as `wait` says.

        Raises LockBusyError, UnavailableError, ServerRefusedError, ClosedError.
        """
        lease = await self._acquire()
        lease._native.kept = True
        return lease

    async def try_acquire(self) -> "AsyncLease | None":
        """Tries once, whatever `wait` says; None if others hold it.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        _events.ensure_listening()
        native = await _observer.awaited(self._native.name, run(self._native.try_acquire(_blocks.around())))
        if native is None:
            return None
        lease = AsyncLease(native)
        lease._native.kept = True
        return lease

    async def _acquire(self) -> "AsyncLease":
        _events.ensure_listening()
        return AsyncLease(await _observer.awaited(self._native.name, run(self._native.acquire(_blocks.around()))))

    async def __aenter__(self) -> "AsyncLease":
        block = _blocks.Block(1)
        lease = await self._acquire()
        lease._block = block
        lease._native.block = block.number
        self._entered(asyncio.current_task(), lease)
        return await lease.__aenter__()

    async def __aexit__(
        self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._left(asyncio.current_task()).__aexit__(exc_type, exc, traceback)


class AsyncSemaphore(AsyncLock):
    __doc__ = SEMAPHORE

    __slots__ = ("_semaphore",)

    def __init__(self, native: _quorlock.Semaphore, options: LockOptions) -> None:
        super().__init__(native.permit(options))
        self._semaphore = native

    async def available(self) -> int:
        """How many permits nobody has now. Those who wait for them come first.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        return await run(self._semaphore.available())

    async def holders(self) -> list[Holder]:
        """Who holds the permits now.

        Raises UnavailableError, ServerRefusedError, ClosedError.
        """
        return [holder(*row) for row in await run(self._semaphore.holders())]


class AsyncRwLock(BaseRwLock):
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
    ) -> AsyncLock:
        """How to take it for reading, beside other readers. See `Client.lock` for the options and errors."""
        return AsyncLock(self._native.read((ttl, wait, renew, max_hold, label)))

    def write(
        self,
        *,
        ttl: Duration | EllipsisType = ...,
        wait: Duration | None | EllipsisType = ...,
        renew: bool | EllipsisType = ...,
        max_hold: Duration | None = None,
        label: str | None = None,
    ) -> AsyncLock:
        """How to take it for writing, alone. See `Client.lock` for the options and errors."""
        return AsyncLock(self._native.write((ttl, wait, renew, max_hold, label)))


class AsyncLease(BaseLease):
    __doc__ = f"""{BaseLease.__doc__}
    If the lease is lost in the block, the block is cancelled, and LockLostError comes out of it, as asyncio.timeout does.
    """

    __slots__ = ("_scope",)

    def __init__(self, native: _quorlock.Lease) -> None:
        super().__init__(native)
        self._scope: Scope | None = None

    async def confirm(self) -> None:
        """Asks the servers whether it is still ours; prolongs nothing.

        Raises LockLostError, UnavailableError, ClosedError.
        """
        await run(self._native.confirm())

    async def extend(self, ttl: Duration | None = None) -> float:
        """Sets the remaining time to `ttl` (its own by default) from now, never adds to it; gives the new remaining.
        A `ttl` given here also governs later renewals.

        Raises LockLostError, UnavailableError, InvalidArgumentError, ClosedError.
        """
        return await run(self._native.extend(ttl))

    async def release(self) -> bool:
        """Releases it: True; False if it was released before. Interrupted or cancelled, it is released all the same.

        Raises LockLostError if it was lost, ClosedError in another process.
        """
        return await run(self._native.release())

    async def export(self) -> str:
        """Gives the held lease away, with its fence, to whoever calls `adopt` of a client with the text that this returns, in
        another process or language. It is confirmed for a whole TTL first: so long there is time to adopt it. From here on
        nothing renews it, and here it is no longer held. The text is a secret, and can be adopted once.

        Raises LockLostError, UnavailableError (the lease goes on here), ClosedError.
        """
        return await run(self._native.export())

    async def downgrade(self) -> "AsyncLease":
        """Makes a writer a reader, with no other writer in between: the new lease takes the place of this one, which is
        over.

        Raises LockLostError, UnavailableError (the lock is released then, or this lease goes on if it is still held),
        InvalidArgumentError if it is not for writing, ClosedError.
        """
        lease = AsyncLease(await run(self._native.downgrade()))
        lease._native.kept = True
        return lease

    async def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Waits for the loss. False if it is not lost after `timeout`, or was released."""
        return await run(self._native.wait_lost(timeout))

    async def __aenter__(self) -> Self:
        block = self._block or _blocks.Block(1)
        self._scope = Scope(self._native, block.frame)
        if self._block is None:
            self._block = block
            self._native.block = block.number
        return self

    async def __aexit__(
        self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None
    ) -> None:
        scope, self._scope = self._scope, None
        try:
            if scope is not None:
                await scope.leave(exc)
        finally:
            self._end_block()
