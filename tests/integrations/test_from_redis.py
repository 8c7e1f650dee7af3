"""`from_redis` and the drop-in lock on the same server and keys as the redis-py client that they get, or refuse it."""

import asyncio
import itertools
import socket
import ssl
from unittest import mock
from urllib.parse import urlsplit

import fakeredis
import pytest
import quorlock
import redis
from databases import free_port
from kombu.transport.redis import PrefixedStrictRedis
from quorlock.compat.redis_lock import AsyncLock, Lock

pytestmark = pytest.mark.slow


class Wrapper:
    """A proxy that wraps every method, as hand-written tracing does."""

    def __init__(self, client):
        self.client = client

    def __getattr__(self, name):
        value = getattr(self.client, name)
        return (lambda *args, **kwargs: value(*args, **kwargs)) if callable(value) else value


def over_tls(library, bed, start, folder):
    key, certificate, port = folder / "key", folder / "crt", free_port()
    start("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=localhost", "-keyout", key, "-out", certificate).exits()
    bed.server("--tls-port", port, "--tls-cert-file", certificate, "--tls-key-file", key, "--tls-ca-cert-file", certificate)
    return library.Redis(port=port, ssl=True, ssl_ca_certs=str(certificate), ssl_certfile=certificate, ssl_keyfile=key)


def with_certificate_and_key_in_one_file(library, bed, start, folder):
    port = over_tls(redis, bed, start, folder).get_connection_kwargs()["port"]
    (folder / "both").write_text((folder / "crt").read_text() + (folder / "key").read_text())
    return library.Redis(port=port, ssl=True, ssl_ca_certs=str(folder / "crt"), ssl_certfile=str(folder / "both"))


def as_a_user(library, bed, *_):
    url, password = bed.server(), "p/?#@%+ &=word"
    bed.cmd(0, "ACL", "SETUSER", "app", "on", f">{password}", "~*", "&*", "+@all")
    bed.cmd(0, "ACL", "SETUSER", "default", "-@scripting")
    return library.from_url(url, db=3, credential_provider=redis.UsernamePasswordCredentialProvider("app", password))


def through_sentinels(library, bed, *_):
    url = urlsplit(bed.ask("sentinels", 1))
    return library.Sentinel([(url.hostname, url.port)]).master_for(url.path.strip("/"))


def with_a_numeric_primary_name(library, bed, *_):
    url = urlsplit(bed.ask("sentinels", 1))
    with redis.Redis(url.hostname, url.port) as sentinel:
        sentinel.sentinel_monitor("7000", *sentinel.sentinel_get_master_addr_by_name(url.path.strip("/")), 1)
    return library.Sentinel([(url.hostname, url.port)]).master_for("7000", db=2)


def on_a_socket(library, bed, *_):
    return library.from_url(bed.ask("unix"))


def in_a_cluster(library, bed, *_):
    return library.RedisCluster.from_url(bed.ask("cluster", 3))


def tls_server(bed, start, folder):
    key, certificate, port = folder / "key", folder / "crt", free_port()
    subject = ["-subj", "/CN=quorlock", "-addext", "subjectAltName=DNS:localhost"]
    start("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", *subject, "-keyout", key, "-out", certificate).exits()
    bed.server("--tls-port", port, "--tls-cert-file", certificate, "--tls-key-file", key, "--tls-auth-clients", "no")
    return port, certificate


def without_verification(library, bed, start, folder):
    return library.from_url(f"rediss://localhost:{tls_server(bed, start, folder)[0]}?ssl_cert_reqs=none")


def with_ca_data(library, bed, start, folder):
    port, certificate = tls_server(bed, start, folder)
    return library.Redis(port=port, ssl=True, ssl_ca_data=ssl.PEM_cert_to_DER_cert(certificate.read_text()), ssl_min_version=ssl.TLSVersion.TLSv1_2)


def with_a_ca_folder(library, bed, start, folder):
    port, certificate = tls_server(bed, start, folder)
    certificate.rename(folder / (start("openssl", "x509", "-noout", "-hash", "-in", certificate).exits().out.strip() + ".0"))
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


KINDS = [over_tls, as_a_user, through_sentinels, on_a_socket, in_a_cluster, without_verification, with_ca_data, with_a_ca_folder]
KINDS += [with_a_provider, with_a_blocking_pool, in_a_cluster_with_a_password, with_certificate_and_key_in_one_file, with_a_numeric_primary_name]


@pytest.mark.parametrize("url", [""])
@pytest.mark.parametrize("library", [redis, redis.asyncio])
@pytest.mark.parametrize("connect", KINDS)
def test_each_kind_of_client_locks_on_its_own_server(connect, library, bed, start, tmp_path):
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


@pytest.mark.parametrize("library", [redis, redis.asyncio])
def test_select_is_followed_or_refused(library, url):
    async def resolve(value):
        return await value if library is redis.asyncio else value

    async def main():
        single, lock_class = library.from_url(url, single_connection_client=True), Lock if library is redis else AsyncLock
        for db in (0, 4, 2):
            await resolve(single.select(db))
            assert await resolve((lock := lock_class(single, "job", 60)).acquire())
            assert redis.from_url(url, db=db).exists("job") and not await resolve(single.lock("job").acquire(blocking=False))
            await resolve(single.select(9))
            await resolve(lock.release())
            assert not redis.from_url(url, db=db).exists("job")
        if library is redis:
            with quorlock.Client.from_redis(single) as client, client.lock("job"):
                assert single.exists("lock:{job}")
        else:
            with pytest.raises(quorlock.InvalidArgumentError, match="single_connection_client"):
                quorlock.AsyncClient.from_redis(single)

        pooled = library.from_url(url)
        assert await resolve(pooled.ping()) and await resolve(lock_class(pooled, "before", 60).acquire())
        await resolve(pooled.select(4))
        for _ in range(2):
            with pytest.raises(redis.DataError, match="create the client with db=4"):
                await resolve(lock_class(pooled, "job").acquire())

    asyncio.run(main())


def test_select_is_detected_without_permission_for_client_info(r, url):
    r.execute_command("ACL", "SETUSER", "app", "on", ">pw", "~*", "&*", "+@all", "-client")
    pooled, single = (redis.from_url(url, username="app", password="pw", single_connection_client=each) for each in (False, True))
    for name, client in (("pooled", pooled), ("single", single)):
        assert client.ping() and Lock(client, name).acquire() and r.exists(name)
        client.select(4)
        with pytest.raises(redis.DataError, match="CLIENT INFO failed and quorlock cannot find a key"):
            Lock(client, "other").acquire()
    with pytest.raises(quorlock.InvalidArgumentError, match="CLIENT INFO failed"):
        quorlock.Client.from_redis(single)


@pytest.mark.parametrize("library", [redis, redis.asyncio])
def test_customized_clients_that_use_the_same_keys_are_accepted(library, bed):
    cluster, url = bed.ask("cluster", 1), bed.server()

    class Logging(library.Redis):
        def execute_command(self, *args, **options):
            return super().execute_command(*args, **options)

    class Counting(library.Connection):
        def _connect(self):
            return super()._connect()

    async def resolve(value):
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
            assert await resolve(lock.acquire()) and not await resolve(client.lock(name).acquire(blocking=False))
            await resolve(lock.release())
            assert not await resolve(client.keys("*probe*"))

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

    port, secret = urlsplit(url).port, {"password": "s3cret"}
    place = {"host": "127.0.0.1", "port": port, **secret}
    clients = {
        "fakeredis": fakeredis.FakeRedis(**place),
        "overrides execute_command": PrefixedStrictRedis(**place, global_keyprefix="app:"),
        "Tunnel overrides _connect": redis.Redis(connection_pool=redis.ConnectionPool(Tunnel, **place)),
        "redis_connect_func": redis.Redis(**place, redis_connect_func=print),
        "ssl_password": redis.Redis(**place, ssl=True, ssl_password="s3cret"),
        "ssl_validate_ocsp": redis.Redis(**place, ssl=True, ssl_validate_ocsp=True),
        "ssl_min_version": redis.Redis(**place, ssl=True, ssl_min_version=ssl.TLSVersion.TLSv1_3),
        "ssl_ciphers": redis.Redis(**place, ssl=True, ssl_ciphers="HIGH"),
        "from_the_future": redis.Redis(connection_pool=redis.ConnectionPool(**place, from_the_future=1)),
        "address_remap": redis.asyncio.RedisCluster(**place, address_remap=lambda address: address),
        "force_master_ip": redis.Sentinel([("127.0.0.1", port)], force_master_ip="127.0.0.1").master_for("main", **secret),
        "ssl must be the same": redis.Sentinel([("127.0.0.1", port)]).master_for("main", ssl=True, **secret),
    }
    for cause, client in clients.items():
        with pytest.raises(quorlock.InvalidArgumentError, match=cause) as refused:
            quorlock.Client.from_redis(client)
        assert "s3cret" not in str(refused.value)
        if cause.startswith(("fakeredis", "ssl")):  # the drop-in probes the others
            with pytest.raises(redis.DataError, match=cause):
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


def test_a_list_of_clients_forms_a_quorum(bed):
    servers = [redis.from_url(bed.server("--requirepass", f"pw{i}"), password=f"pw{i}") for i in range(3)]
    with quorlock.Client.from_redis(servers, server_timeout=5) as client, client.lock("job"):
        assert len(client.stats().servers) == 3 and sum(each.exists("lock:{job}") for each in servers) >= 2
