"""Tells context variables that a thread inherited when it started from those that a caller passed on deliberately.

On free-threaded Python, and with `-X thread_inherit_context=1`, a new thread starts with a copy of its creator's context.
"""

import sys
import threading
from contextvars import Context, ContextVar

from ._lazy_asyncio import asyncio

THREADS_INHERIT = bool(getattr(sys.flags, "thread_inherit_context", False))
_EMPTY = Context()
_probe: ContextVar[object] = ContextVar("quorlock probe")
_local = threading.local()


class _Thread:
    """Identifies a thread. Unlike a thread's id, it is never reused."""


def this_thread() -> object:
    """Return the object that identifies this thread."""
    try:
        return _local.thread
    except AttributeError:
        return _local.__dict__.setdefault("thread", _Thread())


def inherited() -> Context:
    """Return the context that this thread started in, if the caller runs in it or in a task of this thread.

    The result is empty if threads inherit nothing, or if the caller was given another context, as by `asyncio.to_thread`.
    """
    start: Context | None = getattr(threading.current_thread(), "_context", None) if THREADS_INHERIT else None
    if start is None:
        return _EMPTY
    if asyncio._get_running_loop() is not None:
        return start
    # Python has no function that returns the current context, but a change is visible only there.
    token = _probe.set(mark := object())
    is_current = start.get(_probe) is mark
    _probe.reset(token)
    return start if is_current else _EMPTY
