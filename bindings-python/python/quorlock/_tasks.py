"""What a suspended asyncio task is doing: which exceptions it handles, and which tasks it waits for.

asyncio has no interface for either, so this reads CPython's objects. Whatever it does not recognize counts as ordinary work, which
a loss cancels. It runs only after a loss.
"""

import gc
import itertools
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack
from types import MethodType
from typing import Any, TypeGuard

from ._lazy_asyncio import asyncio

GROUPS_LEAK_CANCELLATIONS = sys.version_info < (3, 13)
"""Whether a TaskGroup leaves its parent's `cancelling()` raised if a task fails while `__aexit__` waits."""

WAIT_FOR_SWALLOWS_CANCELLATIONS = sys.version_info < (3, 12)
"""Whether a cancelled `wait_for` returns normally if its result has just arrived."""

_AWAITS = {"coroutine": "cr_await", "async_generator": "ag_await", "generator": "gi_yieldfrom"}
# These have no attribute for the coroutine or generator that they drive.
_WRAPPERS = {"async_generator_asend", "async_generator_athrow", "anext_awaitable", "coroutine_wrapper"}
# In newer versions, `TaskGroup.__aexit__` only calls `_aexit`.
_EXITS = {"__aexit__", "_aexit"}
# The number of a type's `tp_traverse` slot in the stable ABI.
_TP_TRAVERSE = 71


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


def innermost_name(task: "asyncio.Task[Any]") -> str | None:
    """Return the qualified name of the coroutine in which the task is suspended."""
    return next((each.__qualname__ for each in reversed([*_coroutines(task)])), None)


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
            # The statement keeps the stack's `__aexit__`: as a bound method, or since Python 3.14 as the function and its `self`.
            for value, following in itertools.pairwise([*gc.get_referents(coroutine), None]):
                function, stack = (value.__func__, value.__self__) if type(value) is MethodType else (value, following)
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


def has_cancelled_parent(group: "asyncio.TaskGroup") -> bool:
    return bool(getattr(group, "_parent_cancel_requested", False))


def exiting_group(task: "asyncio.Task[Any]") -> "asyncio.TaskGroup | None":
    """Return the task group in whose `__aexit__` the task waits, unless it has already cancelled the task."""
    for coroutine in _coroutines(task):
        if getattr(coroutine, "cr_code", None) is asyncio.TaskGroup.__aexit__.__code__:
            group: asyncio.TaskGroup = coroutine.cr_frame.f_locals["self"]
            return None if has_cancelled_parent(group) else group
    return None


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
