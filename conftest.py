"""Makes a bare `pytest` in this folder print the commands that run the tests. Each suite has its own configuration, and ignores this file."""

from pathlib import Path

import pytest

COMMANDS = """The Python tests need a built wheel and their own environment. Run one of these, which install both:

    make test-python-fast    the quick tests of the Python package
    make test                the quick tests of every language but Java

tests/README.md lists the other suites, and shows how to run a single file."""


def pytest_configure(config: pytest.Config) -> None:
    if any(Path(argument).resolve() == Path(__file__).resolve().parent for argument in config.args):
        raise pytest.UsageError(COMMANDS)
