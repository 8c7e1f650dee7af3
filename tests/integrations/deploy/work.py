"""The work that test_graceful_shutdown.py puts into the manual's Python recipes. work.mjs and work.h do the same.

It logs a step every 10 ms until the file `finish` exists, and deliberately ignores the loss of its lease. If it still holds
the lease at the end, it takes a second lock, which a drain must admit.
"""

import asyncio
import os
import time


def log(event):
    with open("events", "a") as events:
        events.write(event + "\n")


def work(client, lease):
    log("begin")
    while not os.path.exists("finish"):
        time.sleep(0.01)
        log("held" if lease.held else "lost")
    if lease.held:
        with client.lock("audit"):
            log("nested")
    log("end")


async def async_work(client, lease):
    log("begin")
    while not os.path.exists("finish"):
        await asyncio.sleep(0.01)
        log("held" if lease.held else "lost")
    if lease.held:
        async with client.lock("audit"):
            log("nested")
    log("end")
