"""Which descendants belong to a job, and so keep its lock and are stopped with it."""

import os
import shlex
import signal
import sys
from pathlib import Path

import pytest
from programs import eventually
from quorlock import Client

from .helpers import AWAIT_GO, WITHOUT_SUBREAPER, Start, await_renewal, denying, guard_of, interactive_shell, is_alive, write_script

DAEMONIZE = """
import os, sys
if os.fork() == 0:
    os.setsid()
    if os.fork() == 0:
        print(os.getpid(), flush=True)
        null = os.open(os.devnull, os.O_RDWR)
        output = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
        for source, target in ((null, 0), (output, 1), (output, 2)):
            os.dup2(source, target)
        exec(sys.argv[2])
"""


def test_the_lock_is_kept_until_a_shells_children_have_exited(run, client, tmp_path):
    inner = "trap 'echo cleaning; sleep 0.5; touch clean; exit' TERM; echo ready; while :; do sleep 0.05; done"
    job = run(f'sh -c "{inner}"; true')
    job.expect("ready")
    job.process.terminate()
    with client.lock("job"):
        assert (tmp_path / "clean").exists()


def test_a_killed_commands_descendants_in_other_sessions_are_killed(run: Start) -> None:
    job = run("setsid sh -c 'echo pid $$; exec sleep 300' & read _; kill -9 $$")
    pid = job.expect(r"pid (\d+)\n")[1]
    job.type("\n")
    job.exits(137)
    assert not is_alive(pid)


def test_a_job_that_keeps_forking_and_exiting_keeps_the_lock(run: Start, tmp_path: Path) -> None:
    write_script(tmp_path / "relay", '#!/bin/sh\nif [ "$1" = 200 ]; then touch finished; else ./relay $(($1 + 1)) & fi\n')
    run("setsid sleep 300 >/dev/null 2>&1 & ./relay 0").process.wait()
    assert (tmp_path / "finished").exists()


@pytest.mark.parametrize("streams", ["&", ">log 2>&1 &", ">/dev/null 2>&1 &", "<work >log 2>&1 &"])
def test_work_in_another_session_keeps_the_lock_after_resetting_its_signals(run: Start, client: Client, tmp_path: Path, streams: str) -> None:
    write_script(tmp_path / "work", f"#!/bin/sh\ntouch started; {AWAIT_GO}; touch finished\n")
    # This is what `su app -c 'node work.js &'` does.
    su = "LOGNAME=app setsid --wait sh -c"
    script = f"{su} 'env --default-signal ./work {streams}'; until [ -e started ]; do sleep 0.05; done; echo shell $$"
    job = run(script, "--ttl=6s")
    eventually(lambda: not is_alive(job.expect(r"shell (\d+)\n")[1]))
    await_renewal(client, 6)
    (tmp_path / "go").touch()
    run("test -e finished", "--wait=1m").exits()
    job.exits()


@pytest.mark.parametrize("signals", ["--default-signal", "--ignore-signal=INT,QUIT"], ids=["foreground", "background"])
def test_a_daemon_that_forks_twice_holds_nothing_however_quorlock_was_started(start: Start, build: Path, signals: str, tmp_path: Path) -> None:
    for output in (os.devnull, "log"):
        for work in ("os.execlp('sleep', 'sleep', '300')", "import time; time.sleep(300)"):
            job = start("env", signals, build, "run", "job", "--", sys.executable, "-c", DAEMONIZE, output, work)
            assert is_alive(job.exits().out.strip())
    flags = ["--start", "--background", f"--chdir={tmp_path}", "--make-pidfile", f"--pidfile={tmp_path}/pid", "--startas=/bin/sleep"]
    start("env", signals, build, "run", "job", "--", "/sbin/start-stop-daemon", *flags, "--", "300").exits()
    assert is_alive(eventually((tmp_path / "pid").read_text).strip())


def test_a_process_that_cannot_be_signalled_is_reported_and_keeps_the_lock(start: Start, build: Path, client: Client) -> None:
    words = ["run", "job", "--ttl=3s", "--max-time=10ms", "--kill-after=0", "--", "sh", "-c", "echo pid $$; read _"]
    job = start(*denying("kill"), build, *words)
    pid = job.expect(r"pid (\d+)\n")[1]
    job.expect(f"cannot signal process {pid}: permission denied")
    await_renewal(client, 3)
    client.break_lock("job")
    assert "still running" in job.exits(76).err


def test_killing_the_guard_spares_children_that_are_not_part_of_the_job(start: Start, build: Path) -> None:
    job = start("sh", "-c", f"sleep 300 >/dev/null 2>&1 & echo other $!; exec {build} run job -- sh -c 'sleep 300 & echo job $!; wait'")
    other, ours = job.expect(r"other (\d+)\njob (\d+)\n").groups()
    os.kill(guard_of(job.process.pid), signal.SIGKILL)
    assert "guard process" in job.exits(76).err
    assert is_alive(other) and not is_alive(ours)


def test_without_a_subreaper_the_job_is_its_process_group(start: Start, build: Path, client: Client, tmp_path: Path) -> None:
    job = start(*WITHOUT_SUBREAPER, build, "run", "job", "--", "sh", "-c", "sleep 300 & echo pids $$ $!")
    shell, background = job.expect(r"pids (\d+) (\d+)\n").groups()
    eventually(lambda: not is_alive(shell))
    assert client.inspect("job").held and "only the command's process group" in job.err
    job.process.kill()
    eventually(lambda: not is_alive(background))


def test_without_a_subreaper_the_job_gets_the_terminal(start: Start, build: Path, tmp_path: Path) -> None:
    step = shlex.join([*WITHOUT_SUBREAPER, str(build), "run", "job", "--", "timeout", "--foreground", "1h", "sed", "-u", "s/x/y/"])
    write_script(tmp_path / "steps", f"#!/bin/bash\n{step}\necho continued\n")
    shell = interactive_shell(start)
    shell.type("./steps\nx1\n")
    shell.expect("y1")
    shell.type("\x03")
    assert "continued" not in shell.expect("y1.*prompt>")[0]
    write_script(tmp_path / "steps", f"#!/bin/bash\n{step.replace('timeout --foreground 1h ', '')}\n")
    shell.type("./steps\nx2\n")
    shell.expect("y2")
    shell.type("\x1a")
    shell.expect("Stopped.*prompt>")
    shell.type("fg\nx3\n")
    shell.expect("y3")
