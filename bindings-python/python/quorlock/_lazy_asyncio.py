"""Keeps asyncio, which is slow to import, out of blocking programs.

Use `asyncio` only inside an event loop, and quote the annotations that name it. The program has then imported it, so no call of ours
loads a file. Such a late import could deadlock in a fork, and fails in a signal handler, in a finalizer or without a free descriptor.
"""

import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import asyncio
else:

    class _Asyncio:
        def __getattr__(self, name: str) -> object:
            # Tools such as doctest probe every global for special attributes.
            if name.startswith("__"):
                raise AttributeError(name)
            import asyncio

            # Later look-ups are as fast as the module's own, and see its patches.
            self.__dict__ = vars(asyncio)
            return getattr(asyncio, name)

    asyncio = _Asyncio()

__all__ = ["asyncio", "running_loop"]


def running_loop() -> "asyncio.AbstractEventLoop | None":
    """Return this thread's running loop. A program that has not finished importing asyncio has none."""
    find = getattr(sys.modules.get("asyncio"), "_get_running_loop", None)
    return None if find is None else find()
