"""What a waiter costs on ZooKeeper, and that it is still woken on time."""

import contextlib
import os
import signal
import time

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends

from .proxy import GET_CHILDREN, GET_DATA, ZooKeeperProxy

pytestmark = [on_backends("zookeeper"), pytest.mark.slow]

HOLDERS = 30
HOLD = """import os, quorlock
client = quorlock.Client(os.environ["QUORLOCK_URL"])
leases = {}
print("held")
input()"""

# For each kind of shared lock: how a holder acquires it, and a waiter that the holders block.
SHARED = {
    "semaphore": (f"client.semaphore('pool', {HOLDERS}, ttl=ttl).acquire()", lambda client: client.semaphore("pool", HOLDERS, n=HOLDERS)),
    "readers": ("client.rw_lock('pool').read(ttl=ttl).acquire()", lambda client: client.rw_lock("pool").write()),
}


@pytest.fixture
def proxy(server, stack):
    return stack.enter_context(contextlib.closing(ZooKeeperProxy(server)))


@pytest.fixture
def client(stack, proxy, pool):
    """A client whose requests are counted."""
    return stack.enter_context(quorlock.Client(proxy.url, wait=50))


def is_waiting(server):
    names = [path.rpartition("/")[2] for path in server.nodes("/quorlock/locks")]
    return any(name.startswith("q_") and f"h_{name[2:].partition('__lock__')[0]}" not in names for name in names)


def after_listings(proxy, more):
    """Returns once the client has listed a lock this many more times. The first waiter does that at least once a second."""
    target = proxy.count(GET_CHILDREN, "/locks/") + more
    eventually(lambda: proxy.count(GET_CHILDREN, "/locks/") >= target)


@pytest.fixture
def swept(server, connect):
    """The first client sweeps, and so reads every holder once."""
    connect().ping(30)
    with server.admin() as nodes:
        eventually(lambda: nodes.version(f"{server.CHROOT}/quorlock/sweep"))


@pytest.mark.parametrize("lock", SHARED)
def test_renewals_cost_a_waiter_nothing(swept, connect, client, proxy, pool, server, lock):
    acquire, blocked = SHARED[lock]
    holder = connect()
    leases = [eval(acquire, {"client": holder, "ttl": 600}) for _ in range(HOLDERS)]
    waiter = pool.submit(blocked(client).acquire)
    eventually(lambda: is_waiting(server))
    began, before = time.monotonic(), proxy.count(GET_CHILDREN, "/locks/")
    for lease in leases * 5:
        lease.extend()
    assert proxy.count(GET_CHILDREN, "/locks/") - before <= 2 * (time.monotonic() - began) + 6, "two for each check, once a second"
    assert proxy.count(GET_DATA, "/h_") == 0
    for lease in leases:
        lease.release()
    assert waiter.result().release()


@pytest.mark.parametrize("lock", SHARED)
def test_a_waiter_reads_each_crashed_holder_a_few_times(swept, start, client, proxy, lock):
    acquire, blocked = SHARED[lock]
    holder = start("python", "-c", HOLD.format(f"[{acquire} for ttl in (12 + n / 10 for n in range({HOLDERS}))]"))
    holder.expect("held")
    holder.process.kill()
    assert blocked(client).acquire().release()
    assert HOLDERS <= proxy.count(GET_DATA, "/h_") <= 4 * HOLDERS


def test_a_release_wakes_the_waiter_for_a_permit(connect, client, proxy, pool, server):
    semaphore, latencies = connect().semaphore("pool", 3), []
    leases = [semaphore.acquire() for _ in range(3)]
    for _ in range(5):
        waiter = pool.submit(client.semaphore("pool", 3).acquire)
        eventually(lambda: is_waiting(server))
        after_listings(proxy, 2)
        began = time.monotonic()
        leases.pop(0).release()
        leases.append(waiter.result())
        latencies.append(time.monotonic() - began)
    assert sorted(latencies)[2] < 0.4, "without a wake-up, it checks once a second"


def test_a_permit_that_expires_in_a_running_process_goes_to_the_waiter(connect, client):
    holder = connect()
    with holder.semaphore("pool", 2):
        lease = holder.semaphore("pool", 2, ttl=6, renew=False).acquire()
        assert client.semaphore("pool", 2, wait=12).acquire().release() and not lease.held


@pytest.mark.parametrize("permits", [1, 2])
@pytest.mark.parametrize("session", ["live", "expired"])
def test_a_waiter_notices_a_delayed_release(connect, start, client, proxy, pool, server, permits, session):
    """`release_on_signal` cuts the TTL from 600 s to under 1 s, and the process dies before it can delete its nodes."""
    others = [connect().semaphore("pool", permits).acquire() for _ in range(permits - 1)]
    code = HOLD.format(f"quorlock.release_on_signal(), client.semaphore('pool', {permits}, ttl=600).acquire()")
    holder = start("python", "-c", code)
    holder.expect("held")
    with server.admin() as nodes:
        paths = server.nodes("/quorlock/locks")
        (token,) = (path.rpartition("/h_")[2] for path in paths if "/h_" in path and nodes.get(path)[0].startswith(b"600"))
        if session == "expired":
            nodes.delete(next(path for path in paths if f"/q_{token}" in path))
    waiter = pool.submit(client.semaphore("pool", permits, wait=20).acquire)
    eventually(lambda: is_waiting(server))
    after_listings(proxy, 2)
    os.kill(holder.process.pid, signal.SIGTERM)
    holder.process.wait()
    died = time.monotonic()
    assert waiter.result().release() and all(lease.held for lease in others)
    assert time.monotonic() - died < 3, "the holder's session lasts for at least 4 s more"


@pytest.mark.parametrize("fault", [None, signal.SIGKILL, signal.SIGSTOP], ids=["running", "killed", "frozen"])
def test_max_hold_frees_the_lock_on_time(start, client, server, fault):
    holder = start("python", "-c", HOLD.format("client.acquire('job', ttl=18, max_hold=19)"))
    holder.expect("held")
    began = time.monotonic()
    (path,) = (path for path in server.nodes("/quorlock/locks") if "/h_" in path)
    with server.admin() as nodes:
        eventually(lambda: nodes.version(path))
    if fault:
        holder.process.send_signal(fault)
    assert client.acquire("job").release()
    assert 16 < time.monotonic() - began < 22, "a whole TTL from the first renewal would end after 24 s"
