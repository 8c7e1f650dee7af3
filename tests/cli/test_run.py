"""`quorlock run`: what the command receives, the exit status, waiting and `--once`."""

import os
import signal
from pathlib import Path

import pytest
from bed import Bed, connect
from programs import eventually

from .helpers import BUILDS, Start, each_build, with_builds


@each_build
def test_the_command_gets_fence_name_and_streams_and_its_status_is_returned(run, client):
    job = run('echo "$QUORLOCK_NAME $QUORLOCK_FENCE"; read word; echo "$word" >&2; yes | head -0; exit 3')
    fence = int(job.expect(r"job (\d+)\n")[1])
    lock = client.inspect("job")
    assert (lock.fence, lock.holder.pid, lock.holder.label) == (fence, job.process.pid, "sh")
    job.type("typed\n")
    assert job.exits(3).err == "typed\n"
    assert not client.inspect("job").held


def test_arguments_are_not_interpreted(cli):
    assert cli("run", "a b; ü", "--", "printf", "%s|", "$HOME *", "--help", "").exits().out == "$HOME *|--help||"


@each_build
def test_each_failure_has_its_exit_status(cli, run, client, bed, url):
    assert "no-such-command" in cli("run", "job", "--", "no-such-command").exits(127).err
    cli("run", "job", "--wait=5", "--", "/").exits(126)
    run("kill -9 $$", "--wait=5").exits(137)
    with client.lock("job", label="nightly"):
        assert f'pid {os.getpid()} (python) "nightly"' in run("echo ran").exits(75).err
        assert repr(run("echo ran", "--skip").exits()) == ""
    assert "s3cret" not in run("echo ran", "--skip", QUORLOCK_URL=url.replace("//", "//nobody:s3cret@")).exits(77).err
    bed.ask("kill", 0)
    assert run("echo ran", "--skip").exits(69).out == ""


@each_build
def test_wait_queues_for_the_lock_and_sigint_cancels_it(run, client):
    with client.lock("job"):
        waiting, interrupted = run("echo ran", "--wait", " Forever"), run("echo ran", "--wait", "1H 30m")
        eventually(lambda: client.inspect("job").waiters == 2)
        interrupted.process.send_signal(signal.SIGINT)
        assert interrupted.exits(None).out == waiting.out == ""
    assert waiting.exits().out == "ran\n"


def test_wait_forever_survives_an_outage(run: Start, bed: Bed) -> None:
    proxy = bed.ask("proxy", 0)
    bed.ask("proxy-set", 0, "refuse")
    job = run("echo ran", "--wait=forever", "--ttl=2s", QUORLOCK_URL=proxy)
    job.expect("retrying")
    bed.ask("proxy-set", 0, "pass")
    assert job.exits().out == "ran\n"


@each_build
def test_once_runs_a_job_until_it_has_succeeded(run, url):
    run("exit 1", "--once").exits(1)
    machines = [run("echo ran; sleep 0.2", "--once=1h", "--skip") for _ in range(6)]
    assert "".join(repr(machine.exits()) for machine in machines) == "ran\n"
    assert "has run already" in run("exit 1", "--once").exits().err
    assert 3_400_000 < connect(url).pttl("lock:{job}:result") <= 3_599_800, "the period counts from the start of the job"


@with_builds("binary", "wheel")
def test_a_closed_stdin_stays_closed(start: Start, build: Path) -> None:
    start("sh", "-c", f"{build} run job -- test ! -e /proc/self/fd/0 <&-").exits()


@pytest.mark.slow
def test_the_npm_command_does_not_trace_the_environment(start: Start) -> None:
    # bash is the sh of Fedora and macOS, and inherits these options from a script that has exported them.
    job = start("env", "SHELLOPTS=errexit:nounset:xtrace", "bash", "--posix", BUILDS["npm"], "run", "job", "--", "echo", "ran").exits()
    assert job.out == "ran\n" and "QUORLOCK_LAUNCH_ENVIRON" not in job.err


def test_memory_warns_that_it_excludes_nobody(run: Start) -> None:
    job = run("echo ran", QUORLOCK_URL="memory://").exits()
    assert job.out == "ran\n" and "excludes nobody" in job.err
