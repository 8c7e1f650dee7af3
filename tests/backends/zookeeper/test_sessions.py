"""Locks on ZooKeeper: sessions, ACLs, TLS, ensembles and cleanup. test_stores.py has what it shares with the other backends."""

import contextlib
import signal
import time

import pytest
import quorlock
from databases import HOST, PASSWORD, free_port
from programs import eventually
from store_support import KEY, does_everything, on
from stores import ZooKeeper, freeze
from test_stores_logins import certificates, is_refused  # noqa: F401
from znodes import Znodes, digest

pytestmark = on("zookeeper")

HOLD = """import os, sys, quorlock
lease = quorlock.Client(os.environ["QUORLOCK_URL"]).acquire("job", ttl=float(sys.argv[1]))
print("held")
input()"""


@pytest.fixture
def url(store):
    return store.url


@pytest.fixture(scope="module")
def three_members():
    with contextlib.closing(ZooKeeper("tickTime=1000", members=3)) as ensemble:
        yield ensemble


@pytest.fixture
def ensemble(three_members, kind):
    three_members.thaw()
    three_members.start()
    # The last test may have left an election in progress.
    eventually(lambda: three_members.wipe() is None)
    return three_members


def only(ensemble, *members):
    return ensemble.url.replace(",".join(ensemble.hosts), ",".join(ensemble.hosts[member] for member in members))


def contenders(store):
    return store.nodes(store.path(KEY).removeprefix(store.CHROOT))


def edit_ttl(store, path, ttl_ms):
    """To other clients, this looks like a jump of the server's clock."""
    with store.admin() as nodes:
        nodes.set(path, f"{ttl_ms} ".encode() + nodes.get(path)[0].partition(b" ")[2])


def test_a_lease_outlasts_its_session(connect, proxied, bed, store):
    lease, other = connect(proxied).acquire("job", ttl=600), connect()
    bed.ask("proxy-set", 0, "refuse")
    eventually(lambda: len(contenders(store)) == 1)
    assert lease.held and other.try_acquire("job") is None
    bed.ask("proxy-set", 0, "pass")
    eventually(lease.extend)
    assert len(contenders(store)) == 2, "the new session has a queue node"
    assert lease.release() and not contenders(store)


def test_a_lease_that_was_renewed_in_a_new_session_expires_on_time(connect, proxied, bed, store):
    lease = connect(proxied).acquire("job", ttl=20, renew=False)
    bed.ask("proxy-set", 0, "refuse")
    eventually(lambda: len(contenders(store)) == 1)
    bed.ask("proxy-set", 0, "pass")
    eventually(lambda: lease.extend(6))
    assert connect().acquire("job", wait=22).release()


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_a_dead_holder_costs_its_ttl(start, connect, store, fault):
    holder = start("python", "-c", HOLD, 12)
    holder.says("held")
    holder.process.send_signal(fault)
    eventually(lambda: len(contenders(store)) == 1)
    expires = time.monotonic() + max(store.left(KEY), default=0) / 1000
    assert connect().acquire("job").release()
    assert -0.1 < time.monotonic() - expires < 5


def test_a_jump_of_the_servers_clock_takes_no_lock_from_a_connected_holder(connect, store):
    lease, other = connect().acquire("job", ttl=600), connect()
    edit_ttl(store, next(path for path in contenders(store) if "/h_" in path), 0)
    assert other.try_acquire("job") is None
    with pytest.raises(quorlock.LockBusyError):
        other.acquire("job", wait=1)
    assert lease.extend() > 0 and lease.release()


def test_a_lock_keeps_its_ttl_when_a_standalone_server_passes_2_32_transactions(own_store, stack):
    server = own_store()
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
        nodes.delete(next(path for path in contenders(server) if "/q_" in path))
    assert other.try_acquire("job") is None and lease.held


@pytest.mark.parametrize("contended", [False, True])
def test_a_create_whose_reply_was_lost_leaves_no_orphan(connect, proxied, bed, store, contended):
    client, holder = connect(proxied, ttl=600), connect()

    def lose_a_reply():
        """The client knows the lock from its last attempt, so the first thing that it sends is the create."""
        with contextlib.suppress(quorlock.LockBusyError):
            client.acquire("job", wait=3).release()
        eventually(lambda: len(contenders(store)) == others)
        bed.ask("proxy-set", 0, "mute")
        with pytest.raises((quorlock.UnavailableError, quorlock.LockBusyError)):
            client.acquire("job", wait=0.3)
        was_applied = len(contenders(store)) > others
        eventually(lambda: len(contenders(store)) == others)
        return was_applied

    eventually(lambda: client.ping(30)[0].error is None)
    with holder.lock("job") if contended else contextlib.nullcontext():
        others = len(contenders(store))
        eventually(lose_a_reply)
    assert holder.acquire("job", wait=0).release()


def test_nodes_of_unused_names_disappear(start, connect, store):
    client = connect()
    for name in ("a", "b/c"):
        client.acquire(name).release()
    client.semaphore("pool", 2).acquire().release()
    client.acquire("forgotten", ttl=8, renew=False).export()
    client.run_once("daily", keep=0.1).run(lambda _: b"done")
    crashed = start("python", "-c", HOLD, 2)
    crashed.says("held")
    crashed.process.kill()
    eventually(lambda: len(store.nodes("/quorlock/locks")) == 2)
    assert "/h_" in store.nodes("/quorlock/locks")[0] and any("daily" in path for path in store.nodes())

    # Without the record of the last sweep, the next client sweeps immediately.
    with store.admin() as nodes:
        nodes.delete(f"{store.CHROOT}/quorlock/sweep")
    connect().ping(30)
    eventually(lambda: not store.nodes("/quorlock/locks") and not any("daily" in path for path in store.nodes()))


def test_a_wrong_password_and_missing_permissions(connect, store):
    for _ in range(2):
        is_refused(connect(store.url_of("app", "s3cret")), "authentication failed")
        is_refused(connect(store.url.replace(f"app:{PASSWORD}@", "")), "USER:PASSWORD")
        is_refused(connect(store.url.replace(store.CHROOT, "/other")), "/other/quorlock")
        assert connect().acquire("job").release()


def test_new_nodes_get_the_acl_of_the_chroot(connect, store, stack, queue):
    stack.callback(store.set_password, PASSWORD)
    store.set_acl(f"digest:{digest('app', PASSWORD)}:cdrwa", f"digest:{digest('billing', 'pw')}:cdrwa")
    with connect().lock("job"):
        waiter = queue(connect(store.url_of("billing", "pw")))
        with contextlib.closing(Znodes(store.hosts[0], "stranger:pw")) as stranger:
            for path in store.nodes():
                with pytest.raises(RuntimeError, match="-102"):
                    stranger.get(path)
    assert waiter.result().release()


def test_a_user_without_the_admin_permission(connect, store, stack, queue):
    stack.callback(store.set_password, PASSWORD)
    own = f"digest:{digest('app', PASSWORD)}:cdrw"
    for locked_out in ("operator", "app"):
        store.set_acl(own, f"digest:{digest(locked_out, 'pw')}:cdrwa")
        is_refused(connect(), "needs the admin permission")
        assert not store.nodes()
    store.set_acl(own, "world:anyone:r")
    does_everything(connect(), queue)
    is_refused(connect(store.url_of("app", "s3cret")), "authentication failed")


def test_an_adopted_lock_gets_the_current_acl(connect, store, stack):
    stack.callback(store.set_password, PASSWORD)
    idle = connect()
    idle.ping(30)
    store.set_acl(*(f"digest:{digest('app', password)}:cdrwa" for password in (PASSWORD, "next")))
    rotated = connect(store.url_of("app", "next"))

    def is_readable():
        with idle.adopt(rotated.acquire("job").export()), contextlib.suppress(quorlock.ServerRefusedError):
            return rotated.try_acquire("job") is None

    eventually(is_readable)


def test_a_client_refuses_more_locks_than_the_server_can_log(own_store, connect, start):
    server = own_store()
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
    assert "use more clients" in start("python", "-c", code, QUORLOCK_URL=server.url).ends().out
    eventually(lambda: len(contenders(server)) == 1)
    server.kill()
    server.start()
    assert connect(server.url).try_acquire("job") is None


def test_an_open_server_and_a_chroot_that_does_not_exist(connect, store, stack, pool):
    stack.callback(store.set_password, PASSWORD)
    store.set_acl("world:anyone:cdrwa")
    clients = [connect(f"zookeeper://{store.hosts[0]}{store.CHROOT}/kafka/größe") for _ in range(4)]
    assert len(list(filter(None, pool.map(lambda client: client.try_acquire("job"), clients)))) == 1
    assert connect().try_acquire("job"), "another chroot has other locks"


def test_tls(own_store, connect, certificates, tmp_path):  # noqa: F811
    (tmp_path / "server.pem").write_text((certificates / "local.key").read_text() + (certificates / "local").read_text())
    port, ca = free_port(), certificates / "ca"
    secure = own_store(
        f"secureClientPort={port}",
        f"secureClientPortAddress={HOST}",
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
        f"ssl.keyStore.location={tmp_path}/server.pem",
        f"ssl.trustStore.location={ca}",
        "ssl.trustStore.type=PEM",
    )
    plain_url = secure.url.replace(f":{secure.port}/", f":{port}/")
    url, identity = plain_url.replace("://", "s://"), {"client_cert": certificates / "local", "client_key": certificates / "local.key"}
    assert connect(url, ca_file=ca, **identity).acquire("job").release()
    is_refused(connect(url, ca_file=certificates / "other_ca", **identity), "certificate")
    is_refused(connect(url, ca_file=ca), "client_cert")
    is_refused(connect(plain_url), "write zookeepers://")
    is_refused(connect(secure.url.replace("://", "s://"), ca_file=ca), "does not offer TLS")


def test_a_port_of_another_server(connect, start):
    port = free_port()
    start("python", "-c", f"""import socketserver
class Http(socketserver.BaseRequestHandler):
    def handle(self):
        self.request.sendall(self.request.recv(99) and b"HTTP/1.1 400 Bad Request")
socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer(({HOST!r}, {port}), Http).serve_forever()""")
    eventually(lambda: "check the port" in connect(f"zookeeper://{HOST}:{port}").ping(30)[0].error)


def test_readers_at_a_distance_do_not_retry_each_other(connect, proxied, bed, pool):
    lock = connect(proxied, server_timeout=5).rw_lock("prices")
    written = lock.write().acquire()
    written.release()
    bed.ask("proxy-set", 0, "delay=15")
    leases = list(pool.map(lambda _: lock.read(wait=0).acquire(), range(32)))
    assert {lease.fence for lease in leases} == {written.fence}


def test_permits_are_never_exceeded_while_their_total_changes(connect, pool):
    inside, most = [], []

    def work(permits):
        semaphore = connect().semaphore("pool", permits)
        for _ in range(25):
            with semaphore.acquire():
                inside.append(permits)
                most.append(len(inside))
                time.sleep(0.005)
                inside.remove(permits)

    list(pool.map(work, [1, 1, 2, 3, 3, 3, 3, 3]))
    assert 1 < max(most) <= 3


def test_no_lock_or_position_is_lost_with_any_member(ensemble, connect, pool):
    client, fences = connect(ensemble.url, server_timeout=1), []
    lease = client.acquire("job", ttl=120)
    waiter = pool.submit(connect(ensemble.url).acquire, "job", wait=280)
    for fault in (ensemble.kill, lambda member: freeze(ensemble.members[member].pid)):
        for _ in range(2):
            fault(ensemble.leader())
            eventually(lease.extend)
            fences.append(eventually(lambda: client.break_lock("other")))
            ensemble.thaw()
            ensemble.start()
    assert not waiter.done()
    with contextlib.suppress(quorlock.UnavailableError):
        lease.release()
    fences = [lease.fence, *fences, waiter.result().fence]
    assert fences == sorted(set(fences)) and abs(fences[-1] / 1e6 - time.time()) < 60, "elections do not push fences ahead of the clock"


def test_an_election_restarts_the_ttl(ensemble, start, connect):
    holder = start("python", "-c", HOLD, 300, QUORLOCK_URL=ensemble.url)
    holder.says("held")
    holder.process.kill()
    client = connect(ensemble.url)
    eventually(lambda: client.inspect("job").remaining < 290)
    ensemble.kill(ensemble.leader())
    ensemble.leader()
    assert eventually(lambda: connect(ensemble.url).inspect("job")).remaining > 290


def test_a_read_only_member_grants_and_confirms_nothing(ensemble, connect, store):
    alone = connect(only(ensemble, 0), server_timeout=1)
    lease = alone.acquire("job", ttl=600)
    ensemble.kill(1, 2)
    eventually(lambda: ensemble.mode(0) == "read-only")
    for call in (lease.confirm, lease.extend, lambda: alone.try_acquire("other")):
        with pytest.raises(quorlock.UnavailableError):
            call()
    assert "read-only" in eventually(lambda: alone.ping(30)[0].error)
    # A writable server takes over, wherever it is in the URL.
    assert connect(store.url.replace("@", f"@{ensemble.hosts[0]},")).acquire("job").release()
    ensemble.start()
    eventually(lease.extend)


def test_a_leader_that_is_cut_off_confirms_nothing(ensemble, connect):
    leader = ensemble.leader()
    lease = connect(only(ensemble, leader), server_timeout=0.3).acquire("job", ttl=600)
    for member in set(ensemble.members) - {leader}:
        freeze(ensemble.members[member].pid)
    with pytest.raises(quorlock.UnavailableError):
        lease.confirm()
