"""Ends a block although a signal handler raises just before its exit.

Python runs handlers at calls, but not after an operator such as NumPy's `a @ b`. If that ends a block, the handler raises on entering
`__exit__`, before any `try` there applies. So native code runs the handlers first, and their exception counts as the block's own.
"""

import functools
import inspect
from collections.abc import Callable
from types import FrameType, FunctionType
from typing import Any

from .. import _quorlock


class _Exit(_quorlock.Exit):
    # Python evaluates this attribute at each call, and then calls its value.
    __call__: Any = _quorlock.Exit.function
    # `inspect` and `unittest.mock` must see the function, or a mock of an asyncio class could not be entered.
    __class__: Any = FunctionType

    def __getattr__(self, name: str) -> Any:
        return getattr(vars(self)["__wrapped__"], name)


def signal_safe[C: type](cls: C) -> C:
    """Decorate a class whose own `__exit__` or `__aexit__` never suppresses an exception."""
    for name in vars(cls).keys() & {"__exit__", "__aexit__"}:
        setattr(cls, name, _wrap(vars(cls)[name]))
    return cls


def _wrap(method: Callable[..., Any]) -> object:
    def interrupted(interrupt: BaseException, manager: object, /, *_: object, **__: object) -> None:
        method(manager, type(interrupt), interrupt, interrupt.__traceback__)
        raise interrupt

    async def interrupted_async(interrupt: BaseException, manager: object, /, *_: object, **__: object) -> None:
        await method(manager, type(interrupt), interrupt, interrupt.__traceback__)
        raise interrupt

    return functools.update_wrapper(_Exit(method, interrupted_async if inspect.iscoroutinefunction(method) else interrupted), method)


def caller_of(frame: FrameType) -> FrameType | None:
    """Return the frame that has called a decorated method, given the method's own."""
    caller = frame.f_back
    return caller.f_back if caller is not None and caller.f_globals is globals() else caller
