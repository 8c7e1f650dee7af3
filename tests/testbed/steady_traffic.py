"""Callers that keep arriving at random times in several clients, for tests/backends and bench/overload.py."""

import asyncio
import contextlib
import random
import time
import uuid
from collections.abc import Callable
from typing import Any, NamedTuple

import quorlock

HOLD, WAIT, WARM_UP, PERMITS, CALLERS = 0.02, 1.0, 2.0, 2, 48

Guard = Callable[[quorlock.AsyncClient, str], Any]
PRIMITIVES: dict[str, Guard] = {
    "lock": lambda client, name: client.lock(name),
    "semaphore": lambda client, name: client.semaphore(name, PERMITS),
    "writer": lambda client, name: client.rw_lock(name).write(),
}


class Run(NamedTuple):
    grants_per_second: float
    most_holders: int
    longest_wait: float
    recovery: float | None
    """How long a call takes that arrives one `wait` after the last of the others, or None unless it gets the lock."""
    fences: list[int]
    """The fencing tokens, in the order of the grants."""
    turns: list[int]
    """How often each caller of a run without a rate got the lock."""


async def offer(urls: list[str], guard: Guard, rate: float | None, seconds: float, clients: int = 4) -> Run:
    """Offers `rate` calls a second, with a timeout. Without a rate, it measures the capacity: CALLERS take turns and never give up."""
    name, dice, holders = uuid.uuid4().hex, random.Random(1), [0]
    grants: list[float] = []
    waits: list[float] = []
    fences: list[int] = []
    turns, recovery = [0] * CALLERS, None

    async def call(client: quorlock.AsyncClient) -> bool:
        """Returns whether the call got the lock."""
        asked = time.monotonic()
        try:
            async with guard(client, name) as lease:
                fences.append(lease.fence)
                grants.append(time.monotonic())
                waits.append(grants[-1] - asked)
                holders.append(holders[-1] + 1)
                try:
                    await asyncio.sleep(HOLD)
                finally:
                    holders.append(holders[-1] - 1)
        except (quorlock.LockBusyError, quorlock.UnavailableError):
            waits.append(time.monotonic() - asked)
            return False
        return True

    async def repeat(client: quorlock.AsyncClient, caller: int) -> None:
        await asyncio.sleep(caller / 100)
        while True:
            turns[caller] += await call(client)

    async with contextlib.AsyncExitStack() as stack:
        pool = [await stack.enter_async_context(quorlock.AsyncClient(urls, wait=WAIT if rate else None)) for _ in range(clients)]
        for client in pool:
            await (await client.acquire(name, wait=60)).release()
        due = time.monotonic()
        start, end = due + WARM_UP, due + WARM_UP + seconds
        async with asyncio.TaskGroup() as group:
            if rate:
                while (due := due + dice.expovariate(rate)) < end:
                    await asyncio.sleep(due - time.monotonic())
                    group.create_task(call(dice.choice(pool)))
                await asyncio.sleep(WAIT)
                asked = time.monotonic()
                if await call(pool[0]):
                    recovery = time.monotonic() - asked
            else:
                callers = [group.create_task(repeat(pool[n % clients], n)) for n in range(CALLERS)]
                await asyncio.sleep(end - due)
                for caller in callers:
                    caller.cancel()
    return Run(sum(start <= at < end for at in grants) / seconds, max(holders), max(waits), recovery, fences, turns)
