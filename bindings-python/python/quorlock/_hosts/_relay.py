"""Moves the work of the library's thread to a greenlet, if gevent or eventlet has patched `threading`.

Mutexes, including those of `logging`, then work only between greenlets. If a native thread contends for one, either side may hang.
"""

import collections
import os
import sys
import threading
from collections.abc import Callable

from . import _forks

# The greenlet's polling interval. Waking it would need a descriptor, which a forked child's hub would watch too.
_EVERY = 0.05

_work: collections.deque[Callable[[], object]] = collections.deque()
_begun = False


def begin() -> None:
    """Start the greenlet, if it is needed and not running yet."""
    global _begun
    if _begun:
        return
    # Another thread may still be importing these modules.
    gevent_patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
    eventlet_patched = getattr(sys.modules.get("eventlet.patcher"), "is_monkey_patched", None)
    if gevent_patched is not None and gevent_patched("threading") and _in_main_thread():
        gevent = sys.modules["gevent"]
        # `ref=False` keeps this from holding the loop open, which would hang a program that waits for the loop to end.
        gevent.spawn_raw(_serve, lambda: gevent.sleep(_EVERY, ref=False))
        _begun = True
    elif eventlet_patched is not None and eventlet_patched("thread") and _in_main_thread():
        eventlet = sys.modules["eventlet"]
        eventlet.spawn_n(_serve, lambda: eventlet.sleep(_EVERY))
        _begun = True


def _in_main_thread() -> bool:
    """In a pool thread, the greenlet might never run again. After a fork, `threading` may still report the parent's main thread."""
    return threading.get_native_id() in (os.getpid(), threading.main_thread().native_id)


def has_greenlet() -> bool:
    """Whether `do` passes its work to a greenlet."""
    return _begun


def do(work: Callable[[], object]) -> None:
    """Queue `work` for the greenlet, or run it immediately if there is none."""
    if _begun:
        _work.append(work)
    else:
        work()


def catch_up() -> None:
    """Run the queued work in the calling greenlet."""
    while _work:
        _work.popleft()()


def _serve(sleep: Callable[[], object]) -> None:
    while True:
        sleep()
        catch_up()


def _forked() -> None:
    global _begun
    _begun = False
    _work.clear()


_forks.register(_forked)
