"""A transaction's handle belongs to one attempt."""
# mypy: allow-untyped-defs, allow-untyped-calls

import asyncio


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
