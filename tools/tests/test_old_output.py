"""Tests that a clone with the build output of an earlier version does not mix it into this version's packages."""

import os
import shutil
import subprocess
import tarfile
import tomllib

import pytest
from bed import ROOT

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
BUILT_AT, PULLED_AT = 1_700_000_000, 1_700_000_100
DIST = ["quorlock", "quorlock-0.0.1.jar", "quorlock-shedlock-0.0.1-javadoc.jar", "quorlock-0.0.1.tgz", "quorlock-0.0.1-x86_64.tar.gz"]
DIST += ["quorlock-0.0.1-cp311-abi3-manylinux_2_34_x86_64.whl", "free-threaded/quorlock-0.0.1-cp314-cp314t-manylinux_2_34_x86_64.whl"]
PACKAGES = ["SHA256SUMS", "quorlock-0.0.1.tgz", "npm/scope-quorlock-x64-0.0.1.tgz", "python/quorlock-0.0.1.tar.gz", "rust/quorlock-0.0.1.crate"]
PACKAGES += ["python/quorlock-0.0.1-win_amd64.whl", "java/quorlock-0.0.1.jar", "java/quorlock-parent-0.0.1.pom", "cli/quorlock-cli-0.0.1.tar.gz"]
LIBRARIES = ["bindings-node/quorlock.linux-x64-musl.node", "target/x86_64-pc-windows-msvc/ci/quorlock_node.dll"]
LIBRARIES += [f"target/aarch64-unknown-linux-gnu/ci/libquorlock_{binding}.so" for binding in ("node", "java")]


@pytest.fixture
def clone(tmp_path):
    shutil.copytree(ROOT, tmp_path, ignore=shutil.ignore_patterns(".*", "target", "tests", "node_modules", "*.node"), dirs_exist_ok=True)
    os.utime(tmp_path / "Cargo.lock", (PULLED_AT, PULLED_AT))
    return tmp_path


def create(folder, names, at):
    paths = [folder / name for name in names]
    for path in paths:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(path.name)
        os.utime(path, (at, at))
    return paths


def make(clone, *arguments):
    environment = {name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "CARGO_TARGET_DIR")}
    done = subprocess.run(["make", "PROFILE=ci", *arguments], cwd=clone, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize(("folder", "names"), [("target/dist/ci", DIST), ("target/packages", PACKAGES)])
def test_only_the_old_packages_of_that_folder_and_the_old_libraries_are_deleted(clone, folder, names):
    old = create(clone / folder, names, BUILT_AT) + create(clone, LIBRARIES, BUILT_AT)
    kept = create(clone, ["target/dist/release/quorlock-0.0.1.tgz", f"{folder}/other-1.0.jar", f"{folder}/quorlock.txt"], BUILT_AT)
    # The release workflow downloads such files before its first `make`.
    kept += create(clone, [f"{folder}/python/quorlock-{VERSION}-macosx.whl", "target/x86_64-apple-darwin/ci/libquorlock_node.dylib"], PULLED_AT + 1)
    make(clone, f"{folder}/.version-{VERSION}")
    assert [path for path in old + kept if path.exists()] == kept

    # A change of Cargo.lock alone deletes nothing.
    (clone / "Cargo.lock").touch()
    make(clone, f"{folder}/.version-{VERSION}")
    assert all(path.exists() for path in kept)


def test_a_later_build_into_a_new_folder_keeps_the_libraries(clone):
    """Other tests may be using them. cargo leaves a library's time unchanged unless it links it again."""
    make(clone, f"target/dist/ci/.version-{VERSION}")
    libraries = create(clone, LIBRARIES, BUILT_AT)
    make(clone, f"target/packages/.version-{VERSION}")
    assert all(path.exists() for path in libraries)


def test_every_target_that_writes_a_package_deletes_the_old_ones_first(clone):
    for folder, targets in {
        "target/dist/ci": "wheel wheel-free-threaded npm jar cli dist",
        "target/packages": "linux sources npm-packages java-packages command-archive checksums",
    }.items():
        for target in targets.split():
            commands = [line for line in make(clone, "--dry-run", target).splitlines() if folder in line]
            assert commands[0] == f"mkdir -p {folder}" and "-delete" in commands[1], target


def test_an_old_addon_is_not_packed_as_this_version(clone):
    create(clone, [*LIBRARIES, "target/packages/quorlock-0.0.1.tgz"], BUILT_AT)
    create(clone, ["target/x86_64-unknown-linux-gnu/ci/libquorlock_node.so"], PULLED_AT + 1)
    make(clone, "npm-packages")
    packed = {path.name for path in clone.glob("target/packages/**/*.tgz")}
    assert packed == {f"quorlock-{VERSION}.tgz", f"quorlock-linux-x64-gnu-{VERSION}.tgz"}
    with tarfile.open(clone / f"target/packages/npm/quorlock-{VERSION}.tgz") as tarball:
        assert not [name for name in tarball.getnames() if name.endswith(".node")]
