"""`quorlock ping`, on one server and on a quorum whose servers restart."""

import json
import re

from .helpers import each_build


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


def test_ping_fails_while_the_restart_guard_prevents_grants(cli, run, bed, url):
    quorum = ["--url", ",".join([url, *bed.servers(2)])]
    run("true", *quorum).exits()
    bed.ask("restart", 1)
    cli("ping", *quorum).exits()
    bed.ask("kill", 2)
    assert "no lock can be granted" in cli("ping", *quorum).exits(69).err
    run("true", *quorum).exits(69)
