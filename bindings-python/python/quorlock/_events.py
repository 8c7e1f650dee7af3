"""Brings the core's events to `logging.getLogger("quorlock")`.

The core's own threads never touch the interpreter; they leave events in a mailbox, which a thread of Python's own
empties. It starts with the first client of a process, and again with the first use in a forked child; it ends when all clients
are closed, as an interpreter beside others can only end without threads. What it gets is at least as grave as the logger's
level was when the last client was made.
"""

import atexit
import contextlib
import functools
import logging
import os
import sys
import threading
import weakref
from collections.abc import Callable
from typing import Protocol

from . import _greenlets, _observer
from ._hosts import _forks, _relay
from ._hosts._lazy_asyncio import asyncio
from ._quorlock import Client, Mailbox, Queue, begin_ending, in_main_interpreter, release_after_finalization
from ._quorlock import begin_fork, begin_handler, end_fork, end_handler


class HasNative(Protocol):
    _native: Client


_logger = logging.getLogger("quorlock")
_changing = threading.RLock()  # a signal handler or `__del__` may close a client on a thread that holds it
_join: Callable[[float], object] | None = None
_needs_fork_hooks = sys.platform != "win32"
_clients: weakref.WeakSet[HasNative] = weakref.WeakSet()
_retiring = threading.RLock()
retired: dict[str, tuple[int, int]] = {}
"""The calls and failures of garbage-collected clients, by server."""
retired_rate_limits: dict[int, float] = {}
"""The rate limit counters of garbage-collected clients, by their position in `RateLimitStats`."""
mailbox: Mailbox | None = None
woken: "dict[int, tuple[asyncio.AbstractEventLoop, Queue]]" = {}
"""Event loops that cannot watch a socket, by the key with which their queues wake the mailbox' thread."""


def listen(client: HasNative | None = None) -> None:
    """Makes events arrive, from the logger's level on; of a new client, until it is closed."""
    _forks.check()
    if client is not None:
        with _changing:
            _clients.add(client)
        weakref.finalize(client, _retire, client._native).atexit = False
    _relay.begin()
    start().listen(logging.DEBUG if _observer.current else _logger.getEffectiveLevel())


def clients() -> list[Client]:
    """All that the program has."""
    _forks.check()
    with _changing:
        return [client._native for client in _clients]


def _retire(client: Client) -> None:
    """Keeps the counters of a client that is garbage-collected, so that the totals do not fall."""
    _forks.check()
    with _retiring:
        for address, calls, failures in client.stats()[-1]:
            if calls:
                before = retired.get(address, (0, 0))
                retired[address] = before[0] + calls, before[1] + failures
        for place, count in enumerate(client.rate_limit_stats()):
            retired_rate_limits[place] = retired_rate_limits.get(place, 0) + count


def ensure_listening() -> None:
    """The same, unless this process does so already. Cheap."""
    if mailbox is None:
        listen()


def start() -> Mailbox:
    """The mailbox of this process, with a thread that empties it."""
    global mailbox, _join, _needs_fork_hooks
    _forks.check()
    with _changing:
        # A signal handler may have forked in the middle of this function, whose rest has then stored the parent's mailbox.
        if (current := mailbox) is not None and not current.inherited:
            return current
        # The newest hook runs first. So this one is registered late, or it could wait for a handler that another library's hook has blocked.
        if _needs_fork_hooks:
            os.register_at_fork(before=begin_fork, after_in_parent=end_fork)
            _needs_fork_hooks = False
        new = Mailbox()
        try:
            _join = _greenlets.start_thread(lambda: _run(new), "quorlock-events")
        except RuntimeError:  # there is none left, or the interpreter is ending: nobody would read it
            new.close()
        else:
            mailbox = new
        return new


def rest(limit: float = 0) -> None:
    """Ends the thread, unless a client is open or still closing, and waits for that as long as `limit`."""
    global mailbox
    _forks.check()
    with _changing:
        if (current := mailbox) is None or woken or not all(client._native.disconnected for client in _clients):
            return
        mailbox, join = None, _join
        current.close()
    if join is not None and threading.current_thread().name != "quorlock-events":
        join(limit)


def _run(mailbox: Mailbox) -> None:
    while (fetched := mailbox.fetch()) is not None:
        events, wakes = fetched
        for key in wakes:
            if (found := woken.get(key)) is not None:
                loop, queue = found
                with contextlib.suppress(RuntimeError):  # the loop is closed
                    loop.call_soon_threadsafe(queue.drain)
        for event in events:
            if mailbox.inherited:  # a handler has forked, and the remaining events are the parent's
                return
            begin_handler()
            try:
                _relay.do(functools.partial(_tell, *event))
            finally:
                end_handler()


def _tell(level: int, message: str, line: str, fields: list[tuple[str, str]]) -> None:
    if message == "ended" and (observer := _observer.current) is not None:
        try:
            observer.ended(dict(fields))
        except Exception:
            _logger.exception("telemetry has failed")
    _logger.log(level, "%s", line, extra={"quorlock": dict(fields)})


def _forked() -> None:
    global mailbox, _join, _changing, _retiring
    _retiring = threading.RLock()
    mailbox, _join, _changing = None, None, threading.RLock()
    woken.clear()


def _exit() -> None:
    # That what the program still holds ends with it is no news.
    start().close()
    if _join is not None:
        _join(0.2)
    _relay.catch_up()
    if in_main_interpreter():
        begin_ending(list(sys._current_frames()))
        # The core is not told of the exit on Windows, nor after an uncaught Ctrl-C, when Python ends by sending itself SIGINT.
        if sys.platform == "win32" or isinstance(getattr(sys, "last_value", None), KeyboardInterrupt):
            release_after_finalization()
    else:
        for client in list(_clients):
            client._native.close(0).wait()


def _finish_drains() -> None:
    """Let daemon threads finish their jobs if a signal handler has left a drain in the background."""
    for client in clients():
        if client.closed:
            client.wait_for_other_holders().wait()


_forks.register(_forked)
atexit.register(_exit)
atexit.register(_finish_drains)
