"""A worker for crowds.py: one client whose waiters are asyncio tasks.

The first line of input is a `Job` as JSON. The worker acquires the locks of `hold`, and prints a line. Each further line is the number
of waiters to start. After a 0, it releases its locks, lets the waiters finish, and prints an `Outcome` as JSON.
"""

import asyncio
import contextlib
import json
import time
from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

import quorlock


class Job(NamedTuple):
    url: str
    hold: list[str]
    wait: list[str]
    """The name of each waiter's lock."""
    timeout: float
    """Seconds until the worker reports, even if waiters are left."""
    grants: int
    """If not 0, each waiter rejoins the queue after its release, and the worker reports after this many grants."""


class Outcome(NamedTuple):
    grants: list[tuple[int, int]]
    """The CLOCK_MONOTONIC nanoseconds of each grant, and the index of its waiter."""
    lost: list[str]
    failed: list[str]


async def serve(job: Job) -> None:
    client, outcome = quorlock.AsyncClient(job.url), Outcome([], [], [])

    @contextlib.contextmanager
    def recording_errors() -> Iterator[None]:
        try:
            yield
        except quorlock.QuorlockError as error:
            (outcome.lost if isinstance(error, quorlock.LockLostError) else outcome.failed).append(str(error))

    async def release(lease: quorlock.AsyncLease) -> None:
        with recording_errors():
            await lease.release()

    async def wait(index: int, name: str) -> quorlock.AsyncLease | None:
        with recording_errors():
            while True:
                lease = await client.acquire(name)
                outcome.grants.append((time.monotonic_ns(), index))
                if len(outcome.grants) == job.grants:
                    return lease  # It stays held, so that the traffic stops.
                await lease.release()
                if not job.grants:
                    break
        return None

    held = await asyncio.gather(*map(client.acquire, job.hold))
    print(flush=True)
    names, waiters = enumerate(job.wait), []
    while count := int(await asyncio.to_thread(input)):
        waiters += [asyncio.create_task(wait(index, name)) for index, name in islice(names, count)]
    await asyncio.gather(*map(release, held))
    await asyncio.wait(waiters, timeout=job.timeout, return_when=asyncio.FIRST_COMPLETED if job.grants else asyncio.ALL_COMPLETED)
    print(json.dumps(outcome), flush=True)
    # Cancelled waiters would send requests, so the worker waits to be killed.
    await asyncio.to_thread(input)


if __name__ == "__main__":
    asyncio.run(serve(Job(*json.loads(input()))))
