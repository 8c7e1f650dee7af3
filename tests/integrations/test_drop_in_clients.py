"""The redis-py drop-in follows its client: it retries for as long, and raises that library's errors."""

import asyncio
import inspect
import multiprocessing
import pickle
import threading
import time

import pytest
import redis
import valkey
import valkey.asyncio
from quorlock.compat._connection import YEAR, outage_of
from quorlock.compat.redis_lock import AsyncLock, Lock
from redis.backoff import ConstantBackoff, NoBackoff
from redis.retry import Retry


def test_the_time_for_an_outage_follows_the_retry_settings(url):
    place = redis.connection.parse_url(url)
    defaults = [redis.Redis(**place), redis.asyncio.Redis(**place), redis.asyncio.RedisCluster(**place)]
    assert [outage_of(client) for client in defaults] == pytest.approx([10.52] * 3)
    for retry, seconds in [(Retry(ConstantBackoff(0.5), 40), 40), (Retry(NoBackoff(), 3), 0), (Retry(NoBackoff(), -1), YEAR), (None, 0)]:
        assert outage_of(redis.Redis(**place, retry=retry)) == seconds
    assert outage_of(redis.from_url(url)) == outage_of(valkey.from_url(url)) == 0


def test_a_custom_token_is_released_after_an_outage(r, url, bed, pool):
    lock = Lock(redis.from_url(bed.ask("proxy", 0), retry=Retry(ConstantBackoff(1), 30)), "job", thread_local=False)
    assert lock.acquire(token="shared")
    bed.ask("proxy-set", 0, "refuse")
    released = pool.submit(lock.release)
    time.sleep(1.5)
    bed.ask("proxy-set", 0, "accept")
    assert released.result() is None and not r.exists("job")


@pytest.mark.parametrize("kind", [redis.ConnectionPool, redis.BlockingConnectionPool])
def test_a_forked_child_does_not_wait_for_the_mutex_of_its_parents_pool(url, pool, kind):
    r = redis.Redis(connection_pool=kind.from_url(url))
    r.ping()
    lock = Lock(r, "job", timeout=60)
    child = multiprocessing.get_context("fork").Process(target=lambda: lock.acquire() and lock.release())
    is_held, has_forked = threading.Event(), threading.Event()

    def hold_mutex():
        with r.connection_pool._lock:
            is_held.set()
            has_forked.wait(60)

    pool.submit(hold_mutex)
    assert is_held.wait(60)
    child.start()
    has_forked.set()
    child.join(30)
    child.kill()
    assert child.exitcode == 0 and r.exists("job") == 0 and lock.acquire(blocking=False)


def test_a_custom_token_is_released_at_maxmemory(r):
    assert (lock := Lock(r, "job")).acquire(token="shared")
    r.config_set("maxmemory", 1)
    try:
        lock.release()
    finally:
        r.config_set("maxmemory", 0)
    assert not r.exists("job")


def test_a_late_release_leaves_the_lock_of_a_worker_with_the_same_token(r, url, bed, pool):
    lock = Lock(redis.from_url(bed.ask("proxy", 0), retry=Retry(ConstantBackoff(1), 30)), "job", timeout=1.5, thread_local=False)
    assert lock.acquire(token="shared")
    bed.ask("proxy-set", 0, "refuse")
    released = pool.submit(lock.release)
    assert (rival := Lock(r, "job")).acquire(token="shared")
    bed.ask("proxy-set", 0, "accept")
    assert isinstance(released.exception(), redis.exceptions.LockNotOwnedError) and rival.owned()


def test_a_cancelled_release_of_a_custom_token_is_not_retried(r, url, bed):
    async def main():
        async with redis.asyncio.from_url(bed.ask("proxy", 0), retry=redis.asyncio.retry.Retry(ConstantBackoff(1), 30)) as client:
            assert await (lock := AsyncLock(client, "job")).acquire(token="shared")
            bed.ask("proxy-set", 0, "refuse")
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(lock.release(), 0.3)
            bed.ask("proxy-set", 0, "accept")
            await asyncio.sleep(1)
            assert r.get("job") == b"shared"
            await lock.release()

    asyncio.run(main())
    assert not r.exists("job")


@pytest.mark.parametrize(("library", "lock_class", "enter"), [(valkey, Lock, "__enter__"), (valkey.asyncio, AsyncLock, "__aenter__")])
def test_handlers_of_both_libraries_catch_the_errors_with_a_valkey_client(library, lock_class, enter, r, url, bed):
    async def resolve(call, *args):
        result = call(*args)
        return await result if inspect.isawaitable(result) else result

    async def fails(name, call, *args):
        with pytest.raises(getattr(valkey.exceptions, name)) as raised:
            await resolve(call, *args)
        assert isinstance(raised.value, getattr(redis.exceptions, name)) and name in repr(raised.value)
        assert pickle.loads(pickle.dumps(raised.value)).args == raised.value.args

    async def main():
        lock_class((redis if library is valkey else redis.asyncio).from_url(url), "registers the scripts of redis-py")
        client = library.from_url(url)
        lock = client.lock("job", timeout=60, blocking_timeout=0, lock_class=lock_class)
        for call in (lock.release, lock.reacquire, lambda: lock.extend(1)):
            await fails("LockError", call)
        assert await resolve(lock.acquire) and await resolve(lock.extend, 1)
        await fails("LockError", getattr(lock_class, enter), lock)
        with pytest.raises(ValueError, match="invalid literal"):
            await resolve(lock.extend, "x")
        r.delete("job")
        for call in (lock.reacquire, lambda: lock.extend(1), lock.release):
            await fails("LockNotOwnedError", call)
        await fails("DataError", lock_class(client, "job", -1).acquire)
        bed.ask("kill", 0)
        for call in (lock.acquire, lock.locked, lock.owned):
            await fails("ConnectionError", call)

    asyncio.run(main())
