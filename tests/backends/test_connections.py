"""Which member a client connects to, when it reconnects, and what a slow login does to a lease. Clients have default timeouts."""

import contextlib

import pytest
import quorlock
from programs import eventually
from store_support import on
from stores import KINDS

LOGIN_DELAY, SHORT_TTL = 2.4, 4


@pytest.fixture
def url(store):
    return store.url


@pytest.fixture
def client(stack):
    return lambda url, **options: stack.enter_context(quorlock.Client(url, **options))


@pytest.fixture
def three_proxies(bed, store):
    """A URL with three hosts, which lead to the same server by the proxies 0 to 2."""
    hosts = [bed.ask("proxy", f"127.0.0.1:{store.port}").removeprefix("redis://") for _ in range(3)]
    return store.url.replace(f"127.0.0.1:{store.port}", ",".join(hosts))


def requests(bed):
    return [int(bed.ask("proxy-requests", proxy)) for proxy in range(3)]


def used_host(client, bed):
    """Returns the proxy that carries most of a client's calls."""
    client.acquire("job", wait=30).release()
    before = requests(bed)
    for _ in range(5):
        client.acquire("job", wait=30).release()
    after = requests(bed)
    client.close()
    return max(range(3), key=lambda proxy: after[proxy] - before[proxy])


@on("etcd", "zookeeper")
def test_clients_spread_over_equal_members(client, three_proxies, bed):
    used = set()
    # The chance that a member is missed is below one in a billion.
    for _ in range(60):
        used.add(used_host(client(three_proxies), bed))
        if len(used) == 3:
            break
    assert used == {0, 1, 2}


@on("postgresql", "mysql")
def test_writable_hosts_are_tried_in_the_order_of_the_url(client, three_proxies, bed):
    for proxy in (1, 2):
        bed.ask("proxy-set", proxy, "login-delay=5000")
    assert {used_host(client(three_proxies), bed) for _ in range(3)} == {0}


@on()
@pytest.mark.parametrize("wait", [0, 30])
def test_a_lease_has_time_to_be_renewed_after_a_slow_login(client, store, proxied, bed, wait):
    client(store.url).acquire("schema", wait=30).release()
    bed.ask("proxy-set", 0, f"login-delay={LOGIN_DELAY * 1000:.0f}")
    assert client(proxied).acquire("job", ttl=SHORT_TTL, wait=wait).remaining > SHORT_TTL - LOGIN_DELAY


@on()
def test_an_adopted_lease_has_time_to_be_renewed_after_a_slow_login(client, store, proxied, bed):
    ttl = 12
    exported = client(store.url).acquire("job", ttl=ttl, wait=30).export()
    bed.ask("proxy-set", 0, "login-delay=6500")
    assert client(proxied).adopt(exported).remaining > ttl / 2


@on("zookeeper")
def test_a_client_reconnects_to_delete_an_expired_lease(client, store, proxied, bed):
    """With `exact_keys`, the session and its queue node would otherwise last for 40 s."""
    lease = client(proxied, exact_keys=True).acquire("/locks/report", ttl=SHORT_TTL, renew=False, wait=30)
    bed.ask("proxy-set", 0, "cut")
    assert client(store.url, exact_keys=True).acquire("/locks/report", wait=25).fence > lease.fence


@on("zookeeper")
def test_a_distant_client_resumes_its_session_on_one_member(client, bed, kind, stack):
    """The login takes longer than the delay after which the next member is tried. That member must not take the session."""
    ensemble = stack.enter_context(contextlib.closing(KINDS[kind](members=3)))
    hosts = [bed.ask("proxy", host).removeprefix("redis://") for host in ensemble.hosts]
    distant = client(ensemble.url.replace(",".join(ensemble.hosts), ",".join(hosts)))
    lease = distant.acquire("leader", wait=30)
    for proxy in range(3):
        bed.ask("proxy-set", proxy, "delay=90")
    for _ in range(3):
        for proxy in range(3):
            bed.ask("proxy-set", proxy, "cut")
        eventually(lease.extend)
        before = requests(bed)
        for _ in range(3):
            distant.acquire("job", wait=10).release()
        assert sum(now > earlier for earlier, now in zip(before, requests(bed), strict=True)) == 1


@on("zookeeper")
def test_a_server_that_requires_a_login_refuses_a_client_without_one(client, own_store):
    server = own_store("enforce.auth.enabled=true", "enforce.auth.schemes=digest")
    with pytest.raises(quorlock.ServerRefusedError, match="password is needed"):
        client(f"zookeeper://{server.hosts[0]}{server.CHROOT}").acquire("job", wait=10)
