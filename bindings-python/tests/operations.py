"""Every public operation of the Python package. The three `test_every_*.py` tables run each of them.

Write an operation for asyncio; `tables.py` derives its blocking form. It must succeed again after it was cancelled at any point.
"""
# mypy: ignore-errors

import asyncio
import contextlib
import sqlite3

import quorlock
from quorlock import sql
from quorlock.compat import redis_lock

OPERATIONS = {}

# The public methods that no operation calls, with the reason.
EXCUSED = {
    "release_on_signal": "It has no argument or request, and changes the whole process. See test_exit.py.",
    "telemetry.*": "It has no request or handle. See tests/integrations.",
    "django.*": "Only Django calls it. See tests/integrations.",
    "sql.*_async": "It runs the same code as the blocking form, and an async driver does the waiting. See tests/integrations.",
    "sql.execute_fenced": "It needs SQLAlchemy, which does the waiting. See test_sql.py.",
    "redis_lock.Redis.lock": "It passes its arguments to redis-py. See tests/integrations.",
    "redis_lock.Lock.register_scripts": "Only redis-py calls it.",
    "redis_lock.Lock.do_release": "Only redis-py calls it, in `release`.",
    "redis_lock.Lock.do_extend": "Only redis-py calls it, in `extend`, and redis-py does the waiting.",
    "redis_lock.Lock.do_reacquire": "Only redis-py calls it, in `reacquire`, and redis-py does the waiting.",
    "redis_lock.Lock.owned": "redis-py does the waiting. See tests/integrations.",
}


def operation(function=None, *, applied=None, local=False):
    """List an operation.

    `applied(case)` reads how many times it has taken effect. `local` means that it never waits for a server.
    """
    if function is None:
        return lambda function: operation(function, applied=applied, local=local)
    function.applied, function.local = applied, local
    OPERATIONS[function.__name__] = function
    return function


async def work(_=None):
    await asyncio.sleep(0)


def job(case):
    async def body(_=None):
        await work()
        case.finished_jobs += 1

    return body


def counter(case):
    return int(case.db.get(case.key + "b"))


def moved(case):
    assert int(case.db.get(case.key + "a")) + counter(case) == 100, "only half of the move was written"
    return counter(case)


# Locks


@operation
async def lock(client, case):
    async with client.lock(case.key):
        quorlock.current_lease().ensure_held()
        await work()


@operation
async def lock_that_is_busy(client, case):
    async with client.lock(case.busy(case.key)):
        await work()


@operation
async def get_or_run(client, case):
    stored = []

    async def read():
        await work()
        return stored[0] if stored else None

    async def make(_):
        await work()
        stored.append("made")
        return "made"

    assert await client.get_or_run(case.busy(case.key), read, make) == "made"
    assert await client.get_or_run(case.key, read, make) == "made"


@operation
async def lock_all(client, case):
    async with client.lock_all([case.key, case.key + "2"]):
        await work()


@operation
async def lock_all_that_is_busy(client, case):
    async with client.lock_all([case.key, case.busy(case.key + "2")]):
        await work()


@operation
async def locked(client, case):
    await client.locked(case.key)(work)()


@operation
async def acquire_and_use(client, case):
    lease = await client.acquire(case.key)
    try:
        await lease.extend()
        await lease.confirm()
        await lease.wait_lost(0.001)
        await lease.wait_wanted(0.001)
    finally:
        await lease.release()


@operation
async def try_acquire(client, case):
    async with await client.try_acquire(case.key):
        await work()


@operation
async def lock_object(client, case):
    lock = client.lock(case.key)
    await (await lock.acquire()).release()
    await (await lock.try_acquire()).release()


@operation
async def reentrant(client, case):
    async with client.lock(case.key, reentrant=True), client.lock(case.key, reentrant=True):
        await work()


@operation
async def within(client, case):
    async with client.lock(case.key) as lease, client.lock_all([case.key], within=lease):
        await work()


@operation
async def semaphore(client, case):
    permits = client.semaphore(case.key, 2, n=2)
    async with permits:
        await permits.holders()
        await permits.available()


@operation
async def semaphore_object(client, case):
    permits = client.semaphore(case.key, 1)
    await (await permits.acquire()).release()
    await (await permits.try_acquire()).release()


@operation
async def read(client, case):
    async with client.rw_lock(case.key).read():
        await work()


@operation
async def downgrade(client, case):
    async with client.rw_lock(case.key).write() as lease, await lease.downgrade():
        await work()


@operation
async def export_and_adopt(client, case):
    case.leaves_lock = True  # An export that nobody adopts is left to its TTL.
    async with client.lock(case.key) as lease:
        text = await lease.export()
    async with await client.adopt(text):
        await work()


@operation
async def drop_in(_, case):
    lock = redis_lock.AsyncLock(case.redis_py, case.key, timeout=600)
    async with lock:
        await work()
    await lock.acquire()
    await lock.release()


# Elections and jobs


@operation
async def campaign(client, case):
    election = client.election(case.key)
    async with election.campaign():
        await election.leader()
        await anext(election.watch())


@operation
async def lead(client, case):
    await client.election(case.key).run(work)


@operation
async def run_once(client, case):
    once = client.run_once(case.key, keep=600)
    await once.run(job(case))
    await once.attempt(job(case))
    await once.result()


@operation
async def run_once_decorator(client, case):
    await client.run_once(case.key, keep=600)(job(case))()


@operation
async def run_once_that_is_busy(client, case):
    await client.run_once(case.busy(case.key), keep=600).run(job(case))


@operation
async def scheduled(client, case):
    tick = client.scheduled(case.key, every=86400).at(case.now)
    await tick.run(job(case))
    await tick.attempt(job(case))
    await tick.record()


@operation
async def scheduled_decorator(client, case):
    await client.scheduled(case.key, every=86400).at(case.now)(job(case))()


@operation
async def scheduled_that_is_busy(client, case):
    await client.scheduled(case.busy(case.key), every=86400, overlap="wait").at(case.now).run(job(case))


@operation
async def scheduled_again(client, case):
    async def body(_):
        quorlock.current_run()

    await client.scheduled(case.key, every=86400).again().run(body)


@operation
async def forget(client, case):
    await client.run_once(case.key, keep=600).forget()
    await client.scheduled(case.key, every=86400).forget()


# Rate limits


def limit(client, case):
    return client.rate_limit(case.key, 100, 365 * 86400)


def taken(case):
    return 100 - limit(case.rival, case).peek().remaining


@operation(applied=taken)
async def take(client, case):
    await limit(client, case).take()


@operation(applied=taken)
async def take_from_two_limits(client, case):
    await limit(client, case).plus(limit(client, case.sibling())).take()


@operation
async def wait_for_tokens(client, case):
    for batch in (None, None, 2, 2):
        await client.rate_limit(case.key, 2, 0.02, batch=batch).acquire(2)


@operation
async def give_back(client, case):
    tokens = limit(client, case)
    await tokens.take(2)
    await tokens.give_back()
    await tokens.peek()
    await tokens.reset()


# Atomic updates. The keys "a" and "b" start as 100 and 0.


@operation(applied=counter)
async def increment(client, case):
    await client.atomic().increment_if_at_most(case.key + "b", 1, 100)


@operation(applied=lambda case: -counter(case))
async def decrement(client, case):
    await client.atomic().decrement_if_at_least(case.key + "b", 1, -100)


@operation(applied=moved)
async def transfer(client, case):
    await client.atomic().transfer(case.key + "a", case.key + "b", 1)


@operation(applied=counter)
async def script(client, case):
    await client.atomic().eval([case.key + "b"], "return redis.call('INCR', KEYS[1])")


@operation(applied=counter)
async def fenced_update(client, case):
    await client.atomic().fenced_update([case.key + "b"], 1, "return redis.call('INCR', KEYS[1])")


@operation
async def get_and_set(client, case):
    atomic = client.atomic()
    await atomic.compare_and_set(case.key + "b", 0, 1)
    await atomic.fenced_get(case.key + "b", 1)
    await atomic.fenced_set(case.key + "b", 2, 1)


async def move(tx, case, fails=False):
    a, b = int(await tx.get(case.key + "a")), int(await tx.read("GET", case.key + "b"))
    tx.queue("SET", case.key + "a", a - 1)
    if tx.attempt == 1:
        case.db.incrby(case.key + "a", 0)  # a conflict, so that the retry is covered too
        if fails:
            raise LookupError
    await work()
    tx.queue("SET", case.key + "b", b + 1)


@operation(applied=moved)
async def transaction_function(client, case):
    await client.atomic().transaction([case.key + "a"], lambda tx: move(tx, case, fails=True))


@operation
async def replace(client, case):
    try:
        await client.atomic().replace(case.key, "list", range(1500))
    finally:
        assert case.db.llen(case.key) in (0, 1500)


# The client


@operation
async def inspect(client, case):
    await client.ping(60)
    await client.inspect(case.key)
    await client.status(case.key)
    await client.names(case.key)
    await client.job_record(case.key)
    await client.job_metrics([case.key])


@operation
async def break_lock(client, case):
    await client.break_lock(case.key)


@operation
async def close(_, case):
    async with quorlock.AsyncClient(case.url, **case.options) as own, own.lock(case.key):
        pass


@operation
async def drain(_, case):
    async with quorlock.AsyncClient.from_redis(case.redis_py, **case.options) as own, own.lock(case.key):
        await own.close(600)


@operation(local=True)
async def statistics(client, case):
    client.stats()
    client.rate_limit_stats()
    client.prometheus(worker=1)


@operation(local=True)
async def fence_gate(_, case):
    quorlock.FenceGate().admit(case.key, 1)


@operation(local=True)
async def memory_server(_, case):
    server = quorlock.MemoryServer("tables")
    server.expire(case.key)
    server.freeze()
    server.thaw()
    server.drop_answers(0)
    server.clock_forward(1)
    server.clock_back(1)
    server.reset()


# SQL


@operation
async def fenced_transaction(client, case):
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        sql.create_fence_table(db)
        async with client.lock(case.key) as lease:
            with sql.fenced_transaction(db, lease):
                pass
            db.execute("BEGIN")
            sql.claim_fence(db, lease)
            db.commit()
        sql.prune_fences(db)


@operation(local=True)
async def fenced_rows(_, case):
    with contextlib.closing(sqlite3.connect(":memory:")) as db, sql.transaction(db):
        db.execute("CREATE TABLE items (id PRIMARY KEY, a, fence)")
        sql.fenced_upsert(db, "items", {"a": 1}, {"id": 1}, 1)
        sql.fenced_update(db, "items", {"a": 2}, {"id": 1}, 1)
