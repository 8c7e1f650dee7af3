"""Calls the vendor through the page's chat.py. Each line of the input starts tasks, and each call prints how it has ended.

A line is "TENANT TASKS CALLS_PER_TASK ESTIMATE LOWEST_COST HIGHEST_COST SECONDS_PER_REPLY". "cancel" cancels all calls as a timeout would,
and "close SECONDS" drains the client.
"""

import asyncio
import os
import random
import sys

import chat
import llm


async def call(tenant, calls, estimate, lowest, highest, seconds):
    for _ in range(calls):
        try:
            prompt = f"{tenant} {random.randint(lowest, highest)} {seconds}"
            await chat.complete(tenant, estimate, model="mock", messages=[{"role": "user", "content": prompt}])
            print(tenant, "done")
        except (Exception, asyncio.CancelledError) as error:
            print(tenant, "failed:", type(error).__name__)
            return


async def close(drain):
    await llm.client.close(drain=drain)
    print("closed")


async def main():
    random.seed(os.environ["SEED"])
    assert chat.sdk.base_url.host == "127.0.0.1"
    print("ready")
    started = []
    async with llm.client, chat.sdk, asyncio.TaskGroup() as group:
        while line := await asyncio.to_thread(sys.stdin.readline):
            if line == "cancel\n":
                for task in started:
                    task.cancel()
                continue
            if line.startswith("close "):
                group.create_task(close(float(line.split()[1])))
                continue
            tenant, tasks, *numbers, seconds = line.split()
            for _ in range(int(tasks)):
                started.append(group.create_task(call(tenant, *map(int, numbers), seconds)))


asyncio.run(main())
