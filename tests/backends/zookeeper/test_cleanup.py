"""No node is left behind."""

import contextlib

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends
from stores import ZooKeeper

from .helpers import HOLD, lock_nodes

pytestmark = [on_backends("zookeeper"), pytest.mark.slow]


@pytest.mark.parametrize("contended", [False, True])
def test_a_create_whose_reply_was_lost_leaves_no_orphan(connect, proxy_url, bed, server, contended):
    client, holder = connect(proxy_url, ttl=600), connect()

    def lose_a_reply():
        """The client knows the lock from its last attempt, so the first thing that it sends is the create."""
        with contextlib.suppress(quorlock.LockBusyError):
            client.acquire("job", wait=3).release()
        eventually(lambda: len(lock_nodes(server)) == others)
        bed.ask("proxy-set", 0, "mute")
        with pytest.raises((quorlock.UnavailableError, quorlock.LockBusyError)):
            client.acquire("job", wait=0.3)
        was_applied = len(lock_nodes(server)) > others
        eventually(lambda: len(lock_nodes(server)) == others)
        return was_applied

    eventually(lambda: client.ping(30)[0].error is None)
    with holder.lock("job") if contended else contextlib.nullcontext():
        others = len(lock_nodes(server))
        eventually(lose_a_reply)
    assert holder.acquire("job", wait=0).release()


def test_nodes_of_unused_names_are_deleted(start, connect, server):
    client = connect()
    for name in ("a", "b/c"):
        client.acquire(name).release()
    client.semaphore("pool", 2).acquire().release()
    client.acquire("forgotten", ttl=8, renew=False).export()
    client.run_once("daily", keep=0.1).run(lambda _: b"done")
    crashed = start("python", "-c", HOLD, 2)
    crashed.expect("held")
    crashed.process.kill()
    eventually(lambda: len(server.nodes("/quorlock/locks")) == 2)
    assert "/h_" in server.nodes("/quorlock/locks")[0] and any("daily" in path for path in server.nodes())

    # Without the record of the last sweep, the next client sweeps immediately.
    with server.admin() as nodes:
        nodes.delete(f"{server.CHROOT}/quorlock/sweep")
    connect().ping(30)
    eventually(lambda: not server.nodes("/quorlock/locks") and not any("daily" in path for path in server.nodes()))


def test_the_sweep_deletes_results_whose_names_exceed_64_mib(connect, stack):
    """A few long names stand for a million ordinary ones."""

    class LargeServer(ZooKeeper):
        JAVA = [*ZooKeeper.JAVA, "-Xmx1g"]

    server = stack.enter_context(contextlib.closing(LargeServer()))
    root = f"{server.CHROOT}/quorlock"
    with server.admin() as nodes:
        for path in (root, f"{root}/values"):
            nodes.create(path, ["world:anyone:cdrwa"])
        for number in range(700):
            nodes.create(f"{root}/values/lock:{{{number}{'x' * 100_000}}}:result", ["world:anyone:cdrwa"], b"1 kept 0 0 1-")  # kept for 1 ms
        with connect(server.url, server_timeout=30, ttl=120).lock("job"):
            eventually(lambda: nodes.count(f"{root}/values") < 700)
