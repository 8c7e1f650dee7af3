"""Follows `doctor`'s advice as printed on SQL servers with an application's data, restarts them, and then causes the stated cost."""

import contextlib
import re
import shutil

import databases
import pytest
import stores
from databases import HOST, PASSWORD, USER, program
from doctor import Report, commands
from programs import eventually
from shared_fixtures import on_backends

ORDERS = list(range(100))


class ConfigurablePostgreSQL(stores.PostgreSQL):
    class KIND(databases.PostgreSQL):
        def serve(self):
            """Leaves out the settings that would override ALTER SYSTEM."""
            return super().serve()[: super().serve().index("fsync=off") - 1]


def add_orders(server):
    server.sql(f"INSERT INTO orders VALUES {', '.join(f'({number})' for number in ORDERS)}")


def follow(server, fix):
    for command in commands(fix):
        server.sql(command)
        if setting := re.fullmatch(r"SET GLOBAL (\w+) = (\w+)", command):
            with (server.folder / "my.cnf").open("a") as file:
                file.write(f"[mysqld]\n{setting[1]} = {setting[2]}\n")


def use_my_cnf(server):
    """From its next start on, the server reads my.cnf and what SET PERSIST has stored, and no argument overrides them."""
    (server.folder / "my.cnf").touch()
    words = [word for word in server.server.serve() + server.server.options if not word.startswith(("--innodb-flush-log", "--sync-binlog"))]
    # MariaDB's init file would wait for a replica before the server accepts one.
    words = [word.replace("--no-defaults", f"--defaults-file={server.folder}/my.cnf") for word in words if not word.startswith("--init-file")]
    server.server.serve, server.server.options = lambda: words, []


def restart(server):
    server.server.process.terminate()
    server.server.process.wait()
    server.start()
    assert server.numbers("SELECT id FROM orders ORDER BY id") == ORDERS


def start_order(start, server, number):
    words, environment = server.command(f"INSERT INTO orders VALUES ({number})")
    return start(*words, **environment)


def end_outage(start, primary, url):
    """Checks that `status` still works and that `doctor` names the missing replica, and then follows its emergency fix."""
    start("quorlock", "status", "job", url).exits()
    outage = Report(start, url, can_grant=False)
    assert outage.checks("risk") == {"test-lock"} and "1 needed, 0 connected" in outage.risk("test-lock"), outage
    assert outage.status("replication") == "unknown"
    (preferred, _), (fix, cost) = outage.remedies("test-lock")
    assert "start the missing replica" in preferred and "a failover can lose" in cost
    follow(primary, fix)
    start("quorlock", "ping", "--wait=1m", url).exits()


@pytest.mark.slow
@on_backends("postgresql")
@pytest.mark.parametrize("only_locks", [True, False])
def test_postgresql_becomes_durable_and_synchronous(start, start_server, stack, only_locks):
    primary, standby = stack.enter_context(contextlib.closing(ConfigurablePostgreSQL())), start_server()
    follow(primary, "`ALTER SYSTEM SET fsync = off` `SELECT pg_reload_conf()`")
    add_orders(primary)
    standby.kill()
    shutil.rmtree(standby.folder / "data")
    source = f"host={HOST} port={primary.port} user={USER} password={PASSWORD}"
    standby.server.run([program("pg_basebackup"), "-D", "data", "--no-sync", "--checkpoint=fast", "--write-recovery-conf", "-d", source])
    standby.start()
    eventually(lambda: primary.sql("SELECT state FROM pg_stat_replication") == "streaming")
    url = f"--url={primary.url}"
    start("quorlock", "ping", url).exits()
    report = Report(start, url)
    follow(primary, report.remedies("persistence")[0][0])
    fix, cost = report.remedies("replication")[0 if only_locks else 1]
    assert "while all standbys are down" in cost and ("your application's too" in cost) != only_locks
    follow(primary, fix)
    restart(primary)
    eventually(lambda: primary.sql("SELECT sync_state FROM pg_stat_replication") == "sync")
    if only_locks:
        parameter = re.search(r"add (\S+) to quorlock's URL", fix)[1]
        (by_url, _), (by_role, _) = Report(start, url).remedies("replication")
        primary.sql(primary.AS_APP + commands(by_role)[0])
        assert parameter in by_url and Report(start, url).status("replication") == "ok"
        primary.sql("ALTER ROLE app RESET synchronous_commit")
        url += f"?{parameter}"
    assert Report(start, url, "--strict").program.process.returncode == 0

    standby.freeze()
    assert "standbys are running and keep up" in Report(start, url, can_grant=False).remedies("test-lock")[0][0]
    standby.kill()
    eventually(lambda: not primary.sql("SELECT 1 FROM pg_stat_replication"))
    order = start_order(start, primary, 100)
    if only_locks:
        order.exits()
    else:
        eventually(lambda: primary.sql("SELECT wait_event FROM pg_stat_activity WHERE query LIKE 'INSERT%'") == "SyncRep")
    end_outage(start, primary, url)
    order.exits()


@pytest.mark.slow
@on_backends("mysql", "mysql-8.4", "mysql-9")
@pytest.mark.parametrize("url", [None])
def test_mysql_becomes_durable_and_semisynchronous(start, start_server, backend):
    primary, replica = start_server("--log-bin=binlog", "--server-id=1"), start_server("--server-id=2")
    primary.sql("GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO app")
    is_mariadb, url = backend == "mysql", f"--url={primary.url}"
    log, position = primary.sql("SHOW MASTER STATUS" if is_mariadb else "SHOW BINARY LOG STATUS").split()[:2]
    source = {"host": HOST, "port": primary.port, "user": USER, "password": PASSWORD, "log_file": log, "log_pos": int(position), "connect_retry": 1}
    on_mysql = "CHANGE REPLICATION SOURCE TO get_source_public_key = 1, source_retry_count = 1000,"
    change, word = ("CHANGE MASTER TO", "master") if is_mariadb else (on_mysql, "source")
    replica.sql(f"{change} {', '.join(f'{word}_{name} = {value!r}' for name, value in source.items())}; START REPLICA")
    add_orders(primary)
    eventually(lambda: replica.numbers("SELECT id FROM orders"))
    start("quorlock", "ping", url).exits()
    report = Report(start, url)
    follow(primary, report.remedies("persistence")[0][0])
    _, (fix, cost) = report.remedies("replication")
    assert "up to an hour while all replicas are down, your application's too" in cost
    on_replicas, on_primary = fix.split("restart replication")
    follow(replica, on_replicas)
    replica.sql("STOP REPLICA; START REPLICA")
    follow(primary, on_primary)
    for server in (replica, primary):
        use_my_cnf(server)
        restart(server)

    def await_replicas(count):
        eventually(lambda: primary.sql(f"SHOW STATUS LIKE 'Rpl_semi_sync_{word}_clients'").split()[1] == str(count))

    await_replicas(1)
    assert Report(start, url, "--strict").program.process.returncode == 0

    replica.kill()
    orders = [start_order(start, primary, number) for number in (100, 101, 102)]
    # The primary counts a dead replica until a later write to it fails.
    assert "commits wait for semisynchronous replicas" in Report(start, url, can_grant=False).risk("test-lock")
    await_replicas(0)
    assert all(order.process.poll() is None for order in orders)
    end_outage(start, primary, url)
    for order in orders:
        order.exits()


@on_backends("postgresql")
def test_fsync_off_is_no_risk_with_neons_settings(start, url):
    report = Report(start, "--url", f"{url}?options=-cneon.timeline_id%3D4b45")
    assert (report.checks("risk"), report.checks("unknown")) == (set(), {"persistence", "replication"}), report
