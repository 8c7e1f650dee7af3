"""Finds the caller's event loop and task without importing asyncio. A program that has not imported it has neither."""

import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import asyncio


def _loop_once_imported() -> "asyncio.AbstractEventLoop | None":
    global loop, task
    module: Any = sys.modules.get("asyncio")
    # Another thread may still be importing the module, which gets `current_task` after `_get_running_loop`.
    if module is None or not hasattr(module, "current_task"):
        return None
    task = module.current_task
    loop = module._get_running_loop
    return loop()


def _no_task() -> None:
    return None


loop: "Callable[[], asyncio.AbstractEventLoop | None]" = _loop_once_imported
"""Returns the running loop, if any."""
task: "Callable[[], asyncio.Task[Any] | None]" = _no_task
"""Returns the current task. Call it only after `loop` has returned a loop."""
