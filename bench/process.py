"""The worker processes of crowds.py and sale.py."""

import json
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path


class Process:
    """A child process that exchanges lines of JSON, and is killed when `stack` closes."""

    def __init__(self, stack: ExitStack, *command: str | Path) -> None:
        self.child = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        stack.callback(self.child.kill)

    def send(self, message: object) -> None:
        print(json.dumps(message), file=self.child.stdin, flush=True)

    def receive(self) -> str:
        assert self.child.stdout is not None
        return str(self.child.stdout.readline()) or sys.exit(f"a worker has exited with status {self.child.wait()}")
