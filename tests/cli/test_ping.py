"""The command on a quorum whose servers restart."""

import re

from cli_support import IDLE, build, cli, run  # noqa: F401

# ruff: noqa: F811


def test_a_job_with_a_long_ttl_runs_until_no_majority_confirms_it(run, bed, url):
    quorum = ["--url", ",".join([url, *bed.servers(2)]), "--max-ttl", "3s"]
    run("sleep 4", "--ttl", "10m", *quorum).ends()
    job = run(f"echo started; {IDLE}", "--ttl", "10m", *quorum)
    job.says("started")
    assert max(int(bed.ask("cmd", server, "PTTL", "lock:{job}")) for server in range(3)) > 500_000
    bed.ask("freeze", 1)
    bed.ask("freeze", 2)
    assert "stopping the job" in job.ends(76).err


def test_max_ttl_does_not_limit_a_job_on_one_server(run):
    run("true", QUORLOCK_MAX_TTL="10").ends()


def test_an_invalid_max_ttl_is_named(cli):
    assert 'QUORLOCK_MAX_TTL = "soon"' in cli("ping", QUORLOCK_MAX_TTL="soon").ends(64).err


def test_ping_waits_until_no_server_is_guarded(cli, bed, url):
    quorum = ["--url", ",".join([url, *bed.servers(2)]), "--max-ttl", "3s"]
    assert "guard" not in cli("ping", "--unguarded", "--wait", "30s", *quorum).ends().out
    bed.ask("kill", 1)
    assert ": down" in cli("ping", "--unguarded", *quorum).ends(69).out
    waiting = cli("ping", "--unguarded", "--wait", "30s", *quorum)
    bed.ask("start", 1)
    assert "guard" not in waiting.ends().out
    assert int(re.search(r"uptime_in_seconds:(\d+)", bed.ask("cmd", 1, "INFO", "server"))[1]) > 3


def test_ping_sees_the_guard_of_a_single_url(cli):
    assert "is still guarded" in cli("ping", "--unguarded", "--max-ttl", "1h").ends(69).err


def test_ping_fails_while_the_restart_guard_prevents_grants(cli, run, bed, url):
    quorum = ["--url", ",".join([url, *bed.servers(2)])]
    run("true", *quorum).ends()
    bed.ask("restart", 1)
    cli("ping", *quorum).ends()
    bed.ask("kill", 2)
    assert "no lock can be granted" in cli("ping", *quorum).ends(69).err
    run("true", *quorum).ends(69)
