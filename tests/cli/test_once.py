"""`quorlock run --once` while its server restarts."""

from pathlib import Path

from bed import Bed, connect
from programs import Program, eventually

from .helpers import Start, children, with_builds

pytestmark = with_builds("wheel")


def finish_during_restart(run: Start, bed: Bed) -> Program:
    """Returns a job that has succeeded, and cannot reach its restarted server until proxy 0 passes again."""
    job = run("echo ran >> log; echo ready; read _", "--once=1h", QUORLOCK_URL=bed.ask("proxy", 0))
    job.expect("ready")
    bed.ask("proxy-set", 0, "refuse")
    bed.ask("restart", 0)
    job.type("\n")
    eventually(lambda: not children(job.process.pid))
    return job


def test_a_success_during_a_restart_is_recorded(run: Start, bed: Bed, url: str, tmp_path: Path) -> None:
    job = finish_during_restart(run, bed)
    bed.ask("proxy-set", 0, "pass")
    job.exits()
    assert not connect(url).exists("lock:{job}")
    run("echo ran >> log", "--once=1h").exits()
    assert (tmp_path / "log").read_text() == "ran\n"


def test_a_success_is_not_recorded_after_a_later_holder(run: Start, bed: Bed, url: str) -> None:
    job = finish_during_restart(run, bed)
    run("true", "--wait=30s").exits()
    bed.ask("proxy-set", 0, "pass")
    job.exits(76)
    assert not connect(url).exists("lock:{job}", "lock:{job}:result")
