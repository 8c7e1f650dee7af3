"""The commands of docs/shipping.md. The lines of its Dockerfiles run in an empty folder, so no image is built."""

import json
import os
import platform
import re
import shutil
import sys
from pathlib import Path

import pytest
from bed import ROOT
from manual import pages
from project import BUILD, Project
from rehearsal import NODE_MODULES, PACKAGES, run
from releases import copy

PAGE = pages.page_with("```dockerfile\n")
WHEEL, NPM, GLIBC, CROSS = pages.blocks("sh", PAGE)
PYTHON_IMAGE, NODE_IMAGE = pages.blocks("dockerfile", PAGE)


def follow(project: Project, commands: str, clone: Path = BUILD.parent) -> str:
    """The rehearsal's clone has built its packages already, with the profile `ci`."""
    commands = commands.replace("/path/to/quorlock", str(clone)).replace("/dist/release/", "/dist/ci/")
    env = project.env | {"PROFILE": "ci", "MAKEFLAGS": "", "PATH": f"{project.env['PATH']}:{os.environ['PATH']}"}
    return run(shutil.which("bash"), "-euo", "pipefail", "-c", commands, cwd=project.folder, env=env)


def use_python(project: Project) -> None:
    project.run(sys.executable, "-m", "venv", "venv")
    project.use(project.folder / "venv/bin")


def use_node(project: Project, npm: str) -> None:
    project.use_node()
    if npm == "newest":
        project.use(NODE_MODULES / ".bin")
    project.env["npm_config_offline"] = "true"


def assert_image_works(project: Project, dockerfile: str, npm: str = "bundled") -> None:
    """The image has neither the project's other files, nor its npm cache, nor a compiler."""
    image = Project(project.folder.parent / "image", project.folder.parent / "bin", project.url)
    image.folder.mkdir()
    lines = [line.split(" ", 1) for line in dockerfile.splitlines()]
    assert [keyword for keyword, _ in lines[:2]] == ["FROM", "WORKDIR"] and lines[-1][0] == "CMD"
    if lines[0][1].startswith("python:"):
        project.example("python", "main.py")
        use_python(image)
    else:
        project.example("js", "main.mjs")
        use_node(image, npm)
    for keyword, arguments in lines[2:-1]:
        if keyword == "COPY":
            *sources, destination = arguments.split()
            run("cp", "-r", *sources, image.folder / destination, cwd=project.folder)
        else:
            assert keyword == "RUN"
            image.run("sh", "-c", arguments)
    away = project.folder.rename(project.folder.with_name("away"))
    image.acquires(*json.loads(lines[-1][1]))
    away.rename(project.folder)
    shutil.rmtree(image.folder)


def test_the_wheel(project: Project) -> None:
    use_python(project)
    follow(project, WHEEL)
    assert_image_works(project, PYTHON_IMAGE)


@pytest.mark.parametrize("npm", ["bundled", "newest"])
def test_the_npm_package(project: Project, npm: str) -> None:
    use_node(project, npm)
    project.write("package.json", "{}")
    follow(project, NPM)
    assert_image_works(project, NODE_IMAGE, npm)
    [needed] = re.fullmatch(r"GLIBC_2\.(\d+)\n", follow(project, GLIBC)).groups()
    assert 17 <= int(needed) <= int(platform.libc_ver()[1].split(".")[1])


@pytest.mark.parametrize("npm", ["bundled", "newest"])
def test_the_packages_of_several_platforms(project: Project, tmp_path: Path, npm: str) -> None:
    """The rehearsal's build takes the place of `make linux`, which test-musl and test-arm64 run."""
    clone = copy(tmp_path / "clone", "Makefile", "make", "Cargo.toml", "Cargo.lock", "bindings-node", *(path.name for path in ROOT.glob("LICENSE-*")))
    for addon in clone.glob("bindings-node/*.node"):
        addon.unlink()
    shutil.copytree(PACKAGES / "python", clone / "target/packages/python", copy_function=shutil.copy)
    # Only this machine's library loads, so the image works only if npm picks that.
    for triple in (f"{processor}-unknown-linux-{libc}" for processor in ("x86_64", "aarch64") for libc in ("gnu", "musl")):
        library = clone / "target" / triple / "ci/libquorlock_node.so"
        library.parent.mkdir(parents=True)
        library.write_bytes((BUILD / "ci" / library.name).read_bytes() if triple == f"{platform.machine()}-unknown-linux-gnu" else b"another")

    use_python(project)
    use_node(project, npm)
    project.write("package.json", "{}")
    follow(project, CROSS.replace("make ", "make --assume-old=linux "), clone)
    assert len(json.loads((project.folder / "package.json").read_text())["optionalDependencies"]) == 4
    assert_image_works(project, PYTHON_IMAGE)
    assert_image_works(project, NODE_IMAGE, npm)
    shutil.rmtree(clone)
