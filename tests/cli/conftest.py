import contextlib
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from .helpers import Start, build_param


@pytest.fixture(params=[build_param("binary")])
def build(request: pytest.FixtureRequest) -> Path:
    """The command under test. It is the static binary, unless the test has `each_build` or `with_builds`."""
    return request.param


@pytest.fixture
def cli(start: Start, build: Path) -> Start:
    return lambda *words, **options: start(build, *words, **options)


@pytest.fixture
def run(cli: Start) -> Start:
    """Runs a shell script under the lock `job`."""
    return lambda script, *words, **options: cli("run", "job", *words, "--", "sh", "-c", script, **options)


@pytest.fixture(autouse=True)
def kill_leftovers(tmp_path: Path) -> Iterator[None]:
    """Kills the processes that a test's jobs have left in its folder, such as daemons."""
    yield
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if (entry / "cwd").readlink() == tmp_path:
                os.kill(int(entry.name), signal.SIGKILL)
