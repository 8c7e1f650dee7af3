"""The version is above that of every released commit. Otherwise pip, npm and Maven would keep the released build."""

import tomllib

import pytest
from packaging.version import Version

from .releases import RELEASES, ROOT


def version(tree):
    return Version(tomllib.loads((tree / "Cargo.toml").read_text())["workspace"]["package"]["version"])


@pytest.mark.parametrize("release", RELEASES)
def test_the_version_was_raised(released, release):
    assert version(ROOT) > version(released(release)), "raise the version: see tools/release/README.md"
