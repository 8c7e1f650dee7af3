"""What decorators share: `locked` and `run_once`, each in both halves."""

import contextlib
import functools
import os
import sys
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from ._blocks import block_leases, enter_block
from ._errors import InvalidArgumentError, excerpt
from ._hosts._threads import this_thread
from ._interpreter import THREADS_INHERIT, inherited

if TYPE_CHECKING:
    from typing import type_check_only

    from ._async_lock import AsyncLease
    from ._sync_lock import Lease

    @type_check_only
    class EitherLease(Lease, AsyncLease):  # type: ignore[misc]
        """A `Lease` or an `AsyncLease`. Only the caller knows whether to await its methods."""

        confirm: Callable[[], Any]
        extend: Callable[..., Any]
        release: Callable[[], Any]
        export: Callable[[], Any]
        downgrade: Callable[[], Any]
        wait_lost: Callable[..., Any]
        wait_wanted: Callable[..., Any]


wraps = functools.wraps

# The lease of the innermost decorated function or job. As in `block_leases`, the entry has the thread that made it.
_of_function: "ContextVar[tuple[EitherLease, object] | None]" = ContextVar("quorlock lease", default=None)


def _forked() -> None:
    """A pool's worker never leaves the function under which it was forked. That lease becomes a block's, so the child's own blocks hide it."""
    if (made := _of_function.get()) is not None:
        _of_function.set(None)
        enter_block(made[0])


# This needs the context of the thread that has forked, so `_forks.check` could be too late.
if sys.platform != "win32":
    os.register_at_fork(after_in_child=_forked)


def current_lease() -> "EitherLease":
    """Return the lease of the innermost `locked` function, `run_once` or `scheduled` job, or else of the innermost `with` block.

    Use it to get the fencing token, `current_lease().fence`. A `with` block inside a decorated function does not change
    the result, so the function never writes with the token of another lock. Use `with … as lease` there.

    Child tasks and `asyncio.to_thread` calls inherit the current lease. New threads do not, even on free-threaded Python.
    There, a new thread's own `asyncio.to_thread` and `copy_context().run` calls do see its creator's lease, until that
    block ends.
    In a forked child, a block of its own takes precedence over the function under which it was forked.

    Raises:
        LookupError: The caller is not inside any of them.
    """
    thread = this_thread()
    # A pool's thread serves unrelated callers, which must not get the lease under which it happened to be started.
    start = inherited()
    made = _of_function.get()
    of_function = None if made is None or (made[1] != thread and made is start.get(_of_function)) else made[0]
    # A task that a decorated function started may outlive it, and enter blocks of its own.
    if of_function is not None and of_function._block is not None:
        return of_function
    for entry in reversed(block_leases.get()):
        if entry[1] != thread and any(entry is other for other in start.get(block_leases, ())):
            continue
        lease: EitherLease | None = entry[0]()
        if lease is not None and lease._block is not None:
            return lease
    # A copy of an inherited context cannot be recognized. But if its function has returned, it is most likely a pool thread's.
    if made is not None and of_function is not None and (made[1] is thread or not THREADS_INHERIT):
        return of_function
    raise LookupError("no current lease: call this inside a `with` block, a decorated function or a run_once job")


@contextlib.contextmanager
def under(lease: Any) -> Iterator[None]:
    """Makes it the current lease of a block."""
    token = _of_function.set((lease, this_thread()))
    try:
        yield
    finally:
        _of_function.reset(token)


def check_busy(busy: str) -> None:
    """Refuses what is no way to deal with others that are at it."""
    if busy not in ("raise", "skip"):
        raise InvalidArgumentError(f"busy = {excerpt(busy)}: must be 'raise' or 'skip'")
