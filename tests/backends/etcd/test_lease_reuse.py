"""Reusing etcd leases and writing without a preceding read: what they save, and that they change no outcome."""

import base64
import contextlib
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
import quorlock
from databases import HOST
from programs import eventually
from protocol_proxy import Link, ProtocolProxy
from shared_fixtures import on_backends
from stores import PROGRAMS, Etcd

from ..helpers import KEY
from .support import FrameProxy, first_field, lease_of

pytestmark = [on_backends("etcd"), pytest.mark.slow]

Connect = Callable[..., quorlock.Client]


def idle_lease(etcd: Etcd, client: quorlock.Client, ttl: float) -> str:
    """Leave the client with a lease to reuse, and return its ID."""
    with client.lock("warm-up", ttl=ttl):
        return lease_of(etcd, "warm-up")


def seconds_left(etcd: Etcd, lease: str) -> int:
    return int(etcd.ctl("lease", "timetolive", lease)["ttl"])


def proposals(etcd: Etcd) -> int:
    return int(etcd.ctl("endpoint", "status")[0]["Status"]["raftIndex"])


class DelayingProxy(ProtocolProxy):
    """A proxy that can withhold one request, and deliver it after the client has given up on its connection."""

    def __init__(self, etcd: Etcd) -> None:
        self.withhold_next = False
        self.withheld: Link | None = None
        # Each action runs once, before the first request that contains its key is forwarded.
        self.before: dict[bytes, Callable[[], object]] = {}
        self.deliver, self.answered = threading.Event(), threading.Event()
        super().__init__(etcd)

    def on_request(self, link: Link, message: bytes) -> None:
        for part in [part for part in self.before if part in message]:
            self.before.pop(part)()
        if self.withhold_next and KEY.encode() in message:
            self.withhold_next, self.withheld = False, link
            link.client.shutdown(socket.SHUT_RDWR)
            self.deliver.wait()
            link.server.sendall(message)
            self.answered.wait()
        else:
            link.server.sendall(message)

    def on_reply(self, link: Link, message: bytes) -> None:
        if link is not self.withheld:
            link.client.sendall(message)
        # The answer is a transaction's response or an error. Both are longer than any control frame.
        elif self.deliver.is_set() and len(message) >= 40:
            self.answered.set()

    def deliver_late(self) -> None:
        assert self.withheld, "no request was withheld"
        self.deliver.set()
        assert self.answered.wait(30)

    def close(self) -> None:
        self.deliver.set()
        self.answered.set()
        super().close()


@pytest.fixture
def proxy(server: Etcd, stack: contextlib.ExitStack) -> DelayingProxy:
    return stack.enter_context(contextlib.closing(DelayingProxy(server)))


def snapshot(etcd: Etcd, *words: str) -> None:
    command = [str(PROGRAMS / "bin/etcdctl"), f"--endpoints={etcd.hosts[0]}", "snapshot", *words, f"{etcd.folder}/snapshot"]
    subprocess.run(command, check=True, capture_output=True)


def restore_snapshot(etcd: Etcd) -> None:
    etcd.kill()
    shutil.rmtree(etcd.folder / "0")
    peer = f"http://{etcd.peers[0]}"
    cluster = [f"--initial-cluster=0={peer}", f"--initial-advertise-peer-urls={peer}"]
    snapshot(etcd, "restore", "--name=0", f"--data-dir={etcd.folder}/0", *cluster)
    etcd.start()


def test_acquire_and_release_cost_two_raft_proposals(start_server: Callable[[], Etcd], connect: Connect) -> None:
    etcd = start_server()
    client, other = connect(etcd.url, ttl=600), connect(etcd.url, ttl=600)
    for each in (client, other):
        each.acquire("job").release()
    eventually(lambda: sum(key.endswith("/v") for key in etcd.keys()) == 2)

    def cost(action: Callable[[int], object]) -> int:
        """Return the fewest proposals of five runs, because a slow keep-alive adds some."""
        counts = []
        for run in range(5):
            before = proposals(etcd)
            action(run)
            counts.append(proposals(etcd) - before)
        return min(counts)

    assert cost(lambda run: client.acquire(f"job-{run}").release()) == 2
    # The other client has raised the epoch since this one read it.
    assert cost(lambda run: other.acquire(f"job-{run}").release()) == 2
    with client.lock("job"):
        assert cost(lambda _: other.try_acquire("job")) == 0, "polling a held lock only reads"


def test_a_reused_lease_lasts_a_whole_ttl(server: Etcd, connect: Connect) -> None:
    client = connect()
    idle = idle_lease(server, client, 60)
    eventually(lambda: seconds_left(server, idle) <= 56)
    lease = client.acquire("job", ttl=60, renew=False)
    assert server.left(KEY)[0] / 1000 >= lease.remaining - 0.001


def test_a_lease_is_reused_only_for_the_same_ttl(server: Etcd, connect: Connect) -> None:
    client = connect()
    idle_lease(server, client, 60)
    for ttl in (10, 600):
        with client.lock("job", ttl=ttl):
            assert ttl <= server.ctl("lease", "timetolive", lease_of(server))["granted-ttl"] <= ttl * 1.05 + 1


def test_an_idle_lease_that_is_gone_is_replaced(server: Etcd, connect: Connect) -> None:
    client = connect()
    idle = idle_lease(server, client, 60)
    server.ctl("lease", "revoke", idle)
    with client.lock("job", ttl=60, wait=0):
        assert lease_of(server) != idle


def test_other_locks_do_not_keep_an_unrenewed_lock_alive(server: Etcd, connect: Connect) -> None:
    client = connect(ttl=3, server_timeout=1)
    idle_lease(server, client, 3)
    unrenewed = client.acquire("job", renew=False)
    eventually(lambda: client.acquire("other").release() and not server.left(KEY))
    assert unrenewed.wait_lost(0)


def test_idle_leases_expire(server: Etcd, connect: Connect) -> None:
    idle = idle_lease(server, connect(server_timeout=1), 3)
    eventually(lambda: seconds_left(server, idle) < 0)


def test_later_locks_do_not_renew_a_restored_holder(start_server: Callable[[], Etcd], connect: Connect) -> None:
    etcd = start_server()
    client = connect(etcd.url, ttl=600)
    with client.lock("job"):
        snapshot(etcd, "save")
    restore_snapshot(etcd)
    with client.lock("other", wait=30):
        assert lease_of(etcd, "other") != lease_of(etcd, "job")


def test_a_later_waiter_does_not_renew_a_restored_one(start_server: Callable[[], Etcd], connect: Connect, pool: ThreadPoolExecutor) -> None:
    etcd = start_server()
    holder, client = connect(etcd.url, ttl=600), connect(etcd.url, ttl=600)
    job, other = holder.acquire("job"), holder.acquire("other")
    first = pool.submit(client.acquire, "job", wait=60)
    eventually(lambda: etcd.waiting(KEY) == 1)
    snapshot(etcd, "save")
    job.release()
    first.result().release()
    second = pool.submit(client.acquire, "other", wait=60)
    eventually(lambda: etcd.waiting("lock:{other}") == 1)
    restore_snapshot(etcd)
    eventually(lambda: etcd.waiting("lock:{other}") == 1)
    eventually(lambda: etcd.waiting(KEY) == 0)
    other.release()
    second.result().release()


@pytest.mark.parametrize("fate", ["adopted", "broken"])
def test_the_lease_of_a_lock_that_was_taken_away_is_not_reused(server: Etcd, connect: Connect, fate: str) -> None:
    """An adopting client of any version moves the key to its own lease, and revokes the previous lease some time later."""
    client = connect(ttl=60)
    lease = client.acquire("job")
    previous, (holder,) = lease_of(server), server.places(KEY, "h", "s")
    key = base64.b64decode(holder["key"]).decode()
    if fate == "adopted":
        server.ctl("put", key[:-8] + "0" * 8, base64.b64decode(holder["value"]).decode())
    server.ctl("del", key)
    with contextlib.suppress(quorlock.LockLostError):
        lease.release()
    with client.lock("other"):
        assert lease_of(server, "other") != previous
    assert len(server.places(KEY, "h", "s")) == (fate == "adopted")


def test_a_late_acquire_does_not_take_the_lock(server: Etcd, connect: Connect, proxy: DelayingProxy) -> None:
    client = connect(proxy.url, ttl=600)
    idle_lease(server, client, 600)
    proxy.withhold_next = True
    assert client.acquire("job").release()
    with client.lock("other") as other:
        proxy.deliver_late()
        assert not server.left(KEY)
        other.extend()


def test_a_late_release_does_not_end_a_later_lock(server: Etcd, connect: Connect, proxy: DelayingProxy) -> None:
    client = connect(proxy.url, ttl=600)
    first = client.acquire("job")
    proxy.withhold_next = True
    assert first.release()
    with client.lock("job") as second:
        proxy.deliver_late()
        second.extend()


def test_a_break_keeps_the_lock_delay_when_the_holder_changes_its_lease(server: Etcd, connect: Connect, proxy: DelayingProxy) -> None:
    term = connect(ttl=600).election("job", lock_delay=60).campaign()
    placeholder = f"{KEY}/h{'0' * 32}".encode()
    proxy.before[placeholder] = lambda: term.extend(900)
    connect(proxy.url).break_lock("job")
    assert not proxy.before
    assert connect().try_acquire("job") is None


@pytest.mark.parametrize("change", ["raised", "deleted"])
def test_fences_follow_an_epoch_that_the_client_has_not_read(server: Etcd, connect: Connect, change: str) -> None:
    client = connect()
    with client.lock("job") as lease:
        floor = {"raised": lease.fence + 3600 * 10**6, "deleted": lease.fence - 10**6}[change]
    server.ctl(*(["del", "lock:epoch"] if change == "deleted" else ["put", "lock:epoch", str(floor)]))
    with client.lock("job") as lease:
        assert lease.fence > floor


def test_an_unread_epoch_with_more_digits_than_any_fence_refuses_the_lock(server: Etcd, connect: Connect) -> None:
    client = connect()
    client.acquire("job").release()
    server.ctl("put", "lock:epoch", str(10**16))
    try:
        with pytest.raises(quorlock.ServerRefusedError, match="fence exhausted"):
            client.acquire("job")
    finally:
        server.ctl("del", "lock:epoch")


def test_fences_rise_and_follow_the_clock(connect: Connect) -> None:
    clients, fences, end = [connect(), connect()], [0], time.monotonic() + 2.5
    while time.monotonic() < end:
        for client in clients:
            before = time.time()
            with client.lock("job") as lease:
                assert fences[-1] < lease.fence and before - 1.01 < lease.fence / 1e6 < time.time() + 0.01
                fences.append(lease.fence)
        time.sleep(0.05)


def test_a_free_lock_is_not_taken_from_a_waiter(server: Etcd, connect: Connect) -> None:
    client = connect()
    client.acquire("job").release()
    server.ctl("put", f"{KEY}/w{'0' * 32}.{'0' * 40}", "")
    assert client.try_acquire("job") is None


def test_reuse_stops_behind_the_grpc_proxy(server: Etcd, connect: Connect, grpc_proxy: Callable[[Etcd], str]) -> None:
    """The proxy forwards keep-alives twice a second, which is too slow to wait for."""
    client, leases = connect(f"etcd://{grpc_proxy(server)}", ttl=60), []

    def has_stopped() -> bool:
        with client.lock("job") as lease:
            assert lease.fence == client.inspect("job").fence
            leases.append(lease_of(server))
        return len(leases) >= 6 and len(set(leases[-6:])) == 6

    eventually(has_stopped)
    eventually(lambda: seconds_left(server, leases[-1]) < 0)


@pytest.mark.parametrize("route", ["direct", "grpc-proxy"])
def test_a_release_reports_the_loss_if_its_lease_is_already_gone(server, connect, grpc_proxy, route):
    """The release of an adopted lock revokes its lease. The proxy passes "lease not found" on without its status code."""
    client = connect(f"etcd://{server.hosts[0] if route == 'direct' else grpc_proxy(server)}", ttl=60)
    lease = client.adopt(client.acquire("job").export())
    server.ctl("lease", "revoke", lease_of(server))
    with pytest.raises(quorlock.LockLostError):
        lease.release()


def test_an_acquire_behind_the_grpc_proxy_replaces_an_idle_lease_that_is_already_gone(server, connect, grpc_proxy):
    client = connect(f"etcd://{grpc_proxy(server)}", ttl=60)
    client.ping(30)
    client.acquire("first").release()
    for lease in server.ctl("lease", "list")["leases"]:
        server.ctl("lease", "revoke", f"{lease['id']:x}")
    assert client.try_acquire("job").release()


def test_writers_behind_the_grpc_proxy_share_a_lease_that_already_exists(server, connect, grpc_proxy):
    """The fence keys of one hour have the same lease, which each new name requests."""
    client = connect(f"etcd://{grpc_proxy(server)}")
    for name in ("first", "second"):
        with client.rw_lock(name).write() as lease:
            lease.confirm()
    assert len({server.ctl("get", KEY.replace("job", name), "--prefix")["kvs"][0]["lease"] for name in ("first", "second")}) == 1


@pytest.mark.parametrize("has_election", [False, True])
def test_a_late_keep_alive_after_a_slow_write_counts_unless_the_leader_has_changed(has_election, start_server, connect, stack):
    """The write takes 6 s, and the client waits as long again for the keep-alive."""

    def delay_keep_alive():
        eventually(lambda: etcd.places(KEY, "h", "s"))
        if has_election:
            etcd.elect_another_leader()
        time.sleep(0.2)

    etcd = start_server(members=3 if has_election else 1)
    proxy = stack.enter_context(contextlib.closing(FrameProxy(etcd)))
    client = connect(f"etcd://{HOST}:{proxy.port}", server_timeout=30, ttl=120)
    with client.acquire("other"):
        reused = lease_of(etcd, "other")
    keep_alive = first_field(int(reused, 16))
    proxy.before = {KEY.encode(): lambda: time.sleep(6), len(keep_alive).to_bytes(5) + keep_alive: delay_keep_alive}
    with client.acquire("job"):
        assert not proxy.before
        assert (lease_of(etcd) == reused) != has_election


def test_a_writer_renews_the_lease_of_the_fence_key_without_a_proposal(server: Etcd, connect: Connect) -> None:
    lock = connect().rw_lock("job")

    def proposals_of_a_pair() -> int:
        before = proposals(server)
        with lock.write():
            pass
        return proposals(server) - before

    def seconds_left_of_fence_key() -> int:
        (entry,) = server.places("lock:{job}:rw", "f", "g")
        return seconds_left(server, f"{entry['lease']:x}")

    # Other leases may expire meanwhile.
    assert min(proposals_of_a_pair() for _ in range(5)) == 2
    eventually(lambda: seconds_left_of_fence_key() <= 3596)
    proposals_of_a_pair()
    assert seconds_left_of_fence_key() > 3596
