"""The command on a quorum whose servers restart."""

from cli_support import IDLE, build, cli, run  # noqa: F401

# ruff: noqa: F811


def test_a_job_with_a_long_ttl_runs_until_no_majority_confirms_it(run, bed, url):
    quorum = ["--url", ",".join([url, *bed.servers(2)]), "--max-ttl", "3s"]
    run("sleep 4", "--ttl", "10m", *quorum).ends()
    job = run(f"echo started; {IDLE}", "--ttl", "10m", *quorum)
    job.says("started")
    assert bed.ask("cmd", 0, "PTTL", "lock:{job}") > 500_000
    bed.ask("freeze", 1)
    bed.ask("freeze", 2)
    assert "stopping the job" in job.ends(76).err


def test_an_invalid_max_ttl_is_named(cli):
    assert 'QUORLOCK_MAX_TTL = "soon"' in cli("ping", QUORLOCK_MAX_TTL="soon").ends(64).err
