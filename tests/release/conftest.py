"""The fixtures of the release rehearsal. build.sh has built its packages."""

import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from bed import Bed
from project import Project
from rehearsal import PACKAGES, Rehearsal, new_signing_key


@pytest.fixture(scope="session")
def signing_key(tmp_path_factory: pytest.TempPathFactory) -> tuple[str, Path]:
    home = tmp_path_factory.mktemp("gpg")
    return new_signing_key(home), home / "public.gpg"


def start_registries(tmp_path_factory: pytest.TempPathFactory, signing_key: tuple[str, Path]) -> Iterator[Rehearsal]:
    folder = tmp_path_factory.mktemp("registries")
    with Rehearsal(folder, *signing_key) as rehearsal:
        rehearsal.start()
        yield rehearsal
    shutil.rmtree(folder)


registries = pytest.fixture(start_registries, name="registries")
shared_registries = pytest.fixture(start_registries, name="shared_registries", scope="module")


@pytest.fixture(scope="session")
def released(tmp_path_factory: pytest.TempPathFactory, signing_key: tuple[str, Path]) -> Iterator[Rehearsal]:
    """Registries that have the whole release."""
    for rehearsal in start_registries(tmp_path_factory, signing_key):
        done = rehearsal.publish()
        assert done.returncode == 0, done.stdout + done.stderr
        yield rehearsal


@pytest.fixture
def packages(tmp_path: Path) -> Iterator[Path]:
    """A copy of the packages that a test may damage."""
    yield shutil.copytree(PACKAGES, tmp_path / "packages")
    shutil.rmtree(tmp_path / "packages")


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Project]:
    tools, folder = tmp_path / "bin", tmp_path / "project"
    tools.mkdir()
    folder.mkdir()
    for name in ("sh", "echo", "env", "sha256sum"):
        (tools / name).symlink_to(shutil.which(name))
    with contextlib.closing(Bed()) as bed:
        yield Project(folder, tools, bed.server())
    shutil.rmtree(folder)
