"""A block under a lease in asyncio: cancelled when the lease is lost, with a release at its end."""

import asyncio
import weakref
from inspect import CO_ASYNC_GENERATOR
from types import AsyncGeneratorType, FrameType
from typing import Any

from . import _observer, _quorlock
from ._errors import QuorlockError, UnavailableError, attach
from ._loop import queue_of, run


def _iterated(frame: FrameType, loop: asyncio.AbstractEventLoop) -> "weakref.ref[AsyncGeneratorType[Any, Any]] | None":
    """The async generator in which the block is, if its caller iterates over it: then what cancels the caller may not pass through the
    block. It does if the generator is a context manager."""
    caller = frame.f_back
    if not frame.f_code.co_flags & CO_ASYNC_GENERATOR or (caller and caller.f_globals.get("__name__") == "contextlib"):
        return None
    return next((weakref.ref(each) for each in getattr(loop, "_asyncgens", ()) if each.ag_frame is frame), None)


class Scope:
    """From entering a block to leaving it, in one task. Cancels as asyncio.timeout does: a cancellation by somebody
    else is told apart by the task's count of them, and goes on."""

    __slots__ = ("_cancelled", "_cancelling", "_generator", "_left", "_native", "_task")

    def __init__(self, native: _quorlock.Lease, frame: FrameType, task: "asyncio.Task[Any] | None") -> None:
        if task is None:
            raise RuntimeError("a lease can only be entered inside a task")
        self._native = native
        self._task = task
        self._cancelling = task.cancelling()
        self._cancelled = False
        loop = task.get_loop()
        self._generator = _iterated(frame, loop)
        self._left = False
        # Few leases are lost, so the scope takes the place of a future, which would cost more than all else here.
        native.watch(queue_of(loop), self)

    def done(self) -> bool:
        return self._left

    def set_result(self, _reason: str) -> None:
        self._task.get_loop().call_soon(self._on_lost)

    def _on_lost(self, _: object = None) -> None:
        if self._left:
            return
        if self._generator is not None:
            generator, task = self._generator(), self._task
            if generator is None or task.done():
                return
            if not generator.ag_running:
                # Cancelled now, the task would end without a word of the loss. Looked at again behind its next step.
                waits_for: Any = getattr(task, "_fut_waiter", None)
                if waits_for is None:
                    task.get_loop().call_soon(self._on_lost)
                else:
                    waits_for.add_done_callback(self._on_lost)
                return
        self._cancelled = True
        self._task.cancel()

    async def leave(self, exc: BaseException | None) -> None:
        """Releases the lease, whatever cancels this task; then raises what must be raised."""
        self._left = True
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
        ours = self._uncancel()
        if late is not None and not ours:
            raise late
        if late is not None:
            loss = self._loss()
        if loss is None:
            return
        if exc is None:
            raise loss
        if ours and isinstance(exc, asyncio.CancelledError):
            raise loss from exc
        attach(exc, loss)

    def _uncancel(self) -> bool:
        """Takes our cancellation back. True if it was the only one."""
        if not self._cancelled or asyncio.current_task() is not self._task:
            return False
        return self._task.uncancel() <= self._cancelling

    def _loss(self) -> QuorlockError | None:
        try:
            self._native.ensure_held()
        except QuorlockError as error:
            return error
        return None
