"""Each version continues from what the other one has stored: results, job records, tokens, exported leases and fenced values."""

import pytest
from programs import eventually

from .deployments import ONE_PRIMARY, REDIS, cases
from .versions import HANG_LIMIT, PeerError

pytestmark = pytest.mark.slow

DAY = 86400


@cases()
def test_the_leader_of_the_other_version_is_seen(first, second):
    assert first.acquire("leader").fence() == second("client.election(name).leader().fence")


@cases()
def test_a_run_once_result_reaches_waiters_and_later_callers(first, second):
    attempt = "[(outcome := client.run_once(name, keep=600, wait=60).attempt(lambda _: {})).how, outcome.value]"
    first("(started := threading.Event(), finish := threading.Event())")
    running = first.submit(attempt.format("started.set() or finish.wait(60) and {'sent': 3}"))
    first("started.wait()")
    waiting = second.submit(attempt.format("{'sent': 4}"))
    eventually(second.waiters)
    first("finish.set()")
    assert running.result(HANG_LIMIT) == ["ran", {"sent": 3}]
    assert waiting.result(HANG_LIMIT) == second(attempt.format("{'sent': 4}")) == ["kept", {"sent": 3}]
    second("client.run_once(name, keep=600).forget()")
    assert first(attempt.format("{'sent': 4}")) == ["ran", {"sent": 4}]


@cases()
@pytest.mark.parametrize("value", ["größe", "größe".encode()], ids=["text", "bytes"])
def test_a_result_keeps_its_type(first, second, value):
    run = "repr(client.run_once(name, keep=600).run(lambda _: {!r}))"
    assert first(run.format(value)) == second(run.format("again")) == repr(value)


@cases()
def test_a_job_whose_result_was_not_stored_does_not_run_again(first, second):
    assert first("len(client.run_once(name, keep=600).run(lambda _: 'x' * 70_000))") == 70_000
    with pytest.raises(PeerError, match="ResultNotStoredError"):
        second("client.run_once(name, keep=600).run(lambda _: 'again')")


@cases()
def test_failed_attempts_count_for_both_versions(first, second):
    for user, error in [(first, "ZeroDivisionError"), (second, "ZeroDivisionError"), (first, "max_attempts"), (second, "max_attempts")]:
        with pytest.raises(PeerError, match=f"Error.*{error}|\n{error}"):
            user("client.run_once(name, keep=600, wait=60, max_attempts=2).run(lambda _: 1 / 0)")


@cases()
def test_a_scheduled_job_runs_once_per_tick(first, second):
    def attempt(user, day):
        job = f"client.scheduled(name, every={DAY}, overlap='wait', wait=60).at({day * DAY})"
        return user(f"[(outcome := {job}.attempt(lambda run: run.last_tick and run.last_tick.timestamp())).skipped, outcome.value]")

    assert attempt(first, 20_000) == [None, None]
    assert attempt(second, 20_000) == ["done", None]
    assert attempt(second, 20_002) == [None, 20_000 * DAY]
    assert attempt(first, 20_002) == ["done", None]
    assert first("client.job_record(name).last_success") == second("client.job_record(name).last_success")


@cases(kinds=[("bucket",), ("strict",)])
def test_a_rate_limit_counts_the_tokens_and_refunds_of_both_versions(first, second, kinds):
    def take(user, n):
        return user(f"[(decision := limit.take({n})).allowed, decision.remaining]")

    for user in (first, second):
        user(f"(limit := client.rate_limit(name, 10, {DAY}, strict={'strict' in kinds}))")
    assert [take(first, 6), take(second, 5), take(second, 4), take(first, 1)] == [[True, 4], [False, 4], [True, 0], [False, 0]]
    first("limit.give_back(2)")
    eventually(lambda: second("limit.peek().remaining") == 2)
    second("limit.give_back(3)")
    eventually(lambda: first("limit.peek().remaining") == 5)
    assert [take(first, 6), take(first, 5), take(second, 1)] == [[False, 5], [True, 0], [False, 0]]


@cases(kinds=[("bucket",), ("strict",)])
def test_a_reservation_delays_the_other_version_until_it_is_cancelled(first, second, kinds):
    for user in (first, second):
        user(f"(limit := client.rate_limit(name, 10, {DAY}, strict={'strict' in kinds}))")
    assert first("limit.take(10).allowed")
    before = second("limit.peek().retry_after")
    first.submit("limit.acquire(10)")
    eventually(lambda: second("limit.peek().retry_after") > before + DAY / 2)
    first("client.close()")
    eventually(lambda: second("limit.peek().retry_after") <= before)


@cases(REDIS)
def test_a_bucket_with_two_periods_counts_the_tokens_of_both_versions(first, second):
    take = "[(decision := client.rate_limit(name, 10, per).take(n)).allowed, decision.remaining]"
    assert first(take, per=7 * DAY, n=2) == [True, 8]
    assert first(take, per=DAY, n=2) == [True, 6]
    assert second(take, per=DAY, n=6) == [True, 0]
    assert first(take, per=DAY, n=1) == first(take, per=7 * DAY, n=1) == [False, 0]


@cases(["redis"], exact_keys=[False])
@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0)], ids=str)
def test_a_refund_frees_only_the_callers_own_tokens_of_a_strict_limit(connect, ordered_peers, deployment, name, order):
    def tokens_by_expiry():
        return [int(count) for count in deployment.bed.cmd(0, "GET", f"lock:{{{name}}}:rate:queue").split()[4::2]]

    def second():
        return deployment.bed.cmd(0, "TIME")[0]

    users = [connect(peer) for peer in [*ordered_peers, ordered_peers[0]]]
    for user in users:
        previous = second()
        eventually(lambda previous=previous: second() != previous)
        # With this period, the log has one group for each second.
        assert user("(limit := client.rate_limit(name, 30, 64, strict=True)).take(10).allowed")
    in_use = [10, 10, 10]
    for caller in order:
        users[caller]("limit.give_back(7)")
        in_use[caller] -= 7
        assert tokens_by_expiry() == in_use


@cases(kinds=[("lock", "lock"), ("write", "read"), ("read", "write"), ("two_of_three_permits", "two_of_three_permits")])
def test_an_exported_lease_is_adopted_with_its_token(first, second, kinds):
    exported, rival = kinds
    fence = first("(lease := LEASES[kind](client, name, 60)).fence", kind=exported)
    for giver, taker in [(first, second), (second, first)]:
        assert taker("(lease := client.adopt(export)).fence", export=giver("lease.export()")) == fence
        assert taker("lease.extend()") and giver.is_excluded(rival)
    assert first("lease.release()")
    assert second.acquire(rival).fence() >= fence + (rival != "read")


@cases(ONE_PRIMARY)
def test_a_fenced_write_rejects_a_former_holder_of_the_other_version(first, second):
    write = "client.atomic().fenced_set(name + '/stock', value, fence)"
    former = first.acquire("lock")
    first(write, value="former", fence=former.fence())
    former.release()
    fence = second.acquire("lock").fence()
    second(write, value="later", fence=fence)
    with pytest.raises(PeerError, match="StaleFenceError"):
        first(write, value="stale", fence=former.fence())
    assert first("client.atomic().fenced_get(name + '/stock', fence).decode()", fence=fence) == "later"


@cases({"postgresql", "mysql", "mysql-9"})
def test_the_record_of_the_primary_is_no_lock_and_survives_either_version(first, second, connect, peers):
    first.acquire("lock").release()
    second.acquire("lock").release()
    for user in (first, second):
        assert "" not in user("client.names()")
    # A changed record would start the grace period, which is longer than this wait.
    assert connect(peers["current"])("client.acquire(name, wait=3.5).release()")


@cases(ONE_PRIMARY)
def test_the_grace_record_is_no_lock_to_either_version(first, second, name):
    first.acquire("lock").release()
    hold = second.acquire("lock")
    for user in (first, second):
        names = user("client.names()")
        assert name in names and not [it for it in names if "grace" in it]
    hold.release()
