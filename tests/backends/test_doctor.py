"""`quorlock doctor` on the backends other than Redis: each check with and without its risk. PgBouncer has its own file."""

import contextlib
import re
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import stores
from databases import HOST, PASSWORD, USER, free_port, program
from doctor import AN_HOUR_AHEAD, Report, slow_clock
from programs import Program, eventually
from shared_fixtures import on_backends

Start = Callable[..., Program]
Launch = Callable[..., Any]

COMMON = {"reachable", "test-lock", "clock", "latency"}
SQL = COMMON | {"replication", "fifo", "connections"}
# The checks that are ok, a risk and unknown. No test server flushes its writes, and Debian 12 has an old etcd.
EXPECTED = {
    "postgresql": (SQL, {"persistence"}, set()),
    "mysql": (SQL, {"persistence"}, set()),
    "etcd": (COMMON, {"version"}, {"persistence"}),
    "zookeeper": (COMMON | {"connections"}, set(), {"persistence"}),
}


class Etcd35(stores.Etcd):
    BIN = stores.PROGRAMS.parents[1] / "etcd-3.5/usr/bin"


@on_backends()
def test_an_ordinary_user_can_run_every_check(start: Start, server: Any, backend: str, tmp_path: Path) -> None:
    report, (ok, risks, unknown) = Report(start), EXPECTED[backend]
    if backend == "etcd" and tuple(map(int, server.ctl("endpoint", "status")[0]["Status"]["version"].split("."))) >= (3, 5, 13):
        ok, risks = ok | risks, set()
    assert tuple(map(report.checks, ["ok", "risk", "unknown"])) == (ok, risks, unknown), report
    assert PASSWORD not in repr(report.program)
    assert re.search(AN_HOUR_AHEAD, Report(start, LD_PRELOAD=slow_clock(tmp_path)).risk("clock"))


@pytest.mark.slow
@on_backends()
def test_it_ends_if_the_server_hangs_and_nothing_is_ok(start: Start, server: Any, backend: str, stack: contextlib.ExitStack) -> None:
    stack.callback(server.thaw)
    server.freeze()
    report = Report(start, can_grant=False)
    assert (report.checks("ok"), report.checks("risk")) == (set(), {"reachable"}), report
    assert report.checks("unknown") == set.union(*EXPECTED[backend]) - {"reachable"}, report
    assert len({finding["server"] for finding in report.findings}) == 1, report


@on_backends("postgresql", "mysql")
def test_a_users_connection_limit_is_a_risk(start: Start, server: Any, backend: str, stack: contextlib.ExitStack) -> None:
    statement, none = ("ALTER USER limited CONNECTION LIMIT", -1) if backend == "postgresql" else ("ALTER USER limited WITH MAX_USER_CONNECTIONS", 0)
    server.sql(f"CREATE USER limited {'PASSWORD' if backend == 'postgresql' else 'IDENTIFIED BY'} '{PASSWORD}'")
    stack.callback(server.sql, "DROP USER limited")
    server.sql("GRANT app TO limited" if backend == "postgresql" else "GRANT SELECT, INSERT, UPDATE, DELETE ON shop.* TO limited")
    start("quorlock", "ping").exits()
    server.sql(f"{statement} 3")
    assert "of 3 in use" in Report(start, "--url", server.url_of("limited")).risk("connections")
    server.sql(f"{statement} {none}")
    assert Report(start, "--url", server.url_of("limited")).status("connections") == "ok"


@pytest.mark.slow
@on_backends("postgresql")
def test_postgresql_is_sound_with_fsync_and_a_synchronous_standby(start: Start, start_server: Launch) -> None:
    primary, standby = start_server("-c", "fsync=on"), start_server()
    url = ["--url", primary.url]
    assert Report(start, *url).checks("ok") == SQL | {"persistence"}
    standby.kill()
    shutil.rmtree(standby.folder / "data")
    source = f"host={HOST} port={primary.port} user={USER} password={PASSWORD}"
    standby.server.run([program("pg_basebackup"), "-D", "data", "--no-sync", "--checkpoint=fast", "--write-recovery-conf", "-d", source])
    standby.start()
    eventually(lambda: primary.sql("SELECT state FROM pg_stat_replication") == "streaming")
    assert "synchronous_standby_names is empty" in Report(start, *url).risk("replication")
    primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'")
    primary.sql("SELECT pg_reload_conf()")
    eventually(lambda: primary.sql("SELECT sync_state FROM pg_stat_replication") == "sync")
    assert Report(start, *url).checks("ok") == SQL | {"persistence"}
    primary.sql("ALTER ROLE app SET synchronous_commit = local")
    assert "synchronous_commit is local" in Report(start, *url).risk("replication")
    assert "read-only" in Report(start, "--url", standby.url, can_grant=False).risk("reachable")


@pytest.mark.slow
@on_backends("postgresql")
def test_a_base_backup_or_a_logical_subscriber_is_no_standby(start: Start, start_server: Launch) -> None:
    primary = start_server("-c", "wal_level=logical")
    url, source = ["--url", primary.url], f"host={HOST} port={primary.port} user={USER} password={PASSWORD} dbname=postgres"
    start(program("pg_basebackup"), "-D", "backup", "--no-sync", "--checkpoint=fast", "--max-rate=32k", "-d", source)
    eventually(lambda: primary.sql("SELECT count(*) FROM pg_stat_replication") == "2")
    assert Report(start, *url).status("replication") == "ok"
    primary.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
    subscriber = [program("pg_recvlogical"), "-d", f"{source} application_name=cdc", "--slot=cdc", "--plugin=test_decoding"]
    start(*subscriber, "--create-slot", "--start", "--file=changes", "--fsync-interval=1", "--status-interval=1")
    eventually(lambda: primary.sql("SELECT application_name || state FROM pg_stat_replication") == "cdcstreaming")
    assert Report(start, *url).status("replication") == "ok"
    for names in ["cdc", "*"]:
        primary.sql(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
        primary.sql("SELECT pg_reload_conf()")
        eventually(lambda names=names: primary.sql("SHOW synchronous_standby_names") == names)
        assert "a logical subscriber" in Report(start, *url).risk("replication")


@pytest.mark.slow
@on_backends("postgresql")
def test_a_wal_archiver_is_no_standby(start: Start, start_server: Launch) -> None:
    primary = start_server()
    source = f"host={HOST} port={primary.port} user={USER} password={PASSWORD} application_name=barman_receive_wal"
    start(program("pg_receivewal"), "-D", ".", "--synchronous", "-d", source)
    eventually(lambda: primary.sql("SELECT state FROM pg_stat_replication") == "streaming")
    assert Report(start, "--url", primary.url).status("replication") == "ok"
    primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'")
    primary.sql("SELECT pg_reload_conf()")
    eventually(lambda: primary.sql("SHOW synchronous_standby_names") == "*")
    assert "a WAL archiver" in Report(start, "--url", primary.url).risk("replication")


@pytest.mark.slow
@on_backends("mysql")
def test_mariadb_is_sound_with_flushed_logs_and_a_semisynchronous_replica(start: Start, start_server: Launch) -> None:
    primary = start_server("--log-bin=log", "--server-id=1", "--innodb-flush-log-at-trx-commit=1", "--binlog-ignore-db=unlogged")
    replica = start_server("--server-id=2", "--rpl-semi-sync-slave-enabled")
    url = ["--url", primary.url]
    log, position = primary.sql("SHOW MASTER STATUS").split()[:2]
    report = Report(start, *url)
    assert "sync_binlog" in report.risk("persistence") and report.status("replication") == "ok"
    primary.sql("SET GLOBAL sync_binlog = 1")
    source = f"master_host = '{HOST}', master_port = {primary.port}, master_user = '{USER}', master_password = '{PASSWORD}'"
    replica.sql(f"CHANGE MASTER TO {source}, master_log_file = '{log}', master_log_pos = {position}; START SLAVE")
    eventually(lambda: primary.sql("SHOW SLAVE HOSTS"))
    assert "replication is asynchronous" in Report(start, *url).risk("replication")
    primary.sql("SET GLOBAL rpl_semi_sync_master_enabled = 1")
    replica.sql("STOP SLAVE; START SLAVE")
    counters = ["Rpl_semi_sync_master_clients", "Slaves_connected"]
    eventually(lambda: all(primary.sql(f"SHOW STATUS LIKE '{name}'").split()[1] == "1" for name in counters))
    assert "after 10000 ms" in Report(start, *url).risk("replication")
    primary.sql("SET GLOBAL rpl_semi_sync_master_timeout = 3600000")
    assert Report(start, *url).checks("unknown") == {"replication"}
    primary.sql("GRANT REPLICATION CLIENT ON *.* TO app")
    assert Report(start, *url).checks("ok") == SQL | {"persistence"}
    primary.sql("CREATE DATABASE unlogged; GRANT ALL ON unlogged.* TO app")
    assert "leaves out unlogged" in Report(start, "--url", primary.url.replace("/shop", "/unlogged")).risk("replication")


@pytest.mark.slow
@on_backends("mysql")
def test_galera_has_no_fifo_order(start: Start, start_server: Launch) -> None:
    provider = shutil.copy(next(stores.PROGRAMS.glob("lib/**/libgalera_smm.so")), (galera := start_server()).folder)
    galera.kill()
    galera.server.options += ["--wsrep-on", f"--wsrep-provider={provider}", "--wsrep-cluster-address=gcomm://", "--binlog-format=ROW"]
    options = f"gmcast.listen_addr=tcp://{HOST}:{free_port()};gcache.size=8M"
    galera.server.options += [f"--wsrep-node-address={HOST}", f"--wsrep-provider-options={options}"]
    galera.start()
    report = Report(start, "--url", galera.url)
    assert (report.checks("risk"), report.status("replication")) == ({"fifo", "persistence"}, "ok"), report


@pytest.mark.slow
@on_backends("mysql-8.4")
def test_mysql_shows_its_replicas_only_with_a_privilege(start: Start, start_server: Launch) -> None:
    server = start_server()
    report = Report(start, "--url", server.url)
    assert (report.checks("ok"), report.checks("unknown")) == (SQL - {"replication"}, {"replication"}), report
    server.sql("GRANT REPLICATION SLAVE ON *.* TO app; SET GLOBAL sync_binlog = 1, GLOBAL innodb_flush_log_at_trx_commit = 1")
    assert Report(start, "--url", server.url).checks("ok") == SQL | {"persistence"}


@pytest.mark.slow
@on_backends("etcd")
def test_every_etcd_member_must_answer_and_have_a_fixed_version(start: Start, stack: contextlib.ExitStack) -> None:
    etcd = stack.enter_context(contextlib.closing(Etcd35("--bcrypt-cost=4", members=3)))
    assert Report(start, "--url", etcd.url).checks("ok") == COMMON | {"version", "members"}
    assert Report(start, "--url", f"etcd://{etcd.hosts[0]}").status("version") == "unknown"
    etcd.kill(follower := (etcd.leader() + 1) % 3)
    report = Report(start, "--url", etcd.url)
    assert report.risk("reachable").startswith(etcd.hosts[follower]) and report.status("version") == "unknown"
    etcd.start()
    etcd.add_users("s3cret")
    etcd.ctl("auth", "enable")
    report = Report(start, "--url", etcd.url.replace("//", "//app:s3cret@"))
    assert report.checks("ok") >= COMMON and not report.checks("risk") and "s3cret" not in repr(report.program), report


@pytest.mark.slow
@on_backends("etcd")
def test_the_hosts_of_an_etcd_url_must_form_one_cluster(start: Start, server: Any, start_server: Launch) -> None:
    first, second = (start_server(members=3).hosts[0] for _ in range(2))
    assert "2 different clusters" in Report(start, "--url", f"etcd://{first},{second}").risk("members")
    assert "no other member" in Report(start, "--url", f"etcd://{server.hosts[0]},{start_server().hosts[0]}", can_grant=False).risk("reachable")


@pytest.mark.slow
@on_backends("zookeeper")
def test_zookeeper_shows_its_connection_limit_only_if_allowed(start: Start, start_server: Launch) -> None:
    assert "of 3 in use" in Report(start, "--url", start_server("maxClientCnxns=3").url).risk("connections")
    server = start_server("4lw.commands.whitelist=srvr")
    report = Report(start, "--url", server.url)
    assert (report.checks("ok"), report.status("connections")) == (COMMON, "unknown"), report
    stopped = f"{HOST}:{free_port()}"
    assert Report(start, "--url", server.url.replace("@", f"@{stopped},")).risk("reachable").startswith(stopped)
