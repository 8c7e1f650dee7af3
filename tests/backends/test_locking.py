"""Locks on PostgreSQL, etcd, MySQL and ZooKeeper: what the scenarios do not try."""

import asyncio
import contextlib
import json
import os
import shutil
import signal
import statistics
import time

import psycopg
import pytest
import quorlock
from databases import PASSWORD, free_port, unprivileged
from programs import eventually
from store_support import KEY, does_everything, on
from stores import PROGRAMS, Etcd, freeze
from test_frameworks import page, port  # noqa: F401
from test_frameworks import test_celery as celery_works


@pytest.fixture
def url(store):
    return store.url


@pytest.fixture
def client(connect):
    return connect()


@on()
def test_of_those_who_try_at_once_one_gets_in(connect, pool):
    clients, fences = [connect() for _ in range(8)], []
    for _ in range(40):
        (lease,) = filter(None, pool.map(lambda client: client.try_acquire("job"), clients))
        fences.append(lease.fence)
        lease.release()
    assert fences == sorted(set(fences)) and abs(fences[-1] / 1e6 - time.time()) < 60


@on()
def test_a_release_wakes_the_next(connect, queue):
    clients, took = [connect(), connect()], []
    lease = clients[1].acquire("job")
    for turn in range(7):
        waiter = queue(clients[turn % 2])
        began = time.monotonic()
        lease.release()
        lease = waiter.result()
        took.append(time.monotonic() - began)
    assert statistics.median(took) < 0.4, "by itself it looks once a second"


@on()
def test_many_tasks_of_one_client(url):
    inside = set()

    async def visit(client, name):
        async with client.lock(name):
            assert name not in inside
            inside.add(name)
            await asyncio.sleep(0.001)
            inside.remove(name)

    async def main():
        async with quorlock.AsyncClient(url, wait=120) as client:
            await asyncio.gather(*(visit(client, f"job{n % 12}") for n in range(240)))

    asyncio.run(main())


@on()
def test_names_stay_text(client):
    names = ["a}/hx", "a", "A", "a ", "a/b", "a%2Fb", "a\0b", "'; DROP TABLE quorlock; --", "\\", "ä", "/" * 1024]
    leases = [client.acquire(name, wait=0, label=name[:99]) for name in names]
    assert [client.inspect(lease.name).holder.label for lease in leases] == [name[:99] for name in names]
    client.run_once("job", keep=60).run(lambda _: bytes(range(256)) * 256)
    assert client.run_once("job", keep=60).run(pytest.fail) == bytes(range(256)) * 256


@on()
@pytest.mark.parametrize(("fault", "claim_window"), [(signal.SIGKILL, 600), (signal.SIGSTOP, 1)], ids=["killed", "frozen"])
def test_a_waiter_that_does_not_come_is_passed(connect, start, store, queue, fault, claim_window):
    client = connect(claim_window=claim_window, ttl=6)
    with client.lock("job"):
        first = start("quorlock", "run", "job", "--wait=5m", "--ttl=5m", "--", "true")
        eventually(lambda: store.waiting(KEY))
        second = queue(connect(claim_window=claim_window), wait=20)
        first.process.send_signal(fault)
        os.waitid(os.P_PID, first.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    assert second.result().release()
    assert client.acquire("job", wait=0).release()
    first.process.send_signal(signal.SIGCONT)
    first.ends(0 if fault == signal.SIGSTOP else -9)


@on()
def test_a_break_lies_between_holder_and_waiter(connect, client, queue):
    lease = client.acquire("job")
    waiter = queue(connect())
    assert lease.fence < client.break_lock("job") < waiter.result().fence
    with pytest.raises(quorlock.LockLostError):
        lease.extend()


@on()
def test_a_deadline_counts_from_before_the_call(connect, proxied, bed):
    client = connect(proxied, drift=0)
    client.acquire("other").release()
    bed.ask("proxy-set", 0, "delay=100")
    with client.lock("job", ttl=30) as lease:
        assert lease.remaining < 29.8


@on()
@pytest.mark.parametrize("fault", ["cut", "swallow", "restart"])
def test_holder_and_waiter_outlast_their_connections(connect, proxied, bed, store, queue, fault):
    lease = connect(proxied, server_timeout=1).acquire("job", ttl=120)
    waiter = queue(connect(proxied, server_timeout=1), wait=120)
    if fault == "restart":
        store.kill()
        store.start()
    else:
        bed.ask("proxy-set", 0, fault)
    eventually(lease.extend)
    assert not waiter.done()
    lease.release()
    assert waiter.result().fence > lease.fence


@on()
def test_an_expired_lease_names_the_last_failure(connect, proxied, bed, caplog):
    lease = connect(proxied, server_timeout=1).acquire("job", ttl=4)
    bed.ask("proxy-set", 0, "refuse")
    lease.wait_lost()
    with pytest.raises(quorlock.LockLostError, match=r"without a successful renewal: .*127\.0\.0\.1.*connection refused"):
        lease.ensure_held()
    eventually(lambda: any("lease lost" in line and "connection refused" in line for line in caplog.messages))


@on()
def test_what_a_frozen_store_grants_late_is_undone(connect, client, store):
    impatient = connect(server_timeout=0.5)
    short = impatient.acquire("short", ttl=2)
    store.freeze()
    with pytest.raises(quorlock.UnavailableError, match="no answer within 500 ms"):
        impatient.acquire("job", wait=0, ttl=600)
    assert short.wait_lost(30)
    store.thaw()
    assert impatient.acquire("job").release()


@on()
def test_cancelled_acquires_leave_nothing(url, store):
    async def main():
        async with quorlock.AsyncClient(url, ttl=600, server_timeout=5) as client:
            for step in range(60):
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(step / 3000), client.lock("job"):
                        pass
            await asyncio.to_thread(eventually, lambda: not store.left(KEY) and not store.waiting(KEY))

    asyncio.run(main())


@on()
def test_a_fork_has_its_own_connection_and_the_end_gives_back(start, url, client):
    code = f"""import os, quorlock
client = quorlock.Client({url!r}, ttl=600, wait=30)
lease = client.acquire("job")
if os.fork() == 0:
    with client.lock("child"):
        print(client.try_acquire("job"))
else:
    os.wait()
    lease.extend()"""
    assert start("python", "-c", code).ends().out == "None\n"
    assert client.acquire("job").release()


@on()
def test_the_command_line(start, client):
    start("quorlock", "ping").ends()
    with client.lock("a/b%"):
        (lock,) = json.loads(start("quorlock", "status", "--json").ends().out)
        assert (lock["name"], lock["holder"]["pid"]) == ("a/b%", os.getpid())
        start("quorlock", "run", "a/b%", "--", "true").ends(75)
    assert [start("quorlock", "run", "job", "--once=1h", "--", "echo").ends().out for _ in range(2)] == ["\n", ""]


@on()
def test_the_page_for_celery(page, start, client, bed):  # noqa: F811
    celery_works(page, start, client, bed)


@on()
def test_what_a_store_cannot_do_is_invalid(client, url, kind):
    calls = [lambda: client.rate_limit("a", 1, 1), lambda: client.atomic().compare_and_set("a", None, "b")]
    calls += [lambda: quorlock.Client(url, confirm_replicas=1)]
    calls += [lambda: quorlock.Client(url, exact_keys=True)] * (kind != "zookeeper")
    calls += [lambda: client.semaphore("a", 2), lambda: client.rw_lock("a")] * (kind == "mysql")
    for call in calls:
        with pytest.raises(quorlock.InvalidArgumentError, match=f"needs Redis.*, but this client uses {kind}://127"):
            call()
    with pytest.raises(quorlock.InvalidArgumentError, match="only Redis servers can form a quorum"):
        quorlock.Client([url, "memory://a"])
    assert client.stats().servers[0].calls == 0


@pytest.mark.parametrize(
    ("typed", "told"),
    [
        (" Postgres://u:s3cret@h/db\n", " postgresql://h:5432>"),
        ("postgresql+psycopg://u:s3cret@a,b:1/db?sslmode=require&connect_timeout=3", "a:5432, b:1"),
        ("jdbc:mysql://h/db?user=u&password=s3cret&useSSL=false", "mysql://h:3306"),
        ("postgresql://u@/db?host=/run/pg", "/run/pg/.s.PGSQL.5432"),
        ("etcds://a, [::1]:7", "etcd://a:2379, [::1]:7"),
        ("mysql://u:s3cret@h", "a user and a database"),
        ("postgresql://u:s3cret/x@h/db", "unescaped"),
        ("mysql://u@h/db?password=a&s3cret", "%26"),
        ("mysql://u@h/db?sslmod=require", '"sslmod"'),
        ("postgresql://u@h/db?sslmode=no-verify", "sslmode=require"),
        ("host=h user=u password='s3cret'", "postgresql://h:5432"),
        ("'u:s3cret@tcp(h:1)/db?parseTime=true'", "mysql://h:1"),
        ("https://u:s3cret@h:2379", "etcds://"),
        ("etcd://h/locks", "prefix"),
        ("consul://h", "etcd://"),
        ("ZooKeeper://u:s3cret@a:2181, b,[::1]:7/kafka/prod/ ", "zookeeper://a:2181, b:2181, [::1]:7"),
        ("zk://a,b/mesos", "zookeeper://a:2181, b:2181"),
        ("a:2181,b:2181/kafka", "zookeeper://"),
        ("zookeeper://a:2181/kafka,b:2181/kafka", "chroot only once"),
        ("zookeeper://a/kafka/../x", "not a valid ZooKeeper path"),
        ("zookeeper://:s3cret@a", "needs a username"),
        ("zookeeper://s3cret@a", "needs a password"),
        ("zookeeper://a?sessionTimeoutMs=6000", '"sessionTimeoutMs"'),
        ("zookeeper://a?sslmode=prefer", "zookeepers://"),
    ],
)
def test_urls(typed, told):
    try:
        said = repr(quorlock.Client(typed))
    except quorlock.InvalidArgumentError as error:
        said = str(error)
    assert told in said and "s3cret" not in said


@on("etcd")
def test_a_user_of_etcd_whose_login_runs_out(connect, stack, pool):
    etcd = stack.enter_context(contextlib.closing(Etcd("--auth-token-ttl=1", "--bcrypt-cost=4")))
    steps = ["user add root:r", "user add app:s3cret", "role add locks", "role grant-permission locks readwrite lock: --prefix"]
    for step in [*steps, "user grant-role app locks", "auth enable"]:
        etcd.ctl(*step.split())
    as_app = etcd.url.replace("//", "//app:s3cret@")
    for wrong in [connect(etcd.url), connect(as_app.replace("s3cret", "x")), connect(as_app, prefix="other:")]:
        with pytest.raises(quorlock.ServerRefusedError):
            wrong.acquire("job")
    client = connect(as_app)
    with client.lock("other") as lease:
        assert not lease.wait_lost(3)
    does_everything(client, lambda client: pool.submit(client.acquire, "job"))


@on("postgresql", "mysql")
def test_old_names_are_swept(store, client, kind):
    client.acquire("old").release()
    table, aged = {"postgresql": ("quorlock.names", "day = 1"), "mysql": ("quorlock", "ends = 1")}[kind]
    store.sql(f"UPDATE {table} SET fence = 1, {aged}")
    eventually(lambda: all(client.acquire("job").release() for _ in range(50)) and not store.sql(f"SELECT 1 FROM {table} WHERE fence = 1"))


@on()
def test_fences_rise_when_the_clock_is_set_back(store, client, kind):
    ahead = client.break_lock("other") + 3600 * 10**6
    client.acquire("job").release()
    if kind == "etcd":
        store.ctl("put", "lock:epoch", str(ahead))
    elif kind == "zookeeper":
        with store.admin() as nodes:
            nodes.set(f"{store.CHROOT}/quorlock/fence", str(ahead))
    else:
        store.sql(f"UPDATE quorlock{'.names' * (kind == 'postgresql')} SET fence = {ahead}")
    with client.lock("job") as lease:
        assert lease.fence > ahead


@on("postgresql")
def test_a_grant_that_had_to_wait_reads_the_clock_then(store, client, start, pool):
    client.ping(30)
    words, environment = store.command(f"SELECT quorlock.extend('{KEY}', '', 0, 0), pg_sleep(2), (extract(epoch FROM clock_timestamp()) * 1e6)::int8")
    slow = start(*words, **environment)
    eventually(lambda: store.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'") or slow.out)
    with client.lock("job") as lease:
        assert lease.fence >= int(slow.ends().out.split("|")[-1])


@on("postgresql")
def test_a_release_that_is_owed_holds_up_no_other_name(store, connect, stack):
    client = connect(ttl=60, server_timeout=24)
    lease = client.acquire("job")
    store.sql("CREATE FUNCTION fails() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not now'; END $$")
    stack.callback(store.sql, "DROP FUNCTION fails CASCADE")
    store.sql(f"CREATE TRIGGER fails BEFORE DELETE ON quorlock.places FOR EACH ROW WHEN (old.key = '{KEY}') EXECUTE FUNCTION fails()")
    with pytest.raises(quorlock.UnavailableError, match="not now"):
        lease.release()
    began = time.monotonic()
    with client.lock("other"):
        assert time.monotonic() - began < 5


@on("postgresql")
def test_a_database_with_other_defaults(store, url, connect, pool):
    store.sql("CREATE DATABASE strict OWNER app ENCODING LATIN1 TEMPLATE template0")
    store.sql("ALTER DATABASE strict SET default_transaction_isolation = 'repeatable read'")
    url = url.rsplit("/", 1)[0] + "/strict"
    with psycopg.connect(url) as administrator:
        administrator.execute("CREATE SCHEMA quorlock")
    test_of_those_who_try_at_once_one_gets_in(lambda: connect(url, label="锁"), pool)
    store.sql("ALTER DATABASE strict SET default_transaction_read_only = on")
    assert "read-only" in connect(url).ping(30)[0].error


@on("postgresql")
def test_behind_pgbouncer_waiting_polls(store, url, connect, start, pool, caplog):
    pooler, folder = free_port(), store.folder
    (folder / "ini").write_text(
        f"[databases]\n* = host=127.0.0.1 port={store.port} user=app password={PASSWORD}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n"
        f"listen_port = {pooler}\nunix_socket_dir =\nauth_type = any\npool_mode = transaction\ndefault_pool_size = 2\n"
    )
    start(*unprivileged(), shutil.copy(PROGRAMS / "sbin/pgbouncer", folder), folder / "ini").says("process up")
    url = url.replace(f":{store.port}/", f":{pooler}/")
    test_of_those_who_try_at_once_one_gets_in(lambda: connect(url), pool)
    with connect(url).lock("job"):
        waiter = pool.submit(connect(url).acquire, "job")
        eventually(lambda: "pooler" in caplog.text)
    assert waiter.result().release()
    eventually(lambda: not store.sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory'"))


@on("etcd")
def test_no_lock_is_lost_with_any_member(connect, stack, pool):
    etcd = stack.enter_context(contextlib.closing(Etcd(members=3)))
    lease = connect(etcd.url, server_timeout=1).acquire("job", ttl=60)
    waiter = pool.submit(connect(etcd.url).acquire, "job", wait=200)
    for member in range(3):
        etcd.kill(member)
        eventually(lease.extend)
        etcd.start()
    freeze(etcd.members[0].pid)
    eventually(lease.extend)
    assert not waiter.done()
    with lease:
        pass
    assert waiter.result().fence > lease.fence
