"""The same features with the asyncio APIs of redis-py and limits."""
import asyncio
import functools
from typing import Any

import limits.aio
import redis.asyncio

from .driver import KEEP_S, TTL_S, AsyncCall, Setup, check, serve_async, url
from .peers import INFO, rate_of

# Each caller needs a connection, and a pool fails if it has none left.
MAX_CONNECTIONS = 1000


@functools.cache
def connect(port: int) -> tuple[Any, Any]:
    storage = limits.aio.storage.RedisStorage(f"async+{url(port)}", implementation="redispy", max_connections=MAX_CONNECTIONS)
    return redis.asyncio.Redis.from_url(url(port), max_connections=MAX_CONNECTIONS), storage


def make_call(setup: Setup, caller: int) -> AsyncCall:
    client, storage = connect(setup.port)
    own, names = f"{setup.key}/{caller}", setup.own_names(caller)
    limiter = (limits.aio.strategies.MovingWindowRateLimiter if setup.strict else limits.aio.strategies.FixedWindowRateLimiter)(storage)
    rate, result, script = rate_of(setup), b"x" * setup.size, client.register_script(setup.script)

    async def lock() -> None:
        async with client.lock(own, timeout=TTL_S):
            pass

    async def multi_lock() -> None:
        locks = [client.lock(name, timeout=TTL_S) for name in names]
        for each in locks:
            check(await each.acquire())
        for each in locks:
            await each.release()

    async def hit(name: str) -> None:
        check(await limiter.hit(rate, name))

    async def run_once() -> None:
        name = setup.next_job()
        if (value := await client.get(name)) is None:
            async with client.lock(f"{name}:lock", timeout=TTL_S):
                if (value := await client.get(name)) is None:
                    await client.set(name, value := result, ex=KEEP_S)
        check(value == result)

    async def increment(pipeline: Any) -> None:
        values = [int(await pipeline.get(name) or 0) for name in names]
        pipeline.multi()
        for name, value in zip(names, values, strict=True):
            pipeline.set(name, value + 1)

    async def evaluate() -> None:
        check(await script(names) == setup.size)

    calls: dict[str, AsyncCall] = {
        "lock": lock,
        "multi-lock": multi_lock,
        "rate-limit": lambda: hit(setup.key),
        "user-limits": lambda: hit(setup.next_user()),
        "new-job": run_once,
        "cached-job": run_once,
        "transaction": lambda: client.transaction(increment, *names),
        "script": evaluate,
    }
    return calls[setup.feature]


if __name__ == "__main__":
    asyncio.run(serve_async(INFO, make_call))
