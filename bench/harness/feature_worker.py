"""A worker of features.py, and the timing of its turns (README.md: feature workers)."""
import json
import signal
import time
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from process import Process

from .feature_cases import Setup

REPLY_TIMEOUT_S = 60
# A JVM counts as warm while its JIT compiler uses less than this share of what its other threads use.
MAX_COMPILER_SHARE = 0.1


class Turn(NamedTuple):
    calls: int
    wall_s: float
    client_s: float
    server_s: float
    compiler_s: float
    """The time of a JVM's JIT compiler, which `client_s` excludes, because a long-running process no longer pays it."""


def is_warm(*turns: Turn) -> bool:
    return sum(turn.compiler_s for turn in turns) < MAX_COMPILER_SHARE * sum(turn.client_s for turn in turns)


def cpu_seconds(pid: int) -> float:
    """Return the user and system time of all threads of a process. /proc and the JVM count it only in ticks of 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)  # the clock that Linux's clock_getcpuclockid returns


def is_compiler(thread: Path) -> bool:
    try:
        return "Compiler" in (thread / "comm").read_text()
    except OSError:  # The thread has ended.
        return False


class FeatureWorker:
    def __init__(self, stack: ExitStack, command: list[str], server_pid: int) -> None:
        self.process, self.server_pid = Process(stack, *command), server_pid
        stack.callback(self.process.finish)
        self.compiled: set[str | int] = set()
        self.info = str(self.receive()["info"])
        threads = Path(f"/proc/{self.process.child.pid}/task").iterdir() if command[0] == "java" else ()
        self.compilers = [thread for thread in threads if is_compiler(thread)]

    def receive(self) -> dict[str, str | int]:
        """Return the next reply. Exit if the worker has failed, and raise SIGALRM if it hangs."""
        signal.alarm(REPLY_TIMEOUT_S)
        reply: dict[str, str | int] = json.loads(self.process.receive())
        signal.alarm(0)
        return reply

    def set_up(self, setup: Setup) -> None:
        self.process.send({"cmd": "setup", "size": 0, "names": 0, "strict": 0, "limit": 0, "per_ms": 0, "script": "", **setup})
        self.receive()

    def turn(self, milliseconds: int, least_calls: int = 1) -> Turn:
        before = self.clocks()
        self.process.send({"cmd": "calls", "ms": milliseconds, "n": least_calls})
        calls = int(self.receive()["calls"])
        return Turn(calls, *(end - start for start, end in zip(before, self.clocks(), strict=True)))

    def warm_up(self, milliseconds: int, most_turns: int) -> None:
        for _ in range(most_turns):
            if is_warm(self.turn(milliseconds)):
                return

    def clocks(self) -> tuple[float, float, float, float]:
        compiler_s = sum(int((thread / "schedstat").read_text().split()[0]) for thread in self.compilers) / 1e9
        return time.perf_counter(), cpu_seconds(self.process.child.pid) - compiler_s, cpu_seconds(self.server_pid), compiler_s
