"""Follows `doctor`'s advice as printed on a Redis server while an application writes, then restarts it, and causes the stated cost."""

import contextlib
import re

import pytest
import redis
from bed import connect
from databases import HOST, free_port
from doctor import Application, Report, commands
from manual import pages
from programs import eventually

CARTS = {f"cart:{number}": str(number) for number in range(100)}


class Server:
    """A server with a configuration file and the default snapshots, which those of the testbed lack."""

    def __init__(self, start, folder, settings):
        self.start, self.port, self.orders = start, free_port(), []
        self.url, self.file = f"redis://{HOST}:{self.port}", folder / f"{self.port}/redis.conf"
        self.file.parent.mkdir()
        self.file.write_text("\n".join([f"bind {HOST}", f"port {self.port}", f"dir {self.file.parent}", "repl-diskless-sync-delay 0", *settings, ""]))
        self.launch()

    def launch(self):
        self.program = self.start("redis-server", self.file)
        self.program.expect("Ready to accept")
        self.app = connect(self.url)

    def restart(self):
        self.program.process.terminate()
        self.program.exits()
        self.launch()
        assert self.app.mget(*CARTS) == list(CARTS.values())
        assert list(map(int, self.app.lrange("orders", 0, -1))) == self.orders

    @contextlib.contextmanager
    def in_use(self):
        connection = connect(self.url)
        with Application(lambda number: connection.rpush("orders", number)) as application:
            yield application
        self.orders += application.written

    def doctor(self, *flags, **options):
        return Report(self.start, "--url", self.url, *flags, **options)

    def follow(self, fix, application=None):
        awaited = set(re.findall(r"(aof_\w+):(\w+)", fix))
        for command in commands(fix):
            self.app.execute_command(*command.split())
            if command.startswith("INFO"):
                eventually(lambda: awaited <= {(name, str(value)) for name, value in self.app.info("persistence").items()})
            if application:
                application.keeps_writing()

    def await_replicas(self, count):
        eventually(lambda: self.app.info()["connected_slaves"] == str(self.app.info()).count("'online'") == count)


@pytest.fixture
def launch(start, tmp_path):
    def launch(*settings, replicas=0):
        primary = Server(start, tmp_path, settings)
        primary.app.mset(CARTS)
        primary.restart()
        primary.replicas = [Server(start, tmp_path, [f"replicaof {HOST} {primary.port}"]) for _ in range(replicas)]
        primary.await_replicas(replicas)
        return primary

    return launch


@pytest.mark.parametrize("settings", [[], ["appendonly yes", "no-appendfsync-on-rewrite yes"]], ids=["default", "everysec"])
def test_turning_on_the_append_only_file_keeps_the_data(launch, settings):
    server = launch(*settings)
    with server.in_use() as application:
        _, (fix, cost) = server.doctor().remedies("persistence")
        assert "waits for the disk" in cost and "loses all its data" in cost
        server.follow(fix, application)
        assert not server.doctor().checks("risk")
    server.restart()
    assert not server.doctor().checks("risk")


def test_the_manual_has_the_same_steps_for_the_append_only_file(launch):
    _, (fix, _) = launch().doctor().remedies("persistence")
    steps = " ".join(re.findall(r"^\d\. .*", pages.page_with("1. Run `CONFIG SET appendonly yes`"), re.MULTILINE))
    assert [step for step in commands(steps) if step[0].isupper()] == commands(fix)


def test_noeviction_makes_a_full_server_reject_writes(launch):
    server = launch("maxmemory 8mb", "maxmemory-policy volatile-lru")
    with server.in_use() as application:
        (preferred, _), (fix, cost) = server.doctor().remedies("eviction")
        assert "own server" in preferred and "rejects locks and your application's writes" in cost
        server.follow(fix, application)
        assert server.doctor().status("eviction") == "ok"
    server.restart()
    assert server.doctor().status("eviction") == "ok"
    server.app.setrange("page", 9 << 20, "x")
    with pytest.raises(redis.ResponseError, match="maxmemory"):
        server.app.set("order", 1)
    assert "raise maxmemory" in server.doctor(can_grant=False).remedies("test-lock")[0][0]
    server.app.config_set("maxmemory", "64mb")
    with server.in_use():
        assert server.doctor().status("test-lock") == "ok"


@pytest.mark.slow
def test_the_restart_guard_stops_only_locks(launch):
    server, guard = launch(), ["--restart-guard=true", "--max-ttl=3s"]
    with server.in_use():
        fix, cost = server.doctor().remedies("persistence")[0]
        assert "restart_guard" in fix and "no new locks for max_ttl" in cost
        server.start("quorlock", "ping", "--url", server.url, "--wait=1m", "--unguarded", "--max-ttl=3s").exits()
        assert server.doctor(*guard, "--ttl=3s").status("persistence") == "ok"
    server.restart()
    with server.in_use():
        assert "restart guard active" in server.doctor("--restart-guard=true", "--max-ttl=1h", can_grant=False).risk("test-lock")


@pytest.mark.slow
def test_min_replicas_stops_writes_without_replicas(launch):
    primary = launch(replicas=2)
    with primary.in_use():
        (preferred, _), (state, cost) = primary.doctor().remedies("min-replicas")
        assert "confirm_replicas" in preferred and "Redis's manual" in state and "your application's writes while fewer replicas" in cost
        for server in (primary, *primary.replicas):
            server.app.config_set("min-replicas-to-write", 1)
        assert primary.doctor().status("min-replicas") == "ok"
    for replica in primary.replicas:
        replica.program.kill()
    primary.await_replicas(0)
    with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
        primary.app.set("order", 1)
    (preferred, _), (fix, _) = primary.doctor(can_grant=False).remedies("test-lock")
    assert "start the missing replica" in preferred
    primary.follow(fix)
    with primary.in_use():
        assert primary.doctor().status("test-lock") == "ok"
    primary.restart()


@pytest.mark.slow
def test_confirm_replicas_stops_only_locks_while_a_replica_is_down(launch):
    primary = launch(replicas=2)
    with primary.in_use():
        (preferred, _), _, (fix, cost) = primary.doctor("--confirm-replicas=0").remedies("replication")
        assert "leave confirm_replicas unset" in preferred and primary.doctor().status("replication") == "ok"
        assert "confirm_replicas" in fix and "while a replica is down" in cost
        assert primary.doctor("--confirm-replicas=2").checks("risk") == {"persistence"}
        primary.replicas[0].program.kill()
        outage = primary.doctor("--confirm-replicas=2", can_grant=False)
        (preferred, _), (fix, _) = outage.remedies("test-lock")
        assert "1 of 2 replicas" in outage.risk("test-lock") and "start the missing replica" in preferred and "lower confirm_replicas" in fix
        assert primary.doctor("--confirm-replicas=1").status("test-lock") == "ok"
    primary.restart()


def test_allowing_the_named_commands_and_raising_the_named_limit_removes_the_risks(launch):
    server = launch("maxclients 4", "user default on nopass ~* &* +@all -zrank -publish")
    with server.in_use():
        report = server.doctor()
        server.app.execute_command("ACL", "SETUSER", "default", *(f"+{name}" for name in re.findall("[A-Z]+", report.risk("permissions"))))
        server.app.config_set(re.search(r"\((\w+)\)", report.risk("connections"))[1], 100)
        server.app.config_rewrite()
        assert server.doctor().checks("risk") == {"persistence"}
    server.restart()
    assert server.doctor().checks("risk") == {"persistence"}
