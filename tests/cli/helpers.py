"""Helpers for the tests of the `quorlock` command. The fixtures are in conftest.py."""

import os
import platform
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from bed import ROOT
from programs import NODE_MODULES, Program, eventually
from quorlock import Client

Start = Callable[..., Program]

BUILDS = {"binary": ROOT / "target/dist/ci/quorlock", "wheel": Path(sys.executable).parent / "quorlock", "npm": NODE_MODULES / ".bin/quorlock"}


def build_param(name: str) -> Any:
    """`make test` installs only the wheel's command, so a test of any other build is slow."""
    return pytest.param(BUILDS[name], id=name, marks=[] if name == "wheel" else [pytest.mark.slow])


def with_builds(*names: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("build", [build_param(name) for name in names])


each_build = with_builds(*BUILDS)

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


def await_renewal(client: Client, ttl: float) -> None:
    """Returns once the lock `job` has been renewed."""
    eventually(lambda: client.inspect("job").remaining < ttl * 0.8)
    eventually(lambda: client.inspect("job").remaining > ttl * 0.85)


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
