"""Drop-in replacements for redis-py's `Lock` classes, with FIFO waiting and fencing tokens.

    from quorlock.compat.redis_lock import Lock
    with Lock(r, "orders:42", timeout=10) as lock:  # or r.lock("orders:42", timeout=10, lock_class=Lock)
        database.write(row, fence=lock.fence)

They subclass the originals and use the same Redis key, so the two exclude each other. A generated token has 73
characters, and is no UUID. Acquiring, extending and releasing go through quorlock's own connection.

A lock with a `timeout` is restored after a restart or a failover, with its extensions, for as long as its object and the
thread that has its token live. One without a `timeout` is restored while its `with` block runs. A lock with a custom
`token` is never restored.

That connection has the settings of your client. If it would not reach the same keys, the call raises `DataError`:

- A pool on which you have called `select(n)` is rejected, so pass `db=n`. To notice that, each acquire sends `CLIENT INFO`.
- A fake such as fakeredis is rejected, and so is a TLS setting that quorlock cannot enforce, such as `ssl_ciphers`.
- A subclass or proxy that changes commands is probed before each acquire, with a temporary key and two round trips. One that adds
  a key prefix, such as kombu's `global_keyprefix`, is rejected, so pass a plain client and prefix the name.
- A client with `address_remap` or an unknown setting is probed too. The setting is ignored, so the announced addresses must be reachable.
- A client that OpenTelemetry or Sentry has instrumented is accepted. valkey-py works if redis-py is installed too.

In an outage, a call retries for about as long as your client's `retry` would, or until its own timeout if that is later. With the
defaults of `Redis(...)`, that is 10.5 s in redis-py 8.1 and 8.2, and 28 s in 6.0 to 7.4. A client from `from_url` adds no time.
The original can wait longer in a stall, or with several retries. Unlike the original:

- An acquire or extension retries `OOM`, `NOREPLICAS`, `READONLY` and `MISCONF` for 30 s beyond its timeout, because a failover
  causes those too.
- A wait keeps its place through an outage, and then raises `ConnectionError`. Without `blocking_timeout`, it tolerates an outage
  as long as `timeout`, or 30 s.
- A wrong password or a missing permission raises `ResponseError`.
- A custom `token`, no `timeout`, or one below 1 s costs another round trip. If an outage begins just then, an acquire with a
  custom `token` fails.
- A subclass's `do_acquire` and `LUA_RELEASE_SCRIPT` are not used.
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

MIN_RELEASE_RETRY = 1.0
"""The seconds for which a release is retried even if the program's client has no retries."""

MIN_EXTEND_RETRY = 5.0
"""The same for an extension, which must outlast a planned failover: the old primary's answer would be worthless."""


def _milliseconds(parameter: str, seconds: float) -> int:
    ms = int(seconds * 1000)
    if abs(ms) >= 1000 * 2**53:
        raise InvalidArgumentError(f"{parameter} = {seconds!r}: must be fewer than 2**53 seconds")
    return ms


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

    def _record(self, grant: _quorlock.Grant, *, is_chosen: bool) -> None:
        self.local.acquired_with = (self.local.token, is_chosen)
        # Another process may release the lock by its token. Restored after that, a lock without a timeout would stay forever.
        self.local.watch = grant.watch() if self.timeout else None
        self.local.unwatched = None if self.timeout else grant

    def _enter_block(self) -> None:
        """Watch a lock without a timeout too, because the block's end releases it."""
        if (grant := getattr(self.local, "unwatched", None)) is not None:
            self.local.unwatched, self.local.watch = None, grant.watch()

    def _watch(self) -> _quorlock.PlainWatch | None:
        return getattr(self.local, "watch", None) if self.local.token is not None else None

    def _has_own_script(self, name: str) -> bool:
        """Return whether the program has replaced this script of redis-py. RedBeat does, so that `extend` sets the TTL."""
        script = getattr(getattr(self, f"lua_{name}"), "script", None)
        return bool(script != getattr(Lock, f"LUA_{name.upper()}_SCRIPT"))

    def _extend(self, client: BaseClient, seconds: float, replaces: bool) -> _quorlock.Call[None]:
        ms = _milliseconds("additional_time", seconds)
        return self._plain(client, MIN_EXTEND_RETRY, 1).extend(self._bytes(self.local.token), ms, bool(replaces))

    def _set_ttl(self, client: BaseClient, ms: int) -> _quorlock.Call[None]:
        return self._plain(client, MIN_EXTEND_RETRY, 1).reacquire(self._bytes(self.local.token), ms)

    def _release(self, client: BaseClient, token: object) -> _quorlock.Call[None]:
        self.local.unwatched = None
        plain, token = self._plain(client, MIN_RELEASE_RETRY, 1), self._bytes(token)
        acquired_with, is_chosen = getattr(self.local, "acquired_with", (None, True))
        if token != acquired_with:
            return plain.release_chosen(token, None)
        return plain.release_chosen(token, self.local.fence) if is_chosen else plain.release(token)

    @contextlib.contextmanager
    def _their_errors(self, action: str) -> Iterator[None]:
        try:
            yield
        except LockLostError as error:
            lost = exceptions.LockNotOwnedError(f"Cannot {action} a lock that's no longer owned")
            lost.lock_name = self.name
            raise lost from error
        except QuorlockError as error:
            kinds = {"invalid": exceptions.DataError, "refused": exceptions.ResponseError}
            raise kinds.get(error.kind, exceptions.ConnectionError)(str(error)) from error


class Lock(_Ours, redis.lock.Lock):
    """A drop-in replacement for `redis.lock.Lock`.

    A failed release is retried in the background. With a custom `token`, it is retried only while you wait, and raises
    `LockNotOwnedError` if this library has granted the lock again meanwhile. If the process dies during the extra round
    trip of a custom `token` or of a missing or short `timeout`, the lock lasts 30 s at most. With valkey-py, each error
    is an instance of both libraries' classes.

    `extend` and `reacquire` wait for replicas, and retry an outage for at least 5 s. As in redis-py 8.2, they change
    nothing if the resulting TTL is not positive. If you have replaced their script, it runs on your client, and
    quorlock then repeats the TTL that it has set.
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
        with self._their_errors("acquire"):
            try:
                self.local.client = client = client_of(self.redis, self.name)
                grant = self._acquire(client, sleep, blocking, blocking_timeout, token).wait()
            except (LockBusyError, LockLostError):
                return False
        self.local.token, self.local.fence = grant.kept
        self._record(grant, is_chosen=token is not None)
        return True

    def owned(self) -> bool:
        if super().owned():
            return True
        if (watch := self._watch()) is None:
            return False
        # The server may have just restarted.
        watch.check().wait()
        return super().owned()

    def do_extend(self, additional_time: float, replace_ttl: bool) -> Literal[True]:
        with self._their_errors("extend"):
            if self._has_own_script("extend"):
                self._run_own_script(partial(super().do_extend, additional_time, replace_ttl))
            else:
                self._extend(self._our_client(), additional_time, replace_ttl).wait()
        return True

    def do_reacquire(self) -> Literal[True]:
        with self._their_errors("reacquire"):
            if self._has_own_script("reacquire"):
                self._run_own_script(super().do_reacquire)
            else:
                self._set_ttl(self._our_client(), _milliseconds("timeout", self.timeout)).wait()
        return True

    def _run_own_script(self, run_script: Callable[[], object]) -> None:
        """The program's connection may lead to a restarted server or a former primary, so the core repeats the result."""
        self.owned()
        run_script()
        self._set_ttl(self._our_client(), self.redis.pttl(self.name)).wait()

    def do_release(self, expected_token: str | bytes) -> None:
        with self._their_errors("release"):
            self._release(self._our_client(), expected_token).wait()

    def _our_client(self) -> BaseClient:
        return getattr(self.local, "client", None) or client_of(self.redis, self.name)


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
        with self._their_errors("acquire"):
            try:
                self.local.client = client = await client_of_async(self.redis, self.name)
                grant = await run(self._acquire(client, sleep, blocking, blocking_timeout, token))
            except (LockBusyError, LockLostError):
                return False
        self.local.token, self.local.fence = grant.kept
        self._record(grant, is_chosen=token is not None)
        return True

    async def owned(self) -> bool:
        if await super().owned():
            return True
        if (watch := self._watch()) is None:
            return False
        await run(watch.check())
        return await super().owned()

    async def do_extend(self, additional_time: float, replace_ttl: bool) -> Literal[True]:
        with self._their_errors("extend"):
            if self._has_own_script("extend"):
                await self._run_own_script(partial(super().do_extend, additional_time, replace_ttl))
            else:
                await run(self._extend(await self._our_client(), additional_time, replace_ttl))
        return True

    async def do_reacquire(self) -> Literal[True]:
        with self._their_errors("reacquire"):
            if self._has_own_script("reacquire"):
                await self._run_own_script(super().do_reacquire)
            else:
                await run(self._set_ttl(await self._our_client(), _milliseconds("timeout", self.timeout)))
        return True

    async def _run_own_script(self, run_script: Callable[[], Awaitable[object]]) -> None:
        await self.owned()
        await run_script()
        await run(self._set_ttl(await self._our_client(), await self.redis.pttl(self.name)))

    async def do_release(self, expected_token: str | bytes) -> None:
        with self._their_errors("release"):
            await run(self._release(await self._our_client(), expected_token))

    async def _our_client(self) -> BaseClient:
        return getattr(self.local, "client", None) or await client_of_async(self.redis, self.name)


class Redis(redis.Redis):
    """A redis-py client whose `lock` returns the drop-in `Lock`, for libraries that do not let you pass `lock_class`.

    For django-redis, set `"REDIS_CLIENT_CLASS": "quorlock.compat.redis_lock.Redis"` in the cache's `OPTIONS`.
    """

    def lock(self, name: Any, *args: Any, **kwargs: Any) -> Any:
        """Create a lock. This takes the arguments of `redis.Redis.lock`, and `lock_class` defaults to the drop-in."""
        given = inspect.signature(super().lock).bind(name, *args, **kwargs).arguments
        return super().lock(**{**given, "lock_class": given.get("lock_class") or Lock})
