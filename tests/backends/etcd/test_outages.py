"""Members that fail or restart."""

import time

import pytest
from programs import eventually
from shared_fixtures import on_backends
from stores import freeze

pytestmark = on_backends("etcd")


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
