"""The two versions exclude each other, hand over to each other's waiters, and issue rising fencing tokens."""

import contextlib
import signal

import pytest
from programs import eventually
from stores import freeze

from .deployments import EXACT_KEYS, READ_WRITE, REDIS, cases
from .versions import HANG_LIMIT, Peer

pytestmark = pytest.mark.slow

EXCLUSIVE = ["lock", "multi_lock", "write", "only_permit", "two_of_three_permits", "leader", "run_once", "scheduled", "job", "drop_in"]
MIXED = [("lock", "multi_lock"), ("lock", "drop_in"), ("lock", "job"), ("write", "read"), ("job", "shared_job"), ("job", "permit_job")]
# What the released version holds, and what the current one holds.
CONFLICTS = [*((kind, kind) for kind in EXCLUSIVE), *MIXED, *(pair[::-1] for pair in MIXED)]
COEXISTING = [
    ("read", "read"),
    ("one_of_three_permits", "two_of_three_permits"),
    ("shared_job", "shared_job"),
    ("shared_job", "permit_job"),
    ("permit_job", "permit_job"),
]
CONTENDED = [("lock",), ("write",), ("two_of_three_permits",), ("drop_in",)]


def assert_no_overlap(log, grants):
    """Checks the file that `contend` of peer.py writes."""
    lines = log.read_text().splitlines()
    fences = sorted({int(line.split()[1]) for line in lines})
    assert lines == [f"{event} {fence}" for fence in fences for event in ("enter", "leave")]
    assert len(fences) == grants


@cases(kinds=CONFLICTS)
def test_a_holder_excludes_the_other_version_and_then_hands_over(connect, peers, kinds):
    released, current = connect(peers["released"]), connect(peers["current"])
    holder = released.acquire(kinds[0])
    for user, kind in [(current, kinds[1]), (released, kinds[0])]:
        assert user.is_excluded(kind)
        waiter = user.enqueue(kind)
        holder.release()
        # A reader has the token of the last writer.
        assert waiter.fence() >= holder.fence() if kind == "read" else waiter.fence() > holder.fence()
        holder = waiter
    holder.release()


@cases(READ_WRITE)
def test_an_exclusive_job_keeps_out_the_readers_of_the_released_version(connect, peers):
    job, released = connect(peers["current"]).acquire("job"), connect(peers["released"])
    assert released.is_excluded("read")
    job.release()
    released.acquire("read").release()


@cases(kinds=COEXISTING)
def test_shared_holders_coexist(first, second, kinds):
    holders = [first.acquire(kinds[0]), second.start(kinds[1], wait=0)]
    assert holders[1].fence()
    for holder in holders:
        holder.release()


@cases(kinds=[("two_of_three_permits", "one_of_three_permits"), ("permit_job", "permit_job")])
def test_the_permits_of_both_versions_add_up(first, second, kinds):
    first.acquire(kinds[0])
    second.acquire(kinds[1])
    assert first.is_excluded(kinds[1]) and second.is_excluded(kinds[1])


@cases(kinds=[("lock",), ("write",), ("only_permit",)])
def test_waiters_are_served_in_fifo_order(connect, ordered_peers, kinds):
    users = [connect(peer) for peer in ordered_peers * 2]
    holds = [users[0].acquire(*kinds), *(user.enqueue(*kinds) for user in users[1:])]
    for hold in holds:
        assert hold.fence()
        hold.release()
    fences = [hold.fence() for hold in holds]
    assert fences == sorted(set(fences))


@cases(["redis"], exact_keys=[False])
@pytest.mark.parametrize("frozen_version", ["released", "current"])
def test_a_client_that_misses_a_handoff_loses_all_its_entries(connect, first, second, stack, deployment, name, frozen_version):
    peer = stack.enter_context(contextlib.closing(Peer(frozen_version)))
    holder, frozen = first.acquire("lock"), connect(peer)
    frozen.enqueue("lock")
    frozen.enqueue("lock")
    freeze(peer.process.pid)
    stack.callback(peer.process.send_signal, signal.SIGCONT)
    holder.release()
    key = f"lock:{{{name}}}"
    eventually(lambda: not deployment.bed.cmd(0, "EXISTS", key))
    assert deployment.bed.cmd(0, "ZCARD", f"{key}:queue") == 1
    assert not second.is_excluded("lock")
    assert deployment.bed.cmd(0, "ZCARD", f"{key}:queue") == 0


@cases(kinds=CONTENDED)
def test_contending_clients_never_overlap(connect, peers, kinds, tmp_path):
    rounds, log = 25, tmp_path / "log"
    users = [connect(peer) for peer in [*peers.values()] * 2]
    gate, runs = users[0].acquire(*kinds), []
    # All start from the queue, so none finishes before the others have begun.
    for user in users:
        before = user.waiters()
        runs.append(user.submit("contend(client, kind, name, rounds, log)", kind=kinds[0], rounds=rounds, log=str(log)))
        eventually(lambda user=user, before=before: user.waiters() > before)
    gate.release()
    for run in runs:
        run.result(HANG_LIMIT)
    assert_no_overlap(log, rounds * len(users))


@cases(EXACT_KEYS, exact_keys=[True])
def test_a_name_with_and_without_exact_keys_is_two_locks(connect, ordered_peers):
    exact, plain = ([connect(peer, exact_keys=exact_keys) for peer in ordered_peers] for exact_keys in (True, False))
    holders = [exact[0].acquire("lock"), plain[1].acquire("lock")]
    assert exact[1].is_excluded("lock") and plain[0].is_excluded("lock")
    waiters = [exact[1].enqueue("lock"), plain[0].enqueue("lock")]
    for holder, waiter in zip(holders, waiters, strict=True):
        assert waiter.is_waiting()
        holder.release()
        assert waiter.fence() > holder.fence()


@cases(EXACT_KEYS, exact_keys=[True])
def test_contending_clients_never_overlap_on_a_name_with_and_without_exact_keys(connect, peers, tmp_path):
    rounds, logs = 25, {exact_keys: tmp_path / f"{exact_keys}.log" for exact_keys in (True, False)}
    users = [(connect(peer, exact_keys=exact_keys), log) for exact_keys, log in logs.items() for peer in [*peers.values()] * 2]
    for run in [user.submit("contend(client, 'lock', name, rounds, log)", rounds=rounds, log=str(log)) for user, log in users]:
        run.result(HANG_LIMIT)
    for log in logs.values():
        assert_no_overlap(log, rounds * 4)


@cases()
def test_a_lock_of_the_other_version_is_inspected_and_broken(first, second):
    fence = first("(lease := client.acquire(name, label='report')).fence")
    # On a cluster, the holder's registration goes to another node, and may arrive after its grant.
    eventually(lambda: second("client.inspect(name).holder.version"))
    seen = second("[(info := client.inspect(name)).fence, info.holder.label, info.holder.version]")
    assert seen == [fence, "report", first("quorlock.__version__")]
    broken = second("client.break_lock(name)")
    assert fence < broken < first.acquire("lock").fence()


@cases(exact_keys=[False])
def test_a_lock_of_the_other_version_is_listed(first, second):
    first.acquire("lock")
    assert second("client.names(name) == [name]")


# ZooKeeper lists no lock with `exact_keys`.
@cases(REDIS, exact_keys=[True])
def test_a_lock_of_the_other_version_with_exact_keys_is_listed(first, second):
    first.acquire("lock")
    assert second("client.names(name) == [name]")
