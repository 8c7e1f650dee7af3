"""Steady traffic with 40 ms of latency. tests/sim/cases/traffic.rs has the exact figures, so these bounds allow for a slow machine."""

import asyncio
import statistics
import time

import pytest
import quorlock
from bed import ROOT
from shared_fixtures import on_backends
from steady_traffic import PERMITS, PRIMITIVES, offer

pytestmark = pytest.mark.slow


def assert_stays_in_use(url, primitive):
    """Checks progress, order and recovery. Throughput depends on the machine and the build, so `make bench-overload` checks it."""
    saturated = asyncio.run(offer([url], PRIMITIVES[primitive], None, 4))
    assert saturated.grants_per_second > 0, "the lock hangs"
    # The first callers have a turn before the last ones arrive.
    assert max(saturated.turns) - min(saturated.turns) <= 2, "callers are not served in turn"
    overloaded = asyncio.run(offer([url], PRIMITIVES[primitive], 10 * saturated.grants_per_second, 6))
    assert overloaded.grants_per_second > 0, "the lock is idle under overload"
    assert overloaded.most_holders <= (PERMITS if primitive == "semaphore" else 1)
    assert primitive == "semaphore" or overloaded.fences == sorted(set(overloaded.fences))
    assert overloaded.recovery is not None, "the first call after the overload fails"


@on_backends()
def test_an_overloaded_lock_stays_in_use(far_url):
    assert_stays_in_use(far_url, "lock")


@on_backends("postgresql", "etcd", "zookeeper")
@pytest.mark.parametrize("primitive", ["semaphore", "writer"])
def test_an_overloaded_shared_lock_stays_in_use(far_url, primitive):
    assert_stays_in_use(far_url, primitive)


@on_backends("postgresql")
@pytest.mark.parametrize("version", [2, 3])
def test_an_overloaded_lock_stays_in_use_on_an_older_schema(server, far_url, drop_schema, version):
    server.sql("SET check_function_bodies = off;" + (ROOT / f"tests/compatibility/formats/{version}/postgresql.sql").read_text())
    server.sql("GRANT USAGE ON SCHEMA quorlock TO app; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock TO app")
    assert_stays_in_use(far_url, "lock")


async def time_to_enter(guard):
    asked = time.monotonic()
    async with guard:
        waited = time.monotonic() - asked
        await asyncio.sleep(0.1)
    return waited


async def median_wait(guards, rate):
    calls = []
    for guard in guards:
        calls.append(asyncio.create_task(time_to_enter(guard)))
        await asyncio.sleep(1 / rate)
    return statistics.median(await asyncio.gather(*calls))


@on_backends("postgresql", "etcd", "zookeeper")
def test_readers_enter_together_after_a_write_and_catch_up(far_url):
    async def main():
        async with quorlock.AsyncClient(far_url, wait=60) as client:
            prices = client.rw_lock("prices")
            usual = await median_wait([prices.read() for _ in range(20)], 20)
            async with prices.write():
                backlog = [asyncio.create_task(time_to_enter(prices.read())) for _ in range(80)]
                await asyncio.sleep(1)
            later = await median_wait([prices.read() for _ in range(120)], 20)
            waits = await asyncio.gather(*backlog)
            assert max(waits) - min(waits) < 30 * usual
            assert later < 3 * usual

    asyncio.run(main())


@on_backends("postgresql", "etcd", "zookeeper")
def test_concurrent_callers_get_free_permits_without_waiting(far_url):
    async def main():
        async with quorlock.AsyncClient(far_url, wait=60) as one, quorlock.AsyncClient(far_url, wait=60) as other:
            clients = [one, other] * 60
            usual = await median_wait([client.lock(f"call/{n}") for n, client in enumerate(clients[:40])], 40)
            assert await median_wait([client.semaphore("service", 50) for client in clients], 40) < 8 * usual

    asyncio.run(main())


@on_backends("mysql", "etcd", "zookeeper")
def test_no_waiter_stays_beyond_its_wait_behind_one_holder(far_url, connect):
    async def time_out(client, after):
        await asyncio.sleep(after)
        asked = time.monotonic()
        with pytest.raises(quorlock.LockBusyError):
            await client.acquire("job", wait=1.5)
        return time.monotonic() - asked - 1.5

    async def main():
        async with quorlock.AsyncClient(far_url) as client:
            assert await client.try_acquire("job") is None
            assert statistics.median(await asyncio.gather(*(time_out(client, 0.9 * n) for n in range(7)))) < 0.3

    with connect().lock("job"):
        asyncio.run(main())
