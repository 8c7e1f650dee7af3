"""`quorlock doctor` on Redis: each check with and without its risk, and the command's output and exit status."""

import contextlib
import json
import os
import re
import socket
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from bed import Bed, connect
from doctor import AN_HOUR_AHEAD, Report, commands, slow_clock
from manual import pages
from programs import eventually
from protocol_proxy import Link, ProtocolProxy

from .helpers import Start, each_build

DURABLE = ["--appendonly", "yes", "--appendfsync", "always"]
SINGLE_SERVER_CHECKS = {"reachable", "test-lock", "permissions", "restart-detection", "eviction", "persistence", "replication", "min-replicas"}
SINGLE_SERVER_CHECKS |= {"fifo", "connections", "clock", "latency"}


def documented_user(bed: Bed, url: str, *rules: str) -> list[str]:
    """Creates the manual's least-privilege user on server 0, and returns the flags that use it."""
    documented = pages.find("^ACL SETUSER locks (.*)")
    bed.cmd(0, "ACL", "SETUSER", "locks", "reset", *documented.split(), *rules)
    return ["--url", url.replace("//", "//locks:secret@")]


def port(url: str) -> str:
    return url.rpartition(":")[2]


@each_build
def test_a_default_server_has_one_risk_which_can_be_accepted(cli: Start) -> None:
    failed = cli("doctor", "--server-timeout=1m").exits(1)
    assert re.match(r"RISK +persistence +appendonly is no\n +Effect: .*second holder\n +Fencing covers .*\n +Fix: set restart_guard", failed.out)
    assert re.findall(r"^ +(\w+):", failed.out, re.MULTILINE) == ["Effect", "Fix", "Cost", "Or", "Cost"]
    assert re.findall(r"^\w+", failed.out, re.MULTILINE) == ["RISK"] + ["ok"] * (len(SINGLE_SERVER_CHECKS) - 1)
    assert failed.err.endswith("--accept persistence\n")
    cli("doctor", "--accept", "eviction").exits(1)
    accepted = cli("doctor", "--accept", "eviction,persistence", "--accept=latency").exits(0)
    assert accepted.out.startswith("accepted persistence") and not accepted.err


def test_a_terminal_gets_the_same_words_within_its_width(start: Start) -> None:
    piped = start("quorlock", "doctor", "--server-timeout=1m").exits(1).out.partition("\nok ")[0]
    for width in (60, 100):
        script = f"stty cols {width}; quorlock doctor --server-timeout=1m 2>/dev/null"
        shown = start("sh", "-c", script, terminal=True, NO_COLOR="1").exits(1).out
        assert width - 10 < max(map(len, shown.splitlines())) <= width < max(map(len, piped.splitlines()))
        assert shown.partition("\nok ")[0].split() == piped.split() and commands(shown) == commands(piped)


def test_the_hint_keeps_the_accepted_checks_and_their_names_may_have_spaces(start: Start) -> None:
    doctor = ["quorlock", "doctor", "--server-timeout=1m", "--accept"]
    failed = start(*doctor, "fifo").exits(1)
    assert failed.err.endswith("--accept fifo,persistence\n")
    start(*doctor, "fifo, persistence").exits(0)


def test_strict_fails_for_an_unknown_check_unless_it_is_accepted(start: Start, bed: Bed) -> None:
    doctor = ["quorlock", "doctor", "--server-timeout=1m", "--url", bed.server(*DURABLE, "--rename-command", "CONFIG", "")]
    assert start(*doctor).exits(0).out.endswith("\n1 check is unknown\n")
    assert start(*doctor, "--strict").exits(1).err.endswith("--accept persistence\n")
    start(*doctor, "--strict", "--accept=persistence").exits(0)


def test_a_guarded_server_grants_no_locks_and_the_ttl_must_fit_max_ttl(start: Start) -> None:
    report = Report(start, "--restart-guard=true", "--max-ttl=1h", "--accept=test-lock", can_grant=False)
    assert "restart guard active" in report.risk("test-lock") and "restart guard active" in report.program.err
    assert "must not exceed max_ttl" in start("quorlock", "doctor", "--restart-guard=true", "--max-ttl=2s", "--ttl=30s").exits(64).err


def test_a_busy_server_is_not_blamed_on_a_pooler(start: Start, bed: Bed, url: str) -> None:
    bed.cmd(0, "CONFIG", "SET", "lua-time-limit", 1)
    cli = ["redis-cli", "-p", port(url)]
    start(*cli, "EVAL", "while true do end", "0")
    eventually(lambda: "BUSY" in start(*cli, "PING").exits(None).out)
    try:
        report = Report(start, can_grant=False)
    finally:
        start(*cli, "SCRIPT", "KILL").exits()
    assert report.checks("risk") == {"reachable"} and "BUSY" in report.program.err, report


def test_a_wrong_list_of_servers_is_reported_and_not_stored(start: Start, bed: Bed, url: str) -> None:
    a, b, c, d = [url, *bed.servers(3)]
    right, wrong = ["--url", f"{a},{b},{c}"], ["--url", f"{a},{b},{d}"]

    def lists() -> list[Any]:
        return [connect(server).get("lock:client:servers:3") for server in (a, b, c, d)]

    assert Report(start, *wrong).status("members") == "ok" and lists() == [None] * 4
    eventually(lambda: start("quorlock", "ping", *right).exits() and all(len((it or "").split()) == 5 for it in lists()[:3]))
    stored = lists()
    assert "other servers" in Report(start, *wrong).risk("members")
    assert lists() == stored
    assert Report(start, *right).status("members") == "ok"


def test_bad_arguments_are_usage_errors_and_the_manual_has_every_check(start: Start) -> None:
    message = start("quorlock", "doctor", "--accept", "evictions").exits(64).err
    assert "'evictions'" in message and "--accept" in message
    names = re.findall(r"possible values: (.*)\]", message)[0].split(", ")
    assert names == re.findall(r"^\| `([a-z][a-z-]+)` \|", pages.page_with("\n| `persistence` |"), re.MULTILINE)
    for flag, value in [("--ttl", "0"), ("--server-timeout", "soon")]:
        assert f"'{value}' for '{flag}" in start("quorlock", "doctor", flag, value).exits(64).err


def test_one_durable_server_is_sound(start: Start, bed: Bed) -> None:
    durable = bed.server(*DURABLE)
    report = Report(start, "--url", durable)
    assert report.checks("ok") == SINGLE_SERVER_CHECKS and report.program.process.returncode == 0, report
    bed.cmd(1, "CONFIG", "SET", "no-appendfsync-on-rewrite", "yes")
    assert "no-appendfsync-on-rewrite" in Report(start, "--url", durable).risk("persistence")
    bed.cmd(1, "CONFIG", "SET", "appendfsync", "everysec")
    assert "everysec" in Report(start, "--url", durable).risk("persistence")


def test_a_setting_that_needs_config_is_unknown_without_it(start: Start, bed: Bed) -> None:
    report = Report(start, "--url", bed.server(*DURABLE, "--rename-command", "CONFIG", ""))
    assert (report.checks("unknown"), report.checks("risk")) == ({"persistence"}, set()), report
    assert "cannot read appendfsync: unknown command" in repr(report)


def test_it_changes_nothing_and_names_only_its_own_keys(start: Start, bed: Bed, url: str) -> None:
    bed.cmd(0, "CONFIG", "SET", "appendonly", "yes")
    bed.ask("monitor", 0, "start")
    Report(start)
    commands = [[word.lower() for word in command[1:]] for command in bed.commands(0)]
    assert not {"scan", "keys", "acl", "debug"} & {command[0] for command in commands}
    assert all(command[1] == "get" for command in commands if command[0] == "config")
    names = {word for command in commands for word in command[1:] if word.startswith("lock:") and word != "lock:"}
    assert names and all(re.match(r"lock:({?client:|wake:|demoted)", name) for name in names), names
    (left,) = connect(url).keys()
    assert "ping-0" in left and connect(url).ttl(left) > 0


def test_eviction_is_the_risk_that_ping_warns_of(start: Start, bed: Bed) -> None:
    bed.cmd(0, "CONFIG", "SET", "maxmemory-policy", "volatile-lru")
    assert Report(start).status("eviction") == "ok"
    bed.cmd(0, "CONFIG", "SET", "maxmemory", "1gb")
    (finding,) = (finding for finding in Report(start).findings if finding["check"] == "eviction")
    assert "volatile-lru" in finding["detail"]
    (warning,) = json.loads(start("quorlock", "ping", "--json").exits().out)[0]["warnings"]
    assert warning.startswith(f"{finding['effect']}: {finding['fix']}") and "reject all writes" in warning


def test_accepting_a_policy_that_is_refused_is_not_offered(start: Start, bed: Bed) -> None:
    bed.cmd(0, "CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")
    bed.cmd(0, "CONFIG", "SET", "maxmemory", "1gb")
    refused = start("quorlock", "doctor").exits(69)
    assert "refuses all locks" in refused.out and "--accept eviction" not in refused.out + refused.err
    assert "--accept eviction" in start("quorlock", "doctor", "--restart-guard=false").exits(1).out


def test_a_replica_that_the_client_never_awaits_is_unknown(start: Start, bed: Bed, url: str) -> None:
    """The server lists a follower without a port, as Redis Enterprise lists its replicas."""
    bed.cmd(0, "CONFIG", "SET", "repl-diskless-sync-delay", 0)
    with socket.create_connection(("127.0.0.1", int(port(url)))) as follower:
        follower.sendall(b"PSYNC ? -1\r\n")
        eventually(lambda: "state=online" in bed.cmd(0, "INFO", "replication"))
        report = Report(start)
    assert report.status("replication") == "unknown" and "waits for 0 of 1 replicas" in repr(report), report


def test_the_documented_user_is_enough_and_its_password_is_not_shown(start: Start, bed: Bed, url: str) -> None:
    report = Report(start, *documented_user(bed, url))
    assert report.checks("ok") == SINGLE_SERVER_CHECKS - {"persistence"}, report
    limited = Report(start, "--prefix=orders/", *documented_user(bed, url, "resetkeys", "~lock:{orders/*"))
    assert limited.checks("risk") == {"persistence"}, limited
    wrong = Report(start, "--url", url.replace("//", "//locks:secret2@"), can_grant=False)
    assert "wrong user or password" in wrong.risk("reachable") and wrong.checks("risk") == {"reachable"} and not wrong.checks("ok"), wrong
    assert "wrong user or password" in wrong.program.err and "start it" not in wrong.program.out
    assert "secret" not in f"{report.program}{limited.program}{wrong.program}"


@pytest.mark.slow
def test_each_missing_permission_is_named(start: Start, bed: Bed, url: str) -> None:
    for command in ["zadd", "zrem", "zrange", "zscore", "zrank", "zcard", "exists", "type", "pttl", "publish", "pubsub"]:
        flags = documented_user(bed, url, f"-{command}")
        can_grant = start("quorlock", "ping", *flags).exits(None).process.returncode == 0
        assert re.search(f"denied: {command.upper()}( NUMSUB)?$", Report(start, *flags, can_grant=can_grant).risk("permissions"))
    assert Report(start, *documented_user(bed, url, "-publish")).status("fifo") == "unknown"
    assert "subscribe" in Report(start, *documented_user(bed, url, "-subscribe")).risk("fifo").lower()
    assert Report(start, *documented_user(bed, url, "-set"), can_grant=False).risk("test-lock")


def test_without_info_no_setting_is_ok(start: Start, bed: Bed, url: str) -> None:
    report = Report(start, *documented_user(bed, url, "-info"))
    assert report.checks("risk") == {"restart-detection"}, report
    assert report.checks("unknown") == {"eviction", "persistence", "replication", "min-replicas", "connections"}, report


def test_an_acl_may_allow_only_sections_of_info(start: Start, bed: Bed, url: str) -> None:
    assert Report(start, *documented_user(bed, url, "-info", "+info|default")).status("eviction") == "ok"


def test_a_proxy_without_push_messages_breaks_fifo_order(start: Start, bed: Bed) -> None:
    assert "RESP3" in Report(start, "--url", bed.ask("fake", 0)).risk("fifo")


class DropsMessages(ProtocolProxy):
    def on_reply(self, link: Link, message: bytes) -> None:
        link.client.sendall(re.sub(rb">3\r\n\$7\r\nmessage\r\n(.*\r\n){4}", b"", message))


class ReportsElastiCache(ProtocolProxy):
    def on_reply(self, link: Link, message: bytes) -> None:
        link.client.sendall(re.sub(rb"\nos:.*\narch_bits:64", lambda found: b"\nos:Amazon ElastiCache".ljust(len(found[0])), message))


def test_elasticache_is_not_told_to_turn_on_appendonly(start: Start, url: str) -> None:
    server: Any = SimpleNamespace(url=url, port=int(port(url)))
    with contextlib.closing(ReportsElastiCache(server)) as proxy:
        assert [fix for fix, _ in Report(start, "--url", proxy.url).remedies("persistence")] == ["set restart_guard in all clients"]


@pytest.mark.slow
def test_messages_that_do_not_arrive_break_fifo_order(start: Start, url: str) -> None:
    server: Any = SimpleNamespace(url=url, port=int(port(url)))
    with contextlib.closing(DropsMessages(server)) as proxy:
        assert "delivers no messages" in Report(start, "--url", proxy.url).risk("fifo")


def test_a_nearly_full_connection_limit_is_a_risk(start: Start, bed: Bed) -> None:
    bed.cmd(0, "CONFIG", "SET", "maxclients", 3)
    assert "of 3 in use (maxclients)" in Report(start).risk("connections")


def test_the_round_trip_is_compared_with_the_timeout_and_the_ttl(start: Start, bed: Bed) -> None:
    distant = ["--url", bed.ask("proxy", 0)]
    bed.ask("proxy-set", 0, "delay=10")
    assert Report(start, *distant).status("latency") == "ok"
    assert "timeout of 50ms" in Report(start, *distant, "--server-timeout=50ms").risk("latency")
    assert "TTL of 200ms" in Report(start, *distant, "--ttl=200ms").risk("latency")


def test_memory_excludes_no_other_process(start: Start) -> None:
    assert "inside this process" in Report(start, "--url", "memory://").risk("persistence")


def test_a_quorum_on_one_host_or_one_server_is_not_independent(start: Start, bed: Bed, url: str) -> None:
    urls = [url, *bed.servers(2)]
    report = Report(start, "--url", ",".join(urls))
    assert (report.checks("risk"), report.checks("unknown")) == ({"independence"}, set()), report
    assert "on the same host" in report.risk("independence")
    assert Report(start, "--url", ",".join(urls), "--restart-guard=false").risk("persistence").count("appendonly is no") == 3
    assert "the same server" in Report(start, "--url", ",".join([*urls, bed.ask("proxy", 0)])).risk("independence")
    bed.ask("kill", 2)
    assert port(urls[2]) in Report(start, "--url", ",".join(urls)).risk("reachable")
    printed = start("quorlock", "doctor", "--url", ",".join(urls)).exits(1).out
    assert re.findall(r"^unknown +(.*?) +127.0.0.1:(\d+)", printed, re.MULTILINE) == [("other checks", port(urls[2]))]
    assert len(printed.splitlines()) <= 24


SEPARATE_HOSTS = """
import fcntl, socket, struct, subprocess, sys
SET_FLAGS, SET_ADDRESS, UP, hosts = 0x8914, 0x8916, 1, ["192.0.2.1", "192.0.2.2", "192.0.2.3"]
with socket.socket() as control:
    fcntl.ioctl(control, SET_FLAGS, struct.pack("16sH22x", b"lo", UP))
    for host in hosts:
        fcntl.ioctl(control, SET_ADDRESS, struct.pack("16sH2x4s16x", b"lo:" + host[-1].encode(), socket.AF_INET, socket.inet_aton(host)))
for host in hosts:
    subprocess.Popen(["redis-server", "--bind", host, "--protected-mode", "no", "--save", ""], stdout=subprocess.DEVNULL)
urls = ["--url", ",".join(f"redis://{host}" for host in hosts)]
for host in hosts:
    subprocess.run(["quorlock", "ping", "--wait=1m", "--url", f"redis://{host}"], stdout=subprocess.DEVNULL, check=True)
sys.exit(subprocess.run([*sys.argv[1:], *urls]).returncode)
"""


@pytest.mark.slow
def test_a_quorum_on_three_addresses_is_sound(start: Start) -> None:
    """The addresses belong to the loopback interface of a network namespace that has no other."""
    isolated = ["unshare", *(["--map-root-user"] if os.getuid() else []), "--net", "--pid", "--fork", "--kill-child"]
    report = Report(lambda *words: start(*isolated, sys.executable, "-c", SEPARATE_HOSTS, *words))
    assert report.checks("ok") == SINGLE_SERVER_CHECKS | {"independence", "members"}, report


def test_a_clock_offset_is_a_risk(start: Start, tmp_path: Path) -> None:
    assert re.search(AN_HOUR_AHEAD, Report(start, LD_PRELOAD=slow_clock(tmp_path)).risk("clock"))


@pytest.mark.slow
def test_it_ends_if_a_server_hangs(start: Start, bed: Bed, url: str) -> None:
    urls = [url, *bed.servers(2)]
    bed.ask("freeze", 0)
    report = Report(start, "--accept", "reachable", can_grant=False)
    assert report.checks("unknown") == SINGLE_SERVER_CHECKS - {"reachable"} and not report.checks("ok"), report
    assert port(url) in Report(start, "--url", ",".join(urls)).risk("reachable")


@pytest.mark.slow
def test_replicas_need_confirmation_or_the_guard(start: Start, bed: Bed, url: str) -> None:
    bed.cmd(0, "CONFIG", "SET", "repl-diskless-sync-delay", 0)
    replica, _ = bed.servers(2, "--replicaof", "127.0.0.1", port(url))
    eventually(lambda: bed.cmd(0, "INFO", "replication").count("state=online") == 2)

    def statuses(*flags: str, ttl: str = "1m") -> tuple[str | None, ...]:
        start("quorlock", "ping", "--wait=1m", *flags).exits()
        return tuple(map(Report(start, *flags, f"--ttl={ttl}").status, ["replication", "min-replicas", "persistence"]))

    assert statuses() == ("ok", "risk", "risk")
    assert statuses("--confirm-replicas=0") == statuses("--confirm-replicas=1") == ("risk", "risk", "risk")
    assert statuses("--confirm-replicas=2") == ("ok", "ok", "risk")
    start("quorlock", "ping", "--wait=1m", "--unguarded", "--max-ttl=3s").exits()
    assert statuses("--restart-guard=true", "--max-ttl=3s", ttl="3s") == ("ok", "risk", "ok")
    bed.cmd(0, "CONFIG", "SET", "min-replicas-to-write", 1)
    assert statuses() == ("ok", "ok", "risk")
    assert "replica" in Report(start, "--url", replica, can_grant=False).risk("test-lock")

    assert Report(start, *documented_user(bed, url)).status("min-replicas") == "unknown"
    assert Report(start, *documented_user(bed, url, "+config|get")).status("min-replicas") == "ok"
    bed.cmd(0, "CONFIG", "SET", "min-replicas-max-lag", 3600)
    assert "min-replicas-max-lag is 3600" in Report(start).risk("min-replicas")
    bed.cmd(0, "CONFIG", "SET", "min-replicas-max-lag", 10)
    bed.server("--replicaof", "127.0.0.1", port(url))
    eventually(lambda: bed.cmd(0, "INFO", "replication").count("state=online") == 3)
    assert "is 1 of 3" in Report(start).risk("min-replicas")
    bed.cmd(0, "CONFIG", "SET", "min-replicas-to-write", 2)
    assert statuses() == ("ok", "ok", "risk")


@pytest.mark.slow
def test_a_replica_that_is_down_counts_while_a_sentinel_knows_it(start: Start, bed: Bed, url: str) -> None:
    bed.ask("reset")
    sentinels = bed.ask("sentinels", 3)
    sentinel = connect("redis://" + re.findall(r"127.0.0.1:\d+", sentinels)[0])
    known = sentinel.info()["master0"]
    extra = connect(bed.server("--replicaof", *known["address"].split(":")))
    eventually(lambda: sentinel.info()["master0"]["slaves"] == known["slaves"] + 1)
    extra.shutdown(nosave=True)
    report = Report(start, "--url", sentinels, f"--confirm-replicas={known['slaves']}")
    assert f"the number of replicas is {known['slaves'] + 1}" in report.risk("replication")


@pytest.mark.slow
def test_sentinels_must_all_answer_and_agree(start: Start, bed: Bed, url: str) -> None:
    bed.ask("reset")
    all_three = bed.ask("sentinels", 3)
    hosts = re.findall(r"127.0.0.1:\d+", all_three)
    only_first = f"redis+sentinel://{hosts[0]}/mymaster"
    report = Report(start, "--url", only_first)
    assert report.checks("risk") == {"persistence"} and "3 of 3 report" in repr(report), report
    assert report.status("sentinels") == "ok"

    first, last = (connect(f"redis://{host}") for host in hosts[::2])
    first.execute_command("ACL", "SETUSER", "default", "-sentinel|master")
    report = Report(start, "--url", only_first)
    assert report.status("sentinels") == "unknown" and "epoch" in report.risk("restart-detection"), report
    first.execute_command("ACL", "SETUSER", "default", "+@all")

    last.execute_command("SENTINEL", "REMOVE", "mymaster")
    assert f'{hosts[2]} does not know "mymaster"' in Report(start, "--url", only_first).risk("sentinels")
    other = port(bed.server())
    last.execute_command("SENTINEL", "MONITOR", "mymaster", "127.0.0.1", other, 2)
    assert f"{hosts[2]} reports 127.0.0.1:{other}" in Report(start, "--url", all_three).risk("sentinels")
    last.shutdown()
    assert re.search(f"{hosts[2]}: .*refused", Report(start, "--url", all_three).risk("sentinels"))


def notes(start: Start, url: str, *flags: str) -> list[str]:
    """The lines from the note to the end of a report that accepts every risk of a default server."""
    accept = "--accept=persistence,replication,min-replicas,restart-detection,fifo,latency"
    return re.findall("^Note: .*", start("quorlock", "doctor", "--url", url, accept, *flags).exits(0).out, re.MULTILINE | re.DOTALL)


@pytest.mark.slow
def test_a_note_has_the_ttl_that_outlasts_the_slowest_sentinel(start: Start, bed: Bed, url: str) -> None:
    assert notes(start, url) == []
    hosts = re.findall(r"127.0.0.1:\d+", bed.ask("watch", 0, 3))
    only_first = f"redis+sentinel://{hosts[0]}/mymaster"
    bed.cmd(3, "SENTINEL", "SET", "mymaster", "down-after-milliseconds", 50_000)
    (note,) = notes(start, only_first, "--strict")
    assert re.fullmatch(r"Note: .* about 50 s \(down-after-milliseconds is 50000\), .* TTL of 90 s .*\n", note)
    assert "down-after" not in Report(start, "--url", only_first).program.out
    for sentinel in (1, 2, 3):
        bed.cmd(sentinel, "ACL", "SETUSER", "default", "-sentinel|master")
    assert notes(start, only_first) == []


@pytest.mark.slow
@pytest.mark.parametrize("settings", [[], ["--rename-command", "HELLO", ""]], ids=["resp3", "resp2"])
def test_a_note_has_the_ttl_that_outlasts_the_slowest_cluster_node(start: Start, bed: Bed, settings: list[str]) -> None:
    bed.ask("reset")
    cluster = bed.ask("cluster", 3, *settings)
    bed.cmd(2, "CONFIG", "SET", "cluster-node-timeout", 20_000)
    (note,) = notes(start, cluster, "--strict")
    assert re.fullmatch(r"Note: .* about 30 s \(cluster-node-timeout is 20000\), .* TTL of 60 s .*\n", note)
    for node in range(3):
        bed.cmd(node, "ACL", "SETUSER", "default", "-config")
    assert notes(start, cluster, "--strict") == []


@pytest.mark.slow
def test_every_primary_of_a_cluster_is_examined(start: Start, bed: Bed, url: str) -> None:
    bed.ask("reset")
    cluster = ["--url", bed.ask("cluster", 3, *DURABLE)]
    report = Report(start, *cluster)
    assert report.checks("ok") == SINGLE_SERVER_CHECKS and report.program.process.returncode == 0, report
    assert len({finding["server"] for finding in report.findings if finding["check"] == "eviction"}) == 3
    bed.cmd(2, "CONFIG", "SET", "maxmemory", "1gb")
    bed.cmd(2, "CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    assert Report(start, *cluster).risk("eviction") == f"127.0.0.1:{port(bed.ask('url', 2))}: maxmemory-policy is allkeys-lru"
    assert Report(start, *cluster, "--prefix={one-slot}").status("test-lock") == "unknown"
    bed.cmd(2, "CONFIG", "SET", "maxmemory-policy", "noeviction")
    for node in range(3):
        bed.cmd(node, "CONFIG", "SET", "maxmemory", 1)
        (full,) = Report(start, *cluster, can_grant=False).risk("test-lock").splitlines()
        assert full.startswith(f"127.0.0.1:{port(bed.ask('url', node))}: ")
        bed.cmd(node, "CONFIG", "SET", "maxmemory", 0)
    for node in range(3):
        bed.cmd(node, "ACL", "SETUSER", "blind", "on", ">secret", "~*", "&*", "+@all", "-cluster|slots")
    assert Report(start, "--url", cluster[1].replace("//", "//blind:secret@")).status("reachable") == "unknown"
    bed.ask("freeze", 1)
    (frozen,) = Report(start, *cluster, can_grant=False).risk("reachable").splitlines()
    assert frozen.startswith(f"127.0.0.1:{port(bed.ask('url', 1))}: ")
    assert len(re.findall("^unknown", start("quorlock", "doctor", *cluster).exits(69).out, re.MULTILINE)) <= 3
