"""Handoffs, and waiters that die in the queue."""

import os
import signal
import statistics
import time

import pytest
from programs import eventually
from shared_fixtures import on_backends

from .helpers import KEY


@on_backends()
def test_a_release_wakes_the_next_waiter(connect, enqueue):
    clients, latencies = [connect(), connect()], []
    lease = clients[1].acquire("job")
    for turn in range(7):
        waiter = enqueue(clients[turn % 2])
        began = time.monotonic()
        lease.release()
        lease = waiter.result()
        latencies.append(time.monotonic() - began)
    assert statistics.median(latencies) < 0.4, "without a wake-up, the waiter checks once a second"


@on_backends()
@pytest.mark.parametrize(("fault", "claim_window"), [(signal.SIGKILL, 600), (signal.SIGSTOP, 1)], ids=["killed", "frozen"])
def test_a_dead_waiter_is_skipped(connect, start, server, enqueue, fault, claim_window):
    client = connect(claim_window=claim_window, ttl=6)
    with client.lock("job"):
        first = start("quorlock", "run", "job", "--wait=5m", "--ttl=5m", "--", "true")
        eventually(lambda: server.waiting(KEY))
        second = enqueue(connect(claim_window=claim_window), wait=20)
        first.process.send_signal(fault)
        os.waitid(os.P_PID, first.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    assert second.result().release()
    assert client.acquire("job", wait=0).release()
    first.process.send_signal(signal.SIGCONT)
    first.exits(0 if fault == signal.SIGSTOP else -9)


@on_backends(slow=["zookeeper"])
def test_a_killed_waiter_is_skipped_although_its_child_keeps_its_sockets(server, connect, start, enqueue):
    code = """import os, threading, quorlock
threading.Thread(target=quorlock.Client(os.environ["QUORLOCK_URL"]).acquire, args=["job"]).start()
input()
print(os.fork())
threading.Event().wait()"""
    lease = connect().acquire("job")
    first = start("python", "-c", code)
    eventually(lambda: server.waiting(KEY))
    waiters = [enqueue(connect()) for _ in range(3)]
    first.type("\n")
    first.expect("[1-9]")
    first.process.kill()
    first.process.wait()
    for waiter in waiters:
        lease.release()
        lease = waiter.result(20)


@pytest.mark.slow
@on_backends("postgresql", "zookeeper")
def test_a_waiter_that_gives_up_in_an_outage_leaves_the_queue_afterwards(server, bed, proxy_url, connect, enqueue):
    """The outage outlasts the waiter's TTL, but not its session or its row."""
    client = connect(proxy_url, server_timeout=None)
    with connect().lock("job"), client.lock("other"):
        waiter = enqueue(client, ttl=0.5, wait=2)
        bed.ask("proxy-set", 0, "refuse")
        assert waiter.exception()
        time.sleep(2)
        bed.ask("proxy-set", 0, "accept")
        client.acquire("back").release()
        recovered = time.monotonic()
        eventually(lambda: server.waiting(KEY) == 0)
        assert time.monotonic() - recovered < 10
