import subprocess
from pathlib import Path

import pytest
from disk import Disk


@pytest.fixture(scope="session")
def disk():
    return Disk()


@pytest.fixture(scope="session")
def routes_library(tmp_path_factory):
    library = tmp_path_factory.mktemp("routes") / "routes.so"
    subprocess.run(["cc", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("routes.c")], check=True)
    return library


@pytest.fixture(scope="session")
def idle_deployments():
    """The deployments that another event may use, by their class."""
    idle = {}
    yield idle
    for deployment in idle.values():
        deployment.close()


def pytest_terminal_summary(terminalreporter):
    reports = [report for outcome in ("passed", "failed") for report in terminalreporter.getreports(outcome)]
    for line in sorted(value for report in reports for name, value in report.user_properties if name == "result"):
        terminalreporter.write_line(line)
