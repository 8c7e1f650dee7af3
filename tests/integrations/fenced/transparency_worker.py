"""Runs the operations of test_transparency.py with one library. It prints their plain results, and then their fenced ones."""

import asyncio
import contextlib
import json
import sys

import bank
import quorlock
from transparency_libraries import LIBRARIES, entered, resolved

library, url, script = *sys.argv[1:3], json.loads(sys.argv[3])
rival, is_sqlite = bank.connect(url, autocommit=True), bank.dialect_of(url) == "sqlite"


class OwnError(Exception):
    pass


def write(*steps):
    for step in steps:
        for statement in script[step]:
            bank.run(rival, statement)


async def spend(db, amount):
    await db.add(await db.load(lock=True), amount)


async def row_lock(db, earlier):
    wallet = await db.load(lock=True)
    if is_sqlite:  # Only a write takes a lock there.
        await db.add(wallet, 0)
    try:
        bank.run(rival, "UPDATE wallet SET id = 1" if is_sqlite else "SELECT id FROM wallet FOR UPDATE NOWAIT")
    except rival.OperationalError:
        await db.add(wallet, 100)
        return "rival is blocked"


async def outdated_version(db, earlier):
    return "saved" if await db.add_if_current(earlier, 100) else "refused"


async def current_version(db, earlier):
    return await outdated_version(db, await db.load(lock=True))


async def filtered_eager_load(db, earlier):
    return sorted(await db.purchases(1, 8))


async def read_behind_a_row_lock(db, earlier):
    await db.load(lock=True)
    return sorted(await db.purchases(1, 10))


async def savepoints(db, earlier):
    await spend(db, 100)
    with contextlib.suppress(OwnError):
        async with entered(db.savepoint()):
            await exception(db, earlier)
    async with entered(db.savepoint()):
        await spend(db, 10)


async def type_converter(db, earlier):
    return (await db.load()).credit


async def rollback_signal(db, earlier):
    await spend(db, 100)
    await resolved(db.signal_rollback())
    return "rolled back"


async def exception(db, earlier):
    await spend(db, 1000)
    raise OwnError


async def snapshot_export_and_xmin(db, earlier):
    await spend(db, 100)
    return len(await db.rows(script["own rows"]))


async def run(db, operation, lease):
    write("reset")
    async with db.transaction(None):
        earlier = await db.load()
    write("before", *["during"] * is_sqlite)
    result = "rolled back"
    try:
        async with db.transaction(lease):
            write(*["during"] * (not is_sqlite))
            result = await globals()[operation.replace(" ", "_")](db, earlier)
    except OwnError:
        result = "own error"
    except db.Signal:
        result = "raised"
    return {"result": result, "spent": bank.run(rival, "SELECT spent FROM wallet")[0]}


async def main():
    if is_sqlite:
        bank.run(rival, "PRAGMA busy_timeout = 0")
    db = LIBRARIES[library](library, url)
    await db.open()
    with quorlock.Client("memory://orders", ttl=600).lock("orders/42") as held:
        for lease in (None, held):
            print(json.dumps({operation: await run(db, operation, lease) for operation in script["operations"]}))
    await db.close()


asyncio.run(main())
