"""The same features with the blocking APIs of redis-py and limits."""
import functools
import importlib.metadata
import math
from typing import Any

import limits
import redis

from .driver import KEEP_S, TTL_S, Call, Setup, check, serve, url

INFO = ", ".join(f"{name} {importlib.metadata.version(name)}" for name in ("redis", "hiredis", "limits"))


@functools.cache
def connect(port: int) -> tuple[Any, Any]:
    return redis.Redis.from_url(url(port)), limits.storage.RedisStorage(url(port))


def rate_of(setup: Setup) -> Any:
    # limits has no period below a second.
    return limits.RateLimitItemPerSecond(setup.limit, math.ceil(setup.per_ms / 1000))


def make_call(setup: Setup, caller: int) -> Call:
    client, storage = connect(setup.port)
    own, names = f"{setup.key}/{caller}", setup.own_names(caller)
    limiter = (limits.strategies.MovingWindowRateLimiter if setup.strict else limits.strategies.FixedWindowRateLimiter)(storage)
    rate, result, script = rate_of(setup), b"x" * setup.size, client.register_script(setup.script)

    def lock() -> None:
        with client.lock(own, timeout=TTL_S):
            pass

    def multi_lock() -> None:
        locks = [client.lock(name, timeout=TTL_S) for name in names]
        for each in locks:
            check(each.acquire())
        for each in locks:
            each.release()

    def run_once() -> None:
        name = setup.next_job()
        if (value := client.get(name)) is None:
            with client.lock(f"{name}:lock", timeout=TTL_S):
                if (value := client.get(name)) is None:
                    client.set(name, value := result, ex=KEEP_S)
        check(value == result)

    def increment(pipeline: Any) -> None:
        values = [int(pipeline.get(name) or 0) for name in names]
        pipeline.multi()
        for name, value in zip(names, values, strict=True):
            pipeline.set(name, value + 1)

    calls: dict[str, Call] = {
        "lock": lock,
        "multi-lock": multi_lock,
        "rate-limit": lambda: check(limiter.hit(rate, setup.key)),
        "user-limits": lambda: check(limiter.hit(rate, setup.next_user())),
        "new-job": run_once,
        "cached-job": run_once,
        "transaction": lambda: client.transaction(increment, *names),
        "script": lambda: check(script(names) == setup.size),
    }
    return calls[setup.feature]


if __name__ == "__main__":
    serve(INFO, make_call)
