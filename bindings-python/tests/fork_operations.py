"""What `every_fork.py` runs besides `operations.py`: the paths of losses, finalizers and the library's own threads."""
# mypy: ignore-errors

import asyncio
import contextlib

import quorlock

OPERATIONS = {}


def operation(function):
    OPERATIONS[function.__name__] = function
    return function


@operation
async def loss(client, case):
    with contextlib.suppress(quorlock.LockLostError):
        async with client.lock(case.key) as lease:
            case.rival.break_lock(case.key)
            with contextlib.suppress(quorlock.LockLostError):
                await lease.confirm()
            await asyncio.sleep(0.01)


@operation
async def timeout(client, case):
    with case.rival.acquire(case.key), contextlib.suppress(quorlock.LockBusyError):
        await client.acquire(case.key, wait=0)


@operation
async def collected_client(_, case):
    await quorlock.AsyncClient(case.url, **case.options).rate_limit(case.key, 1, 1).take()


@operation
async def credentials(_, case):
    async with quorlock.AsyncClient(case.url, credentials=lambda: ("default", "any"), **case.options) as own:
        await own.ping(60)


@operation
async def unidentified_exits(_, case):
    permits = case.rival.semaphore(case.key, 2)

    def call(method, *arguments):
        getattr(permits, method)(*arguments)

    for method, *arguments in [["__enter__"]] * 2 + [["__exit__", None, None, None]] * 2:
        call(method, *arguments)
