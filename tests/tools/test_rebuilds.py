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
    for stamp in ["target/tools/.made", *PACKAGES.values()]:
        touch(folder / stamp)
    for path in folder.rglob("*"):
        os.utime(path, (BUILT_AT, BUILT_AT))
    return folder


def touch(path):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()


def is_outdated(tree, stamp):
    environment = os.environ | {"MAKEFLAGS": ""}
    done = subprocess.run(["make", "--question", "PROFILE=ci", stamp], cwd=tree, env=environment, capture_output=True, text=True, check=False)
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
        ("bindings-python/tests/test_new.py", []),
        ("bindings-python/python/quorlock/__pycache__/__init__.pyc", []),
        ("bindings-node/node_modules/other/index.js", []),
        ("bindings-node/quorlock.linux-x64-gnu.node", []),
        ("bindings-node/LICENSE-MIT", []),
    ],
)
def test_only_an_edit_of_its_sources_rebuilds_a_package(tree, edited, rebuilt):
    touch(tree / edited)
    outdated = [name for name, stamp in PACKAGES.items() if is_outdated(tree, stamp)]
    os.utime(tree / edited, (BUILT_AT, BUILT_AT))
    assert outdated == rebuilt
