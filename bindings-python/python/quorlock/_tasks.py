"""What a suspended asyncio task is doing: which exceptions it handles, and which tasks it waits for.

asyncio has no interface for either, so this reads CPython's objects. Whatever it does not recognize counts as ordinary work, which
a loss cancels. It runs only after a loss.
"""

import asyncio
import gc
from collections.abc import Iterator
from typing import Any, TypeAlias, TypeGuard

Task: TypeAlias = asyncio.Task[Any]

_AWAITS = {"coroutine": "cr_await", "async_generator": "ag_await", "generator": "gi_yieldfrom"}
# These have no attribute for the coroutine or generator that they drive.
_WRAPPERS = {"async_generator_asend", "async_generator_athrow", "anext_awaitable", "coroutine_wrapper"}
# In newer versions, `TaskGroup.__aexit__` only calls `_aexit`.
_EXITS = {"__aexit__", "_aexit"}


def _coroutines(task: Task) -> Iterator[Any]:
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


def handled_exceptions(task: Task) -> Iterator[BaseException]:
    """Yield the exceptions for which the task is in an `except` or `finally` clause, or in an `__aexit__`."""
    for coroutine in _coroutines(task):
        # A coroutine's last referent is the exception that it handles. Its variables come earlier, and an exception that is merely
        # stored in one does not count. But a task group's `__aexit__` keeps the cancellation there while it waits for its tasks.
        referents = gc.get_referents(coroutine)
        for each in referents if coroutine.__name__ in _EXITS else referents[-1:]:
            if issubclass(type(each), BaseException):
                yield each


def driver_of(generator: Any) -> "Task | None":
    """Return the task that is running an async generator."""
    tasks = asyncio.all_tasks() if generator.ag_running else ()
    return next((task for task in tasks if generator in _coroutines(task)), None)


def waiter(task: Task) -> "asyncio.Future[Any] | None":
    """Return the future that the task waits for, or None if it is about to run."""
    return getattr(task, "_fut_waiter", None)


def reached_by_cancel(task: Task) -> "list[asyncio.Future[Any]]":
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


def is_task(value: object) -> TypeGuard[Task]:
    """Unlike `isinstance`, this also recognizes asyncio's pure Python tasks."""
    return hasattr(type(value), "get_coro") and hasattr(type(value), "cancelling")


def awaited_tasks(task: Task) -> list[Task]:
    """Return the tasks that the task waits for with `await`, `gather`, `wait`, `wait_for` or a TaskGroup."""
    found: list[Any] = reached_by_cancel(task)
    for coroutine in _coroutines(task):
        frame = getattr(coroutine, "cr_frame", None)
        if frame is not None and frame.f_globals.get("__name__") in ("asyncio.tasks", "asyncio.taskgroups"):
            for value in frame.f_locals.values():
                members = getattr(value, "_tasks", ()) if isinstance(value, asyncio.TaskGroup) else value
                found += members if isinstance(members, set) else [members]
    return [each for each in found if is_task(each) and each is not task]
