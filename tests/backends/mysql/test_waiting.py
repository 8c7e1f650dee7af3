"""The queue of session locks, and the connections that waiters use."""

from concurrent.futures import ThreadPoolExecutor

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends

from ..helpers import KEY, peak

pytestmark = on_backends("mysql")


def test_short_waits_reuse_their_connections(connect, count_sessions, pool):
    connect().acquire("job", ttl=600)
    client = connect()

    def wait_often():
        for _ in range(40):
            with pytest.raises((quorlock.LockBusyError, quorlock.UnavailableError)):
                client.acquire("job", wait=0.03)

    waits = [pool.submit(wait_often) for _ in range(6)]
    assert peak(count_sessions, waits[-1]) <= 1 + 4 + 8 + 1, "the holder, the pool, the waiters, and one that is closing"
    assert [wait.result() for wait in waits] == [None] * 6
    eventually(lambda: count_sessions() == 2)


def test_waiters_keep_their_order_under_a_statement_timeout(server, connect, enqueue, stack):
    server.sql("ALTER USER app WITH MAX_STATEMENT_TIME 0.5")
    stack.callback(server.sql, "ALTER USER app WITH MAX_STATEMENT_TIME 0")
    lease = connect().acquire("job")
    waiters = [enqueue(connect()) for _ in range(4)]
    eventually(lambda: server.sql("SELECT MIN(TIME) >= 1 FROM information_schema.PROCESSLIST WHERE STATE = 'User lock'") == "1")
    for waiter in waiters:
        lease.release()
        lease = waiter.result(30)


def test_a_frozen_waiter_that_keeps_the_queue_lock_is_skipped(server, connect, enqueue, open_session):
    """The test's session plays a frozen client of an earlier version, which sets no wait_timeout."""
    client = connect()
    with client.lock("job"):
        open_session()(f"SELECT GET_LOCK(SHA2(CONCAT(HEX(DATABASE()), ' ', HEX(name), ' ', bell), 224), 0) {server.row(KEY)}")
        waiter = enqueue(connect())
    assert waiter.result().release()
    assert client.acquire("job", wait=0).release()


@pytest.mark.slow
def test_standbys_make_room_for_a_waiter_and_still_take_over(server, connect, enqueue):
    leader, standby, names = connect(), connect(), [f"partition/{n}" for n in range(12)]
    terms = [leader.election(name).campaign() for name in names]
    with ThreadPoolExecutor(len(names)) as threads:
        campaigns = [threads.submit(standby.election(name).campaign) for name in names]
        eventually(lambda: sum(leader.inspect(name).waiters for name in names) == 8)
        with leader.lock("job"):
            waiters = [enqueue(standby), enqueue(leader)]
        assert all(waiter.result().release() for waiter in waiters)
        eventually(lambda: sum(leader.inspect(name).waiters for name in names) == 8)
        assert all(term.release() for term in terms)
        assert all(campaign.result().release() for campaign in campaigns)


@pytest.mark.slow
def test_a_later_call_does_not_overtake_the_waiters_that_await_a_login(bed, proxy_url, connect, pool):
    bed.ask("proxy-set", 0, "delay=60")
    client, order = connect(proxy_url), []
    holder = client.acquire("job", wait=60)

    def take_turns(caller):
        for _ in range(3):
            with client.lock("job", wait=120):
                order.append(caller)

    callers = [pool.submit(take_turns, caller) for caller in range(8)]
    observer = connect()
    eventually(lambda: observer.inspect("job").waiters >= 3)
    assert holder.release()
    for caller in callers:
        caller.result()
    # Only the one waiter whose login has started can be overtaken.
    assert len(set(order[:7])) == 7, order
