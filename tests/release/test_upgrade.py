"""pip and npm replace the last release with this version. They keep what is installed if both have the same version number."""

import os
import shutil
import tarfile
import zipfile
import sys
from pathlib import Path

import pytest
from project import BUILD, Project, copy_compiled_dependencies
from rehearsal import NODE_MODULES, VERSION, WORK, Rehearsal, run
from releases import LAST_RELEASE, extract

DIST = BUILD / "dist/ci"


@pytest.fixture(scope="module")
def last_release(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder with the wheel and the npm tarball of the last release, which are built only once."""
    kept = WORK / "earlier" / LAST_RELEASE
    if not kept.exists():
        tree = extract(LAST_RELEASE, tmp_path_factory.mktemp("last-release"))
        copy_compiled_dependencies(tree / "target")
        env = {name: value for name, value in os.environ.items() if name not in ("CARGO_TARGET_DIR", "MAKEFLAGS")}
        run("make", "PROFILE=ci", "wheel", "npm", cwd=tree, env=env)
        shutil.copytree(tree / "target/dist/ci", kept.with_suffix(".new"), dirs_exist_ok=True).rename(kept)
        shutil.rmtree(tree)
    return kept


def the(folder: Path, pattern: str) -> Path:
    [file] = folder.glob(pattern)
    return file


def library_in(package: Path) -> bytes:
    if package.suffix == ".whl":
        with zipfile.ZipFile(package) as wheel:
            return wheel.read(next(name for name in wheel.namelist() if name.endswith(".so")))
    with tarfile.open(package) as tarball:
        return tarball.extractfile(next(name for name in tarball.getnames() if name.endswith(".node"))).read()


def has_library_of(project: Project, package: Path) -> bool:
    installed = "venv/lib/*/site-packages/quorlock/*.so" if package.suffix == ".whl" else "node_modules/**/*.node"
    return the(project.folder, installed).read_bytes() == library_in(package)


@pytest.mark.parametrize("source", ["file", "registry"])
def test_pip(project: Project, last_release: Path, request: pytest.FixtureRequest, source: str) -> None:
    old, new = the(last_release, "*.whl"), the(DIST, "*.whl")
    project.run(sys.executable, "-m", "venv", "venv")
    project.run("venv/bin/pip", "install", "--no-index", old)
    assert has_library_of(project, old) and not has_library_of(project, new)

    if source == "file":
        project.run("venv/bin/pip", "install", "--no-index", new)
    else:
        released: Rehearsal = request.getfixturevalue("released")
        project.run("venv/bin/pip", "install", "--upgrade", "--no-cache-dir", "--index-url", f"{released.pypi}/simple", "quorlock")
    assert has_library_of(project, new)
    assert project.run("venv/bin/quorlock", "--version") == f"quorlock {VERSION}\n"
    project.acquires("venv/bin/python", project.example("python", "orders.py"))


@pytest.mark.parametrize("npm", ["bundled", "newest"])
@pytest.mark.parametrize("source", ["file", "registry"])
def test_npm(project: Project, last_release: Path, request: pytest.FixtureRequest, source: str, npm: str) -> None:
    project.use_node()
    command = [*(["npm"] if npm == "bundled" else ["node", NODE_MODULES / "npm/bin/npm-cli.js"]), "--no-audit"]
    old, new = the(last_release, "*.tgz"), the(DIST, "*.tgz")
    project.write("package.json", "{}")
    project.run(*command, "install", "--offline", shutil.copy(old, project.folder))
    assert has_library_of(project, old) and not has_library_of(project, new)

    # `make npm` deletes the old tarball too.
    (project.folder / old.name).unlink()
    if source == "file":
        command += ["--offline"]
        project.run(*command, "install", shutil.copy(new, project.folder))
    else:
        released: Rehearsal = request.getfixturevalue("released")
        command += ["--userconfig", released.folder / "npmrc", "--registry", released.npm]
        project.run(*command, "install", "quorlock@latest")
    assert has_library_of(project, new)

    # A colleague's machine has only the lock file.
    shutil.rmtree(project.env["npm_config_cache"])
    project.run(*command, "ci")
    assert has_library_of(project, new)
    assert project.run("node_modules/.bin/quorlock", "--version") == f"quorlock {VERSION}\n"
    project.acquires("node", project.example("js", "orders.mjs"))
