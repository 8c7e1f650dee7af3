"""Forks at each line of the package that the operations reach. The child must be able to repeat the operation. See `every_fork.py`."""
# mypy: ignore-errors

import os
import subprocess
import sys

import every_fork
import pytest
from tables import FORMS, verdict


def enumerate_forks(request, url, form, forker, with_telemetry, *operations):
    arguments = url, form, forker, str(with_telemetry), *operations
    env = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run([sys.executable, "-B", every_fork.__file__, *arguments], env=env, stdout=subprocess.PIPE, text=True, check=True)
    forks, *problems = done.stdout.splitlines()
    verdict(request, int(forks), problems)


def test_a_child_can_repeat_the_operations_that_take_a_mutex(request, url):
    enumerate_forks(request, url, "blocking", "main", True, "lock", "collected_client", "unidentified_exits")


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("forker", "with_telemetry"), [("main", True), ("main", False), ("same", True)])
@pytest.mark.parametrize("form", FORMS)
def test_a_child_can_repeat_any_operation(request, url, form, forker, with_telemetry):
    enumerate_forks(request, url, form, forker, with_telemetry)
