"""What a client reports about its own activity, and about the servers' locks."""

import asyncio
import os
from datetime import UTC, datetime

import pytest
import quorlock


def test_rate_limit_calls_are_counted(client: quorlock.Client) -> None:
    limit = client.rate_limit("a", 4, 3600, batch=2)
    assert [bool(limit.take()) for _ in range(5)] == [True] * 4 + [False]
    assert client.rate_limit_stats() == quorlock.RateLimitStats(allowed=4, denied=1, unavailable=0, refused=0, cancelled=0, waiting=0, waited=0)
    with pytest.raises(quorlock.LockBusyError):
        limit.acquire(wait=30)
    assert 0 < client.rate_limit_stats().waited < 30
    assert 'quorlock_rate_limit_calls_total{app="shop",outcome="denied"} 2\n' in client.prometheus(app="shop")


def test_names_and_status_show_holders_and_waiters(client: quorlock.Client, url: str) -> None:
    async def main() -> None:
        async with asyncio.timeout(60), quorlock.AsyncClient(url, server_timeout=5, label="worker") as other:
            permits = other.semaphore("orders/1", 5)
            leases = [await other.acquire("orders/1"), await permits.acquire(), await permits.acquire()]
            leases += [await other.rw_lock(name).read().acquire() for name in ("orders/1", "cache")]
            waiter = asyncio.create_task(asyncio.to_thread(lambda: client.acquire("orders/1").release()))
            while not (await other.status("orders/1")).waiters:
                await asyncio.sleep(0.01)
            for status in (client.status("orders/1"), await other.status("orders/1")):
                assert status.lock.held and status.lock.fence == leases[0].fence and status.waiters == 1
                assert status.since is not None and abs(datetime.now(UTC) - status.since).total_seconds() < 60
                assert [[each.label for each in holders] for holders in (status.permits, status.rw)] == [["worker"] * 2, ["worker"]]
                assert [(each.pid, each.language) for each in status.queue] == [(os.getpid(), "python")]
            assert client.names() == await other.names() == ["cache", "orders/1"]
            assert client.names("orders/") == await other.names(prefix="orders/") == ["orders/1"]
            for lease in leases:
                await lease.release()
            await waiter

    asyncio.run(main())
    assert client.names() == []
    assert client.status("unused") == quorlock.Status(client.inspect("unused"), None, [], [], 0, [])


def test_status_refuses_an_empty_name(client: quorlock.Client) -> None:
    with pytest.raises(quorlock.InvalidArgumentError, match="name = "):
        client.status("")
