import os
import sys
from pathlib import Path

import pytest
import quorlock
from bed import ROOT, Bed
from programs import NODE, Program


@pytest.fixture
def bed():
    bed = Bed()
    yield bed
    bed.close()


@pytest.fixture
def url(bed):
    return bed.server()


@pytest.fixture
def client(url):
    with quorlock.Client(url, server_timeout=1, wait=30) as client:
        yield client


@pytest.fixture
def start(url, tmp_path):
    """Starts a program in the test's folder, where the packages are installed and QUORLOCK_URL is set."""
    (tmp_path / "node_modules").symlink_to(NODE)
    places = [Path(sys.executable).parent, NODE / ".bin", ROOT / "target/programs/usr/bin", os.environ["PATH"]]
    usual = {"PATH": os.pathsep.join(map(str, places)), "QUORLOCK_URL": url, "PYTHONUNBUFFERED": "1"}
    started = []

    def start(*words, terminal=False, **env):
        env = {name: value for name, value in (os.environ | usual | env).items() if value is not None}
        started.append(Program(words, tmp_path, env, terminal))
        return started[-1]

    yield start
    for program in started:
        program.kill()
