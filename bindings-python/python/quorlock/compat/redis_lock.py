"""Drop-in replacements for redis-py's `Lock` classes, with FIFO waiting and fencing tokens.

    from quorlock.compat.redis_lock import Lock
    with Lock(r, "orders:42", timeout=10) as lock:  # or r.lock("orders:42", timeout=10, lock_class=Lock)
        database.write(row, fence=lock.fence)

They subclass the originals and use the same Redis key and token format. Only acquiring and releasing differ, and a
lock is restored after a restart or a failover while its `with` block runs.
"""

import contextlib
import inspect
import math
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any, Literal, Self, cast

import redis.asyncio.lock
import redis.lock
from redis import exceptions

from .. import _events, _quorlock
from .._base import BaseClient
from .._errors import InvalidArgumentError, LockBusyError, LockLostError, QuorlockError
from .._loop import run
from ._connection import YEAR, client_of, client_of_async, outage_of
from ._valkey import adapt, for_both_libraries

__all__ = ["AsyncLock", "Lock", "Redis"]


class _Ours:
    """What the blocking and the asyncio drop-in add to redis-py's classes."""

    redis: Any
    name: Any
    timeout: Any
    sleep: Any
    blocking: Any
    blocking_timeout: Any
    local: Any

    @property
    def fence(self) -> int | None:
        """The fencing token of the last `acquire`, or None while the lock is not held."""
        return getattr(self.local, "fence", None) if getattr(self.local, "token", None) is not None else None

    def _bytes(self, value: object) -> bytes:
        return bytes(self.redis.get_encoder().encode(value))

    def _plain(self, client: BaseClient, wait: float | None, sleep: float) -> _quorlock.PlainLock:
        _events.ensure_listening()
        return client._native.plain_lock(self._bytes(self.name), wait, sleep).tolerating(outage_of(self.redis))

    def _acquire(
        self, client: BaseClient, sleep: float | None, blocking: bool | None, wait: float | None, token: object
    ) -> _quorlock.Call[_quorlock.Grant]:
        wait = self.blocking_timeout if wait is None else wait
        sleep = self.sleep if sleep is None else sleep
        # As in redis-py, a timeout shorter than `sleep` makes a single attempt.
        if not (self.blocking if blocking is None else blocking) or (wait is not None and wait < sleep):
            wait = 0
        elif wait is not None and wait > YEAR:
            wait = None
        if self.timeout and not (isinstance(self.timeout, int | float) and 0.001 <= self.timeout < 2**53):
            raise InvalidArgumentError(f"timeout = {self.timeout!r}: must be None, or seconds from 0.001 on")
        ttl_ms = math.floor(self.timeout * 1000) if self.timeout else None
        return self._plain(client, wait, sleep).acquire(None if token is None else self._bytes(token), ttl_ms)

    def _enter_block(self) -> None:
        """From now on until its release, the lock is restored after a restart or a failover."""
        if (grant := getattr(self.local, "grant", None)) is not None:
            self.local.grant, self.local.block = None, grant.enter_block()

    def _extended(self, seconds: float, replaces: bool) -> None:
        if (block := getattr(self.local, "block", None)) is not None:
            block.extended(max(int(seconds * 1000), 0), bool(replaces))

    def _release(self, client: BaseClient, token: object) -> _quorlock.Call[None]:
        self.local.grant = self.local.block = None
        plain, token = self._plain(client, 1, 1), self._bytes(token)  # retries for at least 1 s
        acquired_with, is_chosen = getattr(self.local, "acquired_with", (None, True))
        if token != acquired_with:
            return plain.release_chosen(token, None)
        return plain.release_chosen(token, self.local.fence) if is_chosen else plain.release(token)

    @contextlib.contextmanager
    def _their_errors(self) -> Iterator[None]:
        try:
            yield
        except LockLostError as error:
            lost = exceptions.LockNotOwnedError("Cannot release a lock that's no longer owned")
            lost.lock_name = self.name
            raise lost from error
        except QuorlockError as error:
            kinds = {"invalid": exceptions.DataError, "refused": exceptions.ResponseError}
            raise kinds.get(error.kind, exceptions.ConnectionError)(str(error)) from error


class Lock(_Ours, redis.lock.Lock):
    """A drop-in replacement for `redis.lock.Lock`.

    A failed release is retried in the background. With a custom `token`, it is retried only while you wait, and raises
    `LockNotOwnedError` if this library has granted the lock again meanwhile. If the process dies during the extra round
    trip of a custom `token` or of a missing or short `timeout`, the lock lasts 30 s at most. `extend` and `reacquire`
    do not retry error replies such as `OOM`. With valkey-py, each error is an instance of both libraries' classes.
    """

    def register_scripts(self) -> None:
        if not adapt(self):
            super().register_scripts()

    def __enter__(self) -> Self:
        with for_both_libraries(self.redis):
            entered = super().__enter__()
        self._enter_block()
        return cast(Self, entered)

    def acquire(
        self, sleep: float | None = None, blocking: bool | None = None, blocking_timeout: float | None = None, token: str | bytes | None = None
    ) -> bool:
        with self._their_errors():
            try:
                self.local.client = client = client_of(self.redis, self.name)
                grant = self._acquire(client, sleep, blocking, blocking_timeout, token).wait()
            except (LockBusyError, LockLostError):
                return False
        self.local.token, self.local.fence = grant.kept
        self.local.acquired_with, self.local.grant = (self.local.token, token is not None), grant
        return True

    def owned(self) -> bool:
        return super().owned() or (self._check_block() and super().owned())

    def _check_block(self) -> bool:
        """The program has found its lock missing, perhaps just after a restart. Returns whether it may be back now."""
        if (block := getattr(self.local, "block", None)) is not None:
            block.check().wait()
        return block is not None

    def _retrying(self, extend: Callable[[], Literal[True]]) -> Literal[True]:
        try:
            return extend()
        except exceptions.LockNotOwnedError:
            if not self._check_block():
                raise
        return extend()

    def do_extend(self, additional_time: float, replace_ttl: bool) -> Literal[True]:
        extended = self._retrying(partial(super().do_extend, additional_time, replace_ttl))
        self._extended(additional_time, replace_ttl)
        return extended

    def do_reacquire(self) -> Literal[True]:
        extended = self._retrying(super().do_reacquire)
        self._extended(self.timeout, True)
        return extended

    def do_release(self, expected_token: str | bytes) -> None:
        with self._their_errors():
            self._release(getattr(self.local, "client", None) or client_of(self.redis, self.name), expected_token).wait()


class AsyncLock(_Ours, redis.asyncio.lock.Lock):
    """A drop-in replacement for `redis.asyncio.lock.Lock`. A cancelled `acquire` leaves nothing locked."""

    def register_scripts(self) -> None:
        if not adapt(self):
            super().register_scripts()  # type: ignore[no-untyped-call]

    async def __aenter__(self) -> Self:
        with for_both_libraries(self.redis):
            entered = await super().__aenter__()  # type: ignore[no-untyped-call]
        self._enter_block()
        return cast(Self, entered)

    async def acquire(
        self, blocking: bool | None = None, blocking_timeout: float | None = None, token: str | bytes | None = None, *, sleep: float | None = None
    ) -> bool:
        with self._their_errors():
            try:
                self.local.client = client = await client_of_async(self.redis, self.name)
                grant = await run(self._acquire(client, sleep, blocking, blocking_timeout, token))
            except (LockBusyError, LockLostError):
                return False
        self.local.token, self.local.fence = grant.kept
        self.local.acquired_with, self.local.grant = (self.local.token, token is not None), grant
        return True

    async def owned(self) -> bool:
        return await super().owned() or (await self._check_block() and await super().owned())

    async def _check_block(self) -> bool:
        if (block := getattr(self.local, "block", None)) is not None:
            await run(block.check())
        return block is not None

    async def _retrying(self, extend: Callable[[], Awaitable[Literal[True]]]) -> Literal[True]:
        try:
            return await extend()
        except exceptions.LockNotOwnedError:
            if not await self._check_block():
                raise
        return await extend()

    async def do_extend(self, additional_time: float, replace_ttl: bool) -> Literal[True]:
        extended = await self._retrying(partial(super().do_extend, additional_time, replace_ttl))
        self._extended(additional_time, replace_ttl)
        return extended

    async def do_reacquire(self) -> Literal[True]:
        extended = await self._retrying(super().do_reacquire)
        self._extended(self.timeout, True)
        return extended

    async def do_release(self, expected_token: str | bytes) -> None:
        with self._their_errors():
            client = getattr(self.local, "client", None) or await client_of_async(self.redis, self.name)
            await run(self._release(client, expected_token))


class Redis(redis.Redis):
    """A redis-py client whose `lock` returns the drop-in `Lock`, for libraries that do not let you pass `lock_class`.

    For django-redis, set `"REDIS_CLIENT_CLASS": "quorlock.compat.redis_lock.Redis"` in the cache's `OPTIONS`.
    """

    def lock(self, name: Any, *args: Any, **kwargs: Any) -> Any:
        """Create a lock. This takes the arguments of `redis.Redis.lock`, and `lock_class` defaults to the drop-in."""
        given = inspect.signature(super().lock).bind(name, *args, **kwargs).arguments
        return super().lock(**{**given, "lock_class": given.get("lock_class") or Lock})
