"""Follows the README's commands as on a Mac, and on a Linux without apt-get.

PATH has only the programs that those systems have, and `uname` is a stand-in. Compilers, the linker and the kernel are still Linux's.
"""

import os
import pty
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
BUILT = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "ci"
SYSTEM = "sh bash make git cc gcc ar as ld awk cat cksum dirname"
TOOLCHAINS = "cargo rustc node npm"
BREWED = "pkg-config redis-server redis-cli"
# The short options that only GNU's version of each program has. All long options are refused too.
GNU_ONLY = {"cp": "tTu", "env": "C", "find": "", "grep": "P", "install": "Dt", "ln": "rT", "sed": "iz"}
GNU_ONLY |= dict.fromkeys(["mkdir", "mktemp", "rm", "sort", "touch"], "")
# Linux's linker and loader look for these names, so they find the library only if its install name is right.
INSTALL_NAME_TOOL = 'for name in so so.0; do ln -sf "$2" "$(dirname "$3")/libquorlock.$name"; done'


class Machine:
    """A PATH with the system's programs and the toolchains. Its `sudo` only prompts."""

    def __init__(self, folder: Path, system: str) -> None:
        self.bin = folder / "bin"
        self.bin.mkdir()
        self.environment = os.environ | {"PATH": str(self.bin), "MAKEFLAGS": "", "PYTHON": "python3"}
        self.link(f"{SYSTEM} {TOOLCHAINS}")
        for name, letters in GNU_ONLY.items():
            refused = "|".join(["--?*", "-printf", *(f"-{letter}*" for letter in letters)])
            check = f'for word; do case $word in {refused}) echo "{name}: illegal option $word" >&2; exit 64 ;; esac; done'
            self.add(name, f'{check}\nexec {shutil.which(name)} "$@"')
        self.add("python3", f'exec {os.path.realpath(sys.executable)} "$@"')
        self.add("uname", f'[ "$*" = -m ] && echo arm64 || echo {system}')
        self.add("id", "echo 501")
        self.add("sudo", "echo Password:; exit 1")

    def link(self, names: str) -> None:
        for name in names.split():
            (self.bin / name).symlink_to(shutil.which(name) or pytest.fail(f"{name} is not installed"))

    def add(self, name: str, script: str) -> None:
        self.remove(name)
        (self.bin / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.bin / name).chmod(0o755)

    def remove(self, names: str) -> None:
        for name in names.split():
            (self.bin / name).unlink(missing_ok=True)

    def make(self, *arguments: str, fails: bool = False) -> str:
        # GNU Make 3.81 ignores .SHELLFLAGS.
        command = ["make", ".SHELLFLAGS=-c", "PROFILE=ci", *arguments]
        done = subprocess.run(command, cwd=ROOT, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        assert bool(done.returncode) == fails and not re.search("Password:|illegal option|not found", done.stdout), done.stdout
        return done.stdout

    def refusal(self, *arguments: str) -> str:
        """Returns what set-up prints, after checking that make stopped there."""
        printed = self.make(*arguments, fails=True)
        assert all(line.startswith(("setup: ", "  brew install ", "make")) for line in printed.splitlines()), printed
        return printed


@pytest.fixture
def mac(tmp_path: Path) -> Machine:
    return Machine(tmp_path, "Darwin")


@pytest.fixture
def dylib(mac: Machine) -> Iterator[None]:
    """Adds Homebrew's packages and Apple's tools, and gives cargo's library the name that it has on a Mac."""
    subprocess.run(["make", "clib", "PROFILE=ci"], cwd=ROOT, check=True)
    mac.link(BREWED)
    mac.add("install_name_tool", INSTALL_NAME_TOOL)
    mac.add("codesign", ":")
    shutil.copy(BUILT / "libquorlock.so", BUILT / "libquorlock.dylib")
    yield
    (BUILT / "libquorlock.dylib").unlink()


@pytest.mark.parametrize(("target", "formulas"), [("demo", "pkgconf redis"), ("test", "pkgconf redis"), ("jar", "maven")])
def test_a_mac_gets_one_brew_line(mac: Machine, target: str, formulas: str) -> None:
    assert re.findall("brew install (.*)", mac.refusal(target)) == [formulas]


def test_the_brew_line_includes_missing_and_old_toolchains(mac: Machine) -> None:
    mac.remove(TOOLCHAINS)
    mac.add("python3", "echo Python 3.9.6")
    (line,) = re.findall("brew install (.*)", mac.refusal("demo"))
    assert sorted(line.split()) == ["node", "pkgconf", "python", "redis", "rust"]


def test_a_linux_without_apt_names_what_is_missing(tmp_path: Path) -> None:
    linux = Machine(tmp_path, "Linux")
    assert re.search("no apt-get.* pkg-config redis-server redis-tools libsqlite3-dev", linux.refusal("demo"))
    assert "apt-get and dpkg" in linux.refusal("test", f"TARGET={tmp_path}/target")


@pytest.mark.parametrize(
    ("program", "old", "oldest", "message"),
    [
        ("rustc", "rustc 1.99.0 (6b00bc388 2026-09-28)", "rustc 1.100.0-nightly", "Rust 1.100 or later"),
        ("rustc", "rustc 1.9.0", "rustc 1.100.0", "Rust 1.100 or later"),
        ("node", "v24.16.0", "v26.0.0", "Node.js 26 or later"),
        ("other-python", "Python 3.14.8", "Python 3.15.0", "Python 3.15 or later"),
    ],
)
def test_only_a_toolchain_that_cannot_work_is_refused(mac: Machine, program: str, old: str, oldest: str, message: str) -> None:
    mac.link(BREWED)
    mac.add("cargo", ":")
    mac.add("python3", "echo Python 3.9.6")
    mac.add("other-python", "echo Python 3.15.1")
    mac.add(program, f"echo '{old}'")
    assert message in mac.refusal("demo", "PYTHON=other-python")
    mac.add(program, f"echo '{oldest}'")
    mac.make("demo-build", "PYTHON=other-python")


def test_the_jar_needs_only_rust_and_a_maven_with_java_25(mac: Machine) -> None:
    mac.remove("node npm python3")
    mac.add("mvn", "echo Apache Maven 3.9.9; echo Java version: 21.0.2, vendor: Homebrew")
    assert re.search("Maven 3.10 or later.*\n.*Java 25 or later", mac.refusal("jar"))
    mac.add("mvn", "echo Apache Maven 3.10.0; echo Java version: 25, vendor: Homebrew")
    mac.make("setup-jar")


def test_a_wrong_java_home_is_left_to_maven_to_report(mac: Machine) -> None:
    mac.add("mvn", "echo The JAVA_HOME environment variable is not defined correctly; exit 1")
    assert "brew" not in mac.make("setup-jar")


def test_the_venv_package_is_offered_if_python_is_another_name_for_python3(tmp_path: Path) -> None:
    linux = Machine(tmp_path, "Linux")
    linux.link(BREWED)
    for name in ("python3", "python3.15"):
        linux.add(name, '[ "$1" = --version ] && echo Python 3.15.1')
    printed = linux.refusal("demo", "PYTHON=python3.15")
    assert " python3-venv" in printed and "cannot create" not in printed


def test_make_test_on_a_mac_runs_a_part_and_says_so(mac: Machine, tmp_path: Path) -> None:
    plan = mac.make("--dry-run", "test", f"TARGET={tmp_path}/target")
    assert "tests/platforms/macos.sh" in plan and "only a part" in plan and "tools/parts.sh" not in plan


@pytest.mark.usefixtures("dylib")
def test_the_demo_runs_on_a_mac(mac: Machine, tmp_path: Path) -> None:
    shutil.rmtree(ROOT / "target/demo/prefix", ignore_errors=True)
    # With a new DIST, the wheel and the npm package are packed again.
    printed = mac.make("demo", f"DIST={tmp_path}/dist")
    assert "demo: OK" in printed
    assert "-p quorlock-python" not in printed, "on a Mac, only maturin can link that crate"


@pytest.mark.usefixtures("dylib")
def test_the_install_has_a_dylib_and_names_only_what_a_mac_has(mac: Machine, tmp_path: Path) -> None:
    mac.add("install_name_tool", f'echo "$2" >{tmp_path}/install_name')
    mac.make("clib", "install", "PREFIX=/opt/locks", f"DESTDIR={tmp_path}")
    lib = tmp_path / "opt/locks/lib"
    assert sorted(path.name for path in lib.glob("lib*")) == ["libquorlock.0.dylib", "libquorlock.a", "libquorlock.dylib"]
    assert (lib / "libquorlock.dylib").read_bytes() == (BUILT / "libquorlock.so").read_bytes()
    assert (tmp_path / "install_name").read_text() == "/opt/locks/lib/libquorlock.0.dylib\n"
    cmake, pkg_config = (lib / "cmake/quorlock/quorlock-config.cmake").read_text(), (lib / "pkgconfig/quorlock.pc").read_text()
    assert '/libquorlock.0.dylib"' in cmake
    for text in (cmake, pkg_config):
        assert "-framework Security" in text and not re.search(r"\.so\b|\bl?rt\b|@\w+@", text), text


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGHUP, signal.SIGKILL])
def test_no_server_outlives_the_demo(mac: Machine, tmp_path: Path, ending: signal.Signals) -> None:
    """Nothing closes these servers, as when Ctrl-C arrives while one is starting. The first one is frozen."""
    mac.link(BREWED)
    program = (
        "import pathlib, processes, time\n"
        f"servers = [processes.Server(number, pathlib.Path('{tmp_path}')) for number in (1, 2)]\n"
        "servers[0].freeze()\n"
        "print(*(server.port for server in servers), flush=True)\n"
        "time.sleep(600)"
    )
    command = [sys.executable, "-B", "-c", program]
    with subprocess.Popen(command, cwd=ROOT / "demo", env=mac.environment, stdout=subprocess.PIPE, start_new_session=True) as demo:
        assert demo.stdout
        ports = [int(port) for port in demo.stdout.readline().split()]
        assert len(ports) == 2 and all(map(is_listening, ports))
        os.killpg(demo.pid, ending)
    deadline = time.monotonic() + 60
    while any(map(is_listening, ports)):
        assert time.monotonic() < deadline, "a server is still running"
        time.sleep(0.5)


def test_a_workers_warning_does_not_stop_it_on_a_terminal_with_tostop() -> None:
    program = "import processes; processes.spawn(['sh', '-c', 'echo warning >&2']).wait(60)"
    pid, terminal = pty.fork()
    if pid == 0:
        os.execvp("sh", ["sh", "-c", 'cd "$0" && stty tostop && exec "$@"', str(ROOT / "demo"), sys.executable, "-B", "-c", program])
    with open(terminal, "rb", buffering=0) as output:
        assert output.readline() == b"warning\r\n"
        assert os.waitpid(pid, 0)[1] == 0


def is_listening(port: int) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0
