"""Fencing tokens rise, also across a break and a change of the server's clock."""

import pytest
import quorlock
from shared_fixtures import on_backends


@on_backends()
def test_a_break_gets_a_fence_between_holder_and_waiter(connect, client, enqueue):
    lease = client.acquire("job")
    waiter = enqueue(connect())
    assert lease.fence < client.break_lock("job") < waiter.result().fence
    with pytest.raises(quorlock.LockLostError):
        lease.extend()


@on_backends()
def test_fences_rise_when_the_clock_is_set_back(server, client, backend):
    ahead = client.break_lock("other") + 3600 * 10**6
    client.acquire("job").release()
    if backend == "etcd":
        server.ctl("put", "lock:epoch", str(ahead))
    elif backend == "zookeeper":
        with server.admin() as nodes:
            nodes.set(f"{server.CHROOT}/quorlock/fence", str(ahead))
    else:
        server.sql(f"UPDATE quorlock{'.names' * (backend == 'postgresql')} SET fence = {ahead}")
    with client.lock("job") as lease:
        assert lease.fence > ahead
