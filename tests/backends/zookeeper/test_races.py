"""Races on ZooKeeper: a client's transaction is held back while another client changes what it has read."""

import contextlib
import time

import pytest
import quorlock
from programs import eventually
from store_support import KEY, on
from test_zookeeper import contenders, edit_ttl
from zookeeper_proxy import GET_CHILDREN, MULTI, Proxy

pytestmark = on("zookeeper")


@pytest.fixture
def url(store):
    return store.url


@pytest.fixture
def slow(store, stack, connect):
    """Returns a client, and the proxy that can hold back its transactions."""

    def slow():
        proxy = stack.enter_context(contextlib.closing(Proxy(store)))
        client = connect(proxy.url, server_timeout=15)
        client.ping(30)
        stack.callback(proxy.resume)
        return client, proxy

    return slow


@pytest.fixture
def fixed_base(store, connect):
    """Puts the base of the fences an hour ahead. Raising it would fail a held transaction too, and hide a missing check."""
    connect().ping(30)
    with store.admin() as nodes:
        nodes.set(f"{store.CHROOT}/quorlock/fence", str(int((time.time() + 3600) * 1e6)))


def is_granted_on_resume(proxy, waiter):
    """A waiter that is not admitted keeps listing the lock."""
    proxy.resume()
    listings = proxy.count(GET_CHILDREN, "/locks/")
    eventually(lambda: waiter.done() or proxy.count(GET_CHILDREN, "/locks/") > listings + 1)
    return waiter.done()


def test_an_eviction_spares_a_holder_that_has_just_renewed(fixed_base, slow, connect, store, pool):
    lease, (evictor, proxy) = connect().acquire("job", ttl=600), slow()
    holder, queued = sorted(contenders(store))
    with store.admin() as nodes:
        nodes.delete(queued)
    edit_ttl(store, holder, 0)
    proxy.hold(holder)
    attempt = pool.submit(evictor.try_acquire, "job")
    eventually(lambda: proxy.held)
    lease.extend()
    proxy.resume()
    assert attempt.result() is None and lease.release()


def test_a_transfer_admits_no_waiter(fixed_base, slow, connect, queue):
    lease, (client, proxy) = connect().acquire("job"), slow()
    waiter = queue(client)
    eventually(lambda: proxy.count(GET_CHILDREN, "/locks/") > 2)
    proxy.hold("/h_")
    with connect().adopt(lease.export()):
        listings = proxy.count(GET_CHILDREN, "/locks/")
        eventually(lambda: proxy.held or proxy.count(GET_CHILDREN, "/locks/") > listings)
        assert not is_granted_on_resume(proxy, waiter)
    assert waiter.result().release()


@pytest.mark.parametrize("winner", ["overtaken", "overtaking"])
def test_a_waiter_and_one_that_overtakes_it_are_not_both_admitted(fixed_base, slow, connect, pool, winner):
    """Each wants all permits, and a waiter with a larger total does not queue behind one with a smaller."""
    lease, waiters = connect().semaphore("pool", 1).acquire(), {}
    for name, permits in (("overtaken", 1), ("overtaking", 2)):
        client, proxy = slow()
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


def test_a_delayed_grant_gets_a_current_fence(slow, connect, store, pool):
    other, (client, proxy) = connect(), slow()
    proxy.hold("/h_")
    delayed = pool.submit(client.acquire, "job")
    eventually(lambda: proxy.held and proxy.count(MULTI))
    with store.admin() as nodes:
        base = f"{store.CHROOT}/quorlock/fence"
        raised_twice = nodes.version(base) + 2
        eventually(lambda: other.break_lock("job") and nodes.version(base) >= raised_twice)
    broken_at = other.break_lock("job")
    proxy.resume()
    assert delayed.result().fence > broken_at


def test_a_job_that_lost_its_lock_stores_no_result(connect, store):
    def lose_the_lock(_):
        with store.admin() as nodes:
            for path in store.nodes("/quorlock/locks"):
                nodes.delete(path)
        return b"stale"

    job = connect().run_once("daily", keep=60)
    with contextlib.suppress(quorlock.LockLostError):
        job.run(lose_the_lock)
    assert job.run(lambda _: b"current") == b"current"


def test_an_extension_never_shortens_a_lock(connect, store):
    lease = connect().acquire("job", ttl=6, renew=False)
    lease.extend(600)
    lease.extend(6)
    with pytest.raises(quorlock.LockBusyError):
        connect().acquire("job", wait=7)
    assert max(store.left(KEY)) > 500_000
