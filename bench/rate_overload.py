"""Measure what an overloaded rate limit passes on five Redis servers, beside the same calls on one. `overload.py` runs it."""

import asyncio
import collections
import contextlib
import logging
import random
import time

import quorlock
from round_trips import Redis

LIMIT, PERIOD, CLIENTS = 5, 1.0, 3
AIM = (0.90, 1.05)
# The offered loads, as multiples of the limit.
LOADS = 4, 50
# Each state follows from the one before it by these testbed commands, which name a server by its index.
STATES = {
    "Five healthy": [],
    "Two down": [("kill", 0), ("kill", 3)],
    "After staggered restarts": [("start", 0), ("restart", 1), ("restart", 2), ("start", 3), ("restart", 4)],
    "Then two frozen": [("freeze", 1), ("freeze", 4)],
}


async def measure(single: Redis, quorum: list[Redis], seconds: float) -> list[str]:
    grants: collections.Counter[tuple[int, int]] = collections.Counter()
    misses = []

    async def take(client: quorlock.AsyncClient, load: int, servers: int) -> None:
        with contextlib.suppress(quorlock.UnavailableError):
            if await client.rate_limit(str(load), LIMIT, PERIOD).take():
                grants[load, servers] += 1

    async def offer(load: int) -> None:
        dice, due = random.Random(load), time.monotonic()
        while True:
            due += dice.expovariate(load * LIMIT / PERIOD)
            await asyncio.sleep(due - time.monotonic())
            for servers, clients in pools.items():
                group.create_task(take(dice.choice(clients), load, servers))

    async with contextlib.AsyncExitStack() as stack:
        pools = {
            len(servers): [await stack.enter_async_context(quorlock.AsyncClient([it.url for it in servers])) for _ in range(CLIENTS)]
            for servers in ([single], quorum)
        }
        async with asyncio.TaskGroup() as group:
            callers = [group.create_task(offer(load)) for load in LOADS]
            for state, commands in STATES.items():
                for command, index in commands:
                    await asyncio.to_thread(quorum[index].ask, f"{command} 0")
                    await asyncio.sleep(1.33 * PERIOD)
                await asyncio.sleep(PERIOD)
                grants.clear()
                await asyncio.sleep(seconds)
                cells = [(grants[load, len(quorum)], grants[load, 1]) for load in LOADS]
                print(f"| {state} |", " | ".join(f"{ours / one:.0%} of {one}" for ours, one in cells), "|", flush=True)
                if not all(AIM[0] <= ours / one <= AIM[1] for ours, one in cells):
                    misses.append(f"{state}: a rate limit must pass {AIM[0]:.0%} to {AIM[1]:.0%} of what one server does")
            for caller in callers:
                caller.cancel()
    return misses


def run(seconds: float) -> list[str]:
    """Print the table, and return the aims that it misses."""
    logging.getLogger("quorlock").setLevel(logging.ERROR)
    print("| Quorum |", " | ".join(f"{load} times the limit" for load in LOADS), "|")
    print("|---" * (1 + len(LOADS)) + "|")
    with contextlib.ExitStack() as stack:
        single, *quorum = (stack.enter_context(contextlib.closing(Redis())) for _ in range(6))
        return asyncio.run(measure(single, quorum, seconds))
