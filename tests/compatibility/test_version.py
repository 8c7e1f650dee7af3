"""The version is above that of every released commit. Otherwise pip, npm and Maven would keep the released build."""

import tomllib

import pytest
from packaging.version import Version

from .releases import RELEASES, ROOT, run


def version(tree):
    return parse_version((tree / "Cargo.toml").read_text())


def parse_version(manifest):
    return Version(tomllib.loads(manifest)["workspace"]["package"]["version"])


def git(*arguments):
    return run("git", *arguments, cwd=ROOT).stdout


def earlier_versions():
    """Returns the versions that the history has had, newest first, without the current one."""
    commits = git("log", "--format=%H", "-G", "^version = ", "HEAD", "--", "Cargo.toml").split()
    return sorted({parse_version(git("show", f"{commit}:Cargo.toml")) for commit in commits} - {version(ROOT)}, reverse=True)


@pytest.mark.parametrize("release", RELEASES)
def test_the_version_was_raised(released, release):
    assert version(ROOT) > version(released(release)), "raise the version: see tools/release/README.md"


def test_releases_has_every_earlier_version_and_begins_with_the_last(released):
    listed = list(dict.fromkeys(version(released(release)) for release in RELEASES))
    assert listed == earlier_versions(), "add the last release to RELEASES: see tools/release/README.md"
