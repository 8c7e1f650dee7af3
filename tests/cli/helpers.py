"""Fixtures and helpers for the tests of the `quorlock` command."""

import contextlib
import os
import platform
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from programs import BINARY, NODE, Program

Start = Callable[..., Program]

BUILDS = {"binary": BINARY, "wheel": Path(sys.executable).parent / "quorlock", "npm": NODE / ".bin/quorlock"}
each_build = pytest.mark.parametrize("build", BUILDS.values(), ids=BUILDS)

IDLE = "while :; do sleep 0.05; done"
"""Shell code that waits forever, and runs traps promptly."""

AWAIT_GO = "until [ -e go ]; do sleep 0.05; done"
"""Shell code that waits until the test creates the file `go`."""

AS_PID_1 = ["unshare", *(["--map-root-user"] if os.getuid() else []), "--pid", "--fork", "--kill-child", "--mount-proc"]

DENY = """
import ctypes, os, signal, struct, sys
number, argument = map(int, sys.argv[1:3])
LOAD, IF_EQUAL, RETURN, EPERM, ALLOW = 0x20, 0x15, 0x06, 0x50001, 0x7FFF0000
rules = [(LOAD, 0, 0, 0), (IF_EQUAL, 0, 3, number), (LOAD, 0, 0, 16), (IF_EQUAL, 0, int(argument >= 0), max(argument, 0))]
rules += [(RETURN, 0, 0, EPERM), (RETURN, 0, 0, ALLOW)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in rules))
prctl, NO_NEW_PRIVS, SECCOMP, word = ctypes.CDLL(None).prctl, 38, 22, ctypes.c_ulong
assert prctl(NO_NEW_PRIVS, word(1), word(0), word(0), word(0)) == 0
assert prctl(SECCOMP, word(2), struct.pack("HP", len(rules), ctypes.addressof(code))) == 0
signal.signal(signal.SIGPIPE, signal.SIG_DFL)
os.execvp(sys.argv[3], sys.argv[3:])
"""
SYSCALLS = {"x86_64": {"kill": 62, "prctl": 157}, "aarch64": {"kill": 129, "prctl": 167}}


def denying(syscall: str, first_argument: int = -1) -> list[str]:
    """A command prefix under which this system call fails with EPERM, for root too."""
    return [sys.executable, "-c", DENY, str(SYSCALLS[platform.machine()][syscall]), str(first_argument)]


WITHOUT_SUBREAPER = denying("prctl", 36)
"""A command prefix under which quorlock tracks the job as it does on macOS."""


@pytest.fixture
def build() -> Path:
    return BINARY


@pytest.fixture
def cli(start: Start, build: Path) -> Start:
    return lambda *words, **options: start(build, *words, **options)


@pytest.fixture
def run(cli: Start) -> Start:
    """Runs a shell script under the lock `job`."""
    return lambda script, *words, **options: cli("run", "job", *words, "--", "sh", "-c", script, **options)


@pytest.fixture(autouse=True)
def kill_leftovers(tmp_path: Path) -> Iterator[None]:
    """Kills the processes that a test's jobs have left in its folder, such as daemons."""
    yield
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if (entry / "cwd").readlink() == tmp_path:
                os.kill(int(entry.name), signal.SIGKILL)


def state(pid: int | str) -> str:
    """The state letter of ps, or X if there is no such process."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0]
    except OSError:
        return "X"


def is_alive(pid: int | str) -> bool:
    return state(pid) not in "ZX"


def children(pid: int) -> list[int]:
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def guard_of(pid: int) -> int:
    (guard,) = (child for child in children(pid) if Path(f"/proc/{child}/comm").read_text() == "lock-guard\n")
    return guard


def write_script(path: Path, text: str) -> None:
    path.write_text(text)
    path.chmod(0o755)


def interactive_shell(start: Start) -> Program:
    return start("bash", "--norc", "--noediting", terminal=True, HISTFILE="/dev/null", PS1="prompt>")
