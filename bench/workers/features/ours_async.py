"""The features of quorlock's asyncio API."""
import asyncio
import functools
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager

import quorlock

from .driver import HOLDER_TTL_S, KEEP_S, AsyncCall, Setup, check, serve_async, server_timeout, url

HELD: list[quorlock.AsyncLease] = []


@functools.cache
def connect(port: int) -> quorlock.AsyncClient:
    return quorlock.AsyncClient(url(port), server_timeout=server_timeout())


def block(make_lock: Callable[[], AbstractAsyncContextManager[object]]) -> AsyncCall:
    async def call() -> None:
        async with make_lock():
            pass
    return call


def hold(lock: quorlock.AsyncLock) -> AsyncCall:
    async def call() -> None:
        HELD.append(await lock.acquire())
    return call


def take(get_limiter: Callable[[], quorlock.AsyncRateLimit]) -> AsyncCall:
    async def call() -> None:
        check(await get_limiter().take())
    return call


def make_call(setup: Setup, caller: int) -> AsyncCall:
    client, key, size = connect(setup.port), setup.key, setup.size
    atomic, own, names = client.atomic(), f"{key}/{caller}", setup.own_names(caller)
    limit, per, strict = setup.limit, setup.per_ms / 1000, bool(setup.strict)
    match setup.feature:
        case "lock":
            return block(lambda: client.lock(own))
        case "multi-lock":
            return block(lambda: client.lock_all(names))
        case "semaphore":
            return block(lambda: client.semaphore(key, size))
        case "hold-permit":
            return hold(client.semaphore(key, size, ttl=HOLDER_TTL_S))
        case "read-lock":
            return block(lambda: client.rw_lock(key).read())
        case "hold-reader":
            return hold(client.rw_lock(key).read(ttl=HOLDER_TTL_S))
        case "write-lock":
            return block(lambda: client.rw_lock(own).write())
        case "rate-limit":
            limiter = client.rate_limit(key, limit, per, strict=strict)
            return take(lambda: limiter)
        case "user-limits":
            return take(lambda: client.rate_limit(setup.next_user(), limit, per, strict=strict))
        case "new-job" | "cached-job":
            result = b"x" * size

            @client.run_once(lambda name: name, keep=KEEP_S)
            async def job(name: str) -> bytes:
                return result

            async def run_once() -> None:
                check(await job(setup.next_job()) == result)
            return run_once
        case "transaction":
            async def increment(transaction: quorlock.AsyncTransaction) -> None:
                for name in names:
                    transaction.queue("SET", name, int(await transaction.get(name) or 0) + 1)
            return lambda: atomic.transaction(names, increment)
        case "script":
            async def evaluate() -> None:
                check(await atomic.eval(names, setup.script) == size)
            return evaluate
    raise ValueError(f"unknown feature: {setup.feature}")


if __name__ == "__main__":
    asyncio.run(serve_async(f"quorlock {quorlock.__version__}", make_call))
