"""Tests tools/parts.sh, which runs the parts of `make test`, on a Makefile of its own."""

import os
import shutil
import signal
import subprocess

import pytest
from bed import ROOT
from programs import eventually

MAKEFILE = """
test-passing:
\techo ok one
test-failing:
\techo ok one; false
test-endless-%:
\ttrap 'touch $*.stopped' TERM; sleep 120 & touch $*.started; wait
"""


@pytest.fixture
def tree(tmp_path):
    for name in ("tools/parts.sh", "tests/counts.py"):
        (tmp_path / name).parent.mkdir()
        shutil.copy(ROOT / name, tmp_path / name)
    for name in ("test-logs", "ci"):
        (tmp_path / "target" / name).mkdir(parents=True)
    (tmp_path / "Makefile").write_text(MAKEFILE)
    return tmp_path


def start(tree, *lanes):
    return subprocess.Popen(["env", "--default-signal", "--unset=BEFORE", tree / "tools/parts.sh", *lanes], start_new_session=True)


@pytest.mark.parametrize("lanes", [["failing passing"], ["passing", "--", "failing"], ["failing", "@failing passing"]])
def test_a_failed_part_fails_the_run_but_does_not_stop_it(tree, lanes):
    assert start(tree, *lanes).wait() == 1
    assert (tree / "target/test-logs/passing.end").read_text().endswith("ended with 0\n")


def test_a_run_passes_if_all_parts_do(tree):
    assert start(tree, "passing").wait() == 0


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_stops_the_parts_of_every_lane(tree, number):
    run = start(tree, "endless-a passing", "endless-b")
    eventually(lambda: len(list(tree.glob("*.started"))) == 2)
    os.killpg(run.pid, number)
    assert run.wait() != 0
    eventually(lambda: len(list(tree.glob("*.stopped"))) == 2)
    assert not (tree / "target/test-logs/passing.log").exists()
