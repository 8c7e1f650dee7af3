"""The blocking half of `get_or_run`."""

from collections.abc import Callable

from . import _django, _events, _quorlock
from ._blocks import _blocked_loop, _reentrant
from ._body import check_body
from ._decorators import under
from ._get_or_run import Flight, finished, must_start_over, new_watch
from ._sync_lock import Lease, tracked_lease


def get_or_run[T](lock: _quorlock.Lock, reentrant: bool | None, read: Callable[[], T | None], make: Callable[[Lease], T]) -> T:
    """See `Client.get_or_run`."""
    check_body(read, asynchronous=False, parameter="read")
    check_body(make, asynchronous=False, parameter="make")
    with new_watch() as watch:
        if (value := finished(read(), read, "read")) is not None:
            return value
        if must_start_over(watch):
            return get_or_run(lock, reentrant, read, make)
        with Flight(lock, watch) as flight:
            while (lease := _next_lease(flight, lock, reentrant)) is None:
                if (value := finished(read(), read, "read")) is not None:
                    return value
                flight.raise_shared_failure()
            with lease, under(lease):
                with flight.last_read(lease._native):
                    value = finished(read(), read, "read")
                if value is not None:
                    return value
                with flight.making():
                    return finished(make(lease), make, "make")


def _next_lease(flight: Flight, lock: _quorlock.Lock, reentrant: bool | None) -> Lease | None:
    """Acquire `lock` as `acquire_lease` does, but in the flight's turn. Return None if the caller must read again first."""
    _events.ensure_listening()
    caller = _django.caller()
    native = _reentrant.reenter(lock, waits=True) if reentrant else None
    if caller is None:
        native = native or flight.lease_of(_blocked_loop.wait(lock, flight.native.next))
        lease = None if native is None else Lease(native)
    else:
        work = caller.track(native) if native else caller.acquire(lock, lambda _: flight.lease_of(caller.wait(lock, flight.native.next)))
        if work is None:
            return None
        work.outlasts_claims = True
        lease = tracked_lease(work.lease, work)
    if lease is not None and reentrant:
        _reentrant.own(lease)
    return lease
