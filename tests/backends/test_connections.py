"""Which host a client connects to, and how many connections and statements it keeps on the server."""

import re

import pytest
import quorlock
from programs import eventually
from shared_fixtures import on_backends

from .helpers import KEY, peak, request_counts


@pytest.fixture
def three_proxies(bed, backend, server, start_server):
    """A URL with three hosts, which lead to the same server through the proxies 0 to 2. etcd and ZooKeeper refuse that for a lone one."""
    if backend in ("etcd", "zookeeper"):
        server = start_server(members=3)
    hosts = [bed.ask("proxy", f"127.0.0.1:{server.port}").removeprefix("redis://") for _ in range(3)]
    return re.sub(r"(127.0.0.1:\d+,?)+", ",".join(hosts), server.url)


def busiest_proxy(client, bed):
    """Returns the number of the proxy that carries most of a client's calls, and closes the client."""
    client.acquire("job", wait=30).release()
    before = request_counts(bed)
    for _ in range(5):
        client.acquire("job", wait=30).release()
    after = request_counts(bed)
    client.close()
    return max(range(3), key=lambda proxy: after[proxy] - before[proxy])


@on_backends("etcd", "zookeeper", slow=["zookeeper"])
def test_clients_spread_over_equal_members(connect_with_defaults, three_proxies, bed):
    used = set()
    # The chance that a member is missed is below one in a billion.
    for _ in range(60):
        used.add(busiest_proxy(connect_with_defaults(three_proxies), bed))
        if len(used) == 3:
            break
    assert used == {0, 1, 2}


@on_backends("postgresql", "mysql")
def test_writable_hosts_are_tried_in_the_order_of_the_url(connect_with_defaults, three_proxies, bed):
    """On a loaded machine, the next host may overtake a slow login. A random order would pass in less than 1 % of the runs."""
    assert [busiest_proxy(connect_with_defaults(three_proxies), bed) for _ in range(18)].count(0) >= 12


@on_backends("postgresql", "mysql")
def test_an_idle_client_reconnects_only_when_it_is_called(server, connect, count_sessions):
    client = connect()
    client.acquire("job").release()
    server.cut()
    eventually(lambda: not count_sessions())
    for _ in range(5):
        server.sql("SELECT 1")
        assert not count_sessions()
    assert client.try_acquire("job").release()


@on_backends("redis", "postgresql", "etcd", "mysql", "zookeeper", slow=["mysql", "zookeeper"])
def test_close_ends_the_connections_while_a_forked_child_lives(start, client):
    """The child looks at its copies of the parent's sockets. Then it does what a daemon does, and works on after its parent's exit."""
    code = """import contextlib, os, select, socket, threading, time, quorlock
client = quorlock.Client(os.environ["QUORLOCK_URL"], server_timeout=5, wait=30)
other = quorlock.Client(os.environ["QUORLOCK_URL"], server_timeout=5, wait=30)
lease = client.acquire("job")
waiter = threading.Thread(target=lambda: client.acquire("job").release())
waiter.start()
while not client.inspect("job").waiters:
    time.sleep(0.01)
if os.fork():
    lease.release()
    waiter.join()
    lease = client.acquire("job")
    client.close()
    with contextlib.suppress(quorlock.LockLostError):
        lease.release()
    print("closed")
    input()
    lease = other.acquire("job")
else:
    parent, sockets = os.getppid(), []
    for descriptor in range(3, 200):
        with contextlib.suppress(OSError):
            if (each := socket.socket(fileno=descriptor)).family == socket.AF_INET:
                sockets.append(each)
            else:
                each.detach()
    for each in sockets:
        poll = select.poll()
        poll.register(each, select.POLLRDHUP)
        poll.poll()
    print(f"the server has ended {len(sockets)}")  # one write, because the parent prints too
    with other.lock("daemon") as lease:
        print("holding")
        while os.getppid() == parent:
            time.sleep(0.01)
        lease.confirm()
    print("done")"""
    program = start("python", "-c", code)
    for pattern in "closed", "the server has ended [1-9]", "holding":
        program.expect(pattern)
    assert client.acquire("job", wait=5).release()
    program.type("\n")
    assert "done" in program.exits().out
    assert client.acquire("job", wait=5).release()


@on_backends("redis", "postgresql", "etcd", "mysql", "zookeeper", slow=["postgresql", "etcd", "mysql", "zookeeper"])
def test_a_child_that_closes_or_exits_leaves_its_parents_connections_open(start):
    code = """import os, sys, quorlock
def connections():
    with open("/proc/self/net/tcp") as table:
        established = {f"socket:[{words[9]}]" for words in map(str.split, table) if words[3] == "01"}
    return established & {os.path.realpath(f"/proc/self/fd/{each}").rpartition("/")[2] for each in os.listdir("/proc/self/fd")}
client = quorlock.Client(os.environ["QUORLOCK_URL"], server_timeout=5, wait=30)
lease = client.acquire("job")
before = connections()
for ending in "client.close()", "client.acquire('own'); client.close()", "del client, lease", "pass":
    if os.fork() == 0:
        exec(ending)
        sys.exit()
    assert os.wait()[1] == 0
lease.confirm()
assert before and before <= connections()"""
    start("python", "-c", code).exits()


@on_backends("postgresql", "mysql")
def test_a_locked_table_does_not_multiply_connections(connect, count_sessions, open_session, pool, backend):
    client, run = connect(server_timeout=0.2), open_session()
    client.acquire("job").release()
    run("BEGIN; LOCK quorlock.places" if backend == "postgresql" else "LOCK TABLES quorlock READ")
    attempts = [pool.submit(client.acquire, f"job{n}", wait=5) for n in range(6)]
    assert peak(count_sessions, attempts[-1]) <= 6
    assert all(isinstance(attempt.exception(), quorlock.UnavailableError) for attempt in attempts)
    run("COMMIT" if backend == "postgresql" else "UNLOCK TABLES")
    assert client.acquire("job0").release()


@on_backends("postgresql", "mysql")
def test_a_login_cancels_only_overdue_statements_of_its_own_user(server, connect, open_session, pool, backend):
    table, text = ("pg_stat_activity", "query") if backend == "postgresql" else ("information_schema.PROCESSLIST", "INFO")
    sleep = "SELECT pg_sleep(600)" if backend == "postgresql" else "SELECT SLEEP(600)"

    def running():
        return set(server.sql(f"SELECT substring({text}, 4, 17) FROM {table} WHERE {text} LIKE '/*%(600)'").splitlines())

    tags = {"quorlock one 000s": "admin", "quorlock two 999s": "admin", "quorlock app 000s": "app", "shop reports 000s": "admin"}
    statements = [pool.submit(open_session(user), f"/* {tag} */ {sleep}") for tag, user in tags.items()]
    try:
        eventually(lambda: running() == set(tags))
        assert connect(server.url_of("admin")).ping(30)[0].error is None
        eventually(lambda: "quorlock one 000s" not in running())
        assert running() == set(tags) - {"quorlock one 000s"}
    finally:
        column, kill = ("pid", "SELECT pg_terminate_backend({})") if backend == "postgresql" else ("ID", "KILL {}")
        for session in server.sql(f"SELECT {column} FROM {table} WHERE {text} LIKE '/*%(600)'").split():
            server.sql(kill.format(session))
        # The sessions end asynchronously, and a connection must not be closed while a thread still reads from it.
        eventually(lambda: all(statement.done() for statement in statements))


@on_backends("postgresql", "etcd", "zookeeper", slow=["zookeeper"])
def test_a_long_lease_checks_its_lock_when_its_connection_is_lost(server, connect_with_defaults, proxy_url, bed):
    lease = connect_with_defaults(proxy_url).acquire("job", ttl=600, wait=30)
    server.drop(KEY)
    bed.ask("proxy-set", 0, "cut")
    eventually(lambda: not lease.held)


@on_backends("postgresql")
def test_a_release_that_a_crash_undid_is_repeated(server, url, connect_with_defaults):
    client = connect_with_defaults(url, ttl=600, wait=30)
    with client.lock("job"):
        (holder,) = server.holders(KEY)
    server.add_holder(KEY, holder.token, 600_000)
    server.cut()
    assert client.acquire("job").release()


@on_backends("postgresql", "mysql")
def test_a_release_that_waits_for_a_new_connection_reports_no_loss(connect_with_defaults, proxy_url, count_sessions, bed):
    """On PostgreSQL, the repetition of recent releases must not overtake it."""
    client = connect_with_defaults(proxy_url, ttl=600, wait=30, server_timeout=30)
    for _ in range(5):
        lease = client.acquire("job")
        bed.ask("proxy-set", 0, "login-delay=200")
        bed.ask("proxy-set", 0, "cut")
        eventually(lambda: not count_sessions())
        assert lease.release()
