"""Lets the call of an async method that returns a lease be used in `async with` as well as with `await`."""

import functools
import sys
from collections.abc import Callable, Coroutine, Generator
from types import CoroutineType, FunctionType, MethodType, TracebackType
from typing import TYPE_CHECKING, Any, overload

from ._async_lock import AsyncLease
from ._blocks._interrupts import signal_safe
from ._hosts._lazy_asyncio import asyncio


@signal_safe
class PendingLease(Coroutine[Any, Any, AsyncLease]):
    """A coroutine that returns a lease. `async with` awaits it and enters the lease."""

    __slots__ = ("__weakref__", "_coroutine", "_lease")

    def __init__(self, coroutine: Coroutine[Any, Any, AsyncLease]) -> None:
        self._coroutine = coroutine

    def __await__(self) -> Generator[Any, None, AsyncLease]:
        return self._coroutine.__await__()

    def send(self, value: Any, /) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._coroutine.close()

    if not TYPE_CHECKING:
        # It must pass for the coroutine itself with `inspect.iscoroutine`, and with anyio, which reads a task's `cr_running`.
        __class__ = CoroutineType

        def __getattr__(self, name: str) -> Any:
            return getattr(object.__getattribute__(self, "_coroutine"), name)

    async def __aenter__(self) -> AsyncLease:
        self._lease = await self._coroutine
        return self._lease._enter(sys._getframe(1), asyncio.current_task())

    async def __aexit__(self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None) -> None:
        await self._lease.__aexit__(exc_type, exc, traceback)


class _Method:
    """A proxy that `inspect` and `unittest.mock` take for the async function."""

    __class__: Any = FunctionType

    def __init__(self, function: Callable[..., Coroutine[Any, Any, AsyncLease]]) -> None:
        self._function = function
        functools.update_wrapper(self, function)

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_function"), name)

    @overload
    def __get__(self, instance: None, owner: object = None) -> Callable[..., PendingLease]: ...
    @overload
    def __get__(self, instance: object, owner: object = None) -> Callable[[], PendingLease]: ...
    def __get__(self, instance: object, owner: object = None) -> Callable[..., PendingLease]:
        return self if instance is None else MethodType(self, instance)

    def __call__(self, *args: Any, **kwargs: Any) -> PendingLease:
        return PendingLease(self._function(*args, **kwargs))


def enterable(method: Callable[[Any], Coroutine[Any, Any, AsyncLease]]) -> _Method:
    """Decorate an async method without arguments so that it returns a `PendingLease`."""
    return _Method(method)
