"""`get_or_run`, in each event. Its use of Django and SQLAlchemy is tested in tests/integrations/fenced."""
# mypy: ignore-errors

import asyncio
import contextlib
import functools
import os
import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from bed import connect, finish, line, python, until

import quorlock
from quorlock import _get_or_run, sql

OPTIONS = {"ttl": 600, "wait": 60, "server_timeout": 30}


class Store:
    """Its `make` waits for `proceed`, and then stores its result, or raises it."""

    def __init__(self, client):
        self.client, self.value, self.reads, self.runs = client, None, 0, 0
        self.running, self.proceed = asyncio.Event(), asyncio.Event()

    async def read(self):
        self.reads += 1
        return self.value

    def call(self, result="made", *, read=None, client=None, **options):
        async def make(lease):
            assert quorlock.current_lease() is lease
            self.runs += 1
            self.running.set()
            await self.proceed.wait()
            if isinstance(result, Exception):
                raise result
            self.value = result
            return result

        return asyncio.create_task((client or self.client).get_or_run("a", read or self.read, make, **options))

    async def start(self, result="made", **options):
        """Return the task of a caller that is running `make`."""
        self.running.clear()
        task = self.call(result, **options)
        await self.running.wait()
        return task

    async def queue(self, count, result="made", **options):
        """Return the tasks of callers that wait. The core starts its calls in order, so they have joined before the ping returns."""
        tasks = [self.call(result, **options) for _ in range(count)]
        await asyncio.sleep(0)
        await self.client.ping(60)
        return tasks


@contextlib.asynccontextmanager
async def store_at(url, **options):
    async with asyncio.timeout(120), quorlock.AsyncClient(url, **OPTIONS | options) as client:
        yield Store(client)
    assert not _get_or_run._flights


def in_event_loop(test):
    return functools.wraps(test)(lambda **fixtures: asyncio.run(test(**fixtures)))


def outcomes(*tasks):
    return asyncio.gather(*tasks, return_exceptions=True)


def kinds(results):
    return [type(each).__name__ if isinstance(each, BaseException) else each for each in results]


def never(*_):
    pytest.fail("it was called")


@pytest.mark.parametrize("value", [0, False, "", [], "value"])
def test_a_hit_needs_no_server_and_no_open_client(bed, url, value):
    with quorlock.Client(url) as client:
        assert client.get_or_run("a", lambda: value, never) is value
        assert bed.ask("clients", 0) == "0"
    assert client.get_or_run("a", lambda: value, never) is value
    with pytest.raises(quorlock.ClosedError):
        client.get_or_run("a", lambda: None, never)


def test_bad_arguments_are_refused_before_read(client):
    async def coroutine(*_):
        never()

    def generator(*_):
        yield never()

    for parameter, value in [("name", ""), ("ttl", -1), ("wait", "1"), ("reentrant", 1), ("within", "a")] + [
        (parameter, value) for parameter in ("read", "make") for value in (None, coroutine, generator)
    ]:
        with pytest.raises(quorlock.InvalidArgumentError, match=f"^{parameter} = "):
            client.get_or_run(**{"name": "a", "read": never, "make": never, parameter: value})
    with pytest.raises(quorlock.InvalidArgumentError, match="^read returned <coroutine"):
        client.get_or_run("a", lambda: coroutine(), never)
    with pytest.raises(quorlock.InvalidArgumentError, match="^make returned <coroutine"):
        client.get_or_run("a", lambda: None, lambda _: coroutine())


@in_event_loop
async def test_one_caller_of_each_client_takes_the_lock(url):
    async with store_at(url) as store, quorlock.AsyncClient(url, **OPTIONS) as other:
        tasks = [await store.start(), *await store.queue(100), *await store.queue(100, client=other)]
        while not (await other.inspect("a")).waiters:
            await asyncio.sleep(0.01)
        store.proceed.set()
        assert await outcomes(*tasks) == ["made"] * 201
        assert (store.runs, store.reads, store.client.stats().acquired, other.stats().acquired) == (1, 402, 1, 1)


def test_threads_share_one_run(client):
    stored, runs, missed = [], [], threading.Barrier(16, timeout=60)

    def call(_):
        first = iter([True])

        def read():
            if next(first, False):
                missed.wait()
                return None
            return stored[0] if stored else None

        return client.get_or_run("a", read, lambda lease: (runs.append(lease.fence), stored.append("made"), "made")[-1], wait=60)

    with ThreadPoolExecutor(16) as pool:
        assert list(pool.map(call, range(16))) == ["made"] * 16
    assert len(runs) == 1


@in_event_loop
async def test_callers_that_still_miss_run_in_order_and_get_their_own_results(url):
    async with store_at(url) as store:

        async def miss():
            store.reads += 1

        tasks = [await store.start(0, read=miss)] + [(await store.queue(1, number, read=miss))[0] for number in range(1, 64)]
        store.proceed.set()
        assert await outcomes(*tasks) == list(range(64))
        assert store.runs == 64 and store.reads <= 64 * 9


@in_event_loop
async def test_a_failure_is_shared_within_a_client_and_each_other_client_tries_once(url):
    async with store_at(url) as store, quorlock.AsyncClient(url, **OPTIONS) as other:
        ours, theirs, found = KeyError("secret"), OSError(), iter([None, "found"])

        async def finds_it_later():
            return next(found)

        first, waiting = await store.start(ours), await store.queue(5)
        lucky, others = await store.queue(1, read=finds_it_later), await store.queue(5, theirs, client=other)
        await other.ping(60)
        store.proceed.set()
        assert await outcomes(first, *lucky, others[0]) == [ours, "found", theirs]
        errors = await outcomes(*waiting, *others[1:])
        assert [(type(each), each.__cause__) for each in errors] == [(quorlock.SharedFailureError, cause) for cause in [ours] * 5 + [theirs] * 4]
        assert (errors[0].name, str(errors[0])) == ("a", """cannot get "a": another caller's `make` failed while this one waited: KeyError""")
        assert store.runs == 2
        assert await store.call() == "made"


@in_event_loop
async def test_an_error_of_read_is_not_shared(url):
    async with store_at(url) as store, quorlock.AsyncClient(url, **OPTIONS) as other:
        answers = [None]

        async def fails_under_the_lock():
            return answers.pop()

        async with other.lock("a"):
            tasks = [*await store.queue(1, read=fails_under_the_lock), *await store.queue(2)]
        store.proceed.set()
        assert kinds(await outcomes(*tasks)) == ["IndexError", "made", "made"]


@pytest.mark.parametrize("holder", ["make", "another client"])
@in_event_loop
async def test_a_waiter_that_is_cancelled_or_times_out_ends_alone(url, holder):
    async with store_at(url) as store, quorlock.AsyncClient(url, **OPTIONS) as other:
        held = await (store.start() if holder == "make" else other.acquire("a"))
        cancelled, timed, patient = await store.queue(2), await store.queue(2, wait=0.3), await store.queue(2)
        for task in cancelled:
            task.cancel()
        errors = await outcomes(*cancelled, *timed, *await store.queue(1, wait=0))
        assert kinds(errors) == ["CancelledError"] * 2 + ["LockBusyError"] * 3
        assert all(each.elapsed >= 0.3 and str(each).startswith("timed out after") for each in errors[2:4]), errors
        assert not any(each.done() for each in patient)
        store.proceed.set()
        await (held if holder == "make" else held.release())
        assert await outcomes(*patient) == ["made"] * 2 and store.runs == 1


@pytest.mark.parametrize("raised", [asyncio.CancelledError, ConnectionError])
@in_event_loop
async def test_the_next_caller_takes_over_from_a_cancelled_make(url, raised):
    async with store_at(url) as store:

        async def make(_):
            try:
                store.running.set()
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                raise raised from None

        first = asyncio.create_task(store.client.get_or_run("a", store.read, make))
        await store.running.wait()
        waiting = await store.queue(3)
        store.proceed.set()
        first.cancel()
        assert kinds(await outcomes(first, *waiting)) == [raised.__name__, "made", "made", "made"]
        assert store.runs == 1


def test_the_next_caller_takes_over_from_a_blocked_make_whose_lease_is_lost(client):
    started, taken_over = threading.Event(), threading.Event()

    def hang(_):
        started.set()
        assert taken_over.wait(60)

    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(client.get_or_run, "a", lambda: None, hang, max_hold=3)
        assert started.wait(60)
        assert client.get_or_run("a", lambda: None, lambda _: "second", wait=60) == "second"
        taken_over.set()
        assert isinstance(first.exception(), quorlock.LockLostError)


@in_event_loop
async def test_a_caller_that_holds_the_name_behaves_as_a_nested_lock(url):
    async with store_at(url) as store:
        client = store.client

        async def miss():
            return None

        async def fence(lease):
            return lease.fence

        async def fail(_):
            raise KeyError

        async def nest(lease):
            waiting = await store.queue(1)
            with pytest.raises(quorlock.DeadlockError):
                await client.get_or_run("a", miss, never)
            assert await client.get_or_run("a", miss, fence, within=lease) == lease.fence
            assert await client.get_or_run("a", miss, fence, reentrant=True) == lease.fence
            with pytest.raises(KeyError):
                await client.get_or_run("a", miss, fail, within=lease)
            store.value = "made"
            return waiting

        assert await outcomes(*await client.get_or_run("a", miss, nest, reentrant=True)) == ["made"]
        store.value = None
        async with client.lock("a", reentrant=True) as lease:
            waiting = await nest(lease)
        assert await outcomes(*waiting) == ["made"]


def test_blocking_recursion_is_a_deadlock_unless_it_is_reentrant(client):
    def recurse(**options):
        return client.get_or_run("a", lambda: None, lambda _: client.get_or_run("a", lambda: None, lambda _: "inner", **options), **options)

    with pytest.raises(quorlock.DeadlockError):
        recurse()
    assert recurse(reentrant=True) == "inner"
    assert not client.inspect("a").held


def test_the_lock_cannot_be_released_before_the_commit(client):
    def make(lease):
        with sql.fenced_transaction(db, lease, release_after_claim=True):
            never()

    with contextlib.closing(sqlite3.connect(":memory:")) as db, pytest.raises(quorlock.InvalidArgumentError, match="get_or_run"):
        sql.create_fence_table(db)
        client.get_or_run("a", lambda: None, make)


@in_event_loop
async def test_a_drain_lets_make_finish_and_refuses_the_waiters_but_no_hit(url):
    async with store_at(url) as store:
        first, waiting = await store.start(), await store.queue(3)
        closing = asyncio.create_task(store.client.close(drain=600))
        assert kinds(await outcomes(*waiting, store.call())) == ["ClosedError"] * 4
        store.value = "stored"
        assert await store.call() == "stored" and not closing.done()
        store.proceed.set()
        assert await outcomes(first, closing) == ["made", None]


@in_event_loop
async def test_in_an_outage_the_callers_without_a_timeout_give_up_together(bed, url):
    bed.ask("kill", 0)
    async with store_at(url, ttl=2, wait=None, server_timeout=1) as store:
        errors = await outcomes(*[store.call() for _ in range(200)], store.call(wait=0.1))
        assert kinds(errors) == ["UnavailableError"] * 201


@pytest.mark.slow
@in_event_loop
async def test_make_runs_once_across_a_failover(bed):
    url = bed.ask("sentinels", 3)
    async with store_at(url) as store, quorlock.AsyncClient(url, **OPTIONS) as other:
        tasks = [await store.start(), *await store.queue(10), *await store.queue(10, client=other)]
        while not (await other.inspect("a")).waiters:
            await asyncio.sleep(0.01)
        bed.ask("failover")
        bed.ask("kill", 0)
        await (await other.acquire("b")).release()
        store.proceed.set()
        assert await outcomes(*tasks) == ["made"] * 21 and store.runs == 1


CRASHING = """
import sys, time, quorlock, redis
db = redis.Redis.from_url(sys.argv[1])
def make(lease):
    if sys.argv[2] == "after":
        db.set("value", "first")
    print("running", flush=True)
    time.sleep(600)
quorlock.Client(sys.argv[1], ttl=3).get_or_run("a", lambda: db.get("value"), make)
"""


@pytest.mark.parametrize(("crash", "expected"), [("before", "second"), ("after", "first")])
def test_after_kill_9_make_runs_again_only_if_nothing_was_stored(client, url, crash, expected):
    first_read = [None]
    with contextlib.closing(connect(url)) as db, ThreadPoolExecutor(1) as pool, python(CRASHING, url, crash) as holder:
        assert line(holder) == "running"
        call = pool.submit(client.get_or_run, "a", lambda: first_read.pop() if first_read else db.get("value"), lambda _: "second", wait=60)
        until(lambda: call.done() or client.inspect("a").waiters, 60)
        holder.kill()
        assert call.result() == expected


def test_a_child_that_is_forked_in_make_waits_for_the_lock_and_not_for_its_parents_turn(client, url, fork):
    def read():
        with contextlib.closing(connect(url)) as db:
            return db.get("value")

    def make(_):
        child = fork(lambda: client.get_or_run("a", read, never, wait=60) != "made")
        until(lambda: client.inspect("a").waiters, 60)
        with contextlib.closing(connect(url)) as db:
            db.set("value", "made")
        return child

    assert os.waitpid(client.get_or_run("a", read, make), 0)[1] == 0


GREEN = """
import sys, gevent, gevent.event, quorlock
client = quorlock.Client(sys.argv[1], ttl=600, server_timeout=30)
stored, runs, proceed = [], [], gevent.event.Event()
def make(lease):
    runs.append(lease)
    proceed.wait()
    if len(runs) == 2:
        raise KeyError
    stored.append("made")
    return "made"
def call():
    try:
        return client.get_or_run("a", lambda: stored[0] if stored else None, make)
    except Exception as error:
        return type(error).__name__
def crowd(size, expected_runs):
    callers = [gevent.spawn(call) for _ in range(size)]
    while len(runs) < expected_runs:
        gevent.sleep(0.01)
    gevent.sleep(0)
    client.ping(60)
    return callers
killed = crowd(1, 1)[0]
killed.kill()
for expected_runs in (2, 3):
    proceed.clear()
    callers = crowd(3, expected_runs)
    proceed.set()
    print(*sorted(each.get() for each in callers))
print(len(runs))
"""


def test_greenlets_share_a_run_and_a_failure(url):
    assert finish(python(GREEN, url)) == ("KeyError SharedFailureError SharedFailureError\nmade made made\n3\n", "")
