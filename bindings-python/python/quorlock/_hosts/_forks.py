"""Resets the package's state in a forked child, once.

Python's fork hooks are not enough. uWSGI does not run them by default, and `os.fork` runs the finalizers of other threads' locals
before them. So code that takes a mutex of the package, or uses a thread or queue of the process, calls `check` first.
"""

import os
import sys
import threading
from collections.abc import Callable

from .._quorlock import generation

_resets: list[Callable[[], object]] = []
_checked = generation()
# By generation, so that a child never waits for an ancestor's.
_mutexes: "dict[int, threading.RLock]" = {}


def register(reset: Callable[[], object]) -> None:
    """Make each child call `reset`, which must not block."""
    _resets.append(reset)


def check() -> None:
    """Run the resets if this is a child that has not run them yet."""
    global _checked
    if _checked == (current := generation()):
        return
    with _mutexes.setdefault(current, threading.RLock()):
        for reset in _resets:
            # Another thread may have been faster, and so may a finalizer or a signal handler that has interrupted this one.
            if _checked == generation():
                return
            reset()
        _checked = current


if sys.platform != "win32":
    os.register_at_fork(after_in_child=check)
