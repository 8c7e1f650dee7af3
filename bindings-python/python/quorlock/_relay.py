"""Lets a greenlet do what our own thread would, where gevent or eventlet has patched `threading`.

Locks are then made for greenlets, those of `logging` too. If a real thread meets a greenlet at one, either may wait for good.
"""

import collections
import os
import sys
import threading
from collections.abc import Callable

# How often the greenlet looks. To wake it would take a descriptor, which a forked child's hub would watch, too.
_EVERY = 0.05

_work: collections.deque[Callable[[], object]] = collections.deque()
_begun = False


def begin() -> None:
    """Starts that greenlet, if one is needed and there is none."""
    global _begun
    if _begun:
        return
    # Another thread may still be importing these modules.
    gevent_patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
    eventlet_patched = getattr(sys.modules.get("eventlet.patcher"), "is_monkey_patched", None)
    if gevent_patched is not None and gevent_patched("threading") and _in_main_thread():
        gevent = sys.modules["gevent"]
        # Not counted among what the loop runs for, or a program that waits for its end would wait for ever.
        gevent.spawn_raw(_serve, lambda: gevent.sleep(_EVERY, ref=False))
        _begun = True
    elif eventlet_patched is not None and eventlet_patched("thread") and _in_main_thread():
        eventlet = sys.modules["eventlet"]
        eventlet.spawn_n(_serve, lambda: eventlet.sleep(_EVERY))
        _begun = True


def _in_main_thread() -> bool:
    """In one of a pool the greenlet might never run again. After a fork `threading` may remember the parent's."""
    return threading.get_native_id() in (os.getpid(), threading.main_thread().native_id)


def has_greenlet() -> bool:
    """Whether `do` passes its work to a greenlet."""
    return _begun


def do(work: Callable[[], object]) -> None:
    """Soon by the greenlet, or here and now if there is none."""
    if _begun:
        _work.append(work)
    else:
        work()


def catch_up() -> None:
    """Does what is left, in the caller's greenlet."""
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


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_forked)
