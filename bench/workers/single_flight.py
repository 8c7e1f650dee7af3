"""The Python worker of single_flight.py. Its argument is the port of Redis."""

import asyncio
import itertools
import json
import sys
import time
from collections.abc import Awaitable, Callable

import quorlock
import redis.asyncio

CONNECTIONS, MAKE_SECONDS, HITS, HIT_ROUNDS = 10, 0.01, 20_000, 15
URL = f"redis://127.0.0.1:{sys.argv[1]}"

type Read = Callable[[], Awaitable[str | None]]
type Make = Callable[[object], Awaitable[str]]

pool = redis.asyncio.BlockingConnectionPool.from_url(URL, max_connections=CONNECTIONS, timeout=None, decode_responses=True)
store = redis.asyncio.Redis(connection_pool=pool)
client = quorlock.AsyncClient(URL)


async def by_hand(name: str, read: Read, make: Make) -> str:
    if (value := await read()) is not None:
        return value
    async with store.lock(name, timeout=30) as lock:
        return await read() or await make(lock)


async def stampede(way: str, key: str, callers: int) -> list[str]:
    """Hold every caller back after its first miss, until the command to go."""
    missed, go = asyncio.Semaphore(0), asyncio.Event()

    async def read() -> str | None:
        value: str | None = await store.get(key)
        if not go.is_set():
            missed.release()
            await go.wait()
        return value

    async def make(_: object) -> str:
        await store.incr(f"{key}/runs")
        await asyncio.sleep(MAKE_SECONDS)
        await store.set(key, "made")
        return "made"

    get_or_run: Callable[[str, Read, Make], Awaitable[str]] = client.get_or_run if way == "quorlock" else by_hand
    results = asyncio.gather(*(get_or_run(f"{key}/lock", read, make) for _ in range(callers)))
    for _ in range(callers):
        await missed.acquire()
    print(json.dumps("missed"), flush=True)
    sys.stdin.readline()
    go.set()
    return await results


async def hits() -> dict[str, float]:
    """Return the microseconds that a hit adds to a `read` that does nothing, in the fastest round."""
    blocking = quorlock.Client(URL)

    def read() -> str:
        return "value"

    def make(_: object) -> str:
        raise AssertionError

    async def read_async() -> str:
        return "value"

    async def make_async(_: object) -> str:
        raise AssertionError

    async def round_of_four() -> list[float]:
        moments = [time.perf_counter()]
        for _ in range(HITS):
            read()
        moments.append(time.perf_counter())
        for _ in range(HITS):
            blocking.get_or_run("pages/home", read, make, wait=5)
        moments.append(time.perf_counter())
        for _ in range(HITS):
            await read_async()
        moments.append(time.perf_counter())
        for _ in range(HITS):
            await client.get_or_run("pages/home", read_async, make_async, wait=5)
        moments.append(time.perf_counter())
        return [(end - start) / HITS * 1e6 for start, end in itertools.pairwise(moments)]

    bare, hit, bare_async, hit_async = map(min, zip(*[await round_of_four() for _ in range(HIT_ROUNDS)], strict=True))
    return {"blocking": hit - bare, "asyncio": hit_async - bare_async}


async def main() -> None:
    while line := sys.stdin.readline():
        command = json.loads(line)
        reply = await hits() if command["cmd"] == "hit" else await stampede(command["way"], command["key"], command["callers"])
        print(json.dumps(reply), flush=True)


if __name__ == "__main__":
    asyncio.run(main())
