"""The worker processes of crowds.py and sale.py."""

import json
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path


class Process:
    """A child process that exchanges lines of JSON, and is killed when `stack` closes."""

    def __init__(self, stack: ExitStack, *command: str | Path) -> None:
        self.child = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        stack.callback(self.child.kill)

    def finish(self) -> None:
        """End the input, and give the process a moment to exit. Only a normal exit writes the counters of an instrumented build."""
        assert self.child.stdin is not None
        with suppress(subprocess.TimeoutExpired, BrokenPipeError):
            self.child.stdin.close()
            self.child.wait(2)

    def send(self, message: object) -> None:
        print(json.dumps(message), file=self.child.stdin, flush=True)

    def receive(self) -> str:
        assert self.child.stdout is not None
        return str(self.child.stdout.readline()) or sys.exit(f"a worker has exited with status {self.child.wait()}")
