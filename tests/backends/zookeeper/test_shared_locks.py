"""Read locks and semaphores under contention."""

import time

import pytest
from shared_fixtures import on_backends

pytestmark = [on_backends("zookeeper"), pytest.mark.slow]


def test_distant_readers_do_not_conflict_with_each_other(connect, proxy_url, bed, pool):
    lock = connect(proxy_url, server_timeout=5).rw_lock("prices")
    written = lock.write().acquire()
    written.release()
    bed.ask("proxy-set", 0, "delay=15")
    leases = list(pool.map(lambda _: lock.read(wait=0).acquire(), range(32)))
    assert {lease.fence for lease in leases} == {written.fence}


def test_permits_are_never_exceeded_while_their_total_changes(connect, pool):
    inside, concurrency = [], []

    def work(permits):
        semaphore = connect().semaphore("pool", permits)
        for _ in range(25):
            with semaphore.acquire():
                inside.append(permits)
                concurrency.append(len(inside))
                time.sleep(0.005)
                inside.remove(permits)

    list(pool.map(work, [1, 1, 2, 3, 3, 3, 3, 3]))
    assert 1 < max(concurrency) <= 3
