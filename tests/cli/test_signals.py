"""`quorlock run` forwards signals, and keeps the lock while the job cleans up."""

import signal
from pathlib import Path

import pytest
from programs import eventually
from quorlock import Client

from .helpers import AWAIT_GO, Start, await_renewal, each_build, interactive_shell, is_alive, state, write_script


@each_build
@pytest.mark.parametrize("name", ["TERM", "INT", "HUP", "USR1"])
def test_a_signal_is_forwarded_and_the_lock_is_kept_during_cleanup(run, client, name):
    job = run(f"trap 'echo cleaning; read _; exit 9' {name}; echo ready; while :; do sleep 0.05; done")
    job.expect("ready")
    job.process.send_signal(signal.Signals[f"SIG{name}"])
    job.expect("cleaning")
    assert client.inspect("job").held
    job.type("\n")
    job.exits(9)


def test_a_slow_shutdown_is_not_killed_and_workers_are_left_to_their_master(run: Start, client: Client, tmp_path: Path) -> None:
    write_script(tmp_path / "master", f"#!/bin/sh\ntrap 'echo draining; wait; exit' TERM; (echo ready; {AWAIT_GO}; echo finished) & wait\n")
    job = run("./master; echo unreachable", "--ttl=3s")
    job.expect("ready")
    job.process.terminate()
    job.expect("draining")
    for _ in range(3):
        await_renewal(client, 3)
    (tmp_path / "go").touch()
    assert repr(job.exits(-signal.SIGTERM)) == "ready\ndraining\nfinished\n"
    assert not client.inspect("job").held


def test_a_signal_ends_the_wait_for_background_processes(run: Start, client: Client) -> None:
    job = run("sleep 300 & echo pid $!", "--once=1h", terminal=True)
    pid = job.expect(r"pid (\d+).*until its background processes exit")[1]
    job.type("\x03")
    job.exits(-signal.SIGINT)
    assert not is_alive(pid)
    assert run("echo ran", "--once=1h").exits().out == "ran\n", "an interrupted job is not a success"


def test_ctrl_c_ends_a_prompt_that_cannot_reach_the_terminal(start: Start, build: Path, client: Client, tmp_path: Path) -> None:
    write_script(tmp_path / "job", "#!/bin/bash\ntimeout 1h sh -c 'echo pid $$; read _'\ntrue\n")
    shell = interactive_shell(start)
    shell.type(f"{build} run job -- ./job\n")
    pid = shell.expect(r"pid (\d+)\s")[1]
    eventually(lambda: state(pid) == "T")
    shell.type("\x03")
    shell.expect(r"pid \d+.*prompt>")
    assert not client.inspect("job").held
