"""Where the programs under test are, and how to watch and interrupt a Windows process."""

import _winapi
import ctypes
import os
import subprocess
import sys
import sysconfig
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

WORK = Path(os.environ["QUORLOCK_WINDOWS"])
BIN = WORK / "bin"
QUORLOCK = BIN / "quorlock.exe"
NODE_MODULES = WORK / "project/node_modules"
# The cmd.exe of Wine 8.0 stops at the `goto` in the last line of every npm shim, so "npm" is the command that the shim runs.
BUILDS: dict[str, tuple[str | Path, ...]] = {
    "binary": (QUORLOCK,),
    "wheel": (Path(sysconfig.get_path("scripts")) / "quorlock.exe",),
    "npm": ("node", NODE_MODULES / "quorlock/cli.js"),
}
PYTHON = (sys.executable, "-X", "utf8", "-u", "-c")
INTERRUPTED = 0xC000013A


class Process(subprocess.Popen[str]):
    def line(self) -> str:
        assert self.stdout is not None
        return self.stdout.readline().strip()

    def ends(self, text: str = "") -> tuple[int, str, str]:
        """Send `text`, and return the exit status, the rest of stdout, and stderr."""
        assert self.stdin is not None and self.stdout is not None and self.stderr is not None
        self.stdin.write(text)
        self.stdin.close()
        output, errors = self.stdout.read(), self.stderr.read()
        return self.wait(), output.strip(), errors.strip()

    def press_ctrl_c(self) -> None:
        """Send Ctrl-C to all processes in this one's console. Only a process that is attached to it can do that."""
        code = f"""import ctypes, os
k = ctypes.windll.kernel32
k.FreeConsole()
os._exit(not (k.AttachConsole({self.pid}) and k.SetConsoleCtrlHandler(None, 1) and k.GenerateConsoleCtrlEvent(0, 0)))"""
        subprocess.run([*PYTHON, code], check=True, creationflags=subprocess.DETACHED_PROCESS)


Start = Callable[..., Process]


def watch(pid: str) -> Callable[[], bool]:
    """Return a function that tells whether this running process has exited. The handle keeps its PID from being reused."""
    handle = _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, int(pid))
    return lambda: _winapi.WaitForSingleObject(handle, 0) == _winapi.WAIT_OBJECT_0


@contextmanager
def suspended(pid: int) -> Iterator[None]:
    """Stop all threads of one process, as a debugger or Resource Monitor does."""
    handle = ctypes.c_void_p(_winapi.OpenProcess(_winapi.PROCESS_ALL_ACCESS, False, pid))
    assert ctypes.windll.ntdll.NtSuspendProcess(handle) == 0
    try:
        yield
    finally:
        ctypes.windll.ntdll.NtResumeProcess(handle)


def children(pid: int) -> list[int]:
    """Return the PIDs of the process's children, except for console hosts."""

    class Entry(ctypes.Structure):  # PROCESSENTRY32W
        _fields_ = (
            ("size", ctypes.c_uint32),
            ("usage", ctypes.c_uint32),
            ("pid", ctypes.c_uint32),
            ("heap", ctypes.c_void_p),
            ("module_and_threads", ctypes.c_uint32 * 2),
            ("parent", ctypes.c_uint32),
            ("priority_and_flags", ctypes.c_uint32 * 2),
            ("name", ctypes.c_wchar * 260),
        )

    kernel, entry, found = ctypes.windll.kernel32, Entry(ctypes.sizeof(Entry)), []
    snapshot = kernel.CreateToolhelp32Snapshot(2, 0)
    step = kernel.Process32FirstW
    while step(snapshot, ctypes.byref(entry)):
        step = kernel.Process32NextW
        if entry.parent == pid and entry.name != "conhost.exe":
            found.append(entry.pid)
    kernel.CloseHandle(snapshot)
    return found
