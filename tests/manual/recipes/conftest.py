"""Prints the tables of recipes and events, and the mock vendor's figures."""

import contextlib

import pytest

from .events import EVENTS, overrun, sigint
from .vendor import Vendor


@pytest.fixture
def vendor():
    with contextlib.closing(Vendor()) as vendor:
        yield vendor


@pytest.fixture
def url():
    """Each instance gets its own QUORLOCK_URL, so `start` needs no server."""


@pytest.fixture(autouse=True)
def runtime_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))  # for gunicorn's control socket


def pytest_terminal_summary(terminalreporter):
    tables, figures = {}, []
    for report in terminalreporter.getreports("passed") + terminalreporter.getreports("failed"):
        for title, (name, result) in report.user_properties:
            if title == "vendor":
                figures.append(f"vendor, {name}: {result}")
            else:
                tables.setdefault(title, {}).setdefault(name, {}).update(result)
    for line in sorted(figures):
        terminalreporter.write_line(line)
    columns = [event.__name__ for event in [*EVENTS, sigint, overrun]]
    for title, rows in sorted(tables.items()):
        terminalreporter.write_line("")
        for name, cells in [(title, columns), *((name, [rows[name].get(column, "-") for column in columns]) for name in sorted(rows))]:
            terminalreporter.write_line(f"{name:25}{''.join(f'{cell:14}' for cell in cells)}".rstrip())
