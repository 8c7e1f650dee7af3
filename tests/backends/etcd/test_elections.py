"""A leader that resumes after a stall sometimes revokes the leases that have expired by its own records. These tests do that in its place."""

import contextlib
import shutil

import pytest
from databases import HOST
from programs import eventually
from shared_fixtures import on_backends

from ..helpers import KEY
from .support import FrameProxy, first_field, lease_of

pytestmark = on_backends("etcd")


def revoke(etcd, *leases):
    for lease in leases:
        with contextlib.suppress(RuntimeError):
            etcd.ctl("lease", "revoke", lease)


@pytest.fixture
def cluster(connect, start_server, stack):
    """Three members, a proxy in front of the first, and a client that is connected through the proxy."""
    etcd = start_server(members=3)
    proxy = stack.enter_context(contextlib.closing(FrameProxy(etcd)))
    client = connect(f"etcd://{HOST}:{proxy.port}", ttl=600, wait=30, server_timeout=30)
    client.acquire("warm-up", ttl=60).release()
    return etcd, proxy, client


def test_a_former_leader_cannot_revoke_a_lock_that_was_renewed_or_acquired_since(connect, start_server):
    etcd = start_server(members=3)
    client = connect(etcd.url, ttl=600, wait=30, server_timeout=10)
    renewed, shortened = client.acquire("renewed"), client.acquire("shortened")
    with client.lock("idle"):
        known = [lease_of(etcd, name) for name in ("renewed", "shortened", "idle")]
    etcd.elect_another_leader()
    renewed.extend()
    shortened.extend(60)
    leases = [renewed, shortened, client.acquire("idle")]
    revoke(etcd, *known)
    assert [lease.name for lease in leases if not etcd.holders(f"lock:{{{lease.name}}}")] == []
    assert etcd.left("lock:{shortened}")[0] > 400_000, "an extension never shortens a lock"

    moved_to = [lease_of(etcd, lease.name) for lease in leases]
    for lease in leases:
        lease.extend()
    assert [lease_of(etcd, lease.name) for lease in leases] == moved_to
    assert all(lease.release() for lease in leases)


def test_a_former_leader_cannot_revoke_a_lock_whose_renewal_was_in_flight_during_the_election(cluster):
    etcd, proxy, client = cluster
    lease = client.acquire("job")
    known = lease_of(etcd)
    proxy.replies.clear()

    def elect_after_the_read():
        eventually(lambda: KEY.encode() in proxy.replies)
        etcd.elect_another_leader()

    proxy.before[first_field(int(known, 16))] = elect_after_the_read
    lease.extend()
    assert not proxy.before, "the proxy has seen the keep-alive"
    revoke(etcd, known)
    assert etcd.holders(KEY)


@pytest.mark.slow
def test_a_lease_whose_grant_was_in_flight_during_an_election_is_replaced(cluster):
    """The client cannot tell which of the two leaders has granted it."""
    etcd, proxy, client = cluster
    proxy.before[first_field(600)] = etcd.elect_another_leader
    lease = client.acquire("job")
    assert not proxy.before, "the proxy has seen the grant"
    doubtful = lease_of(etcd)
    lease.extend()
    revoke(etcd, doubtful)
    assert etcd.holders(KEY)


@pytest.mark.slow
def test_locks_keep_their_lease_after_a_cluster_behind_a_proxy_is_rebuilt(connect, start_server, grpc_proxy):
    etcd = start_server()
    etcd.kill()
    etcd.start()
    client = connect(f"etcd://{grpc_proxy(etcd)}", ttl=600, wait=60, server_timeout=30)
    client.acquire("warm-up", ttl=60).release()
    etcd.kill()
    shutil.rmtree(etcd.folder / "0")
    etcd.start()
    lease = client.acquire("job")
    lease.extend()
    before = lease_of(etcd)
    lease.extend()
    assert lease_of(etcd) == before
