"""The drop-in for redis-py's locks."""

import asyncio
import re
import tarfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import redis
from databases import free_port
from programs import eventually
from quorlock.compat.redis_lock import AsyncLock, Lock

COUNT_SLEEPS = {"test_blocking_timeout", "test_context_manager_blocking_timeout"}
"""They put a clock into redis-py's module, and count its sleeps. Here who waits stands in a queue."""


@pytest.fixture
def r(url):
    return redis.Redis.from_url(url)


def test_its_own_suite(start, url, tmp_path):
    start("pip", "download", "--no-deps", "--no-binary=redis", f"redis=={redis.__version__}").ends()
    with tarfile.open(next(tmp_path.glob("redis-*.tar.gz"))) as source:
        source.extractall(tmp_path, [file for file in source if file.name.split("/")[1] != "redis"], filter="data")
    files = [f"redis-{redis.__version__}/tests/{folder}test_lock.py" for folder in ("", "test_asyncio/")]
    where = [f"--redis-url={url}", f"--redis-mod-url={url}"]
    out = start("pytest", "-q", "-p", "in_their_place", "--tb=line", *where, *files, PYTHONPATH=str(Path(__file__).parent)).ends(1).out
    assert set(re.findall(r"^(?:FAILED|ERROR) \S+::(\w+)", out, re.MULTILINE)) <= COUNT_SLEEPS, out
    assert "4 failed, 88 passed" in out, out


def test_old_and_new_take_turns(r):
    def count(kind):
        for _ in range(25):
            with r.lock("job", timeout=60, sleep=0.002, lock_class=kind):
                r.set("count", int(r.get("count") or 0) + 1)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(count, [Lock, redis.lock.Lock] * 2))
    assert r.get("count") == b"100"


def test_the_first_waiter_looks_as_often_as_redis_py_would(r, bed):
    with r.lock("job"):
        assert not Lock(r, "job").acquire(blocking=False)
        bed.ask("monitor", 0, "start")
        assert not Lock(r, "job", sleep=0.02, blocking_timeout=2).acquire()
        assert 10 < int(bed.ask("monitor", 0, "count")) < 120


def test_a_server_that_is_slower_than_the_wait(url, bed):
    far = redis.from_url(bed.ask("proxy", 0))
    bed.ask("proxy-set", 0, "delay=100")
    assert [Lock(far, "job", timeout=60, blocking_timeout=0.1).acquire() for _ in range(2)] == [True, False]


def test_waiters_are_served_in_order_with_rising_fences(r):
    lock = Lock(r, b"job")

    def visit():
        with lock:
            return lock.fence

    with ThreadPoolExecutor(4) as pool, lock:
        visits = []
        for _ in range(4):
            visits.append(pool.submit(visit))
            eventually(lambda: r.zcard("lock:{job}:queue") == len(visits))
    fences = [visit.result() for visit in visits]
    assert fences == sorted(set(fences)) and lock.fence is None


def test_a_lock_outlives_its_process_and_goes_with_its_token(start, r, url):
    code = f"import redis, quorlock.compat.redis_lock as ours; ours.Lock(redis.from_url('{url}'), 'job', 60).acquire(token=b'\\xff t')"
    assert repr(start("python", "-W", "error", "-c", code).ends()) == ""
    assert r.get("job") == b"\xff t" and r.ttl("job") > 30
    Lock(r, "job").do_release(b"\xff t")
    assert not r.exists("job")


TAKES_IT_AGAIN = """
import sys, redis, quorlock.compat.redis_lock as ours
r = redis.from_url(sys.argv[1])
lock = ours.Lock(r, "job", 60)
lock.acquire(token="mine")
r.config_set("min-replicas-to-write", 1)
try:
    lock.release()
except redis.ConnectionError:
    r.config_set("min-replicas-to-write", 0)
    r.delete("job")
    lock.acquire(token="mine")
ours.client_of(r).close()
"""


def test_a_release_that_failed_frees_no_later_lock_with_its_token(start, r, url):
    start("python", "-c", TAKES_IT_AGAIN, url).ends()
    assert r.get("job") == b"mine" and r.config_get("min-replicas-to-write") == {"min-replicas-to-write": "0"}


@pytest.mark.parametrize("token", [None, "mine"])
def test_a_cancelled_acquire_leaves_no_lock_without_an_end(r, url, token):
    async def main():
        connection = redis.asyncio.from_url(url)
        for turns in range(200):
            lock = AsyncLock(connection, f"job{turns}")
            task = asyncio.create_task(lock.acquire(token=token))
            for _ in range(turns):
                await asyncio.sleep(0)
            task.cancel()
            if await asyncio.gather(task, return_exceptions=True) == [True]:
                await lock.release()

    asyncio.run(main())
    eventually(lambda: not r.keys("job*"))


def over_tls(library, bed, start, folder):
    key, certificate, port = folder / "key", folder / "crt", free_port()
    start("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=localhost", "-keyout", key, "-out", certificate).ends()
    bed.server("--tls-port", port, "--tls-cert-file", certificate, "--tls-key-file", key, "--tls-ca-cert-file", certificate)
    return library.Redis(port=port, ssl=True, ssl_ca_certs=str(certificate), ssl_certfile=certificate, ssl_keyfile=key)


def as_a_user(library, bed, *_):
    url, password = bed.server(), "p/?#@%+ &=word"
    bed.cmd(0, "ACL", "SETUSER", "app", "on", f">{password}", "~*", "&*", "+@all")
    bed.cmd(0, "ACL", "SETUSER", "default", "-@scripting")
    return library.from_url(url, db=3, credential_provider=redis.UsernamePasswordCredentialProvider("app", password))


def by_sentinels(library, bed, *_):
    url = urlsplit(bed.ask("sentinels", 1))
    return library.Sentinel([(url.hostname, url.port)]).master_for(url.path.strip("/"))


def on_a_socket(library, bed, *_):
    return library.from_url(bed.ask("unix"))


def in_a_cluster(library, bed, *_):
    return library.RedisCluster.from_url(bed.ask("cluster", 3))


@pytest.mark.parametrize("url", [""])
@pytest.mark.parametrize("library", [redis, redis.asyncio])
@pytest.mark.parametrize("connect", [over_tls, as_a_user, by_sentinels, on_a_socket, in_a_cluster])
def test_it_finds_the_server_of_each_kind_of_client(connect, library, bed, start, tmp_path):
    async def main():
        connection = connect(library, bed, start, tmp_path)
        if library is redis:
            with Lock(connection, "job", timeout=30) as lock:
                assert lock.owned()
        else:
            async with connection, AsyncLock(connection, "job", timeout=30) as lock:
                assert await lock.owned()

    asyncio.run(main())


def test_errors_are_those_of_redis_py(r, bed):
    for name, timeout, told in [("a}", 1, "name = "), (b"\xff", 1, "name = "), ("a", -1, "timeout = -1"), ("a", "5", "timeout = '5'")]:
        with pytest.raises(redis.DataError, match=told):
            Lock(r, name, timeout).acquire()
    bed.ask("kill", 0)
    with pytest.raises(redis.ConnectionError):
        Lock(r, "job").acquire(blocking=False)
