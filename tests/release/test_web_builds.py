"""The production build of a web framework takes a lock after it was moved to a folder without the project, as in a container image."""

import json
import os
import re
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import requests
from bed import until
from manual import pages
from project import Project
from rehearsal import VERSION, Rehearsal, is_listening, run

ENV = os.environ | {"NEXT_TELEMETRY_DISABLED": "1"}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory, released: Rehearsal) -> Iterator[Path]:
    """The applications in web/, with their frameworks and the published quorlock."""
    folder = shutil.copytree(Path(__file__).with_name("web"), tmp_path_factory.mktemp("web") / "site")
    options = ["--ignore-scripts", "--no-audit", "--no-fund"]
    run("npm", "ci", *options, cwd=folder, env=ENV)
    options += ["--userconfig", released.folder / "npmrc", "--registry", released.npm, "--cache", folder.parent / "cache"]
    run("npm", "install", *options, f"quorlock@{VERSION}", cwd=folder, env=ENV)
    assert not list(folder.glob("node_modules/quorlock/*.node")), "the addon should be in the platform's package"
    yield folder
    shutil.rmtree(folder.parent)


def assert_takes_a_lock(project: Project, site: Path, output: str, main: str) -> None:
    deployed = shutil.move(site / output, project.folder / "deployed")
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    env = {"HOST": "127.0.0.1", "HOSTNAME": "127.0.0.1", "PORT": str(port), "LOCKS": project.url}
    log = project.folder / "log"
    # The output may name the project's files by their absolute paths.
    hidden = site.rename(site.with_name("hidden"))
    try:
        with log.open("w") as file, subprocess.Popen(["node", main], cwd=deployed, env=env, stdout=file, stderr=file) as server:
            try:
                until(lambda: server.poll() is not None or is_listening(port), limit=300)
                assert server.poll() is None, log.read_text()
                reply = requests.get(f"http://127.0.0.1:{port}", timeout=300)
            finally:
                server.kill()
    finally:
        hidden.rename(site)
    assert re.fullmatch(r"fencing token \d+", reply.text), log.read_text()


def test_nitro(project: Project, site: Path) -> None:
    run(site / "node_modules/.bin/nitro", "build", cwd=site, env=ENV)
    assert_takes_a_lock(project, site, ".output", "server/index.mjs")


@pytest.mark.parametrize("bundler", ["turbopack", "webpack"])
def test_next_js_with_the_setting_of_the_manual(project: Project, site: Path, bundler: str) -> None:
    setting = pages.find(r"^\| Next\.js \|.*`(serverExternalPackages: .+?)`")
    (site / "next.config.mjs").write_text(f"export default {{ output: 'standalone', {setting} }}")
    shutil.rmtree(site / ".next", ignore_errors=True)
    run(site / "node_modules/.bin/next", "build", f"--{bundler}", cwd=site, env=ENV)
    # Next.js keeps the path from the outermost folder with a lock file.
    folder = json.loads((site / ".next/required-server-files.json").read_text())["relativeAppDir"]
    assert_takes_a_lock(project, site, ".next/standalone", os.path.join(folder, "server.js"))
