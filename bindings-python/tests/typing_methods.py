"""Types that test_typing.py checks. Strict mode reports an unused `type: ignore`, so each one asserts an error."""

import asyncio
from typing import Literal, assert_type

from quorlock import AsyncClient, AsyncLease, Client, JobOutcome


async def methods(client: Client, async_client: AsyncClient) -> None:
    class Reports:
        @client.run_once("a", keep=1)
        def send(self, day: int) -> None: ...

        @async_client.run_once(lambda day: f"a/{day}", keep=1)
        async def mail(self, day: int) -> None: ...

        @client.scheduled(lambda day: f"a/{day}", every=60)
        def count(self, day: int) -> int:
            return day

        @staticmethod
        @client.run_once("a", keep=1)
        def prune(day: int) -> None: ...

        @staticmethod
        @client.run_once("a", keep=1)
        def log(entry: object) -> None: ...

        @classmethod
        @client.run_once("a", keep=1)
        def load(cls, day: int) -> None: ...

    reports = Reports()
    reports.send(day=1)
    reports.send("monday")  # type: ignore[arg-type]
    await reports.mail(1)
    await reports.mail()  # type: ignore[call-arg]
    assert_type(reports.count(1), int | None)
    reports.count("monday")  # type: ignore[arg-type]
    assert_type(Reports.send.attempt(reports, 1), JobOutcome)
    Reports.prune(1)
    reports.prune(1)
    reports.log(1)
    Reports.load(1)
    reports.load(1)


async def campaigns(client: AsyncClient) -> None:
    election = client.election("a", ttl=None)
    assert_type(await asyncio.create_task(election.campaign()), AsyncLease)
    async with election.campaign() as term:
        assert_type(term.lost_reason, Literal["expired", "taken", "max_hold", "closed"] | None)


async def single_flight(client: Client, async_client: AsyncClient, cache: dict[str, int]) -> None:
    async def read() -> int | None:
        return cache.get("a")

    async def make(lease: AsyncLease) -> int:
        return lease.fence

    assert_type(client.get_or_run("a", lambda: cache.get("a"), lambda lease: lease.fence), int)
    assert_type(await async_client.get_or_run("a", read, make, wait=5), int)
    client.get_or_run("a", lambda: cache.get("a"), make)  # type: ignore[arg-type]
    await async_client.get_or_run("a", lambda: cache.get("a"), make)  # type: ignore[arg-type,return-value]
