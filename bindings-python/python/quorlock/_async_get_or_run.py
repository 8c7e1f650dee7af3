"""The asyncio half of `get_or_run`."""

from collections.abc import Awaitable, Callable

from . import _blocks, _events, _observer, _quorlock
from ._async_lock import AsyncLease
from ._blocks import _reentrant
from ._body import check_body
from ._decorators import under
from ._get_or_run import Flight, finished, must_start_over, new_watch
from ._hosts._lazy_asyncio import asyncio
from ._loop import run


async def get_or_run[T](
    lock: _quorlock.Lock, reentrant: bool | None, read: Callable[[], Awaitable[T | None]], make: Callable[[AsyncLease], Awaitable[T]]
) -> T:
    """See `AsyncClient.get_or_run`."""
    check_body(read, asynchronous=True, parameter="read")
    check_body(make, asynchronous=True, parameter="make")
    with new_watch() as watch:
        if (value := finished(await read(), read, "read", awaited=True)) is not None:
            return value
        if must_start_over(watch):
            return await get_or_run(lock, reentrant, read, make)
        with Flight(lock, watch) as flight:
            while (lease := await _next_lease(flight, lock, reentrant)) is None:
                if (value := finished(await read(), read, "read", awaited=True)) is not None:
                    return value
                flight.raise_shared_failure()
            async with lease:
                with under(lease):
                    with flight.last_read(lease._native):
                        await watch.reload()
                        value = finished(await read(), read, "read", awaited=True)
                    if value is not None:
                        return value
                    with flight.making(asyncio.current_task()):
                        return finished(await make(lease), make, "make", awaited=True)


async def _next_lease(flight: Flight, lock: _quorlock.Lock, reentrant: bool | None) -> AsyncLease | None:
    """Acquire `lock` as `acquire_lease` does, but in the flight's turn. Return None if the caller must read again first."""
    _events.ensure_listening()
    native = _reentrant.reenter(lock, waits=True) if reentrant else None
    native = native or flight.lease_of(await _observer.awaited(lock.name, run(flight.native.next(await _blocks.around_task()))))
    if native is None:
        return None
    lease = AsyncLease(native)
    if reentrant:
        _reentrant.own(lease)
    return lease
