"""`quorlock status` and `quorlock watch`."""

import json
import os
import re
import time
from datetime import datetime

import pytest
import quorlock
from programs import eventually

from .helpers import each_build, with_builds


@each_build
def test_status_shows_holders_and_waiters(cli, run, client):
    assert cli("status", "job").exits().out == "job: free\n"
    with client.lock("job", label="a\x1b[2Jb") as lease, client.semaphore("job", 2, label="permit"), client.rw_lock("job").read():
        waiter = run("true", "--wait=1m")
        eventually(lambda: client.inspect("job").waiters)
        text = cli("status", "job").exits().out
        assert [line.split()[0] for line in text.splitlines()] == ["job:", "by", "since", "ends", "fence", "permit", "rw", "waits"]
        assert "\x1b" not in text + cli("status", "job", terminal=True, NO_COLOR="1").exits().out
        assert "\x1b[33mheld" in cli("status", "job", terminal=True, NO_COLOR=None, TERM="xterm").exits().out
        status = json.loads(cli("status", "job", "--json").exits().out)
        assert (status["fence"], status["holder"]["pid"], status["queue"][0]["pid"]) == (lease.fence, os.getpid(), waiter.process.pid)
        assert 0 <= time.time() - datetime.fromisoformat(status["since"]).timestamp() < 60


@pytest.mark.parametrize("exact", [False, True])
@pytest.mark.parametrize("url", ["servers 1", "servers 3", "cluster 3"])
def test_status_lists_the_locks_in_use(cli, bed, url, exact):
    urls = bed.ask(*url.split()).split()
    names = sorted(["o*/{tag}x", "o*/ü:fence", *(f"o*/{n}" for n in range(12))])
    with quorlock.Client(urls, prefix="[p]:", exact_keys=exact, server_timeout=2) as client:
        client.acquire("o*/released").release()
        with client.lock_all([*names[1:], "other"]), client.rw_lock(names[0]).write():
            env = {"QUORLOCK_URL": ", ".join(urls) + "\n", "QUORLOCK_EXACT_KEYS": str(exact)}
            listed = cli("status", "--prefix", "o*/", "--key-prefix", "[p]:", "--json", **env).exits()
    assert [lock["name"] for lock in json.loads(listed.out)] == names


@with_builds("wheel")
def test_the_summary_has_one_row_for_each_lock_with_the_busiest_first(cli, client, stack):
    assert cli("status", "--summary").exits().out.split() == ["LOCK", "WAITERS", "AGE", "HOLDER"]
    for lock in [*map(client.lock, ["old", "new\n", "busy", "hot"]), client.semaphore("pool", 2), client.semaphore("pool", 2)]:
        stack.enter_context(lock)
    for name in ("busy", "hot", "hot"):
        cli("run", name, "--wait=1m", "--", "true")
    eventually(lambda: client.inspect("busy").waiters + client.inspect("hot").waiters == 3)
    _, *rows = cli("status", "--summary").exits().out.splitlines()
    assert [row.split()[:2] for row in rows] == [["hot", "2"], ["busy", "1"], ["old", "0"], ["new\\n", "0"], ["pool", "0"]]
    assert re.fullmatch(rf"hot +2 +\d+s  \S+ pid {os.getpid()} \(python\)", rows[0]) and rows[-1].endswith("(python) and 1 more")
    assert len(cli("status", "--summary", "--prefix=h").exits().out.splitlines()) == 2


def test_status_scans_in_small_steps_and_reports_their_number(cli, bed):
    bed.cmd(0, "EVAL", "for i = 1, 20000 do redis.call('SET', i, i) end", 0)
    bed.ask("monitor", 0, "start")
    printed = int(cli("status").exits().expect(r"0 in use. Cost in commands: (\d+) to")[1])
    assert 30 < printed == sum(command[1] == "SCAN" for command in bed.commands(0))


@each_build
def test_watch_shows_each_change_and_survives_an_outage(cli, client, bed):
    watch = cli("watch", "job", "--json", QUORLOCK_URL=bed.ask("proxy", 0))
    watch.expect("false")
    with client.lock("job"):
        watch.expect("true")
        bed.ask("proxy-set", 0, "refuse")
        watch.expect("retrying")
    bed.ask("proxy-set", 0, "pass")
    watch.expect(r'true.*"held":false.*}\n')
    assert [json.loads(line)["held"] for line in watch.out.splitlines()] == [False, True, False]


@with_builds("wheel")
def test_status_reads_each_lock_with_one_command_and_many_concurrently(cli, client, bed):
    assert cli("status", "--json").exits().out == "[]\n"
    names, far = [f"orders/{number:03}" for number in range(300)], bed.ask("proxy", 0)
    bed.ask("proxy-set", 0, "delay=100")
    bed.cmd(0, "HSET", "lock:{orders/100a}", "not", "a lock")
    with client.lock_all(names):
        listed = cli("status", "--json", "--url", far).exits(77)
    assert [lock["name"] for lock in json.loads(listed.out)] == names
    reads, ms = map(int, listed.expect(r"(\d+) to read the locks; (\d+) ms").groups())
    assert reads < 310 and ms < 20_000, "one lock at a time would take 60 s"
