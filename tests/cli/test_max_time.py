"""`quorlock run --max-time` and `--kill-after`."""

import os
from pathlib import Path

from quorlock import Client

from .helpers import Start, each_build


@each_build
def test_max_time_sends_sigterm(run: Start, client: Client) -> None:
    run("exit 3", "--max-time=1h").exits(3)
    job = run("sleep 300 &", "--max-time", "0.2", "--kill-after=1h", "--once=1h")
    assert "exceeded --max-time 200ms" in job.exits(124).err
    assert run("echo ran", "--once=1h").exits().out == "ran\n"


def test_max_time_kills_a_job_that_ignores_sigterm(start: Start, build: Path, client: Client) -> None:
    words = ["run", "job", "--max-time=100ms", "--kill-after=100ms", "--", "sh", "-c", "setsid sleep 300 & sleep 300"]
    assert "SIGKILL" in start("env", "--ignore-signal=TERM", build, *words).exits(124).err
    assert not client.inspect("job").held


def test_max_time_works_when_nobody_reads_stderr(start: Start, build: Path, client: Client, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with open(os.open(tmp_path / "pipe", os.O_RDWR | os.O_NONBLOCK), "wb", buffering=0) as pipe:
        while pipe.write(b"x" * 4096):
            pass
        words = f"{build} run job --ttl=1h --max-time=100ms --kill-after=100ms -- sleep 300"
        start("sh", "-c", f"trap '' TERM; exec {words} 2>pipe").exits(124)
    assert not client.inspect("job").held
