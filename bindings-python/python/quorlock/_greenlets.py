"""Support for gevent and eventlet. A blocking call must let the other greenlets of its thread run, and the library's own thread must
be a native one although `threading` is patched.

Neither is imported here, because a program that has not imported them has no such greenlets. `Call.wait` calls `hub` only if
`greenlet`, which both use, is imported. Another thread may be in the middle of importing any of them, so a module
in `sys.modules` may still lack its attributes.
"""

import contextvars
import importlib
import importlib.util
import signal
import sys
import threading
import types
import weakref
from collections.abc import Callable
from typing import Any, TypeVar

from ._hosts import _forks, _relay
from ._interpreter import PatchSafeThread
from ._quorlock import Call, Queue

T = TypeVar("T")


class Hub:
    """Delivers results to the greenlets of one thread, through the hub that schedules them."""

    def __init__(self, new_event: Callable[[], tuple[Callable[[], object], Callable[[], object]]]) -> None:
        self.queue = Queue()
        self._new_event = new_event
        self._waiting = 0

    def busy(self, busy: bool) -> None:
        """Record whether any greenlet is waiting for a result."""

    def wait(self, call: Call[T]) -> T:
        """Return the call's result. If a kill, a timeout or Ctrl-C ends the wait first, cancel the call."""
        wait, tell = self._new_event()
        answer = Answer(tell)
        self._waiting += 1
        self.busy(True)
        try:
            call.start(self.queue, answer)
            wait()
            value: T = answer.get()
            return value
        except BaseException:
            if not answer.done():
                call.cancel()
            # The result may be a lease by now. Freeing it releases the lock, which must not wait until the traceback is freed.
            del answer
            raise
        finally:
            self._waiting -= 1
            self.busy(self._waiting > 0)


class Answer:
    """The minimal future that a `Queue` settles."""

    def __init__(self, tell: Callable[[], object]) -> None:
        self._tell = tell
        self._answers: list[Any] = []
        self._errors: list[BaseException] = []

    def done(self) -> bool:
        return bool(self._answers or self._errors)

    def set_result(self, values: list[Any]) -> None:
        self._answers = values
        self._tell()

    def set_exception(self, error: BaseException) -> None:
        self._errors.append(error)
        self._tell()

    def get(self) -> Any:
        if self._errors:
            raise self._errors.pop()
        return self._answers.pop()


class Gevent(Hub):
    def __init__(self, hub: Any) -> None:
        new = importlib.import_module("gevent.event").Event

        def new_event() -> tuple[Callable[[], object], Callable[[], object]]:
            event = new()
            return event.wait, event.set

        super().__init__(new_event)
        # `ref=False` keeps this from holding the loop open, which would hang a program that waits for the loop to end.
        self._watcher = hub.loop.io(self.queue.fileno(), 1, ref=False)
        self._watcher.start(self.queue.drain)

    def busy(self, busy: bool) -> None:
        if self._watcher.ref != busy:
            self._watcher.ref = busy


class Eventlet(Hub):
    def __init__(self, hub: Any) -> None:
        new = importlib.import_module("eventlet.event").Event

        def new_event() -> tuple[Callable[[], object], Callable[[], object]]:
            event = new()
            return event.wait, event.send

        super().__init__(new_event)
        drain = self.queue.drain
        hub.add(hub.READ, self.queue.fileno(), lambda _: drain(), lambda *_: None, lambda: None)


_hubs: weakref.WeakKeyDictionary[Any, Hub] = weakref.WeakKeyDictionary()


def hub() -> Hub | None:
    """Return the hub on which the calling greenlet waits, or None if no other greenlet could run meanwhile."""
    _relay.begin()  # the program may have monkey-patched since the client was created
    if (getcurrent := getattr(sys.modules.get("greenlet"), "getcurrent", None)) is None:
        return None
    get_hub = getattr(sys.modules.get("gevent._hub_local"), "get_hub_if_exists", None)
    if get_hub is not None and (found := get_hub()) is not None:
        return _known(found, Gevent) if getcurrent() is not found else None
    eventlet = getattr(sys.modules.get("eventlet.hubs"), "_threadlocal", None)
    if eventlet is not None and (found := getattr(eventlet, "hub", None)) is not None:
        return _known(found, Eventlet) if getcurrent() is not found.greenlet else None
    return None


def breathe() -> None:
    """Do nothing. Running any Python code makes the interpreter raise this thread's pending asynchronous exception."""


def _known(hub: Any, kind: Callable[[Any], Hub]) -> Hub:
    _forks.check()
    known = _hubs.get(hub)
    if known is None:
        known = _hubs[hub] = kind(hub)
    return known


# A hub that a forked child inherits gets a queue of its own there.
_forks.register(_hubs.clear)


def current() -> int:
    """Return the id of the calling greenlet, or else of the calling thread."""
    getcurrent = getattr(sys.modules.get("greenlet"), "getcurrent", None)
    return id(getcurrent()) if getcurrent is not None else threading.get_ident()


def start_thread(work: Callable[[], object], name: str) -> Callable[[float], object]:
    """Start a native thread, even if `threading` is patched. Return a function that joins it, with a timeout in seconds."""
    if sys.platform == "win32":
        return _start_thread(work, name)
    # The thread inherits the mask, so it never receives a signal that the program blocks in its own threads.
    previous = signal.pthread_sigmask(signal.SIG_BLOCK, ())
    try:
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        return _start_thread(work, name)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous)


def _start_thread(work: Callable[[], object], name: str) -> Callable[[float], object]:
    import _thread

    if isinstance(_thread.start_new_thread, types.BuiltinFunctionType):
        thread = PatchSafeThread(target=work, name=name, daemon=True)
        # On free-threaded Python, the thread would otherwise keep the caller's context variables, such as a request id.
        contextvars.Context().run(thread.start)
        return thread.join
    # Load an unpatched copy of `_thread`.
    spec = importlib.util.find_spec("_thread")
    assert spec is not None and spec.loader is not None
    unpatched: Any = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(unpatched)
    ended = unpatched.allocate_lock()
    ended.acquire()

    def run() -> None:
        try:
            threading.current_thread().name = name
            work()
        finally:
            ended.release()

    unpatched.start_new_thread(run, ())
    return lambda limit: ended.acquire(True, limit)
