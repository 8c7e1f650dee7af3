"""Cancels a task until it has left the blocks whose leases are lost.

One `Task.cancel` is not enough, because a library can swallow it, as `asyncio.wait_for` does on Python 3.11. A task that is handling a
cancellation is cleaning up, and is left alone for as long as that takes.
"""

import asyncio
import logging
import weakref
from collections.abc import Iterable, Iterator
from typing import Protocol

from . import _tasks
from ._errors import LockLostError
from ._tasks import Task

_MESSAGE = "the quorlock lease was lost"
# Seconds until a cancellation is first repeated. With the default TTL and drift, an expired lease's lock stays taken for 0.3 s.
_GRACE = 0.25
# Seconds between checks. A busy loop can swallow most cancellations, so they must follow each other quickly.
INTERVAL = 0.02
# A block that still runs after this many seconds is logged, and checked less often.
_OVERDUE = 5.0
_OVERDUE_INTERVAL = 0.25

_logger = logging.getLogger("quorlock")
# By the ids of the task and of the cancellation in whose clean-up the blocks were entered. The value keeps both alive.
_shared: "weakref.WeakValueDictionary[tuple[int, int], Cancellation]" = weakref.WeakValueDictionary()


class LostBlock(Protocol):
    """A block whose lease is lost."""

    @property
    def names(self) -> list[str]:
        """The names of the lease's locks."""

    def is_running(self) -> bool:
        """Return whether a cancellation of the task would be raised inside the block."""


def _history(errors: Iterable[BaseException | None], stop: BaseException | None) -> Iterator[BaseException]:
    """Yield the errors and those that led to them, back to `stop`, without the cancellations that are over."""
    pending, seen = [(error, False) for error in errors], {id(stop)}
    while pending:
        error, is_over = pending.pop()
        if error is None or id(error) in seen:
            continue
        if not (is_over and isinstance(error, asyncio.CancelledError)):
            yield error
        seen.add(id(error))
        context = error.__context__
        # A timeout, an inner block and a task group each end their own cancellation by raising something else.
        if isinstance(error, BaseExceptionGroup):
            pending += [(each, False) for each in error.exceptions]
            pending.append((context, context is not None and context.args != (_MESSAGE,)))
        else:
            pending.append((context, isinstance(error, TimeoutError | LockLostError) and context is error.__cause__))


def is_cancellation(error: BaseException | None) -> bool:
    """Return whether `error` is only a cancellation, which `except*` may have wrapped."""
    if isinstance(error, BaseExceptionGroup):
        return all(is_cancellation(each) for each in error.exceptions)
    return isinstance(error, asyncio.CancelledError)


def cancel(block: LostBlock, task: Task, cancelling: int, handled: BaseException | None, *, shares: bool) -> "Cancellation":
    """Start cancelling `block`. `cancelling` and `handled` are the task's count of cancellations and its exception at the block's entry.

    An outage ends nested blocks together. They share one cancellation, so that none interrupts the clean-up that another has caused.
    """
    outer = next((each for each in _history([handled], None) if isinstance(each, asyncio.CancelledError)), None)
    key = id(task), id(outer)
    cancellation = _shared.get(key) if shares else None
    if cancellation is not None and cancellation.blocks:
        cancellation.blocks.append(block)
        return cancellation
    cancellation = Cancellation(block, task, cancelling, outer)
    if shares:
        _shared[key] = cancellation
    cancellation.check()
    return cancellation


class Cancellation:
    """The repeated cancellation of one task, and of the tasks to which it passes the cancellation on."""

    def __init__(self, block: LostBlock, task: Task, cancelling: int, outer: BaseException | None) -> None:
        self.blocks = [block]
        self._names = block.names
        self._task = task
        self._loop = task.get_loop()
        self._outer = outer
        # The parts of `task.cancelling()` that are ours, and that were there before.
        self._requests = 0
        self._baseline = cancelling
        # When each task may be cancelled again.
        self._due = {task: self._loop.time()}
        self._overdue_at: float | None = self._loop.time() + _OVERDUE
        self._reported_loss: BaseException | None = None

    def leave(self, block: LostBlock) -> bool:
        """End the block's part. Return True if the cancellation ends here, because nothing else has cancelled the task."""
        self.blocks.remove(block)
        if self.blocks or asyncio.current_task() is not self._task:
            return False
        for _ in range(self._requests):
            self._task.uncancel()
        return self._requests > 0 and self._task.cancelling() <= self._baseline

    def check(self) -> None:
        """Cancel the tasks that are still working, and schedule the next check."""
        now = self._loop.time()
        # A child can outlive the block, because `gather` raises as soon as one of its tasks is cancelled.
        self._due = {task: due for task, due in self._due.items() if not task.done() and (self.blocks if task is self._task else task.cancelling())}
        if not self._due:
            return
        has_spread = self.cancel_block()
        for task, due in [*self._due.items()]:
            if task is not self._task and now >= due and not self._is_cleaning_up(task):
                task.cancel(_MESSAGE)
            for child in _tasks.awaited_tasks(task):
                # A task group cancels its tasks only once. A task that nobody has cancelled is shielded, or is part of the clean-up.
                if child not in self._due and child.cancelling() and not child.done():
                    self._due[child] = now + _GRACE
                    has_spread = True
        if self._overdue_at is not None and now >= self._overdue_at:
            self._overdue_at = None
            _logger.warning(
                "a block still runs %g s after its lease on %r was lost: it ignores CancelledError, or its clean-up is slow", _OVERDUE, self._names[0]
            )
        if has_spread:
            # The tasks' next steps show to whom they pass the cancellation on.
            self._loop.call_soon(self.check)
        else:
            self._loop.call_later(_OVERDUE_INTERVAL if self._overdue_at is None else INTERVAL, self.check)

    def cancel_block(self) -> bool:
        """Cancel the block's own task if that is due. Return True if it was the first time."""
        task, now = self._task, self._loop.time()
        if task not in self._due or now < self._due[task] or not any(block.is_running() for block in self.blocks):
            return False
        if (self._requests or task.cancelling() > self._baseline) and self._is_cleaning_up(task):
            return False
        # No cancellation is under way, so the rest of the count is stale. Before Python 3.13, a failed task group can leave it raised.
        self._baseline = task.cancelling() - self._requests
        self._requests += 1
        task.cancel(_MESSAGE)
        if self._requests == 1:
            self._due[task] = now + _GRACE
        return self._requests == 1

    def _is_cleaning_up(self, task: Task) -> bool:
        """Return whether cancelling the task would interrupt its own clean-up, or that of a task that it awaits."""
        for future in _tasks.reached_by_cancel(task):
            if _tasks.is_about_to_raise_cancellation(future):
                return True
            if _tasks.is_task(future) and any(map(self._ends_block, _history(_tasks.handled_exceptions(future), self._outer))):
                return True
        return False

    def _ends_block(self, error: BaseException) -> bool:
        # After a swallowed cancellation, `ensure_held` can end the block instead. That counts once, or a retry loop would never end.
        if self._requests and self._reported_loss is None and isinstance(error, LockLostError) and error.name in self._names:
            self._reported_loss = error
        return isinstance(error, asyncio.CancelledError) or error is self._reported_loss
