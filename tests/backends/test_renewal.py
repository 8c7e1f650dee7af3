"""A lease's deadline, and its renewal over a slow or broken connection."""

import asyncio

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends

LOGIN_DELAY, SHORT_TTL = 2.4, 4


@on_backends()
def test_the_deadline_counts_from_before_the_request(connect, proxy_url, bed):
    client = connect(proxy_url, drift=0)
    client.acquire("other").release()
    bed.ask("proxy-set", 0, "delay=100")
    with client.lock("job", ttl=30) as lease:
        assert lease.remaining < 29.8


@on_backends(slow=["zookeeper"])
def test_an_expired_lease_reports_the_last_renewal_failure(connect, proxy_url, bed, caplog):
    lease = connect(proxy_url, server_timeout=1).acquire("job", ttl=4)
    bed.ask("proxy-set", 0, "refuse")
    lease.wait_lost()
    with pytest.raises(quorlock.LockLostError, match=r"without a successful renewal: .*127\.0\.0\.1.*connection refused"):
        lease.ensure_held()
    eventually(lambda: any("lease lost" in line and "connection refused" in line for line in caplog.messages))


@on_backends(slow=["zookeeper"])
def test_a_burst_of_acquires_does_not_delay_a_renewal(server, proxy_url, bed, backend):
    count, finished = 16 if backend == "mysql" else 96, []

    async def note(name, call):
        assert await call
        finished.append(name)

    async def main():
        async with quorlock.AsyncClient(proxy_url, ttl=120, server_timeout=30) as client:
            lease = await client.acquire("job", wait=30)
            bed.ask("proxy-set", 0, "delay=50")
            tries = [note(n, client.acquire(f"orders/{n}", wait=0)) for n in range(count)]
            # No acquire may finish before the renewal has started.
            server.freeze()
            try:
                calls = asyncio.gather(*tries, note("renewal", lease.extend()))
                await asyncio.sleep(0)
            finally:
                server.thaw()
            await calls
            bed.ask("proxy-set", 0, "pass")

    asyncio.run(main())
    assert finished.index("renewal") < count / 2


@pytest.mark.slow
@on_backends()
@pytest.mark.parametrize("wait", [0, 30])
def test_a_lease_has_time_to_be_renewed_after_a_slow_login(connect_with_defaults, server, proxy_url, bed, wait):
    connect_with_defaults(server.url).acquire("schema", wait=30).release()
    bed.ask("proxy-set", 0, f"login-delay={LOGIN_DELAY * 1000:.0f}")
    assert connect_with_defaults(proxy_url).acquire("job", ttl=SHORT_TTL, wait=wait).remaining > SHORT_TTL - LOGIN_DELAY


@pytest.mark.slow
@on_backends()
def test_an_adopted_lease_has_time_to_be_renewed_after_a_slow_login(connect_with_defaults, server, proxy_url, bed):
    ttl = 12
    exported = connect_with_defaults(server.url).acquire("job", ttl=ttl, wait=30).export()
    bed.ask("proxy-set", 0, "login-delay=6500")
    assert connect_with_defaults(proxy_url).adopt(exported).remaining > ttl / 2
