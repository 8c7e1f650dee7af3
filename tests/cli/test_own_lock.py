"""A job that waits for the lock that its own `quorlock run` holds."""

import shlex
import sys
from pathlib import Path

import pytest
from programs import eventually
from quorlock import Client

from .helpers import AWAIT_GO, Start, with_builds

pytestmark = with_builds("wheel")


def python(code: str) -> str:
    start = "import os, quorlock; client = quorlock.Client(os.environ['QUORLOCK_URL'], server_timeout=10)"
    return shlex.join([sys.executable, "-c", f"{start}; {code}"])


@pytest.mark.parametrize("lock", ["lock('job')", "rw_lock('job').read()", "rw_lock('job').write()", "lock_all(['other', 'job'])"])
def test_a_wait_without_a_timeout_fails(run: Start, lock: str) -> None:
    assert "DeadlockError" in run(python(f"client.{lock}.acquire()")).exits(1).err


@pytest.mark.parametrize("flags", ["", "--skip", "--shared"])
def test_a_nested_run_that_would_wait_for_ever_fails(run: Start, build: Path, flags: str) -> None:
    assert "job that started this process" in run(f"{build} run job --wait forever {flags} -- true").exits(75).err


def test_other_names_and_permits_are_granted(run: Start) -> None:
    run(python("client.acquire('other').release(); client.semaphore('job', 1).acquire().release()")).exits()


def test_a_process_that_outlives_the_job_waits_as_usual(run: Start, start: Start, client: Client, url: str, tmp_path: Path) -> None:
    job = run(f"echo fence $QUORLOCK_FENCE; {AWAIT_GO}")
    inherited = {"QUORLOCK_URL": url, "QUORLOCK_NAME": "job", "QUORLOCK_FENCE": job.expect(r"fence (\d+)\n")[1]}
    with_timeout = start("sh", "-c", python("client.acquire('job', wait=600).release()"), **inherited)
    eventually(lambda: client.inspect("job").waiters == 1)
    (tmp_path / "go").touch()
    job.exits()
    with_timeout.exits()
    with client.lock("job"):
        without_timeout = start("sh", "-c", python("client.acquire('job').release()"), **inherited)
        eventually(lambda: client.inspect("job").waiters == 1)
    without_timeout.exits()
