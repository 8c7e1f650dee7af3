"""One step of the protected work. The other files named `work` do the same in their languages.

A step logs itself and takes 25 ms. It returns whether the work goes on, which it does until the file `finish` exists.
It ignores a lost lease: to stop after a loss is the recipe's job.

An observed step also logs whether its lease is lost. If the file `nest` exists, the last one takes a second lock, which a drain must admit.
"""

import asyncio
import contextlib
import os
import time


def log(fence, what):
    with open("journal", "a") as journal:
        journal.write(f"{os.environ['INSTANCE']} {fence} {what}\n")


def goes_on(fence):
    if finished := os.path.exists("finish"):
        log(fence, "done")
    return not finished


def step(fence):
    log(fence, "step")
    time.sleep(0.025)
    return goes_on(fence)


async def async_step(fence):
    log(fence, "step")
    await asyncio.sleep(0.025)
    return goes_on(fence)


def observed_step(client, lease):
    log(lease.fence, "step" if lease.held else "lost")
    time.sleep(0.025)
    if not os.path.exists("finish"):
        return True
    if os.path.exists("nest") and lease.held:
        with client.lock("audit"):
            log(lease.fence, "nested")
    return goes_on(lease.fence)


async def async_observed_step(client, lease):
    log(lease.fence, "step" if lease.held else "lost")
    await asyncio.sleep(0.025)
    if not os.path.exists("finish"):
        return True
    if os.path.exists("nest") and lease.held:
        async with client.lock("audit"):
            log(lease.fence, "nested")
    return goes_on(lease.fence)


async def uncancellable_step(fence):
    """Stands for a library that swallows cancellations."""
    with contextlib.suppress(asyncio.CancelledError):
        await async_step(fence)
