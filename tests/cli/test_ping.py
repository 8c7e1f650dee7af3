"""`quorlock ping`, on one server and on a quorum whose servers restart."""

import json
import re

import pytest
import quorlock
from bed import connect
from manual import pages
from programs import eventually

from .helpers import each_build, with_builds


@each_build
def test_ping_fails_without_a_majority(cli, bed, url):
    urls = ",".join([url, *bed.servers(2)])
    bed.ask("kill", 1)
    assert re.findall(": (up|down)", cli("ping", "--url", urls).exits().out) == ["up", "down", "up"]
    bed.ask("kill", 2)
    assert [server["role"] for server in json.loads(cli("--url", urls, "ping", "--json").exits(69).out)] == ["primary", None, None]


def test_ping_waits_until_no_server_is_guarded(cli, bed, url):
    quorum = ["--url", ",".join([url, *bed.servers(2)]), "--max-ttl", "3s"]
    assert "guard" not in cli("ping", "--unguarded", "--wait", "30s", *quorum).exits().out
    bed.ask("kill", 1)
    assert ": down" in cli("ping", "--unguarded", *quorum).exits(69).out
    waiting = cli("ping", "--unguarded", "--wait", "30s", *quorum)
    bed.ask("start", 1)
    assert "guard" not in waiting.exits().out
    assert int(re.search(r"uptime_in_seconds:(\d+)", bed.ask("cmd", 1, "INFO", "server"))[1]) > 3


def test_ping_sees_the_guard_of_a_single_url(cli):
    assert "is still guarded" in cli("ping", "--unguarded", "--max-ttl", "1h").exits(69).err


@with_builds("wheel")
def test_ping_and_doctor_agree_with_run_on_a_single_guarded_server(cli, run):
    guarded = ["--restart-guard=true", "--max-ttl=1h"]
    for command in ("ping", "doctor"):
        cli(command, *guarded).exits(69).expect("no lock can be granted: .*restart guard active")
    run("true", *guarded).exits(69)
    cli("ping").exits()
    cli("ping", "--restart-guard=true", "--max-ttl=1s", "--wait=1m").exits()


@pytest.mark.slow
def test_a_cluster_is_guarded_as_long_as_its_youngest_primary(bed, url):
    bed.ask("reset")
    cluster, node = bed.ask("cluster", 3), connect(bed.ask("url", 1))
    eventually(lambda: node.info()["uptime_in_seconds"] >= 6)
    bed.ask("kill", 1)
    bed.ask("start-with-data", 1)
    with quorlock.Client(cluster, restart_guard=True, max_ttl=100, drift=0) as client:
        eventually(lambda: client.ping()[0].guarded)
        for _ in range(30):
            assert client.ping(10)[0].guarded + node.info()["uptime_in_seconds"] > 100


def test_ping_fails_while_the_restart_guard_prevents_grants(cli, run, bed, url):
    quorum = ["--url", ",".join([url, *bed.servers(2)])]
    run("true", *quorum).exits()
    bed.ask("restart", 1)
    cli("ping", *quorum).exits()
    bed.ask("kill", 2)
    assert "no lock can be granted" in cli("ping", *quorum).exits(69).err
    run("true", *quorum).exits(69)


@with_builds("wheel")
@pytest.mark.parametrize(("setting", "cause"), [("maxmemory", "OOM"), ("min-replicas-to-write", "NOREPLICAS")])
def test_ping_fails_if_a_majority_rejects_writes(cli, bed, url, setting, cause):
    quorum = ["--url", ",".join([url, *bed.servers(2)])]
    cli("ping", *quorum).exits()
    bed.cmd(0, "SET", "lock:client:{ping-0}", "a concurrent ping")
    cli("ping").exits()
    bed.cmd(0, "CONFIG", "SET", setting, 1)
    assert cause in cli("ping").exits(69).err
    assert cause in cli("ping", "--unguarded", *quorum).exits(69).err
    assert [bool(server["grant_error"]) for server in json.loads(cli("ping", "--json", *quorum).exits().out)] == [True, False, False]
    bed.cmd(1, "CONFIG", "SET", setting, 1)
    cli("ping", *quorum).exits(69)


@with_builds("wheel")
@pytest.mark.parametrize(
    ("rules", "flags", "status"),
    [
        ("", "", 0),
        ("", "--exact-keys", 0),
        ("resetkeys ~lock:{orders/* ~lock:client:*", "", 0),
        ("resetkeys ~lock:{orders/*", "--prefix=orders/", 0),
        ("-eval -evalsha", "--unguarded --max-ttl=1s --wait=30s", 0),
        ("resetkeys ~other:*", "", 69),
        ("-set", "", 69),
        ("-pexpire", "", 69),
        ("-del", "", 69),
    ],
)
def test_ping_needs_the_permissions_for_locks_and_no_others(cli, bed, url, rules, flags, status):
    documented = pages.find("^ACL SETUSER locks .*")
    bed.cmd(0, *documented.split(), *rules.split())
    cli("ping", *flags.split(), "--url", url.replace("//", "//locks:secret@")).exits(status)
    assert status or not connect(url).keys("*ping-0}")


def test_ping_shows_that_a_user_may_not_run_info(cli, bed, url):
    assert json.loads(cli("ping", "--json").exits().out)[0]["warnings"] == []
    bed.cmd(0, "ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", "-@dangerous")
    as_app = url.replace("//", "//app:secret@")
    assert re.search("up, .*, warning: cannot detect restarts .*allow INFO$", cli("ping", "--url", as_app).exits().out)
    (warning,) = json.loads(cli("ping", "--json", "--url", as_app).exits().out)[0]["warnings"]
    with quorlock.Client(as_app) as client:
        assert client.ping(30)[0].warnings == (warning,)
