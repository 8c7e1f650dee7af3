"""A block under a lease in asyncio: cancelled when the lease is lost, with a release at its end."""

import sys
from types import FrameType
from typing import Any

from . import _interpreter, _observer, _quorlock
from ._blocks import _cancellation, _helper_tasks
from ._errors import QuorlockError, UnavailableError, attach, stands_for_loss
from ._hosts._lazy_asyncio import asyncio
from ._loop import queue_of, run


class Scope:
    """From entering a block to leaving it, in one task. Cancels as asyncio.timeout does: a cancellation by somebody
    else is told apart by the task's count of them, and goes on."""

    __slots__ = ("_cancellation", "_cancelling", "_code", "_generator", "_handled", "_left", "_native", "_open", "_stack", "_task")

    def __init__(self, native: _quorlock.Lease, frame: FrameType, task: "asyncio.Task[Any] | None") -> None:
        if task is None:
            raise RuntimeError("a lease can only be entered inside a task")
        self._native = native
        self._task = task
        self._cancelling = task.cancelling()
        self._handled = sys.exception()
        self._cancellation: _cancellation.Cancellation | None = None
        loop = task.get_loop()
        self._generator = _interpreter.iterated_generator(frame, loop)
        self._left = False
        self._code, self._stack = frame.f_code, _interpreter.entering_stack(frame)
        self._open = _helper_tasks.open_blocks(task)
        if self._generator is None:
            self._open.add(self)
        # Few leases are lost, so the scope takes the place of a future, which would cost more than all else here.
        native.watch(queue_of(loop), self)

    def done(self) -> bool:
        return self._left

    def set_result(self, _reason: list[str]) -> None:
        self._task.get_loop().call_soon(self._on_lost)

    @property
    def names(self) -> list[str]:
        return self._native.names

    def is_running(self) -> bool:
        if self._left or self._generator is None:
            return not self._left
        # Cancelled outside of the generator, the task would end without a word of the loss.
        generator = self._generator()
        return generator is not None and generator.ag_running

    def was_cancelled(self) -> bool:
        """Return whether the task may have been cancelled in the block. `leave` decides by whom."""
        return self._task.cancelling() > self._cancelling

    def on_task_done(self) -> None:
        if self._cancellation is not None:
            self._on_lost()
        elif self._stack is None and self._native.held:
            _helper_tasks.warn(self.names[0], once_for=self._code)

    def _on_lost(self, _: object = None) -> None:
        task, generator = self._task, None if self._generator is None else self._generator()
        if self._left or (generator is None and self._generator is not None):
            return
        if task.done() and generator is None:
            # Only a loss justifies a search of all tasks.
            callbacks = None if self._stack is None else self._stack()
            if callbacks is None or (owner := _interpreter.task_in_stack(callbacks)) is None:
                _helper_tasks.warn(self.names[0])
                return
            task = self._task = owner
            self._cancelling, self._cancellation, self._handled = 0, None, None
        elif task.done():
            # Each step of a generator may have its own task, as with `create_task(anext(…))`.
            if (driver := _interpreter.driver_of(generator)) is None:
                task.get_loop().call_later(_cancellation.INTERVAL, self._on_lost)
                return
            task = self._task = driver
            self._cancelling, self._cancellation = 0, None
        if self._cancellation is not None:
            self._cancellation.cancel_block()
        elif self.is_running():
            self._cancellation = _cancellation.cancel(self, task, self._cancelling, self._handled, shares=generator is None)
        if generator is not None:
            # A timer could miss the moments in which the generator runs. Looked at again behind the task's next step.
            _interpreter.after_next_step(task, self._on_lost)

    async def leave(self, exc: BaseException | None) -> None:
        """Releases the lease, whatever cancels this task; then raises what must be raised."""
        self._left = True
        self._open.discard(self)
        self._native.unwatch()
        loss: QuorlockError | None = None
        late: asyncio.CancelledError | None = None
        try:
            # Cancelled, the release goes on by itself; no server can hold it up for longer than its own limit.
            await _observer.end_awaited(self._native, run(self._native.release()))
        except UnavailableError:
            pass  # the block had the lock to its end
        except QuorlockError as error:
            loss = error
        except asyncio.CancelledError as cancellation:
            late = cancellation
        finally:
            ours = self._cancellation is not None and self._cancellation.leave(self)
        if late is not None and not ours:
            raise late
        if ours and loss is None:
            loss = self._loss()
        if loss is None:
            return
        if exc is None:
            raise loss
        if stands_for_loss(exc, self.names, asyncio.CancelledError if ours else ()):
            raise loss from exc
        attach(exc, loss)

    def _loss(self) -> QuorlockError | None:
        try:
            self._native.ensure_held()
        except QuorlockError as error:
            return error
        return None
