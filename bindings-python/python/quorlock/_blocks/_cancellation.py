"""Cancels a task until it has left the blocks whose leases are lost.

One `Task.cancel` is not enough, because a library can swallow it. A task is cleaning up, and is left alone, for as long as it has handled a
cancellation without a break since ours. So a handler that began before the loss is not spared, and neither is one that begins after the
task has gone back to work.

Code that follows the program's own `except CancelledError` may be either work or clean-up, so it gets a longer grace period.
"""

import logging
import math
import weakref
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, Protocol

from .. import _interpreter
from .._errors import LockLostError
from .._hosts._lazy_asyncio import asyncio

_MESSAGE = "the quorlock lease was lost"
# Seconds until a cancellation is first repeated.
_GRACE = 5.0
# Seconds between checks. A busy loop can swallow most cancellations, so they must follow each other quickly.
INTERVAL = 0.02
# A task that returns to its work from this many handlers is a retry loop, which only a cancellation in the handler ends.
_MAX_RETRIES = 3
# A block that still runs after this many seconds is logged. As long after its grace period, it is checked less often.
_OVERDUE = 5.0
_OVERDUE_INTERVAL = 0.25

_logger = logging.getLogger("quorlock")
# By the ids of the task and of the cancellation in whose clean-up the blocks were entered. The value keeps both alive.
_shared: "weakref.WeakValueDictionary[tuple[int, int], Cancellation]" = weakref.WeakValueDictionary()
# The tasks to which a lost block has passed its cancellation on, for as long as it watches them.
_children: "weakref.WeakSet[asyncio.Task[Any]]" = weakref.WeakSet()


class LostBlock(Protocol):
    """A block whose lease is lost."""

    @property
    def names(self) -> list[str]:
        """The names of the lease's locks."""

    def is_running(self) -> bool:
        """Return whether a cancellation of the task would be raised inside the block."""


def _history(errors: Iterable[BaseException | None], stop: BaseException | None) -> Iterator[BaseException]:
    """Yield the errors and those that led to them, back to `stop`, without the cancellations that are over."""
    pending, seen = [(error, False) for error in errors], set()
    while pending:
        error, is_over = pending.pop()
        if error is None or error is stop or (id(error), is_over) in seen:
            continue
        seen.add((id(error), is_over))
        if not is_over or error.args == (_MESSAGE,):
            yield error
        # A task group, an inner block and a timeout each end a cancellation by raising something else.
        if isinstance(error, BaseExceptionGroup):
            pending += [(each, is_over) for each in error.exceptions]
        elif not (isinstance(error, LockLostError) and error.__context__ is error.__cause__):
            pending.append((error.__context__, is_over or isinstance(error, TimeoutError)))


def cancel(block: LostBlock, task: "asyncio.Task[Any]", cancelling: int, handled: BaseException | None, *, shares: bool) -> "Cancellation":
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

    def __init__(self, block: LostBlock, task: "asyncio.Task[Any]", cancelling: int, outer: BaseException | None) -> None:
        self.blocks = [block]
        self._names = block.names
        self._task = task
        self._loop = task.get_loop()
        self._outer = outer
        # The parts of `task.cancelling()` that are ours, and that were there before.
        self._requests = 0
        self._baseline = cancelling
        # The tasks to cancel, and when the grace period began for all of them.
        self._targets = {task}
        self._cancelled_at = -math.inf
        # The tasks that the block waited for when it was cancelled, with their counts of cancellations.
        self._awaited: dict[asyncio.Task[Any], int] = {}
        # The exceptions that were being handled when we cancelled, by id.
        self._earlier: dict[int, BaseException] = {}
        # The tasks that have gone back to work since we last cancelled them.
        self._resumed: set[asyncio.Task[Any]] = set()
        # The tasks that were seen handling our latest cancellation, and how often each has gone back to work after that.
        self._spared: set[asyncio.Task[Any]] = set()
        self._retries: Counter[asyncio.Task[Any]] = Counter()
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
        self._follow_abandoned()
        _children.difference_update(self._targets - {self._task})
        self._targets = {task for task in self._targets if not task.done() and (self.blocks if task is self._task else task.cancelling())}
        self._resumed &= self._targets
        if not self._targets:
            return
        self.cancel_block()
        for task in [*self._targets]:
            if task is not self._task:
                _children.add(task)
                if self._is_due() and not self._is_cleaning_up(task):
                    self._cancel(task)
            self._follow(_interpreter.awaited_tasks(task))
        if self._overdue_at is not None and now >= self._overdue_at:
            self._overdue_at = None
            _logger.warning(
                "a block still runs %g s after its lease on %r was lost: it ignores CancelledError, or its clean-up is slow", _OVERDUE, self._names[0]
            )
        is_stuck = self._overdue_at is None and now >= self._cancelled_at + _GRACE + _OVERDUE
        self._loop.call_later(_OVERDUE_INTERVAL if is_stuck else INTERVAL, self.check)

    def _is_due(self) -> bool:
        return self._loop.time() >= self._cancelled_at + _GRACE

    def cancel_block(self) -> None:
        """Cancel the block's own task if that is due."""
        task, now = self._task, self._loop.time()
        if task not in self._targets or not self._is_due() or not any(block.is_running() for block in self.blocks):
            return
        is_first = self._requests == 0
        others = task.cancelling() - self._requests
        # In an outage, the loss of a parent's lease may have cancelled this block already.
        if (not is_first or (task in _children and others > self._baseline)) and self._is_cleaning_up(task):
            return
        # Each cancellation that is under way has its exception. The rest of the count is stale.
        under_way = len({each for _, each in self._exceptions(task) if isinstance(each, asyncio.CancelledError)})
        self._baseline = max(min(self._baseline, others), others - under_way)
        descendants = _interpreter.descendants(task)
        self._awaited = {each: each.cancelling() for each in descendants}
        if is_first:
            self._cancelled_at = now
            self._earlier = {id(error): error for each in (task, *descendants) for error in _history(_interpreter.handled_exceptions(each), None)}
        self._requests += 1
        self._cancel(task)
        if is_first:
            self._watch(task)

    def _cancel(self, task: "asyncio.Task[Any]") -> None:
        self._earlier.update((id(error), error) for handler, error in self._exceptions(task) if handler is not None)
        self._resumed.difference_update(_interpreter.reached_by_cancel(task))
        task.cancel(_MESSAGE)

    def _follow(self, tasks: "Iterable[asyncio.Task[Any]]") -> None:
        """Add the tasks to which the cancellation was passed on. A task group, for example, cancels its tasks only once."""
        # A task that nobody has cancelled is shielded, or is part of the clean-up.
        new = [task for task in tasks if task not in self._targets and task.cancelling() and not task.done()]
        self._targets.update(new)
        _children.update(new)
        for task in new:
            self._watch(task)

    def _follow_abandoned(self) -> None:
        # A child can outlive the block: `gather` raises as soon as one task is cancelled, and a clean-up may cancel without waiting.
        self._follow((task for task, count in self._awaited.items() if task.cancelling() > count))

    def _watch(self, task: "asyncio.Task[Any]", *, has_run: bool = False) -> None:
        """Look at the task after each of its steps, because a timer would miss a short return to work."""
        if task is self._task:
            self._follow_abandoned()
        if task.done() or task not in self._targets or (task is self._task and not self.blocks):
            return
        # Before its step, the cancellation may still be on its way to the task.
        errors = _history(_interpreter.handled_exceptions(task), self._outer) if has_run else (each for _, each in self._exceptions(task))
        if not any(isinstance(each, asyncio.CancelledError) and id(each) not in self._earlier for each in errors):
            self._resumed.add(task)
        _interpreter.after_next_step(task, lambda _: self._watch(task, has_run=True))
        self._follow(_interpreter.awaited_tasks(task))

    def _exceptions(self, task: "asyncio.Task[Any]") -> Iterator[tuple[object, BaseException]]:
        """Yield what the task, and those that its `cancel` would reach, are handling or are about to raise, with the task that handles it."""
        for future in _interpreter.reached_by_cancel(task):
            if _interpreter.is_about_to_raise_cancellation(future):
                yield None, asyncio.CancelledError()
            if _interpreter.is_task(future):
                yield from ((future, each) for each in _history(_interpreter.handled_exceptions(future), self._outer))

    def _is_cleaning_up(self, task: "asyncio.Task[Any]") -> bool:
        """Return whether cancelling the task would interrupt its own clean-up, or that of a task that it awaits."""
        error = next((each for handler, each in self._exceptions(task) if id(each) not in self._earlier and self._ends_block(handler, each)), None)
        if error is not None and self._retries[task] < _MAX_RETRIES:
            if error.args == (_MESSAGE,):
                self._spared.add(task)
            return True
        if task in self._spared:
            self._spared.remove(task)
            self._retries[task] += 1
        return False

    def _ends_block(self, handler: object, error: BaseException) -> bool:
        # After a swallowed cancellation, `ensure_held` can end the block instead. That counts once, or a retry loop would never end.
        if self._requests and self._reported_loss is None and isinstance(error, LockLostError) and error.name in self._names:
            self._reported_loss = error
        # A task that is no target has not received our cancellation, unless another lost block has passed its own on.
        has_received = handler is None or (handler not in self._resumed and (handler in self._targets or handler in _children))
        return (has_received and isinstance(error, asyncio.CancelledError)) or error is self._reported_loss
