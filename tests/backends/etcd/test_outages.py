"""Members that fail or restart."""

import contextlib
import time

import pytest
from programs import eventually
from shared_fixtures import on_backends
from stores import freeze

pytestmark = on_backends("etcd")


def elect_another_leader(etcd):
    successor = etcd.hosts[(etcd.leader() + 1) % 3]
    (status,) = (each["Status"] for each in etcd.ctl("endpoint", "status") if each["Endpoint"] == successor)
    etcd.ctl("move-leader", f"{status['header']['member_id']:x}")


def lease_id(etcd, name):
    (entry,) = etcd.places(f"lock:{{{name}}}", "h", "s")
    return f"{entry['lease']:x}"


def test_a_former_leader_cannot_revoke_a_lock_that_was_renewed_or_acquired_since(connect, start_server):
    """A leader that resumes after a stall sometimes revokes the leases that have expired by its own records. The test does that in its place."""
    etcd = start_server(members=3)
    client = connect(etcd.url, ttl=600, wait=30, server_timeout=10)
    renewed, shortened = client.acquire("renewed"), client.acquire("shortened")
    with client.lock("idle"):
        known = [lease_id(etcd, name) for name in ("renewed", "shortened", "idle")]
    elect_another_leader(etcd)
    renewed.extend()
    shortened.extend(60)
    leases = [renewed, shortened, client.acquire("idle")]
    for each in known:
        with contextlib.suppress(RuntimeError):
            etcd.ctl("lease", "revoke", each)
    assert [lease.name for lease in leases if not etcd.holders(f"lock:{{{lease.name}}}")] == []
    assert etcd.left("lock:{shortened}")[0] > 400_000, "an extension never shortens a lock"

    moved_to = [lease_id(etcd, lease.name) for lease in leases]
    for lease in leases:
        lease.extend()
    assert [lease_id(etcd, lease.name) for lease in leases] == moved_to
    assert all(lease.release() for lease in leases)


def test_holder_and_waiter_survive_the_loss_of_any_member(connect, start_server, pool):
    etcd = start_server(members=3)
    lease = connect(etcd.url, server_timeout=1).acquire("job", ttl=60)
    waiter = pool.submit(connect(etcd.url).acquire, "job", wait=200)
    for member in range(3):
        etcd.kill(member)
        eventually(lease.extend)
        etcd.start()
    freeze(etcd.members[0].pid)
    eventually(lease.extend)
    assert not waiter.done()
    with lease:
        pass
    assert waiter.result().fence > lease.fence


@pytest.mark.slow
def test_a_restart_extends_neither_a_result_nor_a_released_lock(start_server, connect):
    etcd, runs = start_server(), []
    client = connect(etcd.url)
    client.run_once("later", keep=600).run(lambda _: b"kept")
    client.run_once("slow", keep=0, at_least_for=600).run(lambda _: None)
    job = client.run_once("job", keep=6)
    job.run(lambda _: runs.append(1))
    client.run_once("cron", keep=0, at_least_for=6).run(lambda _: None)
    due = time.time() + 6
    etcd.kill()
    eventually(lambda: time.time() > due)
    etcd.start()
    eventually(lambda: client.ping(5)[0].error is None)
    job.run(lambda _: runs.append(2))
    assert runs == [1, 2] and client.try_acquire("cron")
    assert client.run_once("later", keep=600).run(pytest.fail) == b"kept" and not client.try_acquire("slow")
