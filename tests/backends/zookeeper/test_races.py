"""Races on ZooKeeper: a client's transaction is held back while another client changes what it has read."""

import contextlib
import time

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends

from ..helpers import KEY
from .helpers import edit_ttl, lock_nodes
from .proxy import GET_CHILDREN, MULTI, ZooKeeperProxy

pytestmark = on_backends("zookeeper")


@pytest.fixture
def proxied_client(server, stack, connect):
    """Returns a client, and the proxy that can hold back its transactions."""

    def proxied_client():
        proxy = stack.enter_context(contextlib.closing(ZooKeeperProxy(server)))
        client = connect(proxy.url, server_timeout=15)
        client.ping(30)
        stack.callback(proxy.resume)
        return client, proxy

    return proxied_client


@pytest.fixture
def fixed_base(server, connect):
    """Puts the base of the fences an hour ahead. Raising it would fail a held transaction too, and hide a missing check."""
    connect().ping(30)
    with server.admin() as nodes:
        nodes.set(f"{server.CHROOT}/quorlock/fence", str(int((time.time() + 3600) * 1e6)))


def is_granted_on_resume(proxy, waiter):
    """A waiter that is not admitted keeps listing the lock."""
    proxy.resume()
    listings = proxy.count(GET_CHILDREN, "/locks/")
    eventually(lambda: waiter.done() or proxy.count(GET_CHILDREN, "/locks/") > listings + 1)
    return waiter.done()


def test_an_eviction_spares_a_holder_that_has_just_renewed(fixed_base, proxied_client, connect, server, pool):
    lease, (evictor, proxy) = connect().acquire("job", ttl=600), proxied_client()
    holder, queued = sorted(lock_nodes(server))
    with server.admin() as nodes:
        nodes.delete(queued)
    edit_ttl(server, holder, 0)
    proxy.hold(holder)
    attempt = pool.submit(evictor.try_acquire, "job")
    eventually(lambda: proxy.held)
    lease.extend()
    proxy.resume()
    assert attempt.result() is None and lease.release()


def test_a_transfer_admits_no_waiter(fixed_base, proxied_client, connect, enqueue):
    lease, (client, proxy) = connect().acquire("job"), proxied_client()
    waiter = enqueue(client)
    eventually(lambda: proxy.count(GET_CHILDREN, "/locks/") > 2)
    proxy.hold("/h_")
    with connect().adopt(lease.export()):
        listings = proxy.count(GET_CHILDREN, "/locks/")
        eventually(lambda: proxy.held or proxy.count(GET_CHILDREN, "/locks/") > listings)
        assert not is_granted_on_resume(proxy, waiter)
    assert waiter.result().release()


@pytest.mark.slow
@pytest.mark.parametrize("winner", ["overtaken", "overtaking"])
def test_a_waiter_and_one_that_overtakes_it_are_not_both_admitted(fixed_base, proxied_client, connect, pool, winner):
    """Each wants all permits, and a waiter with a larger total does not queue behind one with a smaller."""
    lease, waiters = connect().semaphore("pool", 1).acquire(), {}
    for name, permits in (("overtaken", 1), ("overtaking", 2)):
        client, proxy = proxied_client()
        waiters[name] = proxy, pool.submit(client.semaphore("pool", permits, n=permits).acquire)
        eventually(lambda proxy=proxy: proxy.count(GET_CHILDREN, "/locks/") > 3)
        proxy.hold("/h_")
    lease.release()
    eventually(lambda: all(proxy.held for proxy, _ in waiters.values()))
    proxy, first = waiters.pop(winner)
    proxy.resume()
    ((proxy, second),) = waiters.values()
    with first.result():
        assert not is_granted_on_resume(proxy, second)
    assert second.result().release()


def test_a_delayed_grant_gets_a_current_fence(proxied_client, connect, server, pool):
    other, (client, proxy) = connect(), proxied_client()
    proxy.hold("/h_")
    delayed = pool.submit(client.acquire, "job")
    eventually(lambda: proxy.held and proxy.count(MULTI))
    with server.admin() as nodes:
        base = f"{server.CHROOT}/quorlock/fence"
        raised_twice = nodes.version(base) + 2
        eventually(lambda: other.break_lock("job") and nodes.version(base) >= raised_twice)
    broken_at = other.break_lock("job")
    proxy.resume()
    assert delayed.result().fence > broken_at


def test_a_job_that_lost_its_lock_stores_no_result(connect, server):
    def lose_the_lock(_):
        with server.admin() as nodes:
            for path in server.nodes("/quorlock/locks"):
                nodes.delete(path)
        return b"stale"

    job = connect().run_once("daily", keep=60)
    with contextlib.suppress(quorlock.LockLostError):
        job.run(lose_the_lock)
    assert job.run(lambda _: b"current") == b"current"


@pytest.mark.slow
def test_an_extension_never_shortens_a_lock(connect, server):
    lease = connect().acquire("job", ttl=6, renew=False)
    lease.extend(600)
    lease.extend(6)
    with pytest.raises(quorlock.LockBusyError):
        connect().acquire("job", wait=7)
    assert max(server.left(KEY)) > 500_000


def test_a_waiter_that_keeps_losing_an_unused_lock_joins_the_queue(fixed_base, server, stack, connect):
    """The lock is unused whenever the distant client reads it, and taken whenever its transaction arrives."""
    near, leases = connect(), []

    class Overtaking(ZooKeeperProxy):
        def on_request(self, link, message):
            if leases and leases[-1].held:
                leases[-1].release()
            if b"/h_" in message and len(leases) < 20 and (lease := near.try_acquire("job")):
                leases.append(lease)
            super().on_request(link, message)

    far = connect(stack.enter_context(contextlib.closing(Overtaking(server))).url, server_timeout=15)
    assert far.acquire("job", wait=50).release()
    assert 1 <= len(leases) <= 5
