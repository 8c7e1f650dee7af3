"""What waiting costs, and watches behind the gRPC proxy and under a limit on streams."""

import asyncio

import quorlock
from programs import eventually
from shared_fixtures import on_backends

pytestmark = on_backends("etcd")


def test_renewals_and_handoffs_work_behind_the_grpc_proxy(server, connect, grpc_proxy, enqueue):
    client = connect(f"etcd://{grpc_proxy(server)}")
    lease = client.acquire("job")
    for _ in range(3):
        lease.extend()
    for waiter in [enqueue(client) for _ in range(3)]:
        assert lease.release()
        lease = waiter.result(20)


def test_waiters_leave_streams_for_renewals(start_server):
    etcd, names = start_server("--max-concurrent-streams=10"), [f"orders/{n}" for n in range(30)]

    async def main():
        async with quorlock.AsyncClient(etcd.url, ttl=120, wait=60, server_timeout=5) as client:
            leases = [await client.acquire(name) for name in names]
            async with quorlock.AsyncClient(etcd.url, wait=60, server_timeout=5) as other:
                own = await other.acquire("job")
                waiters = [asyncio.create_task(other.acquire(name)) for name in names]
                await asyncio.to_thread(eventually, lambda: sum(key.count("/w") for key in etcd.keys()) == len(names))
                await own.extend()
                for lease, waiter in zip(leases, waiters, strict=True):
                    await lease.release()
                    assert (await waiter).fence > lease.fence

    asyncio.run(main())


def test_a_waiter_makes_no_raft_proposal_while_the_lock_is_held(start_server, connect_with_defaults, pool):
    etcd = start_server()
    holder, client = (connect_with_defaults(etcd.url, wait=60, ttl=120) for _ in range(2))

    def calls():
        return client.stats().servers[0].calls

    def raft_index_after_checks(count):
        target = calls() + count
        eventually(lambda: calls() >= target)
        return etcd.ctl("endpoint", "status")[0]["Status"]["raftIndex"]

    with holder.lock("job"):
        waiter = pool.submit(client.acquire, "job")
        eventually(lambda: etcd.waiting("lock:{job}"))
        assert raft_index_after_checks(1) == raft_index_after_checks(3)
    assert waiter.result().release()
