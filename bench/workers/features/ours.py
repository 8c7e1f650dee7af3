"""The features of quorlock's blocking Python API."""
import functools
from collections.abc import Callable
from contextlib import AbstractContextManager

import quorlock

from .driver import HOLDER_TTL_S, KEEP_S, Call, Setup, check, serve, server_timeout, url

HELD: list[quorlock.Lease] = []


@functools.cache
def connect(port: int) -> quorlock.Client:
    return quorlock.Client(url(port), server_timeout=server_timeout())


def block(make_lock: Callable[[], AbstractContextManager[object]]) -> Call:
    def call() -> None:
        with make_lock():
            pass
    return call


def make_call(setup: Setup, caller: int) -> Call:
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
            return lambda: HELD.append(client.semaphore(key, size, ttl=HOLDER_TTL_S).acquire())
        case "read-lock":
            return block(lambda: client.rw_lock(key).read())
        case "hold-reader":
            return lambda: HELD.append(client.rw_lock(key).read(ttl=HOLDER_TTL_S).acquire())
        case "write-lock":
            return block(lambda: client.rw_lock(own).write())
        case "rate-limit":
            limiter = client.rate_limit(key, limit, per, strict=strict)
            return lambda: check(limiter.take())
        case "user-limits":
            return lambda: check(client.rate_limit(setup.next_user(), limit, per, strict=strict).take())
        case "new-job" | "cached-job":
            result = b"x" * size
            job = client.run_once(lambda name: name, keep=KEEP_S)(lambda name: result)
            return lambda: check(job(setup.next_job()) == result)
        case "transaction":
            def increment(transaction: quorlock.Transaction) -> None:
                for name in names:
                    transaction.queue("SET", name, int(transaction.get(name) or 0) + 1)
            return lambda: atomic.transaction(names, increment)
        case "script":
            return lambda: check(atomic.eval(names, setup.script) == size)
    raise ValueError(f"unknown feature: {setup.feature}")


if __name__ == "__main__":
    serve(f"quorlock {quorlock.__version__}", make_call)
