"""A transaction's handle belongs to one attempt, and a loop does not drop its commands silently."""
# mypy: allow-untyped-defs, allow-untyped-calls

import asyncio

from bed import finish, python

from quorlock import AsyncClient, InvalidArgumentError


def test_a_task_of_a_failed_attempt_does_not_write_in_the_retry(bed, url):
    retrying, tasks = asyncio.Event(), []

    async def reserve(tx):
        await retrying.wait()
        tx.queue("INCR", "n")

    async def order(tx):
        await asyncio.gather(tx.get("a"), tx.get("b"))
        tasks.append(asyncio.create_task(reserve(tx)))
        if tx.attempt == 1:
            bed.cmd(0, "INCR", "a")
            raise LookupError("sold out")
        retrying.set()
        return await asyncio.gather(*tasks, return_exceptions=True)

    async def main():
        async with AsyncClient(url) as client:
            return await client.atomic().transaction("a", order)

    late, current = asyncio.run(main())
    assert isinstance(late, InvalidArgumentError) and current is None
    assert bed.cmd(0, "GET", "n") == "1"


LOOPS = """
import contextlib, logging, sys, quorlock
logging.basicConfig(stream=sys.stdout)
atomic = quorlock.Client(sys.argv[1]).atomic()
for tx in atomic.transaction("committed"):
    tx.queue("INCR", "committed")
for tx in atomic.transaction("empty"):
    break
with contextlib.suppress(ZeroDivisionError):
    atomic.transaction("function", lambda tx: tx.queue("INCR", "function") or 1 / 0)
for key in ("first-key", "second-key"):
    for tx in atomic.transaction(key):
        tx.queue("INCR", key)
        break
"""


def test_only_the_first_loop_that_discards_commands_warns(url):
    output, _ = finish(python(LOOPS, url))
    (warning,) = output.splitlines()
    assert "queued commands were discarded" in warning and "first-key" in warning
