"""Tests which edits make a package out of date, in a copy of the source without .git."""

import os
import shutil
import subprocess

import pytest
from bed import ROOT

PACKAGES = {"wheel": "target/dist/ci/.wheel", "npm": "target/dist/ci/.npm"}
BUILT_AT = 1_700_000_000


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    """Returns a copy in which both packages are up to date."""
    folder = tmp_path_factory.mktemp("source")
    shutil.copytree(ROOT, folder, ignore=shutil.ignore_patterns(".*", "target", "tests", "node_modules", "*.node"), dirs_exist_ok=True)
    for stamp in ["target/tools/.made", *PACKAGES.values(), "target/sources/bindings-python/0", "target/sources/bindings-node/0"]:
        touch(folder / stamp)
    make(folder, "--touch", *PACKAGES.values())
    for path in folder.rglob("*"):
        os.utime(path, (BUILT_AT, BUILT_AT))
    return folder


def touch(path):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()


def make(tree, *arguments):
    environment = os.environ | {"MAKEFLAGS": ""}
    return subprocess.run(["make", "PROFILE=ci", *arguments], cwd=tree, env=environment, capture_output=True, text=True, check=False)


def is_outdated(tree, stamp):
    done = make(tree, "--question", stamp)
    assert done.stderr == ""
    return done.returncode == 1


@pytest.mark.parametrize(
    ("edited", "rebuilt"),
    [
        ("core/src/lib.rs", ["wheel", "npm"]),
        ("bindings-python/python/quorlock/__init__.py", ["wheel"]),
        ("bindings-python/python/quorlock/_new_module.py", ["wheel"]),
        ("bindings-python/src/lib.rs", ["wheel"]),
        ("bindings-node/index.js", ["npm"]),
        ("bindings-node/index copy.js", []),
        ("bindings-node/index.js:Zone.Identifier", []),
        ("core/src/lib copy.rs", []),
        ("bindings-c/src/lib.rs:Zone.Identifier", []),
        ("bindings-java/pom.xml:Zone.Identifier", []),
        ("bindings-python/tests/test_new.py", []),
        ("bindings-python/python/quorlock/__pycache__/__init__.pyc", []),
        ("bindings-node/node_modules/other/index.js", []),
        ("bindings-node/quorlock.linux-x64-gnu.node", []),
        ("bindings-node/LICENSE-MIT", []),
    ],
)
def test_only_an_edit_of_its_sources_rebuilds_a_package(tree, edited, rebuilt):
    is_new = not (tree / edited).exists()
    touch(tree / edited)
    outdated = [name for name, stamp in PACKAGES.items() if is_outdated(tree, stamp)]
    os.utime(tree / edited, (BUILT_AT, BUILT_AT))
    if is_new:
        (tree / edited).unlink()
    assert outdated == rebuilt


@pytest.mark.parametrize(("package", "source"), [("wheel", "bindings-python/python/quorlock/sql.py"), ("npm", "bindings-node/cli.js")])
def test_a_deleted_source_rebuilds_its_package(tree, tmp_path, package, source):
    (tree / source).rename(tmp_path / "deleted")
    outdated = [name for name, stamp in PACKAGES.items() if is_outdated(tree, stamp)]
    (tmp_path / "deleted").rename(tree / source)
    assert outdated == [package]


def test_an_unsuitable_folder_is_refused_before_any_build(tree, tmp_path):
    assert "ci needs a git clone" in make(tree, "ci").stderr
    download = shutil.copytree(tree, tmp_path / "quorlock (1)")
    for target in ("demo", "test"):
        assert f"{target} needs a folder without spaces" in make(download, target).stderr
