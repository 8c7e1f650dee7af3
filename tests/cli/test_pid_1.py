"""The command as the first process of a container."""

import os
import signal
from pathlib import Path

import pytest
from programs import eventually
from quorlock import Client

from .helpers import AS_PID_1, Start, children, each_build, guard_of

pytestmark = pytest.mark.slow


@each_build
def test_a_standby_exits_on_sigterm(start: Start, build: Path, client: Client) -> None:
    with client.lock("job"):
        container = start(*AS_PID_1, build, "run", "job", "--wait=forever", "--", "echo", "ran")
        eventually(lambda: client.inspect("job").waiters)
        os.kill(children(container.process.pid)[0], signal.SIGTERM)
        assert container.exits(143).out == ""
        assert client.inspect("job").waiters == 0


@each_build
def test_run_reaps_orphans_and_forwards_sigterm(start: Start, build: Path, client: Client) -> None:
    container = start(*AS_PID_1, build, "run", "job", "--", "sh", "-c", "for i in $(seq 20); do (true &); done; echo ready; exec sleep 300")
    container.expect("ready")
    (init,) = children(container.process.pid)
    # What `docker exec` leaves behind becomes a child of PID 1 itself.
    as_user = ["--user", "--preserve-credentials"] if os.getuid() else []
    start("nsenter", f"--target={init}", *as_user, "--pid", "sh", "-c", "true &").exits()
    eventually(lambda: len(children(guard_of(init))) == 1 and len(children(init)) == 2)
    os.kill(init, signal.SIGTERM)
    container.exits(143)
    assert not client.inspect("job").held


def test_watch_exits_on_sigterm(start: Start, build: Path) -> None:
    container = start(*AS_PID_1, build, "watch", "job")
    container.expect("free")
    os.kill(children(container.process.pid)[0], signal.SIGTERM)
    container.exits(143)
