"""Fixtures of the tests that run on Windows, or under Wine."""

import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from bed import Bed
from programs import Process


@pytest.fixture(scope="session")
def the_bed() -> Iterator[Bed]:
    bed = Bed()
    yield bed
    bed.close()


@pytest.fixture
def bed(the_bed: Bed) -> Iterator[Bed]:
    yield the_bed
    the_bed.ask("reset")


@pytest.fixture
def url(bed: Bed, monkeypatch: pytest.MonkeyPatch) -> str:
    """One server, which child processes find in QUORLOCK_URL."""
    url = bed.server()
    monkeypatch.setenv("QUORLOCK_URL", url)
    return url


@pytest.fixture
def start(url: str, tmp_path: Path) -> Iterator[Callable[..., Process]]:
    """Start a program in a console of its own, with pipes. It is killed when the test ends."""
    started: list[Process] = []

    def start(*words: object) -> Process:
        pipe, flags = subprocess.PIPE, subprocess.CREATE_NO_WINDOW
        started.append(Process([*map(str, words)], stdin=pipe, stdout=pipe, stderr=pipe, encoding="utf-8", cwd=tmp_path, creationflags=flags))
        return started[-1]

    yield start
    for process in started:
        with process:
            process.kill()
