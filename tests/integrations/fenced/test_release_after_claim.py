"""Transactions that release their lease after the claim. test_transfers.py runs them with frozen holders and a flushed Redis."""

import asyncio
import concurrent.futures
import contextlib
import itertools
import os
import shutil
import statistics
import subprocess
import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest
import quorlock
from bed import ROOT
from programs import eventually
from quorlock import ClosedError, DeadlockError, InvalidArgumentError, LockBusyError, StaleFenceError
from quorlock.sql import claim_fence, fenced_transaction
from sqlalchemy import orm, text

from .bank import balance, deposit
from .matrix import LEVELS, case, on_databases

HERE = Path(__file__).parent
on_postgresql = on_databases("postgresql")
on_both = on_databases("postgresql", "mysql")


def overlapping(db, lease, **options):
    return fenced_transaction(db, lease, release_after_claim=True, **options)


def sell(client, db, names=("account",), **options):
    with client.lock_all(names) as lease, overlapping(db, lease, **options):
        deposit(db)


def assert_refused(db, lease, reason):
    with pytest.raises(InvalidArgumentError, match=f"^release_after_claim = true: .*{reason}"), overlapping(db, lease):
        pytest.fail("the block ran")
    assert lease.held


def assert_logged_once(caplog, reason):
    eventually(lambda: caplog.messages)
    assert [message.startswith(f"release_after_claim has no effect {reason},") for message in caplog.messages] == [True]


@pytest.mark.parametrize("commits", [True, False])
@pytest.mark.parametrize(("database", "level"), [case(name, level) for name in ("postgresql", "mysql") for level in LEVELS[name]])
def test_the_next_holder_gets_the_lock_and_waits_for_the_transaction(level, commits, connect, other, locks, pool, until_a_claim_waits, caplog):
    db = connect(level)
    with contextlib.suppress(KeyError), locks.lock_all(["account", "ledger"]) as lease, overlapping(db, lease):
        assert not lease.held
        successor = pool.submit(sell, locks, connect(level))
        until_a_claim_waits()
        deposit(db)
        if not commits:
            raise KeyError
    successor.result()
    stats = locks.stats()
    assert (balance(other), lease.lost, stats.holding, caplog.messages) == (1 + commits, False, 0, [])


@on_postgresql
def test_the_lock_is_kept_until_the_claim_has_succeeded(connect, other, locks, leases, pool, until_a_claim_waits):
    db, (old, new) = connect(), leases
    with fenced_transaction(db, old):
        with pytest.raises(LockBusyError), overlapping(connect(), new, wait=0.05):
            pytest.fail("the block ran")
        assert new.held
    with overlapping(db, new):
        deposit(db)
    with pytest.raises(StaleFenceError), overlapping(db, old):
        pytest.fail("the block ran")
    assert (old.held, balance(other)) == (True, 1)


@on_postgresql
def test_the_block_ends_quietly_if_the_release_finds_no_lock(connect, other, client, r):
    db = connect()
    with client.lock("account", ttl=600) as lease:
        r.delete(*r.keys())
        with overlapping(db, lease):
            eventually(lambda: lease.lost)
            deposit(db)
    assert balance(other) == 1


@on_postgresql
def test_only_the_end_of_the_locks_block_waits_for_the_release(connect, other, url, r):
    db = connect()
    with quorlock.Client(url, ttl=600, server_timeout=60) as client:
        with client.lock("account") as lease:
            r.client_pause(60_000, all=False)
            with overlapping(db, lease):
                deposit(db)
            assert (balance(other), r.exists("lock:{account}")) == (1, 1)
            r.client_unpause()
        assert not r.exists("lock:{account}")


@on_postgresql
def test_neither_max_hold_nor_the_release_cancels_an_async_block(database_url, other, url):
    async def main():
        async with quorlock.AsyncClient(url, server_timeout=1) as client, await psycopg.AsyncConnection.connect(database_url) as db:
            async with client.lock("account", max_hold=2) as lease, overlapping(db, lease):
                await asyncio.sleep(2.1)
                await db.execute("UPDATE account SET balance = 1")
            assert not lease.lost

    asyncio.run(main())
    assert balance(other) == 1


@on_postgresql
@pytest.mark.parametrize("reentrant", [False, True])
def test_a_later_claim_or_nested_acquire_fails_without_waiting(reentrant, connect, other, locks):
    db = connect()
    with locks.lock("account", reentrant=reentrant) as lease:
        with overlapping(db, lease):
            with pytest.raises(ClosedError):
                claim_fence(lambda _: pytest.fail("a statement was sent"), lease, dialect="postgresql")
            with pytest.raises(InvalidArgumentError, match="already released"):
                locks.acquire("account", within=lease)
            with pytest.raises(DeadlockError, match="release_after_claim"):
                locks.acquire("account", reentrant=reentrant)
            assert locks.acquire("another", reentrant=reentrant).release()
        assert locks.acquire("account", reentrant=reentrant).release()


@on_postgresql
def test_only_a_plain_lease_without_other_levels_is_accepted(connect, other, locks):
    db = connect()
    with locks.rw_lock("shared").write() as lease:
        assert_refused(db, lease, "needs a lock or multi-lock")
    with locks.lock("account") as outer:
        with locks.lock("account", within=outer) as inner:
            assert_refused(db, inner, "nested")
            assert_refused(db, outer, "nested")
        with overlapping(db, outer):
            deposit(db)
    with locks.election("leader").campaign() as lease:
        assert_refused(db, lease, "an election")
    with locks.adopt(locks.acquire("exported").export()) as lease:
        assert_refused(db, lease, "adopted")
    refused = []

    def job(*_):
        refused.append(assert_refused(db, quorlock.current_lease(), "a job"))

    locks.run_once("once", keep=60).run(job)
    locks.scheduled("hourly", every=3600).run(job)
    assert (len(refused), balance(other)) == (2, 1)


def test_sqlite_keeps_the_lock_and_logs_that_once(connect, other, locks, caplog):
    db = connect()
    for _ in range(2):
        with locks.lock("account") as lease:
            with overlapping(db, lease):
                deposit(db)
            assert lease.held
    assert (balance(other), locks.stats().holding) == (2, 0)
    assert_logged_once(caplog, "on SQLite")


def test_sqlite_refuses_the_same_leases_and_a_value_that_is_no_bool(connect, other, locks, leases):
    with locks.election("leader").campaign() as lease:
        assert_refused(connect(), lease, "an election")
    with pytest.raises(InvalidArgumentError, match="release_after_claim = 'no'"), fenced_transaction(connect(), leases[1], release_after_claim="no"):
        pytest.fail("the block ran")


@on_both
def test_a_joined_transaction_and_a_savepoint_keep_the_lock(engine, other, locks, caplog):
    def keeps_lock(session):
        with locks.lock("account") as lease:
            with overlapping(session, lease):
                session.execute(text("UPDATE account SET balance = balance + 1"))
            return lease.held

    with engine.connect() as connection, connection.begin() as fixture:
        with orm.Session(connection, join_transaction_mode="create_savepoint") as session:
            assert keeps_lock(session)
        fixture.rollback()
    with orm.Session(engine) as session:
        with session.begin():
            assert keeps_lock(session)
        session.execute(text("SELECT 1"))
        assert keeps_lock(session)
        assert not keeps_lock(session)
    assert (balance(other), locks.stats().holding) == (3, 0)
    assert_logged_once(caplog, "in a transaction that this call has not begun")


@on_postgresql
@pytest.mark.parametrize("commits", [True, False])
def test_a_drain_waits_for_the_transaction_and_admits_its_acquires(commits, connect, other, locks, pool):
    db = connect()
    with contextlib.suppress(KeyError), locks.lock("account") as lease, overlapping(db, lease):
        eventually(lambda: not locks.inspect("account").held)
        closing = pool.submit(locks.close, drain=600)
        eventually(lambda: "closed" in repr(locks))
        assert concurrent.futures.wait([closing], timeout=0.2).not_done
        assert locks.acquire("another").release()
        if not commits:
            raise KeyError
    closing.result(timeout=60)


@on_postgresql
@pytest.mark.parametrize("drain", [0, 600])
def test_closing_the_client_inside_the_block_does_not_wait_for_it(drain, connect, other, locks):
    db = connect()
    with locks.lock("account") as lease, overlapping(db, lease):
        locks.close(drain=drain)
        deposit(db)
    assert balance(other) == 1


@pytest.mark.slow  # Only the slow tests install the Node.js drivers.
@on_both
def test_node(database_url, other, start, tmp_path):
    start("node", shutil.copy(HERE / "release_after_claim.mjs", tmp_path), database_url).exits()
    assert balance(other) == 2


@pytest.mark.slow
@pytest.mark.parametrize(("database", "plain", "overlapped"), [case("postgresql", 9, 5), case("mysql", 10, 6)])
def test_the_round_trips_of_a_sale(database, plain, overlapped, database_url, url, shared_servers, r, monkeypatch):
    """Counts as bench/round_trips.py does: the replies are held back until every thread sleeps, and then delivered together."""
    monkeypatch.syspath_prepend(ROOT / "bench")
    from proxy import Proxy
    from round_trips import IDLE_POLLS, is_busy

    def count(mode):
        with contextlib.ExitStack() as stack:
            proxies = {each: stack.enter_context(contextlib.closing(Proxy(urlsplit(each).port))) for each in (url, database_url)}
            urls = [each.replace(f":{proxy.server_port}", f":{proxy.port}") for each, proxy in proxies.items()]
            buyers = stack.enter_context(subprocess.Popen([sys.executable, "-B", HERE / "buyers.py", *urls, mode], stdout=subprocess.PIPE))
            stack.callback(buyers.kill)
            pids, sales, round_trips, idle_polls = [buyers.pid, r.info()["process_id"]], [], 0, 0
            while len(sales) < 30:
                traffic, has_sold = map(any, zip(*(proxy.poll(0.001, buyers.stdout) for proxy in proxies.values()), strict=True))
                assert buyers.poll() is None
                if has_sold:
                    sales += [round_trips] * len(os.read(buyers.stdout.fileno(), 100))
                has_replies = any(proxy.replies for proxy in proxies.values())
                is_idle = has_replies and not traffic and not any(map(is_busy, pids + shared_servers[database].pids()))
                idle_polls = idle_polls + 1 if is_idle else 0
                if idle_polls >= IDLE_POLLS:
                    for proxy in proxies.values():
                        proxy.release(time.monotonic())
                    round_trips, idle_polls = round_trips + 1, 0
        r.flushall()
        return statistics.median_low(after - before for before, after in itertools.pairwise(sales[8:]))

    assert (count("plain"), count("overlapping")) == (plain, overlapped)
