"""A lease lasts for its TTL, whatever happens to its ZooKeeper session or to the server's clock."""

import signal
import time

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends

from ..helpers import KEY
from .helpers import HOLD, edit_ttl, lock_nodes

pytestmark = on_backends("zookeeper")


def test_a_lease_survives_the_expiry_of_its_session(connect, proxy_url, bed, server):
    lease, other = connect(proxy_url).acquire("job", ttl=600), connect()
    bed.ask("proxy-set", 0, "refuse")
    eventually(lambda: len(lock_nodes(server)) == 1)
    assert lease.held and other.try_acquire("job") is None
    bed.ask("proxy-set", 0, "pass")
    eventually(lease.extend)
    assert len(lock_nodes(server)) == 2, "the new session has a queue node"
    assert lease.release() and not lock_nodes(server)


@pytest.mark.slow
def test_a_lease_that_was_renewed_in_a_new_session_expires_on_time(connect, proxy_url, bed, server):
    lease = connect(proxy_url).acquire("job", ttl=20, renew=False)
    bed.ask("proxy-set", 0, "refuse")
    eventually(lambda: len(lock_nodes(server)) == 1)
    bed.ask("proxy-set", 0, "pass")
    eventually(lambda: lease.extend(6))
    assert connect().acquire("job", wait=22).release()


@pytest.mark.parametrize("fault", [signal.SIGKILL, pytest.param(signal.SIGSTOP, marks=pytest.mark.slow)], ids=["killed", "frozen"])
def test_a_dead_holders_lock_is_free_when_its_ttl_ends(start, connect, server, fault):
    holder = start("python", "-c", HOLD, 12)
    holder.expect("held")
    holder.process.send_signal(fault)
    eventually(lambda: len(lock_nodes(server)) == 1)
    expires = time.monotonic() + max(server.left(KEY), default=0) / 1000
    assert connect().acquire("job").release()
    assert -0.1 < time.monotonic() - expires < 5


def test_a_server_clock_jump_does_not_evict_a_connected_holder(connect, server):
    lease, other = connect().acquire("job", ttl=600), connect()
    edit_ttl(server, next(path for path in lock_nodes(server) if "/h_" in path), 0)
    assert other.try_acquire("job") is None
    with pytest.raises(quorlock.LockBusyError):
        other.acquire("job", wait=1)
    assert lease.extend() > 0 and lease.release()


@pytest.mark.slow
def test_a_lock_keeps_its_ttl_when_a_standalone_server_passes_2_32_transactions(start_server, stack):
    server = start_server()
    # A server takes its transaction count from the name of its snapshot.
    server.kill()
    data = server.folder / "0/version-2"
    (data / "snapshot.0").rename(data / "snapshot.ffffff00")
    for log in data.glob("log.*"):
        log.unlink()
    server.start()
    with server.admin() as nodes:
        nodes.create("/apps", ["world:anyone:cdrwa"])
    holder, other = (stack.enter_context(quorlock.Client(server.url, wait=20)) for _ in range(2))
    clock = holder.acquire("clock", ttl=600)
    other.ping(30)
    eventually(lambda: clock.remaining < 586)
    assert "Zxid: 0xffffff" in server.ask(0, "srvr")
    with server.admin() as nodes:
        for _ in range(256):
            nodes.set("/apps", b"")
        lease = holder.acquire("job", ttl=6)
        # To other clients, this looks like the end of the holder's session.
        nodes.delete(next(path for path in lock_nodes(server) if "/q_" in path))
    assert other.try_acquire("job") is None and lease.held


@pytest.mark.slow
def test_a_client_reconnects_to_delete_an_expired_lease(connect_with_defaults, server, proxy_url, bed):
    """With `exact_keys`, the session and its queue node would otherwise last for 40 s."""
    lease = connect_with_defaults(proxy_url, exact_keys=True).acquire("/locks/report", ttl=4, renew=False, wait=30)
    bed.ask("proxy-set", 0, "cut")
    assert connect_with_defaults(server.url, exact_keys=True).acquire("/locks/report", wait=25).fence > lease.fence


@pytest.mark.slow
def test_a_client_refuses_more_locks_than_the_server_can_log(start_server, connect, start):
    server = start_server()
    code = """import os, quorlock
client, leases = quorlock.Client(os.environ["QUORLOCK_URL"], ttl=600, wait=60, server_timeout=10), []
try:
    while len(leases) < 800:
        leases.append(client.acquire(f"{len(leases)}{'ü' * 500}"))
except quorlock.ServerRefusedError as error:
    assert leases.pop().release()
    leases.append(client.acquire("job"))
    print(error, flush=True)
os._exit(0)"""
    assert "use more clients" in start("python", "-c", code, QUORLOCK_URL=server.url).exits().out
    eventually(lambda: len(lock_nodes(server)) == 1)
    server.kill()
    server.start()
    assert connect(server.url).try_acquire("job") is None
