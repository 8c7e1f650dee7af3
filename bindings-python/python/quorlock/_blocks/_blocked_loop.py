"""Detects the blocking client in `async def`, waiting for a lock that a suspended task of the same event loop holds.

The wait blocks the loop, so that task can never resume and release the lock.
"""

import logging
import weakref
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .. import _observer
from .._base import BaseLease, HasName
from .._errors import DeadlockError
from .._hosts._lazy_asyncio import asyncio
from .._quorlock import Call
from . import around

if TYPE_CHECKING:
    type _Holders = weakref.WeakKeyDictionary[BaseLease, weakref.ref[asyncio.Task[Any]]]

_holders: "weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _Holders]" = weakref.WeakKeyDictionary()
_logger = logging.getLogger("quorlock")
_PROBLEM = "another task of this event loop holds it, and the blocking Client stops the loop while it waits"
_ADVICE = "use AsyncClient in async code"


def note(lease: BaseLease, loop: "asyncio.AbstractEventLoop") -> None:
    """Record a blocking lease, if a task of the running `loop` acquired it."""
    if (task := asyncio.current_task()) is not None:
        _holders.setdefault(loop, weakref.WeakKeyDictionary())[lease] = weakref.ref(task)


def wait[T](lock: HasName, start: Callable[[list[int]], Call[T]]) -> T:
    """Run a blocking acquire. `start` takes the blocks that cannot end while the caller waits."""
    blocks = around()
    loop = asyncio._get_running_loop()
    if loop is None or loop not in _holders:
        return start(blocks).wait() if _observer.current is None else _observer.wait(lock.name, start(blocks))
    name = lock.name
    stuck: set[str] = set()
    for lease, owner in list(_holders[loop].items()):
        task = owner()
        if task is None or task.done() or task is asyncio.current_task() or not lease.held:
            continue
        if (block := lease._block) is not None:
            blocks.append(block.number)
            stuck.update(lease.names)
        elif name in lease.names:
            # Another thread may release a lease that has no block, so this is not certain to be a deadlock.
            _logger.warning("waiting for %r may deadlock: %s; %s", name, _PROBLEM, _ADVICE)
    try:
        return _observer.wait(name, start(blocks))
    except DeadlockError as error:
        if error.name in stuck:
            error.args = (f"cannot acquire {error.name!r}: {_PROBLEM}; {_ADVICE}",)
        raise
