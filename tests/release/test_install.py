"""Each published package installs by name into an empty project, and runs README's example."""

import json
import os
import re
import shutil
import sys
from pathlib import Path

import pytest
from bed import ROOT
from project import BUILD, Project, copy_compiled_dependencies, use_rust
from rehearsal import NODE_MODULES, SETTINGS, VERSION, WORK, Rehearsal, run


def pip_install(project: Project, released: Rehearsal, *options: str) -> None:
    project.run("venv/bin/pip", "install", "--no-cache-dir", "--index-url", f"{released.pypi}/simple", *options, f"quorlock=={VERSION}")
    project.acquires("venv/bin/python", project.example("python", "orders.py"))
    project.runs_a_job("venv/bin/quorlock")


def test_the_wheel(project: Project, released: Rehearsal) -> None:
    project.run(sys.executable, "-m", "venv", "venv")
    pip_install(project, released)


def test_the_sdist(project: Project, released: Rehearsal) -> None:
    project.run(sys.executable, "-m", "venv", "venv")
    # The registry has only quorlock, so the build's own requirement comes from the usual one.
    maturin = re.search(r"maturin==[\d.]+", (ROOT / "bindings-python/pyproject.toml").read_text())[0]
    run(project.folder / "venv/bin/pip", "install", maturin)
    target = project.folder / "target"
    copy_compiled_dependencies(target)
    use_rust(project, target)
    project.use(project.folder / "venv/bin")
    project.env["MATURIN_PEP517_ARGS"] = "--profile ci"
    pip_install(project, released, "--no-binary=quorlock", "--no-build-isolation")


def npm_install(project: Project, released: Rehearsal, npm: str, package: object) -> None:
    project.use_node()
    command = ["npm"] if npm == "bundled" else ["node", NODE_MODULES / "npm/bin/npm-cli.js"]
    project.write("package.json", "{}")
    project.run(*command, "install", "--userconfig", released.folder / "npmrc", "--registry", released.npm, "--no-audit", package)
    project.acquires("node", project.example("js", "orders.mjs"))
    assert project.run("node", "--print", "require('quorlock').version") == f"{VERSION}\n"
    project.runs_a_job("node_modules/.bin/quorlock")


@pytest.mark.parametrize("npm", ["bundled", "newest"])
def test_the_npm_package(project: Project, released: Rehearsal, npm: str) -> None:
    npm_install(project, released, npm, f"quorlock@{VERSION}")
    [library] = project.folder.glob("node_modules/**/*.node")
    assert json.loads(library.with_name("package.json").read_text())["name"].startswith(f"{SETTINGS['QUORLOCK_NPM_SCOPE']}/quorlock-")


@pytest.mark.parametrize("npm", ["bundled", "newest"])
def test_the_tarball_of_make_npm(project: Project, released: Rehearsal, npm: str) -> None:
    npm_install(project, released, npm, BUILD / f"dist/ci/quorlock-{VERSION}.tgz")


@pytest.mark.parametrize("artifact", ["quorlock", "quorlock-spring-boot-starter"])
def test_the_jar(project: Project, released: Rehearsal, artifact: str) -> None:
    """The starter depends on all other modules."""
    group = SETTINGS["QUORLOCK_MAVEN_GROUP"]
    cached = WORK / "maven" / group.replace(".", "/")
    shutil.rmtree(cached, ignore_errors=True)
    pom = f"""<project>
      <modelVersion>4.0.0</modelVersion>
      <groupId>invalid.example</groupId><artifactId>orders</artifactId><version>1</version>
      <repositories><repository><id>rehearsal</id><url>{released.mock.url}/maven</url></repository></repositories>
      <dependencies><dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId><version>{VERSION}</version></dependency></dependencies>
    </project>"""
    project.write("pom.xml", pom)
    options = ["--batch-mode", "--strict-checksums", f"-Dmaven.repo.local={WORK / 'maven'}", "-Dmdep.outputFile=classpath"]
    run("mvn", *options, "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath", cwd=project.folder)
    assert ".jar>rehearsal-" in (cached / f"quorlock/{VERSION}/_remote.repositories").read_text()
    project.acquires(shutil.which("java"), "-cp", (project.folder / "classpath").read_text(), project.example("java", "Orders.java"))


def test_the_crate(project: Project, released: Rehearsal) -> None:
    use_rust(project, WORK / "crate-user")
    project.env |= released.cargo_registry | {"CARGO_PROFILE_DEV_DEBUG": "false", "CARGO_INCREMENTAL": "0"}
    try:
        project.run("cargo", "init", "--vcs=none", "--name=orders")
        project.run("cargo", "add", f"quorlock@{VERSION}", "--registry=rehearsal")
        project.run("cargo", "add", "tokio", "--features=full")
        project.example("rust", "src/main.rs")
        project.acquires("cargo", "run", "--quiet")
    finally:
        # cargo caches a registry by its address, and a later run may get the same port.
        for cache in Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo")).glob(f"registry/*/127.0.0.1-*/**/quorlock-{VERSION}*"):
            shutil.rmtree(cache) if cache.is_dir() else cache.unlink()


def download(project: Project, released: Rehearsal, pattern: str) -> Path:
    """Verify and unpack an archive of the release page, as the manual describes."""
    downloads = released.mock.folder / "downloads"
    [archive] = downloads.glob(pattern)
    for file in (archive, downloads / "SHA256SUMS"):
        shutil.copy(file, project.folder)
    assert project.run("sha256sum", "--check", "--ignore-missing", "SHA256SUMS") == f"{archive.name}: OK\n"
    run("tar", "-xzf", archive.name, cwd=project.folder)
    return project.folder / archive.name.removesuffix(".tar.gz")


def test_the_static_command(project: Project, released: Rehearsal) -> None:
    folder = download(project, released, "quorlock-cli-*")
    assert "INTERP" not in run("readelf", "--program-headers", folder / "quorlock")
    assert "musl" in (folder / "LICENSE-MUSL").read_text()
    project.runs_a_job(folder / "quorlock")


def test_the_static_command_ignores_the_nss_modules_of_the_machine(project: Project, released: Rehearsal) -> None:
    command = download(project, released, "quorlock-cli-*") / "quorlock"
    config = project.folder / project.write("nsswitch.conf", "hosts: myhostname_of_another_glibc\n")
    isolated = ["unshare", *(["--map-root-user"] if os.getuid() else []), "--mount"]
    script = 'mount --bind "$0" /etc/nsswitch.conf && exec "$@"'
    url = project.url.replace("127.0.0.1", "localhost")
    assert run(*isolated, "sh", "-c", script, config, command, "run", "backup", "--url", url, "--", "echo", "held") == "held\n"


def test_the_c_archive(project: Project, released: Rehearsal) -> None:
    prefix = download(project, released, f"quorlock-{VERSION}-{released.triple}.tar.gz")
    flags = run("pkg-config", "--cflags", "--libs", "quorlock", env=os.environ | {"PKG_CONFIG_PATH": str(prefix / "lib/pkgconfig")}).split()
    run("gcc", project.example("c", "orders.c"), *flags, f"-Wl,-rpath,{prefix}/lib", "-o", "orders", cwd=project.folder)
    project.acquires("./orders")
