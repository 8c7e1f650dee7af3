"""Follows `doctor`'s advice as printed on a Redis server with an application's data, restarts it, and then causes the stated cost."""

import re

import pytest
import redis
from bed import connect
from databases import HOST, free_port
from doctor import Report, commands
from programs import eventually

CARTS = {f"cart:{number}": str(number) for number in range(100)}


class Server:
    """A server with a configuration file and the default snapshots, which those of the testbed lack."""

    def __init__(self, start, folder, settings):
        self.start, self.port = start, free_port()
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

    def doctor(self, *flags, **options):
        return Report(self.start, "--url", self.url, *flags, **options)

    def follow(self, fix):
        awaited = set(re.findall(r"(aof_\w+):(\w+)", fix))
        for command in commands(fix):
            self.app.execute_command(*command.split())
            if command.startswith("INFO"):
                eventually(lambda: awaited <= {(name, str(value)) for name, value in self.app.info("persistence").items()})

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
    _, (fix, cost) = server.doctor().remedies("persistence")
    assert "waits for the disk" in cost and "loses all its data" in cost
    server.follow(fix)
    server.restart()
    assert not server.doctor().checks("risk")


def test_noeviction_makes_a_full_server_reject_writes(launch):
    server = launch("maxmemory 8mb", "maxmemory-policy volatile-lru")
    (preferred, _), (fix, cost) = server.doctor().remedies("eviction")
    assert "own server" in preferred and "rejects locks and your application's writes" in cost
    server.follow(fix)
    server.restart()
    assert server.doctor().status("eviction") == "ok"
    server.app.setrange("page", 9 << 20, "x")
    with pytest.raises(redis.ResponseError, match="maxmemory"):
        server.app.set("order", 1)
    assert "raise maxmemory" in server.doctor(can_grant=False).remedies("test-lock")[0][0]


@pytest.mark.slow
def test_min_replicas_stops_writes_without_replicas(launch):
    primary = launch(replicas=2)
    _, (fix, cost) = primary.doctor().remedies("min-replicas")
    assert "your application's writes while fewer than N replicas" in cost
    for server in (primary, *primary.replicas):
        server.follow(fix.replace(" N`", " 1`"))
    primary.restart()
    primary.await_replicas(2)
    assert primary.doctor().status("min-replicas") == "ok"
    for replica in primary.replicas:
        replica.program.kill()
    primary.await_replicas(0)
    with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
        primary.app.set("order", 1)
    (preferred, _), (fix, _) = primary.doctor(can_grant=False).remedies("test-lock")
    assert "start the missing replica" in preferred
    primary.follow(fix)
    assert primary.doctor().status("test-lock") == "ok"


@pytest.mark.slow
def test_confirm_replicas_stops_only_locks_while_a_replica_is_down(launch):
    primary = launch(replicas=2)
    _, (fix, cost) = primary.doctor().remedies("replication")
    assert "confirm_replicas" in fix and "while a replica is down" in cost
    assert primary.doctor("--confirm-replicas=2").checks("risk") == {"persistence"}
    primary.replicas[0].program.kill()
    outage = primary.doctor("--confirm-replicas=2", can_grant=False)
    assert "1 of 2 replicas" in outage.risk("test-lock") and "start the missing replica" in outage.remedies("test-lock")[0][0]
    assert primary.app.set("order", 1)


def test_allowing_the_named_commands_and_raising_the_named_limit_removes_the_risks(launch):
    server = launch("maxclients 3", "user default on nopass ~* &* +@all -zrank -publish")
    report = server.doctor()
    server.app.execute_command("ACL", "SETUSER", "default", *(f"+{name}" for name in re.findall("[A-Z]+", report.risk("permissions"))))
    server.app.config_set(re.search(r"\((\w+)\)", report.risk("connections"))[1], 100)
    server.app.config_rewrite()
    server.restart()
    assert server.doctor().checks("risk") == {"persistence"}
