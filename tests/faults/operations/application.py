"""A process that runs lines of Python, and whose network a test can change."""

import ast
import sys

from programs import Program

# `routes.c` reads the environment on each call, so the process can change its own network.
INTERPRETER = """
import ctypes, logging, os, sys, threading, time, quorlock
logging.basicConfig()
attempts = ctypes.c_long.in_dll(ctypes.CDLL(None), "connection_attempts")
for number, line in enumerate(sys.stdin):
    result = None
    exec(line)
    print(f"done {number}: {result!r}.", flush=True)
"""


class Application(Program):
    """`environment` has the variables of `routes.c`. Warnings go to `err`."""

    def __init__(self, library, folder, environment):
        super().__init__([sys.executable, "-c", INTERPRETER], folder, environment | {"LD_PRELOAD": str(library)}, terminal=False)
        self.lines = 0

    def run(self, line):
        self.type(f"{line}\n")
        found = self.expect(rf"done {self.lines}: ([^\n]*)\.\n|Traceback.*Error")
        assert found[0].startswith("done"), self
        self.lines += 1
        return ast.literal_eval(found[1])

    def value(self, expression):
        return self.run(f"result = {expression}")
