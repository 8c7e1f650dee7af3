"""Three members: leader elections, partitions and read-only members."""

import contextlib
import time

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends
from stores import ZooKeeper, freeze

from ..helpers import request_counts
from .helpers import HOLD, url_of_members

pytestmark = [on_backends("zookeeper"), pytest.mark.slow]


@pytest.fixture(scope="module")
def three_members():
    with contextlib.closing(ZooKeeper("tickTime=1000", members=3)) as ensemble:
        yield ensemble


@pytest.fixture
def ensemble(three_members, backend):
    three_members.thaw()
    three_members.start()
    # The last test may have left an election in progress.
    eventually(lambda: three_members.wipe() is None)
    return three_members


def test_holder_and_waiter_survive_the_loss_of_the_leader(ensemble, connect, pool):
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
    holder.expect("held")
    holder.process.kill()
    client = connect(ensemble.url)
    eventually(lambda: client.inspect("job").remaining < 290)
    ensemble.kill(ensemble.leader())
    ensemble.leader()
    assert eventually(lambda: connect(ensemble.url).inspect("job")).remaining > 290


def test_a_read_only_member_grants_and_confirms_nothing(ensemble, connect, server):
    alone = connect(url_of_members(ensemble, 0), server_timeout=1)
    lease = alone.acquire("job", ttl=600)
    ensemble.kill(1, 2)
    eventually(lambda: ensemble.mode(0) == "read-only")
    for call in (lease.confirm, lease.extend, lambda: alone.try_acquire("other")):
        with pytest.raises(quorlock.UnavailableError):
            call()
    assert "read-only" in eventually(lambda: alone.ping(30)[0].error)
    # A writable server takes over, wherever it is in the URL.
    assert connect(server.url.replace("@", f"@{ensemble.hosts[0]},")).acquire("job").release()
    ensemble.start()
    eventually(lease.extend)


def test_a_partitioned_leader_confirms_nothing(ensemble, connect):
    leader = ensemble.leader()
    lease = connect(url_of_members(ensemble, leader), server_timeout=0.3).acquire("job", ttl=600)
    for member in set(ensemble.members) - {leader}:
        freeze(ensemble.members[member].pid)
    with pytest.raises(quorlock.UnavailableError):
        lease.confirm()


def test_a_distant_client_resumes_its_session_on_one_member(connect_with_defaults, bed, start_server):
    """The login takes longer than the delay after which the next member is tried. That member must not take the session."""
    ensemble = start_server(members=3)
    hosts = [bed.ask("proxy", host).removeprefix("redis://") for host in ensemble.hosts]
    distant = connect_with_defaults(ensemble.url.replace(",".join(ensemble.hosts), ",".join(hosts)))
    lease = distant.acquire("leader", wait=30)
    for proxy in range(3):
        bed.ask("proxy-set", proxy, "delay=90")
    for _ in range(3):
        for proxy in range(3):
            bed.ask("proxy-set", proxy, "cut")
        eventually(lease.extend)
        before = request_counts(bed)
        for _ in range(3):
            distant.acquire("job", wait=10).release()
        assert sum(now > earlier for earlier, now in zip(before, request_counts(bed), strict=True)) == 1
