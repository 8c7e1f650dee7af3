"""Jobs with grandchildren follow each other under every kind of fault, and never overlap."""

import contextlib
import itertools
import os
import signal
from collections.abc import Callable
from pathlib import Path

import pytest
import quorlock
from bed import Bed
from programs import eventually

from .helpers import Start, children, each_build, guard_of, write_script

pytestmark = pytest.mark.slow

WORK = """#!/bin/sh
# Ignores every signal that it can, and logs its job's fencing token until its `finish` file exists.
trap '' TERM INT HUP
touch "started.$QUORLOCK_FENCE.$1"
until [ -e "finish.$QUORLOCK_FENCE" ]; do echo "$QUORLOCK_FENCE" >> log; sleep 0.05; done
echo "$QUORLOCK_FENCE" >> log
"""

JOB = """#!/bin/sh
# Every descendant inherits the local file lock, so it is still taken if any process of an earlier job is alive.
exec 9> canary
flock --nonblock 9 || touch overlap
echo "fence $QUORLOCK_FENCE"
(./work orphan &)
timeout 1h ./work own-group &
# Without the subshell that waits for it, this would be a daemon, which holds no lock after a normal exit.
(setsid --wait sh -c './work own-session; true'; true) &
until [ -e "exit.$QUORLOCK_FENCE" ]; do sleep 0.05; done
"""


def kill_by_name(pid: int) -> None:
    """What `pkill -9 -f quorlock` would do to this process and its helpers."""
    named = [each for each in [*children(pid), pid] if b"quorlock" in b"".join(Path(f"/proc/{each}/{f}").read_bytes() for f in ("comm", "cmdline"))]
    for each in named:
        os.kill(each, signal.SIGKILL)


@each_build
def test_jobs_with_grandchildren_never_overlap(cli: Start, client: quorlock.Client, bed: Bed, tmp_path: Path) -> None:
    write_script(tmp_path / "work", WORK)
    write_script(tmp_path / "job", JOB)
    proxy = bed.ask("proxy", 0)

    def finish_after(end_command: Callable[[], object]) -> None:
        """Ends the command, and lets its descendants finish only after the lease has been renewed without it."""
        end_command()
        eventually(lambda: client.inspect("job").remaining < 2.5)
        eventually(lambda: client.inspect("job").remaining > 2.6)
        (tmp_path / f"finish.{fence}").touch()

    faults: dict[str, Callable[[int], object]] = {
        "cut off from the server": lambda _: bed.ask("proxy-set", 0, "refuse"),
        "SIGKILL by name": kill_by_name,
        "SIGKILL to the process group": lambda pid: os.killpg(pid, signal.SIGKILL),
        "SIGKILL to the guard": lambda pid: os.kill(guard_of(pid), signal.SIGKILL),
        "SIGSTOP": lambda pid: os.kill(pid, signal.SIGSTOP),
        "SIGTERM": lambda pid: finish_after(lambda: os.kill(pid, signal.SIGTERM)),
        "the command exits first": lambda _: finish_after((tmp_path / f"exit.{fence}").touch),
    }
    words = ["run", "job", "--ttl=3s", "--wait=forever", "--", "./job"]
    holder, fences = cli(*words, QUORLOCK_URL=proxy), []
    for name, fault in faults.items():
        fence = holder.expect(r"fence (\d+)\n")[1]
        fences.append(fence)
        eventually(lambda fence=fence: len(list(tmp_path.glob(f"started.{fence}.*"))) == 3)
        standby = cli(*words)
        eventually(lambda: client.inspect("job").waiters)
        fault(holder.process.pid)
        standby.expect("fence")
        assert not (tmp_path / "overlap").exists(), f"two jobs ran after: {name}"
        with contextlib.suppress(ProcessLookupError):
            holder.process.send_signal(signal.SIGCONT)
        holder.exits(None)
        holder = standby
    logged = [fence for fence, _ in itertools.groupby((tmp_path / "log").read_text().split())]
    assert logged[: len(fences)] == fences and len(logged) <= len(fences) + 1
