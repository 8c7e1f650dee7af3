"""The drop-in for redis-py's locks, and `from_redis`."""

import asyncio
import itertools
import re
import socket
import ssl
import tarfile
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit

import celery
import celery_once
import celery_once.backends.redis
import fakeredis
import pytest
import quorlock
import redis
from bed import ROOT
from databases import free_port
from kombu.transport.redis import PrefixedStrictRedis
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


def test_the_lock_tests_of_django_redis(start, url, tmp_path, bed):
    start("pip", "download", "--no-deps", "--no-binary=django-redis", f"django-redis=={version('django-redis')}").ends()
    with tarfile.open(next(tmp_path.glob("django_redis-*.tar.gz"))) as source:
        source.extractall(tmp_path, [file for file in source if "/tests/" in file.name], filter="data")
    folder = tmp_path / f"django_redis-{version('django-redis')}"
    (recipe,) = re.findall(r"```python fragment\n(CACHES = .*?)```", (ROOT / "docs/frameworks/django.md").read_text(), re.DOTALL)
    (folder / "tests/settings/sqlite.py").write_text(f"import os\n{recipe}")
    tests = [f"{folder}/tests/test_backend.py::TestDjangoRedisCache::test_lock{end}[sqlite]" for end in ("", "_not_blocking", "_released_by_thread")]
    bed.ask("monitor", 0, "start")
    assert "3 passed" in start("pytest", "-q", *tests, REDIS_URL=url).ends().out
    assert sum(words[1] == "SET" and words[2] == "lock:{:1:foobar}:fence:fence" for words in bed.commands(0)) >= 3, "the drop-in took them"


def test_celery_once(url, r, monkeypatch):
    """Its package has no tests."""
    monkeypatch.setattr(celery_once.backends.redis, "redis", None)
    app = celery.Celery(broker="memory://", set_as_current=False)
    app.conf.ONCE = {"backend": "celery_once.backends.Redis", "settings": {"url": url, "default_timeout": 60}}

    @app.task(base=celery_once.QueueOnce, name="report", shared=False)
    def report(filters):
        pass

    for first, second in itertools.permutations([Lock, redis.lock.Lock]):
        for filters in ({}, list(range(400)), "plain"):
            monkeypatch.setattr(celery_once.backends.redis, "Lock", first)
            report.delay(filters)
            monkeypatch.setattr(celery_once.backends.redis, "Lock", second)
            with pytest.raises(celery_once.AlreadyQueued):
                report.delay(filters)
            assert r.exists(key := report.get_key([filters]))
            report.apply([filters])
            assert not r.exists(key)


@pytest.mark.parametrize("cluster", [False, True])
def test_every_name_that_redis_py_accepts(bed, cluster):
    r = redis.RedisCluster.from_url(bed.ask("cluster", 3)) if cluster else redis.from_url(bed.server())
    names = ["", "}", "a}b", "f-{}", "{t}:queue", "lock:{u}:fence", "x" * 5000, b"\xff", b"a {\xfe} b", b"{t}\x80" * 400, 42, 1.5]
    with ThreadPoolExecutor(1) as pool:
        for name in names:
            theirs, ours = (kind(r, name, 60, sleep=5, thread_local=False) for kind in (redis.lock.Lock, Lock))
            with theirs:
                assert not ours.acquire(blocking=False)
            with ours:
                assert ours.owned() and ours.extend(5) and not theirs.acquire(blocking=False)
                fence, waiter = ours.fence, Lock(r, name, sleep=5, thread_local=False)
                acquired = pool.submit(waiter.acquire, token="mine")
                eventually(lambda: any(r.type(key) == b"zset" for key in r.scan_iter()))
            assert acquired.result() and waiter.fence > fence and r.get(name) == b"mine"
            waiter.release()
            assert not r.exists(name)


def test_the_handoff_message_has_a_binary_name(r):
    holder, waiter = (Lock(r, b"\xff", 60, thread_local=False) for _ in range(2))
    with ThreadPoolExecutor(1) as pool:
        holder.acquire()
        acquired = pool.submit(waiter.acquire)
        eventually(lambda: r.keys("*:queue"))
        with r.pubsub() as listener:
            listener.psubscribe("lock:wake:*")
            assert listener.get_message(timeout=30)
            holder.release()
            while not (message := listener.get_message(timeout=30)["data"]).startswith(b"granted"):
                pass
        assert message.endswith(b" \xff") and acquired.result() and waiter.owned()


def test_exact_keys_share_unusual_names_with_the_drop_in(r, url):
    with quorlock.Client.from_redis(r, exact_keys=True) as client:
        for name in ("f-{}", "{t}:queue", "}"):
            with client.lock(name) as lease:
                assert not Lock(r, name).acquire(blocking=False) and client.inspect(name).fence == lease.fence
            with Lock(r, name, 60) as lock:
                assert lock.fence > lease.fence and client.try_acquire(name) is None


@pytest.mark.parametrize("library", [redis, redis.asyncio])
def test_select(library, url):
    async def done(value):
        return await value if library is redis.asyncio else value

    async def main():
        single, kind = library.from_url(url, single_connection_client=True), Lock if library is redis else AsyncLock
        for db in (0, 4, 2):
            await done(single.select(db))
            assert await done((lock := kind(single, "job", 60)).acquire())
            assert redis.from_url(url, db=db).exists("job") and not await done(single.lock("job").acquire(blocking=False))
            await done(single.select(9))
            await done(lock.release())
            assert not redis.from_url(url, db=db).exists("job")
        if library is redis:
            with quorlock.Client.from_redis(single) as client, client.lock("job"):
                assert single.exists("lock:{job}")
        else:
            with pytest.raises(quorlock.InvalidArgumentError, match="single_connection_client"):
                quorlock.AsyncClient.from_redis(single)

        pooled = library.from_url(url)
        assert await done(pooled.ping()) and await done(kind(pooled, "before", 60).acquire())
        await done(pooled.select(4))
        for _ in range(2):
            with pytest.raises(redis.DataError, match="create the client with db=4"):
                await done(kind(pooled, "job").acquire())

    asyncio.run(main())


def test_a_user_who_may_not_run_client_info(r, url):
    r.execute_command("ACL", "SETUSER", "app", "on", ">pw", "~*", "&*", "+@all", "-client")
    pooled, single = (redis.from_url(url, username="app", password="pw", single_connection_client=each) for each in (False, True))
    for name, client in (("pooled", pooled), ("single", single)):
        assert client.ping() and Lock(client, name).acquire() and r.exists(name)
        client.select(4)
        with pytest.raises(redis.DataError, match="CLIENT INFO failed and quorlock cannot find a key"):
            Lock(client, "other").acquire()
    with pytest.raises(quorlock.InvalidArgumentError, match="CLIENT INFO failed"):
        quorlock.Client.from_redis(single)


class Wrapper:
    """A proxy that wraps every method, as hand-written tracing does."""

    def __init__(self, client):
        self.client = client

    def __getattr__(self, name):
        value = getattr(self.client, name)
        return (lambda *args, **kwargs: value(*args, **kwargs)) if callable(value) else value


@pytest.mark.parametrize("library", [redis, redis.asyncio])
def test_customized_clients_that_use_the_same_keys(library, bed):
    cluster, url = bed.ask("cluster", 1), bed.server()

    class Logging(library.Redis):
        def execute_command(self, *args, **options):
            return super().execute_command(*args, **options)

    class Counting(library.Connection):
        def _connect(self):
            return super()._connect()

    async def done(value):
        return await value if library is redis.asyncio else value

    async def main():
        clients = [
            Logging.from_url(url, db=1),
            Wrapper(library.from_url(url, db=2)),
            library.from_url(url, db=3, connection_class=Counting),
            library.from_url(url, db=4, redis_connect_func=library.Connection.on_connect),
            library.RedisCluster.from_url(cluster, address_remap=lambda address: address),
        ]
        for client, name in itertools.product(clients, ["job", b"\xff", 42]):
            lock = (Lock if library is redis else AsyncLock)(client, name, 60)
            assert await done(lock.acquire()) and not await done(client.lock(name).acquire(blocking=False))
            await done(lock.release())
            assert not await done(client.keys("*probe*"))

    asyncio.run(main())


def test_a_client_is_refused_as_soon_as_it_uses_other_keys(r, url):
    place = {"host": "127.0.0.1", "port": urlsplit(url).port}
    prefixed, patched = PrefixedStrictRedis(**place, global_keyprefix=""), redis.Redis(**place)
    for client in (prefixed, patched):
        with Lock(client, "job", 60):
            assert client.exists("job") and r.exists("job")
    prefixed.global_keyprefix, patched.execute_command = "app:", prefixed.execute_command
    selecting = redis.Redis(**place, redis_connect_func=lambda each: (each.on_connect(), each.send_command("SELECT", 4), each.read_response()))
    for client in (prefixed, patched, Wrapper(prefixed), selecting):
        with pytest.raises(redis.DataError, match="cannot find a key that it has just set"):
            Lock(client, "job", 60).acquire()
    assert r.keys("*job") == r.keys("*probe*") == []


def test_the_server_in_the_settings_of_a_fake_or_a_tunnel_is_not_contacted(bed, url):
    other = urlsplit(bed.server()).port

    class Fake(redis.Redis):
        def execute_command(self, *args, **options):
            return True

    class Tunnel(redis.Connection):
        def _connect(self):
            return socket.create_connection(("127.0.0.1", other))

    for client in (Fake.from_url(url), redis.from_url(url, connection_class=Tunnel)):
        with pytest.raises(redis.DataError, match="does not connect to the address"):
            Lock(client, "job").acquire()
    with mock.patch.object(redis.Redis, "execute_command"), pytest.raises(redis.DataError, match="does not connect to the address"):
        Lock(redis.from_url(url), "job").acquire()
    assert bed.ask("clients", 0) == "0"


def test_a_traced_class_is_probed_once(r, monkeypatch):
    sent, original = [], redis.Redis.execute_command
    monkeypatch.setattr(redis.Redis, "execute_command", lambda self, *args, **options: sent.append(args[0]) or original(self, *args, **options))
    for _ in range(3):
        with Lock(r, "job", 60):
            assert r.exists("job")
    assert sent.count("SET") == 1


def test_clients_that_would_lock_elsewhere_are_refused(r, url):
    class Tunnel(redis.Connection):
        def _connect(self):
            raise AssertionError

    port, secret = urlsplit(url).port, {"password": "geheim"}
    place = {"host": "127.0.0.1", "port": port, **secret}
    clients = {
        "fakeredis": fakeredis.FakeRedis(**place),
        "overrides execute_command": PrefixedStrictRedis(**place, global_keyprefix="app:"),
        "Tunnel overrides _connect": redis.Redis(connection_pool=redis.ConnectionPool(Tunnel, **place)),
        "redis_connect_func": redis.Redis(**place, redis_connect_func=print),
        "ssl_password": redis.Redis(**place, ssl=True, ssl_password="geheim"),
        "ssl_validate_ocsp": redis.Redis(**place, ssl=True, ssl_validate_ocsp=True),
        "ssl_min_version": redis.Redis(**place, ssl=True, ssl_min_version=ssl.TLSVersion.TLSv1_3),
        "ssl_ciphers": redis.Redis(**place, ssl=True, ssl_ciphers="HIGH"),
        "from_the_future": redis.Redis(connection_pool=redis.ConnectionPool(**place, from_the_future=1)),
        "address_remap": redis.asyncio.RedisCluster(**place, address_remap=lambda address: address),
        "force_master_ip": redis.Sentinel([("127.0.0.1", port)], force_master_ip="127.0.0.1").master_for("main", **secret),
        "ssl must be the same": redis.Sentinel([("127.0.0.1", port)]).master_for("main", ssl=True, **secret),
    }
    for why, client in clients.items():
        with pytest.raises(quorlock.InvalidArgumentError, match=why) as refused:
            quorlock.Client.from_redis(client)
        assert "geheim" not in str(refused.value)
        if why.startswith(("fakeredis", "ssl")):  # the drop-in probes the others
            with pytest.raises(redis.DataError, match=why):
                Lock(client, "job").acquire()
    for other in (url, None, [], {}, redis.Redis, r.connection_pool, redis.Sentinel([("127.0.0.1", port)])):
        with pytest.raises(quorlock.InvalidArgumentError, match="must be a client of redis-py"):
            quorlock.Client.from_redis(other)
    assert r.keys() == []


def test_a_transparent_proxy_is_followed(r):
    class Proxy:
        def __getattr__(self, name):
            return getattr(r, name)

    with Lock(Proxy(), "job", 60):
        assert r.exists("job")


def test_a_credential_provider_costs_one_connection(url, bed):
    r = redis.from_url(url, credential_provider=(signer := BlockingSigner(bed)))
    for _ in range(30):
        with Lock(r, "job", 60):
            pass
    assert (signer.asked, bed.ask("clients", 0)) == (1, "1")
    bed.cmd(0, "ACL", "SETUSER", "app", "resetpass", ">new")
    signer.tokens = itertools.repeat("new")
    bed.ask("kill-clients", 0)
    assert Lock(r, "job", 60).acquire(blocking_timeout=30)


def test_from_redis_options_take_precedence(url, bed):
    bed.cmd(0, "ACL", "SETUSER", "locks", "on", ">right", "~*", "&*", "+@all")
    r = redis.from_url(url, credential_provider=BlockingSigner(bed))
    with quorlock.Client.from_redis(r, username="locks", password="right", prefix="app:") as client, client.lock("job"):
        assert r.exists("app:{job}") and "locks" in {each["user"] for each in r.client_list()}
    with pytest.raises(quorlock.InvalidArgumentError, match="use AsyncClient"):
        quorlock.Client.from_redis(redis.asyncio.from_url(url, credential_provider=AsyncSigner(bed)))


def test_a_password_option_keeps_the_user_of_the_client(url, bed):
    BlockingSigner(bed)
    r = redis.from_url(url, username="app", password="old")
    for options in ({"password": "token-1"}, {"credentials": lambda: "token-2"}):
        with quorlock.Client.from_redis(r, wait=30, **options) as client, client.lock("job") as lease:
            assert lease.held


def test_from_redis_with_a_quorum(bed):
    servers = [redis.from_url(bed.server("--requirepass", f"pw{i}"), password=f"pw{i}") for i in range(3)]
    with quorlock.Client.from_redis(servers, server_timeout=5) as client, client.lock("job"):
        assert len(client.stats().servers) == 3 and sum(each.exists("lock:{job}") for each in servers) >= 2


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


def tls_server(bed, start, folder):
    key, certificate, port = folder / "key", folder / "crt", free_port()
    subject = ["-subj", "/CN=quorlock", "-addext", "subjectAltName=DNS:localhost"]
    start("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", *subject, "-keyout", key, "-out", certificate).ends()
    bed.server("--tls-port", port, "--tls-cert-file", certificate, "--tls-key-file", key, "--tls-auth-clients", "no")
    return port, certificate


def without_verification(library, bed, start, folder):
    return library.from_url(f"rediss://localhost:{tls_server(bed, start, folder)[0]}?ssl_cert_reqs=none")


def with_ca_data(library, bed, start, folder):
    port, certificate = tls_server(bed, start, folder)
    return library.Redis(port=port, ssl=True, ssl_ca_data=ssl.PEM_cert_to_DER_cert(certificate.read_text()), ssl_min_version=ssl.TLSVersion.TLSv1_2)


def with_a_ca_folder(library, bed, start, folder):
    port, certificate = tls_server(bed, start, folder)
    certificate.rename(folder / (start("openssl", "x509", "-noout", "-hash", "-in", certificate).ends().out.strip() + ".0"))
    return library.Redis(port=port, ssl=True, ssl_ca_path=str(folder))


class Signer(redis.CredentialProvider):
    """Returns another valid token each time, as an IAM provider does."""

    def __init__(self, bed):
        self.asked, self.tokens = 0, itertools.cycle([f"token-{number}" for number in range(20)])
        bed.cmd(0, "ACL", "SETUSER", "app", "on", "~*", "&*", "+@all", *(f">token-{number}" for number in range(20)))
        bed.cmd(0, "ACL", "SETUSER", "default", "-@scripting")

    def sign(self):
        self.asked += 1
        return "app", next(self.tokens)


class BlockingSigner(Signer):
    get_credentials = Signer.sign


class AsyncSigner(Signer):
    async def get_credentials_async(self):
        return self.sign()


def with_a_provider(library, bed, *_):
    return library.from_url(bed.server(), credential_provider=(BlockingSigner if library is redis else AsyncSigner)(bed))


def with_a_blocking_pool(library, bed, *_):
    return library.Redis(connection_pool=library.BlockingConnectionPool.from_url(bed.server(), db=5, timeout=3))


def in_a_cluster_with_a_password(library, bed, *_):
    spread = redis.cluster.LoadBalancingStrategy.ROUND_ROBIN
    return library.RedisCluster.from_url(bed.ask("cluster", 1, "--requirepass", "p@ss"), password="p@ss", load_balancing_strategy=spread)


KINDS = [over_tls, as_a_user, by_sentinels, on_a_socket, in_a_cluster, without_verification, with_ca_data, with_a_ca_folder]
KINDS += [with_a_provider, with_a_blocking_pool, in_a_cluster_with_a_password]


@pytest.mark.parametrize("url", [""])
@pytest.mark.parametrize("library", [redis, redis.asyncio])
@pytest.mark.parametrize("connect", KINDS)
def test_it_finds_the_server_of_each_kind_of_client(connect, library, bed, start, tmp_path):
    async def main():
        connection = connect(library, bed, start, tmp_path)
        if library is redis:
            with Lock(connection, "job", timeout=30) as lock:
                assert lock.owned()
            with quorlock.Client.from_redis(connection, wait=30) as client, client.lock("job"):
                assert connection.exists("lock:{job}")
        else:
            async with connection, AsyncLock(connection, "job", timeout=30) as lock:
                assert await lock.owned()
                async with quorlock.AsyncClient.from_redis(connection, wait=30) as client, client.lock("job"):
                    assert await connection.exists("lock:{job}")

    asyncio.run(main())


def test_errors_are_those_of_redis_py(r, bed):
    for name, timeout, told in [(None, 1, "NoneType"), ("a", -1, "timeout = -1"), ("a", "5", "timeout = '5'")]:
        with pytest.raises(redis.DataError, match=told):
            Lock(r, name, timeout).acquire()
    bed.ask("kill", 0)
    with pytest.raises(redis.ConnectionError):
        Lock(r, "job").acquire(blocking=False)
