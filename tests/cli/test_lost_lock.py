"""`quorlock run` stops the job when it loses the lock, and only then."""

import shlex
import signal

import pytest
from bed import Bed
from programs import eventually
from quorlock import Client

from .helpers import IDLE, Start, each_build, is_alive

CHILD_IGNORES_SIGTERM = "trap 'echo terminated' TERM; (trap '' TERM; exec sleep 300) & echo pid $!; while :; do wait; done"
"""A script whose own child ignores SIGTERM."""

IGNORES_SIGTERM = "trap '' TERM; echo pid $$; exec sleep 300"


@pytest.mark.parametrize("fault", ["cut off", "SIGKILL", "SIGSTOP"])
def test_the_whole_job_is_dead_before_the_next_holder_starts(run, client, bed, fault):
    job = run(CHILD_IGNORES_SIGTERM, "--ttl=8s", QUORLOCK_URL=bed.ask("proxy", 0))
    pid = job.expect(r"pid (\d+)\n")[1]
    eventually(lambda: client.inspect("job").remaining < 7)
    if fault == "cut off":
        bed.ask("proxy-set", 0, "refuse")
    else:
        job.process.send_signal(signal.Signals[fault])
    with client.lock("job"):
        assert not is_alive(pid)
    job.process.send_signal(signal.SIGCONT)
    job.exits(-9 if fault == "SIGKILL" else 76)
    assert fault != "cut off" or ("terminated" in job.out and "cannot be renewed: cannot connect" in job.err)


def test_a_short_outage_does_not_stop_the_job_and_a_break_does(run, client, bed):
    job = run("trap 'exit 0' TERM; echo ready; while :; do sleep 0.05; done", "--ttl=6", QUORLOCK_URL=bed.ask("proxy", 0))
    job.expect("ready")
    bed.ask("proxy-set", 0, "refuse")
    eventually(lambda: client.inspect("job").remaining < 3.9)
    bed.ask("proxy-set", 0, "pass")
    eventually(lambda: client.inspect("job").remaining > 5)
    assert all(line.startswith("quorlock: warning: cannot connect") for line in job.err.splitlines())
    client.break_lock("job")
    assert "broken, deleted or taken by another client" in job.exits(76).err


@each_build
def test_a_broken_lock_stops_every_descendant(run: Start, client: Client) -> None:
    cleans_up = shlex.quote(f"trap 'echo cleaned; exit' TERM; echo ready; {IDLE}")
    job = run(f"setsid sh -c {shlex.quote(IGNORES_SIGTERM)} & timeout 1h sh -c {cleans_up} & trap '' TERM; wait", "--ttl=6s")
    job.expect("ready")
    pid = job.expect(r"pid (\d+)\n")[1]
    client.break_lock("job")
    assert "cleaned" in job.exits(76).out
    assert not is_alive(pid)


def test_a_handoff_from_a_distant_server_does_not_look_like_an_expiring_lease(run: Start, client: Client, bed: Bed) -> None:
    proxy = bed.ask("proxy", 0)
    bed.ask("proxy-set", 0, "delay=100")
    with client.lock("job"):
        job = run("echo ready; read _", "--wait=forever", QUORLOCK_URL=proxy)
        eventually(lambda: client.inspect("job").waiters)
    job.expect("ready")
    job.type("\n")
    assert job.exits().err == ""


def test_a_job_with_a_long_ttl_runs_until_no_majority_confirms_it(run, bed, url):
    quorum = ["--url", ",".join([url, *bed.servers(2)]), "--max-ttl", "3s"]
    run("sleep 4", "--ttl", "10m", *quorum).exits()
    job = run(f"echo started; {IDLE}", "--ttl", "10m", *quorum)
    job.expect("started")
    assert max(int(bed.ask("cmd", server, "PTTL", "lock:{job}")) for server in range(3)) > 500_000
    bed.ask("freeze", 1)
    bed.ask("freeze", 2)
    assert "stopping the job" in job.exits(76).err
