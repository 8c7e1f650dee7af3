"""The version is above that of the last release. Otherwise pip, npm and Maven would keep the released build."""

from packaging.version import Version

from .releases import LAST_RELEASE, ROOT, run, version

CURRENT = Version(version((ROOT / "Cargo.toml").read_text()))


def git(*arguments):
    return run("git", *arguments, cwd=ROOT).stdout


def version_at(commit):
    return Version(version(git("show", f"{commit}:Cargo.toml")))


def test_the_version_was_raised():
    assert CURRENT > version_at(LAST_RELEASE), "raise the version: see tools/release/README.md"


def test_the_last_release_has_the_highest_earlier_version():
    commits = git("log", "--format=%H", "-G", "^version = ", "HEAD", "--", "Cargo.toml").split()
    assert version_at(LAST_RELEASE) == max(set(map(version_at, commits)) - {CURRENT}), "update LAST_RELEASE: see tools/release/README.md"
