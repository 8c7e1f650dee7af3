"""What calls cost and leave behind on a server that has seen many names, its maintenance and an idle period."""

import re
import time
import urllib.request

import pytest
import quorlock
import redis
from programs import eventually
from shared_fixtures import on_backends

pytestmark = pytest.mark.slow

NAMES = 1000
IDLE_SECONDS = 5


def use_names(client, pool):
    list(pool.map(lambda n: client.acquire(f"orders/{n}").release(), range(NAMES)))
    list(pool.map(lambda n: client.run_once(f"mail/{n}", keep=1).run(lambda _: "sent"), range(NAMES // 10)))


def cost_per_lease(url, leases, work_so_far):
    """Holds a batch of leases at once, and returns the server's work for each."""
    before = work_so_far()
    with quorlock.Client(url, ttl=600, wait=60, server_timeout=10) as client:
        # PostgreSQL caches a statement's plan after five calls, here while its tables are nearly empty.
        for size in [1] * 10 + [leases]:
            held = [client.acquire(f"batch/{leases}/{n}") for n in range(size)]
            for lease in held:
                lease.extend()
                assert client.inspect(lease.name).held
                client.run_once(f"{lease.name}/{lease.fence}", keep=600).run(lambda _: "done")
            assert all(lease.release() for lease in held)
    return (work_so_far() - before) / (10 + leases)


def assert_cost_is_linear(url, maintain, work_so_far):
    costs = []
    for leases in (40, 400):
        maintain()
        time.sleep(IDLE_SECONDS)
        costs.append(cost_per_lease(url, leases, work_so_far))
    print(f"for each of 40 leases: {costs[0]:.1f}; for each of 400: {costs[1]:.1f}")
    assert 0 < costs[1] <= 2 * costs[0]


def test_redis_runs_as_many_commands_and_every_key_expires(url, client, pool, stack):
    server = stack.enter_context(redis.Redis.from_url(url))
    use_names(client, pool)
    assert_cost_is_linear(url, server.script_flush, lambda: server.info("stats")["total_commands_processed"])
    keys = server.info("keyspace")["db0"]
    assert keys["keys"] == keys["expires"]
    assert len(server.keys("*orders/*")) == NAMES, "each name leaves only its fence"


@on_backends("postgresql")
def test_postgresql_reads_few_rows_after_a_vacuum(start_server, connect, pool):
    # An automatic analyze would replace the cached plans.
    server = start_server("--autovacuum=off")

    def rows_read():
        # A session reports its counts when it ends.
        eventually(lambda: server.sql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'app'") == "0")
        return int(server.sql("SELECT sum(seq_tup_read + idx_tup_fetch) FROM pg_stat_user_tables WHERE schemaname = 'quorlock'"))

    with connect(server.url) as client:
        use_names(client, pool)
    assert server.sql("SELECT count(*) FROM quorlock.places") == "0"
    server.sql("DELETE FROM quorlock.kept")
    server.add_holder("lock:{leader}", "0" * 73, 600_000)
    server.sql("VACUUM ANALYZE")
    time.sleep(IDLE_SECONDS)
    # One acquire in 256 also looks for old rows, which is too random for a comparison with a small batch.
    cost = cost_per_lease(server.url, 400, rows_read)
    print(f"rows read for each of 400 leases: {cost:.1f}")
    assert 0 < cost < 100


@on_backends("mysql")
def test_mysql_reads_as_many_rows_after_an_optimize(start_server, connect, pool):
    server = start_server()

    def rows_read():
        return sum(map(int, server.sql("SHOW GLOBAL STATUS LIKE 'Handler_read%'").split()[1::2]))

    with connect(server.url) as client:
        use_names(client, pool)
    assert server.sql("SELECT COUNT(*) FROM quorlock WHERE name LIKE '%orders/%'") == str(NAMES)
    assert_cost_is_linear(server.url, lambda: server.sql("OPTIMIZE TABLE quorlock"), rows_read)


@on_backends("etcd")
def test_etcd_sends_as_many_bytes_after_a_compaction_and_keeps_no_name(start_server, connect, pool):
    server = start_server()

    def compact():
        server.ctl("compact", "--physical", str(server.ctl("get", "none")["header"]["revision"]))
        server.ctl("defrag")

    def bytes_sent():
        with urllib.request.urlopen(f"http://{server.hosts[0]}/metrics") as metrics:
            return float(re.search(r"^etcd_network_client_grpc_sent_bytes_total (.*)", metrics.read().decode(), re.MULTILINE)[1])

    with connect(server.url) as client:
        use_names(client, pool)
    assert_cost_is_linear(server.url, compact, bytes_sent)
    eventually(lambda: not any("orders" in key or "mail" in key for key in server.keys()))


@on_backends("zookeeper")
def test_zookeeper_deletes_results_that_expire_faster_than_100_a_second(start_server, connect, pool):
    server = start_server()
    sweep, values = (f"{server.CHROOT}/quorlock/{name}" for name in ("sweep", "values"))

    def requests():
        return int(re.search(r"Received: (\d+)", server.ask(0, "srvr"))[1])

    with connect(server.url) as client:
        use_names(client, pool)
        client.run_once("kept", keep=600).run(lambda _: "valid")
    with server.admin() as nodes:
        name = next(name for name in nodes.children(values) if "mail" in name)
        result, _ = nodes.get(f"{values}/{name}")
        for n in range(12_000):
            nodes.create(f"{values}/{n}{name}", ["world:anyone:cdrwa"], result)
        (_, swept_at), version = nodes.get(sweep), nodes.version(sweep)
    # The next sweep is due after a minute. With 10 ms for each expired node, it would take two.
    time.sleep(max(2, swept_at / 1000 + 61 - time.time()))
    with connect(server.url) as client:
        client.ping(30)
        with server.admin() as nodes:
            # Only the valid result and the registrations of two clients may stay.
            for most in range(11_003, 0, -1000):
                eventually(lambda most=most: nodes.count(values) <= most)
            eventually(lambda: not any("mail" in name for name in nodes.children(values)))
            eventually(lambda: nodes.version(sweep) == version + 2)
            assert 0 < int(nodes.get(sweep)[0]) < NAMES + 10, "the next interval depends only on the nodes that were kept"
        assert client.run_once("kept", keep=600).run(lambda _: "again") == "valid"
    eventually(lambda: not server.nodes("/quorlock/locks"))
    assert_cost_is_linear(server.url, lambda: None, requests)
