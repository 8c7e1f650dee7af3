"""Where the programs under test are, and how to watch and interrupt a Windows process."""

import _winapi
import os
import subprocess
import sys
import sysconfig
from collections.abc import Callable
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
