"""Reads CPython's internals where Python has no interface. Check this module first for a new version of Python.

| What is read | By | Purpose |
|---|---|---|
| Bytecode and its source positions | `is_managed_entry`, `source_range` | Pair the entry and exit of a `with` statement. |
| `ExitStack._exit_callbacks` | `origin`, `entering_stack`, `task_in_stack` | Find the stack, and the task, that will end a block. |
| The loop's `_asyncgens` | `iterated_generator` | Cancel a generator's block only while the generator runs. |
| The frame of `_WorkItem.run` | `executor_call` | Keep a pool's call out of an earlier call's reentrant lease. |
| The arguments of frames | `in_signal_handler` | Keep `close` from waiting for the code that a signal interrupted. |
| `Thread._context` | `inherited` | Keep a new thread from passing for its creator, who holds a lease. |
| `Thread._delete` | `PatchSafeThread` | End a thread without an error after monkey-patching. |
| What coroutines and greenlets refer to | `handled_exceptions` | Do not cancel a task again while it cleans up. |
| The chain of awaits | `driver_of` | Find a generator's task. |
| `_fut_waiter`, `_children`, `_tasks` | `waiter`, `reached_by_cancel`, `awaited_tasks` | Follow a cancellation to other tasks. |
| `_must_cancel`, `_cancel_requested` | `is_about_to_raise_cancellation` | Do not repeat a cancellation that is on its way. |

A few short reads stay with their callers, mostly because a wrapper would add a call to every acquire:

- `__enter__` and `__exit__` get their caller from `sys._getframe`. `_blocks` compares frames by `f_code` and `f_lasti`.
- `asyncio._get_running_loop` finds the running loop without raising an exception.
- `_body.has_run` recognizes unfinished work by `cr_code`, a context manager's `gen` and a future's `_asyncio_future_blocking`.
- `_events` passes the threads in `sys._current_frames` to the native module at exit.
"""

import dis
import functools
import gc
import inspect
import itertools
import logging
import signal
import sys
import threading
import weakref
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, suppress
from contextvars import Context, ContextVar
from types import AsyncGeneratorType, CodeType, FrameType, SimpleNamespace
from typing import Any, TypeAlias, TypeGuard

from ._errors import InternalError
from ._hosts._lazy_asyncio import asyncio

Origin: TypeAlias = weakref.ref[object] | tuple[int, CodeType, int] | None
"""An ExitStack's callbacks, or the id, code and position of a frame."""

THREADS_INHERIT = bool(sys.flags.thread_inherit_context)
"""Whether a new thread starts with a copy of its creator's context, as on free-threaded Python or with `-X thread_inherit_context=1`."""

_FORWARDERS = frozenset(["__enter__", "__exit__", "__aenter__", "__aexit__", "enter_context", "enter_async_context"])
_SKIPPED = frozenset(["EXTENDED_ARG", "PUSH_NULL"])
_EMPTY = Context()
_probe: ContextVar[object] = ContextVar("quorlock probe")
_AWAITS = {"coroutine": "cr_await", "async_generator": "ag_await", "generator": "gi_yieldfrom"}
# These have no attribute for the coroutine or generator that they drive.
_WRAPPERS = {"async_generator_asend", "async_generator_athrow", "anext_awaitable", "coroutine_wrapper"}
# `TaskGroup.__aexit__` only calls `_aexit`.
_EXITS = {"__aexit__", "_aexit"}
# The number of a type's `tp_traverse` slot in the stable ABI.
_TP_TRAVERSE = 71


# Blocks: Python tells a context manager neither who enters it, nor which entry an exit belongs to.


def _is_managed_entry(code: CodeType, position: int) -> bool:
    if code in (ExitStack.enter_context.__code__, AsyncExitStack.enter_async_context.__code__):
        return True
    recent = [(each.opname, each.arg) for each in dis.get_instructions(code) if each.offset <= position and each.opname not in _SKIPPED][-3:]
    # `with` and `async with`.
    return recent[1:] == [("LOAD_SPECIAL", 0), ("CALL", 0)] or recent[0] == ("GET_AWAITABLE", 1)


is_managed_entry: Callable[[CodeType, int], bool] = functools.lru_cache(maxsize=256)(_is_managed_entry)


class _Sample:
    """Records whether the statements that enter it are recognized."""

    is_recognized = True

    async def enter(self) -> None:
        async with self:
            with self:
                pass

    def _check(self, caller: FrameType) -> None:
        self.is_recognized &= is_managed_entry(caller.f_code, caller.f_lasti)

    def __enter__(self) -> None:
        self._check(sys._getframe(1))

    async def __aenter__(self) -> None:
        self._check(sys._getframe(1))

    def __exit__(self, *_: object) -> None: ...
    async def __aexit__(self, *_: object) -> None: ...


def _recognizes_with_statements() -> bool:
    """Return whether `is_managed_entry` knows this Python's bytecode, and warn if not. The wheel installs on every future version."""
    sample = _Sample()
    with suppress(StopIteration):
        sample.enter().send(None)
    if not sample.is_recognized:
        logging.getLogger("quorlock").warning(
            "cannot recognize `with` statements on Python %d.%d, so blocks that share a lock object keep their leases until all have ended: "
            "upgrade quorlock, or create a lock object for each block",
            *sys.version_info[:2],
        )
    return sample.is_recognized


recognizes_with_statements: Callable[[], bool] = functools.cache(_recognizes_with_statements)


def source_range(code: CodeType, position: int) -> object:
    return next(itertools.islice(code.co_positions(), position // 2, None))


def origin(caller: FrameType | None) -> Origin:
    """Return the ExitStack or `with` statement for which `caller` enters or exits a lock, or None if it acts for itself."""
    frame = caller
    if frame is not None and frame.f_code.co_name not in _FORWARDERS:
        # An adapter's `__enter__` may go through a method such as `acquire`. What contextlib calls is a generator or an unrelated callback.
        frame = frame.f_back
        if frame is None or frame.f_code.co_name not in _FORWARDERS or frame.f_globals.get("__name__") == "contextlib":
            return None
    while frame is not None and frame.f_code.co_name in _FORWARDERS:
        if frame.f_globals.get("__name__") == "contextlib":
            # The callbacks identify a stack even after `pop_all`, which moves them to a new one.
            callbacks = getattr(frame.f_locals.get("self"), "_exit_callbacks", None)
            return None if callbacks is None else weakref.ref(callbacks)
        frame = frame.f_back
    return None if frame is None else (id(frame), frame.f_code, frame.f_lasti)


def entering_stack(frame: FrameType | None) -> "weakref.ref[object] | None":
    """Return the callbacks of the AsyncExitStack for which `frame` enters a block, directly or through other context managers."""
    while frame is not None and (frame.f_code.co_name == "__aenter__" or frame.f_code.co_flags & inspect.CO_ASYNC_GENERATOR):
        frame = frame.f_back
    if frame is None or frame.f_code is not AsyncExitStack.enter_async_context.__code__:
        return None
    # The callbacks identify a stack even after `pop_all`, which moves them to a new one.
    callbacks = getattr(frame.f_locals["self"], "_exit_callbacks", None)
    return None if callbacks is None else weakref.ref(callbacks)


def iterated_generator(frame: FrameType, loop: "asyncio.AbstractEventLoop") -> "weakref.ref[AsyncGeneratorType[Any, Any]] | None":
    """The async generator in which the block is, if its caller iterates over it: then what cancels the caller may not pass through the
    block. It does if the generator is a context manager."""
    caller = frame.f_back
    if not frame.f_code.co_flags & inspect.CO_ASYNC_GENERATOR or (caller and caller.f_globals.get("__name__") == "contextlib"):
        return None
    return next((weakref.ref(each) for each in getattr(loop, "_asyncgens", ()) if each.ag_frame is frame), None)


# Threads: one thread can serve unrelated callers, which must not share leases.


def executor_call() -> object:
    """Return the ThreadPoolExecutor work item that the caller runs in, or None."""
    if (module := sys.modules.get("concurrent.futures.thread")) is None:
        return None
    namespace = vars(module)
    # Another thread may still be importing the module, which defines the executor last.
    if "ThreadPoolExecutor" in namespace and not hasattr(namespace.get("_WorkItem"), "run"):
        raise InternalError(
            "reentrant=True cannot tell the calls of a ThreadPoolExecutor apart, because this Python has no "
            "concurrent.futures.thread._WorkItem.run: pass the outer lease as within= instead"
        )
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        if frame.f_globals is namespace and frame.f_code.co_qualname == "_WorkItem.run":
            return frame.f_locals["self"]
        frame = frame.f_back
    return None


def in_signal_handler() -> bool:
    """Return whether a signal handler is running. This decides only whether `close` waits, and never frees a lock.

    A handler is recognized by its code, or by its argument: the frame that it has interrupted. It may have uninstalled
    itself, or deleted that argument.
    """
    handlers = (signal.getsignal(number) for number in signal.valid_signals())
    codes = [getattr(getattr(handler, "func", handler), "__code__", None) for handler in handlers if callable(handler)]
    frame = sys._getframe(1)
    while (interrupted := frame.f_back) is not None:
        code = frame.f_code
        if code in codes:
            return True
        # Reading a frame's variables keeps them alive until it returns, so skip those that cannot be a handler.
        if code.co_argcount >= 2 or code.co_flags & inspect.CO_VARARGS:
            names, varargs, _, values = inspect.getargvalues(frame)
            rest = values.get(varargs) if varargs else None
            if any(value is interrupted for value in (*map(values.get, names), *(rest if isinstance(rest, tuple) else ()))):
                return True
        frame = interrupted
    return False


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


class PatchSafeThread(threading.Thread):
    # After a fork, gevent marks every other thread as done through this. Its fallback fails on a thread from before the patch.
    _DummyThread__ghandle = SimpleNamespace(_set_done=lambda **_: None)

    def _delete(self) -> None:
        # If the program has monkey-patched since this thread started, `threading` no longer finds it by its id.
        with suppress(KeyError):
            super()._delete()  # type: ignore[misc]


# Tasks: asyncio does not report which exceptions a suspended task handles, or which tasks it waits for.
# These functions run only after a loss. Whatever they do not recognize counts as ordinary work, which the loss cancels.


def _coroutines(task: "asyncio.Task[Any]") -> Iterator[Any]:
    """Yield the task's coroutine, the one that it awaits, and so on."""
    link: object = task.get_coro()
    while True:
        kind = type(link).__name__
        if kind in _AWAITS:
            yield link
            link = getattr(link, _AWAITS[kind], None)
        elif kind in _WRAPPERS:
            link = next(iter(gc.get_referents(link)), None)
        else:
            return


def _greenlet_referents(values: list[object]) -> list[object]:
    """Return what the greenlets among `values` refer to, which includes the exception that each handles but not its variables."""
    try:
        import ctypes

        kind = sys.modules["greenlet"].greenlet
        get_slot = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.py_object, ctypes.c_int)(("PyType_GetSlot", ctypes.pythonapi))
    except (ImportError, KeyError, AttributeError):
        return []
    found: list[object] = []

    def visit(referent: object, _: object) -> int:
        found.append(referent)
        return 0

    # This is what `gc.get_referents` does, but that skips a greenlet that has not finished.
    visitor = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.py_object, ctypes.c_void_p)
    if address := get_slot(kind, _TP_TRAVERSE):
        traverse = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.py_object, visitor, ctypes.c_void_p)(address)
        for value in values:
            if issubclass(type(value), kind):
                traverse(value, visitor(visit), None)
    return found


def _variables(coroutine: Any) -> list[object]:
    """Return the values of the variables to which a coroutine refers directly, and not through a cell."""
    frame = getattr(coroutine, _AWAITS[type(coroutine).__name__][:2] + "_frame", None)
    if frame is None:
        return []
    code, values = frame.f_code, frame.f_locals
    return [values.get(name) for name in code.co_varnames if name not in code.co_cellvars]


def handled_exceptions(task: "asyncio.Task[Any]") -> Iterator[BaseException]:
    """Yield the exceptions for which the task is in an `except` or `finally` clause, or in an `__aexit__`."""
    for coroutine in _coroutines(task):
        # A coroutine refers to the exception of each handler that it is in. An exception that is merely stored in a variable
        # does not count. But a task group's `__aexit__` keeps the cancellation there while it waits for its tasks.
        referents = gc.get_referents(coroutine)
        if coroutine.__name__ == "greenlet_spawn":  # SQLAlchemy runs blocking code, and its handlers, in a greenlet.
            referents = _greenlet_referents(referents)
        errors = [each for each in referents if issubclass(type(each), BaseException)]
        is_plain = errors and coroutine.__name__ not in _EXITS and coroutine.__name__ != "greenlet_spawn"
        stored = Counter(map(id, _variables(coroutine) if is_plain else ()))
        for error in errors:
            stored[id(error)] -= 1
            if stored[id(error)] < 0:
                yield error


def driver_of(generator: Any) -> "asyncio.Task[Any] | None":
    """Return the task that is running an async generator."""
    tasks = asyncio.all_tasks() if generator.ag_running else ()
    return next((task for task in tasks if generator in _coroutines(task)), None)


def task_in_stack(callbacks: object) -> "asyncio.Task[Any] | None":
    """Return the task that is in the `async with` statement of the AsyncExitStack that has these callbacks."""
    for task in asyncio.all_tasks():
        for coroutine in _coroutines(task):
            # The statement keeps the stack's `__aexit__`, followed by its `self`.
            for function, stack in itertools.pairwise(gc.get_referents(coroutine)):
                if function is AsyncExitStack.__aexit__ and getattr(stack, "_exit_callbacks", None) is callbacks:
                    return task
    return None


def waiter(task: "asyncio.Task[Any]") -> "asyncio.Future[Any] | None":
    """Return the future that the task waits for, or None if it is about to run."""
    return getattr(task, "_fut_waiter", None)


def after_next_step(task: "asyncio.Task[Any]", callback: Callable[[object], None]) -> None:
    """Call `callback` as soon as the task has run again."""
    if (future := waiter(task)) is None:
        task.get_loop().call_soon(callback, None)
    else:
        future.add_done_callback(callback)


def reached_by_cancel(task: "asyncio.Task[Any]") -> "list[asyncio.Future[Any]]":
    """Return the task, and the futures and tasks to which its `cancel` is passed on through `await` and `gather`."""
    found: dict[asyncio.Future[Any], None] = {}
    pending: list[Any] = [task]
    while pending:
        if (future := pending.pop()) is not None and future not in found:
            found[future] = None
            pending += [waiter(future), *(child for child in getattr(future, "_children", ()) if not child.done())]
    return [*found]


def is_about_to_raise_cancellation(future: "asyncio.Future[Any]") -> bool:
    """Return whether a cancellation only needs the event loop to deliver it."""
    if getattr(future, "_cancel_requested", False):
        return future.done() or all(child.done() for child in getattr(future, "_children", ()))
    return future.cancelled() or bool(getattr(future, "_must_cancel", False))


def is_task(value: object) -> "TypeGuard[asyncio.Task[Any]]":
    """Unlike `isinstance`, this also recognizes asyncio's pure Python tasks."""
    return hasattr(type(value), "get_coro") and hasattr(type(value), "cancelling")


def awaited_tasks(task: "asyncio.Task[Any]") -> "list[asyncio.Task[Any]]":
    """Return the tasks that the task waits for with `await`, `gather`, `wait`, `wait_for` or a TaskGroup."""
    found: list[Any] = reached_by_cancel(task)
    for coroutine in _coroutines(task):
        frame = getattr(coroutine, "cr_frame", None)
        if frame is not None and frame.f_globals.get("__name__") in ("asyncio.tasks", "asyncio.taskgroups"):
            for value in frame.f_locals.values():
                members = getattr(value, "_tasks", ()) if isinstance(value, asyncio.TaskGroup) else value
                found += members if isinstance(members, set) else [members]
    return [each for each in found if is_task(each) and each is not task]


def descendants(task: "asyncio.Task[Any]") -> "set[asyncio.Task[Any]]":
    """Return the tasks that the task waits for, those that they wait for, and so on."""
    found, pending = {task}, [task]
    while pending:
        children = {each for each in awaited_tasks(pending.pop()) if each not in found and not each.done()}
        found |= children
        pending += children
    return found - {task}
