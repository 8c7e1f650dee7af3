"""Awaiting the core's calls: the Python half of the completion queue, one for each event loop."""

import itertools
import weakref
from typing import TypeVar

from . import _events
from ._hosts import _forks
from ._hosts._lazy_asyncio import asyncio
from ._quorlock import Call, Queue

T = TypeVar("T")

# The loop's reader holds its queue, and nothing else does: a loop that is closed takes it along.
_queues: "weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, weakref.ref[Queue]]" = weakref.WeakKeyDictionary()
_keys = itertools.count()


async def run(call: Call[T]) -> T:
    """Awaits the call's answer. Cancelled, it undoes the call: an answer that came just then as well."""
    try:
        loop = asyncio.get_running_loop()
    except RuntimeError as error:
        hint = "quorlock's async classes need asyncio; under trio, use the blocking Client with trio.to_thread.run_sync"
        raise RuntimeError(f"{error}: {hint}") from None
    future: asyncio.Future[list[T]] = loop.create_future()
    call.start(queue_of(loop), future)
    try:
        return (await future).pop()
    except asyncio.CancelledError:
        call.cancel()
        # It may hold a lease by now. Freeing that releases it, which must not wait for the end of the traceback.
        if future.done() and not future.cancelled() and future.exception() is None:
            future.result().clear()
        raise


def queue_of(loop: "asyncio.AbstractEventLoop") -> Queue:
    """The queue of the loop on which the caller runs."""
    _forks.check()
    found = _queues.get(loop)
    queue = found() if found is not None else None
    if queue is None:
        queue = _new_queue(loop)
        _queues[loop] = weakref.ref(queue)
    return queue


def running_loops() -> "list[asyncio.AbstractEventLoop]":
    """Return the running loops that have made a call in this process, oldest first. Any thread may call this."""
    return [loop for reference in _queues.keyrefs() if (loop := reference()) is not None and loop.is_running()]


def _new_queue(loop: "asyncio.AbstractEventLoop") -> Queue:
    queue = Queue()
    try:
        loop.add_reader(queue.fileno(), queue.drain)
    except NotImplementedError:
        return _new_woken_queue(loop)
    if (servers := queue.servers_fileno()) is not None:
        loop.add_reader(servers, queue.hear)
    return queue


def _new_woken_queue(loop: "asyncio.AbstractEventLoop") -> Queue:
    woken = _events.woken
    # Other threads' loops may do this concurrently.
    for key, (other, _) in woken.copy().items():
        if other.is_closed():
            woken.pop(key, None)
    key = next(_keys)
    queue = Queue(_events.start(), key)
    woken[key] = loop, queue
    return queue


# A loop that a forked child inherits gets a queue of its own there.
_forks.register(_queues.clear)
