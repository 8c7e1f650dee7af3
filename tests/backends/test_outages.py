"""PostgreSQL, etcd and MySQL in trouble: switchovers, blocked statements, proxies, limits and distance."""

import asyncio
import os
import signal
import time

import psycopg
import pymysql
import pytest
import quorlock
from databases import PASSWORD, free_port
from programs import eventually
from store_support import KEY, on
from stores import PROGRAMS


@pytest.fixture
def url(store):
    return store.url


@pytest.fixture
def administer(store, kind, stack):
    """Opens a session, by default the administrator's, and returns a function that runs a statement in it."""

    def administer(user="admin"):
        if kind == "postgresql":
            connection = psycopg.connect(store.url_of(user), autocommit=True)
        else:
            connection = pymysql.connect(host="127.0.0.1", port=store.port, user=user, password=PASSWORD, database="shop", autocommit=True)
        cursor = stack.enter_context(connection).cursor()

        def run(statement):
            cursor.execute(statement)
            return cursor.fetchall() if cursor.description else []

        return run

    return administer


@pytest.fixture
def sessions(administer, kind):
    """Counts the sessions of the user app. At first there are none."""
    run = administer()
    table = "pg_stat_activity WHERE usename" if kind == "postgresql" else "information_schema.PROCESSLIST WHERE USER"

    def sessions():
        return run(f"SELECT count(*) FROM {table} = 'app'")[0][0]

    eventually(lambda: not sessions())
    return sessions


def most(count, until):
    """The largest count until that future is done."""
    largest = 0
    while not until.done():
        largest = max(largest, count())
        time.sleep(0.01)
    return largest


@pytest.fixture
def without_standby(store, stack):
    """From this call on, each commit waits for a synchronous standby that does not exist."""

    def configure(names):
        store.sql(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
        store.sql("SELECT pg_reload_conf()")
        eventually(lambda: store.sql("SHOW synchronous_standby_names") == names)

    def without_standby():
        stack.callback(configure, "")
        configure("standby")
        # The checkpointer puts the setting into effect.
        store.sql("CHECKPOINT")

    return without_standby


def cancel_commits(store):
    return store.sql("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")


@on("mysql")
@pytest.mark.parametrize("binlog_format", ["MIXED", "STATEMENT"])
def test_a_switchover_has_one_holder(own_store, connect, pool, binlog_format):
    old = own_store("--log-bin=log", "--server-id=1", f"--binlog-format={binlog_format}", "--transaction-isolation=REPEATABLE-READ")
    new = own_store("--server-id=2", "--read-only")
    for server in old, new:
        server.sql("GRANT ALL ON *.* TO app")
    log, position = old.sql("SHOW MASTER STATUS").split()[:2]
    source = f"master_host = '127.0.0.1', master_port = {old.port}, master_user = 'admin', master_password = '{PASSWORD}'"
    new.sql(f"CHANGE MASTER TO {source}, master_log_file = '{log}', master_log_pos = {position}; START SLAVE")
    url = new.url.replace("/shop", f",127.0.0.1:{old.port}/shop")
    holder, early, reader = (connect(url) for _ in range(3))
    for client in holder, early, reader:
        client.acquire("free").release()
    lease = holder.acquire("job", ttl=600)
    waiter = pool.submit(connect(url).acquire, "job")
    eventually(lambda: old.waiting(KEY))

    old.sql("SET GLOBAL read_only = 1")
    log, position = old.sql("SHOW MASTER STATUS").split()[:2]
    with pytest.raises(quorlock.UnavailableError, match="read-only"):
        lease.extend()
    new.sql(f"SELECT MASTER_POS_WAIT('{log}', {position}); STOP SLAVE; SET GLOBAL read_only = 0")
    late = connect(url)
    assert late.try_acquire("job") is None, "the grant was replicated"
    with late.lock("free"), late.lock("new"):
        assert early.try_acquire("free") is None and early.try_acquire("new") is None
        assert reader.inspect("new").holder.pid == os.getpid()
    eventually(lease.extend)
    assert not waiter.done() and lease.release() and waiter.result().release()
    assert old.sql("SHOW MASTER STATUS").split()[:2] == [log, position], "the old primary got no write"


@on("mysql")
def test_a_host_with_read_only_tables_is_left(store, own_store, connect):
    replica = own_store()
    connect(replica.url).ping(30)
    replica.server.stop()
    (replica.folder / "init.sql").write_text("")
    replica.server.options.append("--innodb-read-only")
    replica.start()
    assert "read-only" in connect(replica.url).ping(30)[0].error
    with connect(replica.url.replace("/shop", f",127.0.0.1:{store.port}/shop")).lock("job"):
        assert store.left(KEY)


@on("postgresql")
def test_a_missing_standby_costs_no_connections(store, connect, sessions, without_standby, pool):
    client = connect(server_timeout=0.2)
    client.acquire("job").release()
    without_standby()
    attempts = [pool.submit(client.acquire, f"job{n}", wait=6) for n in range(4)]
    assert most(sessions, attempts[-1]) <= 3
    outcomes = [attempt.exception() or attempt.result() for attempt in attempts]
    assert all(isinstance(outcome, quorlock.UnavailableError) for outcome in outcomes), outcomes


@on("postgresql")
def test_a_commit_whose_wait_was_cancelled_is_no_grant(store, connect, without_standby, pool):
    client = connect(server_timeout=30, ttl=120)
    client.acquire("job").release()
    without_standby()
    attempt = pool.submit(client.try_acquire, "job")
    while not attempt.done():
        cancel_commits(store)
    assert isinstance(attempt.exception(), quorlock.UnavailableError)


@on("postgresql")
def test_the_statement_of_a_killed_client_is_stopped_by_the_next(store, start, connect, without_standby):
    connect().ping(30)
    without_standby()
    killed = start("python", "-c", "import os, quorlock; quorlock.Client(os.environ['QUORLOCK_URL']).acquire('job')")
    blocked = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE '% 2s */%'"

    def blocked_for_good():
        killed.process.send_signal(signal.SIGSTOP)
        pids = store.sql(blocked)
        killed.process.send_signal(signal.SIGKILL if pids else signal.SIGCONT)
        return pids

    eventually(blocked_for_good)
    eventually(lambda: connect().ping(0.5) and not store.sql(blocked))


@on("postgresql", "mysql")
def test_a_login_stops_only_overdue_statements_of_its_own_user(store, connect, administer, pool, kind):
    table, text = ("pg_stat_activity", "query") if kind == "postgresql" else ("information_schema.PROCESSLIST", "INFO")
    sleep = "SELECT pg_sleep(600)" if kind == "postgresql" else "SELECT SLEEP(600)"

    def running():
        return set(store.sql(f"SELECT substring({text}, 4, 17) FROM {table} WHERE {text} LIKE '/*%(600)'").splitlines())

    tags = {"quorlock one 000s": "admin", "quorlock two 999s": "admin", "quorlock app 000s": "app", "shop reports 000s": "admin"}
    statements = [pool.submit(administer(user), f"/* {tag} */ {sleep}") for tag, user in tags.items()]
    try:
        eventually(lambda: running() == set(tags))
        assert connect(store.url_of("admin")).ping(30)[0].error is None
        eventually(lambda: "quorlock one 000s" not in running())
        assert running() == set(tags) - {"quorlock one 000s"}
    finally:
        column, kill = ("pid", "SELECT pg_terminate_backend({})") if kind == "postgresql" else ("ID", "KILL {}")
        for session in store.sql(f"SELECT {column} FROM {table} WHERE {text} LIKE '/*%(600)'").split():
            store.sql(kill.format(session))
        # The sessions end asynchronously, and a connection must not be closed while a thread still reads from it.
        eventually(lambda: all(statement.done() for statement in statements))


@on("postgresql")
def test_a_client_cancels_all_that_it_abandons(store, connect, without_standby, pool):
    """Even where it cannot log in again."""
    store.sql(f"CREATE USER once PASSWORD '{PASSWORD}' IN ROLE app")
    client = connect(store.url_of("once"), server_timeout=0.5)
    client.acquire("job").release()
    store.sql("ALTER USER once NOLOGIN")
    without_standby()
    for attempt in [pool.submit(client.try_acquire, f"job{n}") for n in range(3)]:
        assert attempt.exception()
    eventually(lambda: not store.sql("SELECT 1 FROM pg_stat_activity WHERE usename = 'once'"))


@on("postgresql", "mysql")
def test_a_locked_table_costs_no_connections(connect, sessions, administer, pool, kind):
    client, run = connect(server_timeout=0.2), administer()
    client.acquire("job").release()
    run("BEGIN; LOCK quorlock.places" if kind == "postgresql" else "LOCK TABLES quorlock READ")
    attempts = [pool.submit(client.acquire, f"job{n}", wait=5) for n in range(6)]
    assert most(sessions, attempts[-1]) <= 6
    assert all(isinstance(attempt.exception(), quorlock.UnavailableError) for attempt in attempts)
    run("COMMIT" if kind == "postgresql" else "UNLOCK TABLES")
    assert client.acquire("job0").release()


@on("mysql")
def test_short_waits_reuse_their_connections(connect, sessions, pool):
    connect().acquire("job", ttl=600)
    client = connect()

    def wait_often():
        for _ in range(40):
            with pytest.raises((quorlock.LockBusyError, quorlock.UnavailableError)):
                client.acquire("job", wait=0.03)

    waits = [pool.submit(wait_often) for _ in range(6)]
    assert most(sessions, waits[-1]) <= 1 + 4 + 8 + 1, "the holder, the pool, the waiters, and one that is closing"
    assert [wait.result() for wait in waits] == [None] * 6
    eventually(lambda: sessions() == 2)


@on("postgresql", "mysql")
def test_an_idle_client_connects_only_when_it_is_called(store, connect, sessions):
    client = connect()
    client.acquire("job").release()
    store.cut()
    eventually(lambda: not sessions())
    for _ in range(5):
        store.sql("SELECT 1")
        assert not sessions()
    assert client.try_acquire("job").release()


@on()
def test_a_burst_at_a_distance_delays_no_renewal(proxied, bed, kind):
    count, finished = 16 if kind == "mysql" else 96, []

    async def note(name, call):
        assert await call
        finished.append(name)

    async def main():
        async with quorlock.AsyncClient(proxied, ttl=120, server_timeout=3) as client:
            lease = await client.acquire("job", wait=30)
            bed.ask("proxy-set", 0, "delay=50")
            tries = [note(n, client.acquire(f"orders/{n}", wait=0)) for n in range(count)]
            await asyncio.gather(*tries, note("renewal", lease.extend()))
            bed.ask("proxy-set", 0, "pass")

    asyncio.run(main())
    assert finished.index("renewal") < count / 2


@on("mysql")
def test_the_order_outlasts_a_statement_time_limit(store, connect, queue, stack):
    store.sql("ALTER USER app WITH MAX_STATEMENT_TIME 0.5")
    stack.callback(store.sql, "ALTER USER app WITH MAX_STATEMENT_TIME 0")
    lease = connect().acquire("job")
    waiters = [queue(connect()) for _ in range(4)]
    eventually(lambda: store.sql("SELECT MIN(TIME) >= 1 FROM information_schema.PROCESSLIST WHERE STATE = 'User lock'") == "1")
    for waiter in waiters:
        lease.release()
        lease = waiter.result(30)


@on()
def test_a_killed_waiter_whose_child_has_its_sockets_is_passed_in_order(store, connect, start, queue):
    code = """import os, threading, quorlock
threading.Thread(target=quorlock.Client(os.environ["QUORLOCK_URL"]).acquire, args=["job"]).start()
input()
print(os.fork())
threading.Event().wait()"""
    lease = connect().acquire("job")
    first = start("python", "-c", code)
    eventually(lambda: store.waiting(KEY))
    waiters = [queue(connect()) for _ in range(3)]
    first.type("\n")
    first.says("[1-9]")
    first.process.kill()
    first.process.wait()
    for waiter in waiters:
        lease.release()
        lease = waiter.result(20)


@on("mysql")
def test_a_first_waiter_that_the_server_keeps_is_passed(store, connect, queue, administer):
    """As a frozen client of an earlier version, which sets no wait_timeout."""
    client = connect()
    with client.lock("job"):
        administer()(f"SELECT GET_LOCK(SHA2(CONCAT(HEX(DATABASE()), ' ', HEX(name), ' ', bell), 224), 0) {store.row(KEY)}")
        waiter = queue(connect())
    assert waiter.result().release()
    assert client.acquire("job", wait=0).release()


@on("etcd")
def test_locks_behind_the_grpc_proxy(store, connect, start, queue):
    address = f"127.0.0.1:{free_port()}"
    options = [f"--endpoints={store.hosts[0]}", f"--listen-addr={address}", f"--advertise-client-url={address}"]
    start(PROGRAMS / "bin/etcd", "grpc-proxy", "start", *options)
    client = connect(f"etcd://{address}")
    lease = client.acquire("job")
    for _ in range(3):
        lease.extend()
    for waiter in [queue(client) for _ in range(3)]:
        assert lease.release()
        lease = waiter.result(20)


@on("etcd")
def test_waiters_leave_streams_for_renewals(own_store):
    etcd, names = own_store("--max-concurrent-streams=10"), [f"orders/{n}" for n in range(30)]

    async def main():
        async with quorlock.AsyncClient(etcd.url, ttl=120, wait=60, server_timeout=5) as client:
            leases = [await client.acquire(name) for name in names]
            async with quorlock.AsyncClient(etcd.url, wait=60, server_timeout=5) as other:
                own = await other.acquire("job")
                waiters = [asyncio.create_task(other.acquire(name)) for name in names]
                await asyncio.to_thread(eventually, lambda: sum(key.count("/w") for key in etcd.keys()) == len(names))
                await own.extend()
                for lease, waiter in zip(leases, waiters, strict=True):
                    await lease.release()
                    assert (await waiter).fence > lease.fence

    asyncio.run(main())


@on("etcd")
def test_a_restart_prolongs_neither_a_result_nor_a_released_lock(own_store, connect):
    etcd, runs = own_store(), []
    client = connect(etcd.url)
    client.run_once("later", keep=600).run(lambda _: b"kept")
    client.run_once("slow", keep=0, at_least_for=600).run(lambda _: None)
    job = client.run_once("job", keep=6)
    job.run(lambda _: runs.append(1))
    client.run_once("cron", keep=0, at_least_for=6).run(lambda _: None)
    due = time.time() + 6
    etcd.kill()
    eventually(lambda: time.time() > due)
    etcd.start()
    eventually(lambda: client.ping(5)[0].error is None)
    job.run(lambda _: runs.append(2))
    assert runs == [1, 2] and client.try_acquire("cron")
    assert client.run_once("later", keep=600).run(pytest.fail) == b"kept" and not client.try_acquire("slow")
