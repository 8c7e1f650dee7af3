"""The waiters of one client share their checks, and a stopped client delays the queue only once."""

import asyncio
import contextlib
import os
import signal
import time

import pytest
import quorlock
from bed import ROOT
from programs import eventually
from protocol_proxy import ProtocolProxy
from shared_fixtures import on_backends

from .helpers import KEY, SCHEMA_VERSION, SCHEMA_VERSION_QUERY

pytestmark = pytest.mark.slow

CROWD = """
import asyncio, os, quorlock
async def turn(client, number):
    async with client.lock("job"):
        print(number)
async def main():
    async with quorlock.AsyncClient(os.environ["QUORLOCK_URL"]) as client, asyncio.TaskGroup() as group:
        for number in range(20):
            group.create_task(turn(client, number))
            await asyncio.sleep(0.05)
asyncio.run(main())
"""


class CountingProxy(ProtocolProxy):
    received = 0

    def on_reply(self, link, message):
        self.received += len(message)
        super().on_reply(link, message)


def calls(client):
    return client.stats().servers[0].calls


async def until(condition):
    await asyncio.to_thread(eventually, condition)


async def crowd(client, server, backend, count):
    """Starts waiters that release the lock immediately, and returns their tasks once all have joined."""

    async def turn():
        async with client.lock("job") as lease:
            return lease.fence

    tasks = [asyncio.create_task(turn()) for _ in range(count)]
    await until(lambda: server.waiting(KEY) == (min(count, 8) if backend == "mysql" else count) and calls(client) >= count)
    return tasks


@on_backends()
def test_sleeping_waiters_share_their_checks_and_keep_their_entries(backend, server, url, connect):
    """Rows on PostgreSQL and nodes on ZooKeeper are forgotten after 30 s, unless a check or the client keeps them."""

    async def main():
        async with quorlock.AsyncClient(url, wait=120) as client:
            with connect().lock("job"):
                tasks = await crowd(client, server, backend, 200)
                before, waiting, began = calls(client), server.waiting(KEY), time.monotonic()
                await asyncio.sleep(33)
                assert calls(client) - before <= 3 * (time.monotonic() - began)
                assert server.waiting(KEY) == waiting
            assert len(set(await asyncio.gather(*tasks))) == 200

    asyncio.run(main())


@on_backends()
def test_a_grant_costs_the_same_behind_a_long_queue(backend, server, connect, stack):
    proxy = stack.enter_context(contextlib.closing(CountingProxy(server)))

    async def cost(count):
        async with quorlock.AsyncClient(proxy.url, wait=120, server_timeout=10) as client:
            with connect().lock("job"):
                tasks = await crowd(client, server, backend, count)
                requests, received = calls(client), proxy.received
            await asyncio.gather(*tasks)
            return (calls(client) - requests) / count, (proxy.received - received) / count

    (few_requests, few_bytes), (many_requests, many_bytes) = asyncio.run(cost(40)), asyncio.run(cost(400))
    assert many_requests <= few_requests + 1
    # ZooKeeper lists the whole queue. On MySQL, the bytes are mostly those of polls, and so depend on the machine's speed.
    assert backend in ("zookeeper", "mysql") or many_bytes <= 1.5 * few_bytes


@on_backends()
def test_a_frozen_client_delays_the_queue_once_and_is_served_when_it_resumes(backend, server, connect, start, enqueue):
    with connect().lock("job"):
        frozen = start("python", "-c", CROWD)
        eventually(lambda: server.waiting(KEY) == (8 if backend == "mysql" else 20))
        waiter = enqueue(connect())
        frozen.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, frozen.process.pid, os.WSTOPPED | os.WNOWAIT)
    # Each of the twenty would take at least a second.
    lease = waiter.result(15)
    frozen.process.send_signal(signal.SIGCONT)
    eventually(lambda: server.waiting(KEY) == (8 if backend == "mysql" else 20))
    lease.release()
    served = [int(line) for line in frozen.exits().out.split()]
    assert (served if backend == "postgresql" else sorted(served)) == list(range(20))


@on_backends("postgresql", "etcd", "zookeeper")
def test_all_waiters_rejoin_if_their_entries_are_deleted(backend, server, url, connect):
    def delete_entries():
        if backend == "postgresql":
            server.sql("DELETE FROM quorlock.places WHERE fence IS NULL")
        elif backend == "etcd":
            server.ctl("del", f"{KEY}/w", "--prefix")
        else:
            with server.admin() as nodes:
                names = nodes.children(server.path(KEY))
                (holder,) = (name[2:] for name in names if name.startswith("h_"))
                for name in sorted((name for name in names if holder not in name), key=lambda name: name[-10:], reverse=True):
                    nodes.delete(f"{server.path(KEY)}/{name}")

    async def main():
        async with quorlock.AsyncClient(url, wait=60) as client:
            with connect().lock("job"):
                tasks = await crowd(client, server, backend, 30)
                delete_entries()
                await until(lambda: server.waiting(KEY) == 30)
            await asyncio.gather(*tasks)

    asyncio.run(main())


@on_backends()
def test_a_crowd_that_times_out_before_all_have_joined_is_busy(url, connect):
    async def main():
        async with quorlock.AsyncClient(url, server_timeout=10) as client:
            first = asyncio.create_task(client.acquire("job"))
            # Its third call is a check, so it has had the reply to its join.
            await until(lambda: calls(client) >= 3)
            errors = await asyncio.gather(*(client.acquire("job", wait=0.1) for _ in range(1000)), return_exceptions=True)
            first.cancel()
            assert {type(error) for error in errors} == {quorlock.LockBusyError}

    with connect().lock("job"):
        asyncio.run(main())


@on_backends()
def test_a_burst_of_reads_delays_no_release(url):
    async def main():
        async with quorlock.AsyncClient(url, server_timeout=10) as client:
            lease = await client.acquire("job")
            reads = [asyncio.create_task(client.inspect(f"orders/{n}")) for n in range(3000)]
            await reads[100]
            await lease.release()
            assert sum(read.done() for read in reads) < 2500
            await asyncio.gather(*reads)

    asyncio.run(main())


@on_backends("etcd")
def test_waiters_share_a_lease_that_no_holder_uses_and_that_keeps_no_stray_key(backend, server, url, connect):
    async def main():
        async with quorlock.AsyncClient(url, wait=60, ttl=5) as client:
            with connect().lock("job"):
                first = asyncio.create_task(client.acquire("job"))
                await until(lambda: server.waiting(KEY) == 1)
                others = [asyncio.create_task(client.acquire("job")) for _ in range(9)]
                await until(lambda: server.waiting(KEY) == 10)
                (shared,) = {place["lease"] for place in server.places(KEY, "w", "x")}
                # This is what a write leaves that arrives after its wait has ended.
                own = next(key for key in server.keys() if key.startswith(f"{KEY}/w"))
                server.ctl("put", f"--lease={shared:x}", own[:-8] + "0" * 8, "")
                await until(lambda: server.waiting(KEY) == 10)
            lease = await first
            server.ctl("lease", "revoke", f"{shared:x}")
            await until(lambda: server.waiting(KEY) == 9)
            await lease.extend()
            await lease.release()
            for next_lease in asyncio.as_completed(others):
                await (await next_lease).release()

    asyncio.run(main())


@on_backends("postgresql")
def test_waiters_keep_their_rows_on_schema_version_3_and_through_its_upgrade(backend, server, url, drop_schema, connect):
    server.sql((ROOT / "tests/compatibility/formats/3/postgresql.sql").read_text())
    server.sql("GRANT USAGE ON SCHEMA quorlock TO app; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock TO app")

    def first_expiry():
        return server.numbers("SELECT min(ends) FROM quorlock.places WHERE fence IS NULL")[0]

    async def main():
        async with quorlock.AsyncClient(url, wait=60) as client:
            with connect().lock("job"):
                tasks = await crowd(client, server, backend, 10)
                joined = first_expiry()
                await until(lambda: first_expiry() > joined + 3_000_000)
                assert connect(server.url_of("admin")).inspect("job").waiters == 10
                assert server.sql(SCHEMA_VERSION_QUERY[backend]) == SCHEMA_VERSION[backend]
            await asyncio.gather(*tasks)

    asyncio.run(main())


@on_backends("mysql")
def test_timeouts_at_the_end_of_the_backlog_cost_the_client_no_place_in_the_queue(server, url, connect):
    async def time_out(client):
        with pytest.raises(quorlock.LockBusyError):
            await client.acquire("job", wait=0.2)

    async def main():
        async with quorlock.AsyncClient(url, wait=120, server_timeout=10) as client:
            with connect().lock("job"):
                turns = asyncio.as_completed([asyncio.create_task(client.acquire("job")) for _ in range(12)])
                await until(lambda: server.waiting(KEY) == 8)
                await time_out(client)
            # Three waiters move up from the backlog, so one stays ahead of those that time out.
            for _ in range(3):
                lease = await next(turns)
                await time_out(client)
                refilled = asyncio.create_task(until(lambda: server.waiting(KEY) == 8))
                while not refilled.done():
                    await time_out(client)
                await refilled
                assert await lease.release()
            for left, turn in zip(range(8, -1, -1), turns, strict=True):
                lease = await turn
                await until(lambda left=left: server.waiting(KEY) == left)
                assert await lease.release()

    asyncio.run(main())
