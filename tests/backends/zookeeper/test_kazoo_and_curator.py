"""With `exact_keys`, quorlock and the lock recipes of Kazoo and Curator exclude each other."""

import contextlib
import os
import time
from pathlib import Path

import pytest
import quorlock
from databases import PASSWORD
from kazoo.client import KazooClient
from programs import eventually
from shared_fixtures import on_backends
from znodes import Znodes, digest

from ..helpers import assert_refused

pytestmark = [on_backends("zookeeper"), pytest.mark.slow]

PATH = "/locks/nightly report"


@pytest.fixture
def kazoo(server, stack):
    def kazoo(login=f"app:{PASSWORD}"):
        client = KazooClient(server.hosts[0] + server.CHROOT, auth_data=[("digest", login)], timeout=30)
        client.start(60)
        stack.callback(client.close)
        stack.callback(client.stop)
        return client.Lock(PATH, "legacy-7")

    return kazoo


@pytest.fixture
def client(connect):
    return connect(exact_keys=True)


def share_path(server, own_permissions):
    """Gives the user `legacy` permissions on the lock's path only."""
    acl = [f"digest:{digest('app', PASSWORD)}:{own_permissions}", f"digest:{digest('legacy', 'pw')}:cdrw", f"digest:{digest('blind', 'pw')}:c"]
    with server.admin() as nodes:
        nodes.create(f"{server.CHROOT}/locks", acl[:1])
        nodes.create(server.CHROOT + PATH, acl)


def test_kazoo_and_quorlock_share_one_queue(client, kazoo, pool):
    first, third = kazoo(), kazoo()
    assert first.acquire() and client.try_acquire(PATH) is None
    info = client.inspect(PATH)
    assert (info.held, info.holder.label, info.fence, info.waiters) == (True, "legacy-7", None, 0)
    second = pool.submit(client.acquire, PATH.strip("/"), label="new")
    eventually(lambda: len(first.contenders()) == 2)
    waiting = pool.submit(third.acquire)
    eventually(lambda: first.contenders() == ["legacy-7", "new", "legacy-7"])
    assert client.inspect(PATH).waiters == 2
    first.release()
    with second.result() as lease:
        lease.extend()
        assert not first.acquire(blocking=False) and not waiting.done()
    assert waiting.result() and client.try_acquire(PATH) is None
    third.release()
    assert client.acquire(PATH, wait=0).release() and first.acquire(blocking=False)


@pytest.mark.parametrize("adopted", [False, True])
def test_kazoo_needs_permissions_only_on_the_locks_path(connect, client, kazoo, server, pool, adopted):
    share_path(server, "cdrwa")
    lease, lock = client.acquire(PATH, label="new"), kazoo("legacy:pw")
    if adopted:
        lease = connect(exact_keys=True).adopt(lease.export())
    waiter = pool.submit(lock.acquire, timeout=60)
    eventually(lambda: waiter.done() or client.inspect(PATH).waiters == 1)
    assert lock.contenders() == ["new", "legacy-7"]
    holder, *queued = sorted(path for path in server.nodes(PATH) if "/h_" in path or "/q_" in path)
    with contextlib.closing(Znodes(server.hosts[0], "legacy:pw")) as legacy, contextlib.closing(Znodes(server.hosts[0], "blind:pw")) as blind:
        assert all(map(legacy.get, queued))
        for call in (lambda: legacy.get(holder), lambda: legacy.set(queued[0], b""), lambda: blind.get(queued[0])):
            with pytest.raises(RuntimeError, match="-102"):
                call()
    assert not waiter.done() and lease.release() and waiter.result()


def test_a_shared_lock_whose_acl_is_hidden_works_with_a_warning(client, server, caplog):
    share_path(server, "cdrw")
    assert client.acquire(PATH).release()
    eventually(lambda: "admin permission on the lock's path" in caplog.text)


def test_a_lease_without_its_queue_nodes_is_lost(client, kazoo, server):
    lease = client.acquire(PATH)
    with server.admin() as nodes:
        for path in server.nodes(PATH):
            if "/q_" in path:
                nodes.delete(path)
    with kazoo(), pytest.raises(quorlock.LockLostError):
        lease.extend()


def test_kazoo_and_quorlock_exclude_each_other_under_contention(connect, kazoo, pool):
    inside, order = [], []

    def work(name, lock):
        for _ in range(40):
            with lock:
                inside.append(name)
                time.sleep(0.001)
                assert inside == [name]
                order.append(inside.pop())

    locks = [kazoo() for _ in range(3)] + [connect(exact_keys=True).lock(PATH) for _ in range(3)]
    list(pool.map(work, range(6), locks))
    assert len(order) == 240


def test_kazoo_gets_the_lock_after_an_expired_lease_or_a_crashed_holder(client, kazoo, start):
    lease = client.acquire(PATH, ttl=8, renew=False)
    with kazoo():
        assert not lease.held
    code = f"""import os, quorlock
lease = quorlock.Client(os.environ["QUORLOCK_URL"], exact_keys=True, ttl=4).acquire({PATH!r})
print("held")
input()"""
    holder = start("python", "-c", code)
    holder.expect("held")
    holder.process.kill()
    assert kazoo().acquire(timeout=60)


def test_a_lease_ends_before_kazoo_gets_its_lock(connect, proxy_url, bed, kazoo):
    lease = connect(proxy_url, exact_keys=True, ttl=8).acquire(PATH)
    bed.ask("proxy-set", 0, "refuse")
    with kazoo():
        assert not lease.held


def test_a_ttl_that_the_session_cannot_cover_is_refused(connect):
    assert_refused(connect(exact_keys=True, ttl=60), "raise the server's maxSessionTimeout")
    with connect(exact_keys=True, ttl=10).lock(PATH) as lease:
        with pytest.raises(quorlock.UnavailableError, match="set the client's max_ttl"):
            lease.extend(25)
        assert lease.remaining < 10
    assert connect(exact_keys=True, ttl=10, max_ttl=25).acquire(PATH, ttl=25).release()


def test_the_command_sizes_its_session_by_its_ttl(start):
    assert "raise the server's maxSessionTimeout" in start("quorlock", "run", "--exact-keys", "--ttl=60s", PATH, "--", "true").exits(77).err


def test_a_transfer_keeps_kazoo_waiting(connect, client, kazoo, pool):
    lease, lock = client.acquire(PATH), kazoo()
    waiter = pool.submit(lock.acquire)
    eventually(lambda: client.inspect(PATH).waiters == 1)
    with connect(exact_keys=True).adopt(lease.export()) as adopted:
        client.close()
        assert adopted.extend() > 0 and not kazoo().acquire(blocking=False) and not waiter.done()
    assert waiter.result()


def test_a_break_removes_only_kazoos_holder(client, kazoo, pool):
    holder, successor = kazoo(), kazoo()
    holder.acquire()
    waiter = pool.submit(successor.acquire)
    eventually(lambda: client.inspect(PATH).waiters == 1)
    client.break_lock(PATH)
    assert waiter.result() and client.try_acquire(PATH) is None


def test_curator_and_quorlock_share_one_queue(client, server, start, pool):
    jars = ["zookeeper", "curator-client", "curator-framework", "curator-recipes", "guava", "slf4j-nop"]
    class_path = os.pathsep.join(f"/usr/share/java/{jar}.jar" for jar in jars)
    source = Path(__file__).with_name("CuratorLock.java")
    curator = start(*server.JAVA, "-cp", class_path, source, server.hosts[0] + server.CHROOT, f"app:{PASSWORD}", PATH)

    def ask(command, reply):
        curator.out = ""
        curator.type(f"{command}\n")
        curator.expect(reply)

    with client.lock(PATH):
        ask("try", "busy")
        ask("acquire", "waiting")
        eventually(lambda: client.inspect(PATH).waiters == 1)
        behind = pool.submit(client.acquire, PATH)
        eventually(lambda: client.inspect(PATH).waiters == 2)
        assert "held" not in curator.out
    curator.expect("held")
    assert client.try_acquire(PATH) is None and not behind.done()
    ask("release", "released")
    with behind.result():
        ask("try", "busy")
    ask("try", "held")
